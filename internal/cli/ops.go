package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/admin/daemon"
	"colod/internal/util/termsafe"
)

// defaultSocket is the API socket of a default configuration.
const defaultSocket = "/run/colod/api.sock"

// socketFlag adds --socket to a command that speaks with the daemon.
func (c *cli) socketFlag(cmd *cobra.Command) {
	def := cmp.Or(os.Getenv("COLOD_SOCKET"), defaultSocket)
	cmd.Flags().StringVar(&c.socket, "socket", def, "the daemon's socket (environment: COLOD_SOCKET)")
}

func (c *cli) client() *api.Client { return api.NewClient(c.socket) }

func (c *cli) daemon() daemon.Socket { return daemon.Socket(c.socket) }

// fetchStatus returns the node's status, with only the pair that args name if they name one.
func (c *cli) fetchStatus(ctx context.Context, args []string) (*api.NodeStatus, error) {
	if len(args) == 1 {
		return c.daemon().FetchPairStatus(ctx, args[0])
	}
	return c.daemon().FetchStatus(ctx)
}

// unfinished gives an error of an operation its exit code. The daemon carries on with most for which nobody waits any longer.
func unfinished(err error, what string, timeout time.Duration) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%s: no result within %s; it continues, see colod status", what, timeout)
	}
	if errors.Is(err, context.Canceled) {
		return fmt.Errorf("%s: interrupted; colod may carry on with it, see colod status", what)
	}
	return daemon.MarkUnreachable(fmt.Errorf("%s: %w", what, err))
}

// onePair is the pair that a command is about: the named one, or the only one.
func (c *cli) onePair(ctx context.Context, args []string) (string, error) {
	if len(args) == 1 {
		return args[0], nil
	}
	st, err := c.fetchStatus(ctx, nil)
	if err != nil {
		return "", err
	}
	if len(st.Pairs) != 1 {
		return "", usageError(fmt.Errorf("node %s has %d pairs; name one", st.Node, len(st.Pairs)))
	}
	return st.Pairs[0].Pair, nil
}

// answeringPair is onePair for a question whose answer may take any time. A daemon that hangs is noticed before.
func (c *cli) answeringPair(ctx context.Context, args []string) (string, error) {
	if len(args) == 1 {
		if _, err := c.fetchStatus(ctx, nil); err != nil {
			return "", err
		}
	}
	return c.onePair(ctx, args)
}

// opCommand is a command that asks the daemon for an operation on a pair. Further flags may fill the request.
func (c *cli) opCommand(name string, op pair.Op, req *api.OpRequest, short, long, example string) *cobra.Command {
	var timeout time.Duration
	cmd := &cobra.Command{
		Use: name + " [PAIR]", Short: short, Long: long, Example: example, Args: rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error { return c.askFor(cmd.Context(), args, op, *req, timeout) },
	}
	c.socketFlag(cmd)
	cmd.Flags().DurationVar(&timeout, "timeout", 2*time.Minute, "how long to wait for the outcome")
	return cmd
}

func (c *cli) checkpointCommand() *cobra.Command {
	return c.opCommand("checkpoint", pair.OpCheckpoint, &api.OpRequest{}, "Copy the primary to the secondary now",
		"Checkpoint waits until the secondary has the primary's state. colod takes checkpoints automatically.",
		"  colod checkpoint web1 --json")
}

// forceWarning is what is shown before a forced failover.
const forceWarning = `FORCED: this node becomes the primary without the arbiter's consent.

If the guest still runs on another node, both copies will answer clients. Connections break,
answers contradict each other, and the data of one copy is lost later. First make sure that
every other node that could run the guest is off, or cannot reach any client.

If another node has taken over meanwhile, colod ends the guest here as soon as the arbiter
is back.`

// loses is what a start of the guest from this node's disks would lose, as a paragraph behind a warning; "" if no such start is possible,
// or if colod does not answer, which the request itself reports.
func (c *cli) loses(ctx context.Context, name string) string {
	st, err := c.fetchStatus(ctx, nil)
	if err != nil {
		return ""
	}
	for i := range st.Pairs {
		if p := &st.Pairs[i]; p.Pair == name && p.Loses != "" {
			return "\n\nThe guest is started from the disks of this node. " + p.Loses + "."
		}
	}
	return ""
}

func (c *cli) failoverCommand() *cobra.Command {
	var force, yes bool
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "failover [PAIR]",
		Short: "End the primary's VM, so that the secondary takes over",
		Long: `Failover ends the primary's VM, and the secondary takes over as after a fault. Connections
continue, and colod protects the guest again afterwards. It is refused unless the other node
confirms that it can take over. For planned work use colod switchover.

With --force, this node becomes the primary although the arbiter cannot be reached. If the
guest still runs elsewhere, two copies answer clients. Without a VM here, the guest is started
from the disks of this node. colod says what that loses, asks for confirmation, and writes it
to the audit log.`,
		Example: "  colod failover web1\n  colod failover web1 --force\n  colod failover web1 --force --yes --json",
		Args:    rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !force {
				return c.askFor(cmd.Context(), args, pair.OpFailover, api.OpRequest{}, timeout)
			}
			name, err := c.onePair(cmd.Context(), args)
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
	cmd.Flags().BoolVar(&force, "force", false, "become the primary without the arbiter")
	cmd.Flags().BoolVar(&yes, "yes", false, "with --force: do not ask")
	return cmd
}

