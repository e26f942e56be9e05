package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"time"

	"github.com/spf13/cobra"

	"colod/compare/report"
	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/pair"
	"colod/internal/util/jsonl"
)

// This file has what the commands share to ask the daemon, and the commands for checkpoints,
// failovers and shutdowns.

// defaultSocket is the API socket of a default configuration.
const defaultSocket = "/run/colod/api.sock"

// socketFlag adds --socket to a command that speaks with the daemon.
func (c *cli) socketFlag(cmd *cobra.Command) {
	def := cmp.Or(os.Getenv("COLOD_SOCKET"), defaultSocket)
	cmd.Flags().StringVar(&c.socket, "socket", def, "the daemon's socket (environment: COLOD_SOCKET)")
}

func (c *cli) client() *api.Client { return api.NewClient(c.socket) }

func (c *cli) daemon() client.Socket { return client.Socket(c.socket) }

// fetchStatus returns the host's status, with only the VM that args name if they name one. That
// VM's status may be another host's.
func (c *cli) fetchStatus(ctx context.Context, args []string) (*api.NodeStatus, error) {
	if len(args) == 1 {
		return c.daemon().FindVMStatus(ctx, args[0])
	}
	return c.daemon().FetchStatus(ctx)
}

// hasVM reports whether the site has a VM of this name. It is false if the daemon does not answer.
func (c *cli) hasVM(ctx context.Context, name string) bool {
	_, err := c.daemon().FindVMStatus(ctx, name)
	return err == nil
}

// fetchOverview returns a VM with its hardware, as the host of its primary sees it.
func (c *cli) fetchOverview(ctx context.Context, name string) (*api.OverviewGuest, error) {
	all, err := c.daemon().FetchOverview(ctx)
	if err != nil {
		return nil, err
	}
	for i, vm := range all.Guests {
		if vm.Status.Pair == name && vm.Machine != nil {
			return &all.Guests[i], nil
		}
	}
	return nil, fmt.Errorf("no host that answers has a VM %q; see colod status", name)
}

// readLines yields the objects of an answer that has one per line. An error is the last thing that
// it yields.
func readLines[T any](ctx context.Context, apiClient *api.Client, method, path string) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		resp, err := apiClient.Open(ctx, method, path, nil)
		if err != nil {
			yield(*new(T), err)
			return
		}
		defer resp.Body.Close()
		jsonl.Read[T](resp.Body, report.MaxRecord+1)(yield)
	}
}

// unfinished explains why the operation named what has no result, and gives the error its exit
// code. The daemon continues most operations after the command has timed out or was interrupted, so
// the message says that.
func unfinished(err error, what string, timeout time.Duration) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%s: no result within %s; it continues, see colod status", what, timeout)
	}
	if errors.Is(err, context.Canceled) {
		return fmt.Errorf("%s: interrupted; colod may carry on with it, see colod status", what)
	}
	return client.MarkUnreachable(fmt.Errorf("%s: %w", what, err))
}

// oneVM is the VM that a command is about: the named one, or the only one.
func (c *cli) oneVM(ctx context.Context, args []string) (string, error) {
	if len(args) == 1 {
		return args[0], nil
	}
	st, err := c.fetchStatus(ctx, nil)
	if err != nil {
		return "", err
	}
	if len(st.Pairs) == 1 {
		return st.Pairs[0].Pair, nil
	}
	if len(st.Pairs) == 0 {
		if site, err := c.daemon().FetchOverview(ctx); err == nil && len(site.Guests) == 1 {
			return site.Guests[0].Status.Pair, nil
		} else if err == nil && len(site.Guests) > 1 {
			return "", usageError(fmt.Errorf("the site has %d VMs; name one", len(site.Guests)))
		}
	}
	return "", usageError(fmt.Errorf("host %s has %d VMs; name one", st.Node, len(st.Pairs)))
}

// answeringVM is oneVM for a request that may take any time. It first checks that the daemon
// answers, so that the command does not wait for a daemon that hangs.
func (c *cli) answeringVM(ctx context.Context, args []string) (string, error) {
	if len(args) == 1 {
		if _, err := c.fetchStatus(ctx, nil); err != nil {
			return "", err
		}
	}
	return c.oneVM(ctx, args)
}

