package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/pair"
)

// askFor asks the daemon for an operation on the named pair, or the only one,
// and shows where the pair stands afterwards.
func (c *cli) askFor(ctx context.Context, args []string, op pair.Op, req api.OpRequest, timeout time.Duration) error {
	st, err := c.runOperation(ctx, args, op, req, timeout)
	if err != nil {
		return err
	}
	return c.showOutcome(op, st)
}

// runOperation is askFor without the output.
func (c *cli) runOperation(ctx context.Context, args []string, op pair.Op, req api.OpRequest, timeout time.Duration) (*api.PairStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	name, err := c.onePair(ctx, args)
	if err != nil {
		return nil, err
	}
	st, err := c.client().Do(ctx, name, op, req)
	if err != nil {
		return nil, unfinished(err, typed(op)+" "+name, timeout)
	}
	return st, nil
}

// typed is the command of an operation, as people type it.
func typed(op pair.Op) string {
	if op == pair.OpCont {
		return "resume"
	}
	return string(op)
}

// confirm asks for the word on the terminal, unless yes is given.
func (c *cli) confirm(ctx context.Context, in io.Reader, warning, word string, yes bool) error {
	if yes {
		return nil
	}
	if c.json {
		return usageError(errors.New("with --json, nothing is asked: add --yes if you are sure"))
	}
	fmt.Fprintf(c.err, "%s\nType %s to continue: ", warning, word)
	refused := errors.New("nothing was done")
	answered := make(chan error, 1)
	go func() {
		switch line, err := bufio.NewReader(in).ReadString('\n'); {
		case err != nil && !errors.Is(err, io.EOF):
			answered <- fmt.Errorf("read the answer: %w", err)
		case strings.TrimSpace(line) != word:
			answered <- refused
		default:
			answered <- nil
		}
	}()
	select {
	case err := <-answered:
		return err
	case <-ctx.Done(): // Ctrl-C does not end the read
		fmt.Fprintln(c.err)
		return refused
	}
}

func (c *cli) vmCommand() *cobra.Command {
	plain := func(name string, op pair.Op, short, long string, before ...string) *cobra.Command {
		cmd := c.opCommand(name, op, &api.OpRequest{}, short, long, "  colod vm "+name+" web1")
		cmd.Aliases = before // next to "colod stop", which shuts a guest down, "vm stop" misled
		return cmd
	}
	return group(&cobra.Command{
		Use:   "vm",
		Short: "Shut down, reboot, pause, resume, move, release or delete a guest",
		Long: `Operations on a guest. None of them causes a takeover, also if they are done inside the
guest or at QEMU's monitor.`,
	}, c.shutdownCommand(), plain("reboot", pair.OpReboot, "Reset a guest", "Reboot resets the guest as its reset button does. It stays protected."), c.vmStartCommand(),
		plain("pause", pair.OpPause, "Pause a guest",
			"Pause stops the guest's processors and keeps its state. It stays on its node, and is not taken for hung.\ncolod vm resume lets it run again.", "stop"),
		plain("resume", pair.OpCont, "Resume a paused guest", "Resume lets a paused guest run again, protected as before.", "cont"),
		c.vmDeleteCommand(), c.releaseCommand(), c.migrateCommand(), c.crashesCommand())
}

// group is a command that only has others below it.
func group(cmd *cobra.Command, below ...*cobra.Command) *cobra.Command {
	cmd.Args, cmd.RunE = noArgs, func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	cmd.AddCommand(below...)
	return cmd
}

func (c *cli) vmStartCommand() *cobra.Command {
	var req api.OpRequest
	var yes bool
	cmd := c.opCommand("start", pair.OpStart, &req, "Start a guest that was shut down",
		`Start starts the guest on this node and waits until it runs. A guest that was deleted needs
--create. One that another node has released may still run there. It needs --force, and only
use that if its VM has ended.

--force also starts a guest from older disks, if those of the other node are lost. colod says
what that loses, and asks for confirmation.`,
		"  colod vm start web1\n  colod vm start web1 --create\n  colod vm start web1 --force")
	start := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if req.Force {
			name, err := c.onePair(cmd.Context(), args)
			if err != nil {
				return err
			}
			if loses := c.loses(cmd.Context(), name); loses != "" {
				if err := c.confirm(cmd.Context(), cmd.InOrStdin(), strings.TrimSpace(loses), name, yes); err != nil {
					return err
				}
			}
			args = []string{name}
		}
		return start(cmd, args)
	}
	cmd.Flags().BoolVar(&req.On, "create", false, "also a guest that was deleted")
	cmd.Flags().BoolVar(&req.Force, "force", false, "also from older disks, or a guest that was released on another node, if its VM has ended")
	cmd.Flags().BoolVar(&yes, "yes", false, "with --force: do not ask")
	return cmd
}

func (c *cli) vmDeleteCommand() *cobra.Command {
	var grace time.Duration
	var file string
	var yes, remove, disks bool
	cmd := &cobra.Command{
		Use:   "delete PAIR",
		Short: "Shut a guest down for good",
		Long: `Delete shuts the guest down for good, and removes colod's files about it on both nodes, such
as sockets and logs. The guest's disks are kept, and the command names their images.
colod vm start --create starts the guest again.

--remove also takes the guest from all hosts, although their files may still have its entry.
--disks does that too, and deletes its images and snapshots. Backups, CD images, shared disks and
block devices stay. A host that is off catches up.`,
		Example: "  colod vm delete web1\n  colod vm delete web1 --disks\n  colod vm delete web1 --yes --json",
		Args:    rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			fate := "Its disks are kept."
			if disks {
				fate = "ITS DISKS AND SNAPSHOTS ARE DELETED on all hosts."
			}
			if err := c.confirm(cmd.Context(), cmd.InOrStdin(), "The guest "+args[0]+" will be shut down for good. "+fate, args[0], yes); err != nil {
				return err
			}
			var req api.OpRequest
			if cmd.Flags().Changed("grace") {
				req.Grace = grace.String()
			}
			st, err := c.shutDown(cmd, args, pair.OpDelete, req)
			if err != nil {
				return err
			}
			if remove || disks {
				return c.removeGuest(cmd.Context(), st, file, disks)
			}
			return c.showDeleted(st, file)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().Duration("timeout", 2*time.Minute, shutdownTimeoutUsage)
	cmd.Flags().DurationVar(&grace, "grace", 0, "how long the guest may take to shut itself down (default: vm.grace)")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask")
	cmd.Flags().BoolVar(&remove, "remove", false, "also take the guest from all hosts")
	cmd.Flags().BoolVar(&disks, "disks", false, "as --remove, and delete the guest's images")
	cmd.Flags().StringVar(&file, "config", defaultConfig, "configuration file, which names the guest's images")
	return cmd
}