func (c *cli) startCommand() *cobra.Command {
	return c.opCommand("start", pair.OpStart, &api.OpRequest{}, "Start a guest that was shut down",
		`Start starts the guest on this node and waits until it runs. After a power failure it does not
wait for the other node, if the disks here hold all that the guest had saved. If they may not,
it says so, and changes nothing.`,
		"  colod start web1")
}

// shutdownCommand ends a guest with a grace.
func (c *cli) shutdownCommand() *cobra.Command {
	var req api.OpRequest
	cmd := c.opCommand("shutdown", pair.OpStop, &req, "Shut a guest down",
		"Shutdown shuts the guest down. No node takes over. It is the same as colod stop PAIR.",
		"  colod vm shutdown web1\n  colod vm shutdown web1 --grace 2m\n  colod vm shutdown web1 --now")
	grace := cmd.Flags().Duration("grace", 0, "how long the guest may take to shut itself down (default: vm.grace)")
	now := cmd.Flags().Bool("now", false, "end the guest at once")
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

func (c *cli) stopCommand() *cobra.Command {
	cmd := c.shutdownCommand()
	shutdown := cmd.RunE
	withGuests := cmd.Flags().Bool("with-guests", false, "with the daemon, shut down the guests whose primary is here")
	yes := cmd.Flags().Bool("yes", false, "without PAIR: do not ask")
	cmd.Use, cmd.Short = "stop [PAIR]", "Shut a guest down, or stop the daemon"
	cmd.Long = `Stop PAIR shuts the guest down. No node takes over. A guest that does not shut itself down
within its grace period is killed, and the command says so.

Without PAIR it stops the daemon of this node. Its guests keep running, but unprotected.
--with-guests shuts down those whose primary is here. Other guests continue in either case.
On a terminal it asks first, unless you add --yes or --json.`
	cmd.Example = `  colod stop web1
  colod stop web1 --now
  colod stop --with-guests`
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		f := cmd.Flags()
		switch {
		case len(args) == 1 && *withGuests:
			return usageError(errors.New("--with-guests is for the daemon; leave the pair's name out"))
		case len(args) == 1:
			return shutdown(cmd, args)
		case f.Changed("now") || f.Changed("grace"):
			return usageError(errors.New("--now and --grace are for a guest; name the pair"))
		}
		if !*yes && c.isInteractive(cmd.InOrStdin()) {
			if err := c.confirmDaemonStop(cmd, *withGuests); err != nil {
				return err
			}
		}
		timeout, _ := f.GetDuration("timeout") // it is there: opCommand has made it
		ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
		defer cancel()
		if err := c.client().Stop(ctx, *withGuests); err != nil {
			return unfinished(err, "stop", timeout)
		}
		if c.json {
			c.printJSON(map[string]any{"stopping": true})
		}
		return nil
	}
	return cmd
}

// confirmDaemonStop says what the end of the daemon costs, and asks. Whoever typed the command may
// only have forgotten the name of a guest.
func (c *cli) confirmDaemonStop(cmd *cobra.Command, withGuests bool) error {
	st, err := c.fetchStatus(cmd.Context(), nil)
	if errors.Is(err, api.ErrUnreachable) {
		return err
	}
	lines := []string{"This stops the colod daemon on this host. To shut down one guest, use colod stop PAIR."}
	if err != nil { // a daemon that hangs may still stop
		st = &api.NodeStatus{}
		lines = append(lines, "Its guests lose their protection. With --with-guests, those that run here are shut down.")
	}
	var ended, unprotected []string
	for _, p := range st.Pairs {
		switch {
		case p.Role == pair.Speaker.String() && withGuests:
			ended = append(ended, termsafe.Line(p.Pair))
		case p.Role == pair.Speaker.String(), p.Role == pair.Secondary.String():
			unprotected = append(unprotected, termsafe.Line(p.Pair))
		}
	}
	if len(ended) > 0 {
		lines = append(lines, "These guests are shut down: "+strings.Join(ended, ", ")+".")
	}
	if len(unprotected) > 0 {
		lines = append(lines, "These guests keep running, but unprotected: "+strings.Join(unprotected, ", ")+".")
	}
	lines = append(lines, "This host protects no guest until you run systemctl start colod.")
	return c.confirm(cmd.Context(), cmd.InOrStdin(), strings.Join(lines, "\n"), "stop", false)
}