// opCommand is a command that asks the daemon for an operation on a VM. Further flags may fill
// the request.
func (c *cli) opCommand(name string, op pair.Op, req *api.OpRequest, short, long, example string) *cobra.Command {
	var timeout time.Duration
	cmd := &cobra.Command{
		Use: name + " [VM]", Short: short, Long: long, Example: example, Args: rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error { return c.askFor(cmd.Context(), args, op, *req, timeout) },
	}
	c.socketFlag(cmd)
	cmd.Flags().DurationVar(&timeout, "timeout", 2*time.Minute, "how long to wait for the outcome")
	return cmd
}

func (c vmCommands) checkpointCommand() *cobra.Command {
	return c.opCommand("checkpoint", pair.OpCheckpoint, &api.OpRequest{}, "Copy the primary to the secondary now",
		"Checkpoint waits until the secondary has the primary's state. colod takes checkpoints automatically.",
		"  colod checkpoint web1 --json")
}

// forceWarning is what is shown before a forced failover.
const forceWarning = `FORCED: this host becomes the primary without the witness's consent.

If the VM still runs on another host, both copies will answer clients. Connections break,
answers contradict each other, and the data of one copy is lost later. First make sure that
every other host that could run the VM is off, or cannot reach any client.

If another host has taken over meanwhile, colod ends the VM here as soon as the witness
is back.`

// loses returns a paragraph for a warning, which says what a start of the VM from this host's disks
// would lose. It returns "" if no such start is possible, or if the daemon does not answer. The
// request that follows reports a silent daemon.
func (c vmCommands) loses(ctx context.Context, name string) string {
	st, err := c.fetchStatus(ctx, nil)
	if err != nil {
		return ""
	}
	for i := range st.Pairs {
		if p := &st.Pairs[i]; p.Pair == name && p.Loses != "" {
			return "\n\nThe VM is started from the disks of this host. " + p.Loses + "."
		}
	}
	return ""
}

func (c vmCommands) failoverCommand() *cobra.Command {
	var force, yes bool
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "failover [VM]",
		Short: "Test a takeover: kill the primary's QEMU, so that the secondary continues",
		Long: `Failover kills the primary's QEMU, and the secondary takes over as after a fault. Connections
continue, and colod protects the VM again afterwards. It is refused unless the other host
confirms that it can take over. For planned work use colod migrate.

With --force, this host becomes the primary although the witness cannot be reached. If the
VM still runs elsewhere, two copies answer clients. If this host has no secondary, the VM is
started from the disks here. colod says what that loses, asks for confirmation, and writes it
to the audit log.`,
		Example: "  colod failover web1\n  colod failover web1 --force\n  colod failover web1 --force --yes --json",
		Args:    rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !force {
				return c.askFor(cmd.Context(), args, pair.OpFailover, api.OpRequest{}, timeout)
			}
			name, err := c.oneVM(cmd.Context(), args)
			if err != nil {
				return err
			}
			if err := c.confirm(cmd.Context(), cmd.InOrStdin(), forceWarning+c.loses(cmd.Context(), name), name, yes); err != nil {
				return err
			}
			return c.askFor(cmd.Context(), []string{name}, pair.OpForce, api.OpRequest{}, timeout)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().DurationVar(&timeout, "timeout", 2*time.Minute, "how long to wait for the outcome")
	cmd.Flags().BoolVar(&force, "force", false, "become the primary without the witness")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "with --force: do not ask")
	return cmd
}

// shutdownCommand ends a VM with a grace period.
func (c vmCommands) shutdownCommand() *cobra.Command {
	var req api.OpRequest
	cmd := c.opCommand("shutdown", pair.OpStop, &req, "Shut a VM down",
		`Shutdown presses the VM's power button, and waits until the VM is off. No host takes over.
If the VM has not shut down within its grace period, the command fails, and the VM keeps running.
--grace powers it off after the given time. --now powers it off at once, like pulling the plug.`,
		"  colod shutdown web1\n  colod shutdown web1 --grace 2m\n  colod shutdown web1 --now")
	grace := cmd.Flags().Duration("grace", 0, killGraceUsage)
	now := cmd.Flags().Bool("now", false, "power the VM off at once; data that it has not saved is lost")
	cmd.Flags().Lookup("timeout").Usage = shutdownTimeoutUsage
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *now {
			req.Grace = "0s"
		} else if cmd.Flags().Changed("grace") {
			req.Grace = grace.String()
		}
		st, err := c.shutDown(cmd, args, pair.OpStop, req)
		if err != nil {
			return err
		}
		return c.showOutcome(pair.OpStop, st)
	}
	return cmd
}
