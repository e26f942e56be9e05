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

// askFor asks the daemon for an operation on the named VM, or the only VM, and shows the VM's state
// afterwards.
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
	name, err := c.oneVM(ctx, args)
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
	switch op {
	case pair.OpCont:
		return "resume"
	case pair.OpReboot:
		return "reset"
	case pair.OpStop:
		return "shutdown"
	case pair.OpSwitchover:
		return "migrate"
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

func (c vmCommands) resetCommand() *cobra.Command {
	return c.opCommand("reset", pair.OpReboot, &api.OpRequest{}, "Reset a VM at once, like its reset button",
		"Reset restarts the VM without a shutdown, so data that it has not saved is lost. It stays protected.\nFor an orderly reboot, use colod reboot.",
		"  colod reset web1")
}

func (c vmCommands) pauseCommand() *cobra.Command {
	return c.opCommand("pause", pair.OpPause, &api.OpRequest{}, "Pause a VM, and keep its memory",
		"Pause stops the VM's processors and keeps its memory. The VM stays on its host, and stays protected.\ncolod resume lets it run again.",
		"  colod pause web1")
}

func (c vmCommands) resumeCommand() *cobra.Command {
	return c.opCommand("resume", pair.OpCont, &api.OpRequest{}, "Let a paused VM run again",
		"Resume lets a paused VM run again, protected as before.", "  colod resume web1")
}

func (c vmCommands) startCommand() *cobra.Command {
	var req api.OpRequest
	var yes bool
	cmd := c.opCommand("start", pair.OpStart, &req, "Start a VM that was shut down",
		`Start starts the VM and waits until it runs: on this host, or on the other one if that has better
disks. After a power failure it does not wait for the other host, if the disks here hold all that
the VM had saved. If they may not, it says so, and changes nothing.

--force starts the VM from the disks here, even if they are older or were edited. colod says what
that loses, and asks for confirmation. A VM that another host has released needs --force too:
first make sure that its QEMU has ended there. A VM that was deleted needs --create.`,
		"  colod start web1\n  colod start web1 --create\n  colod start web1 --force")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if req.Force {
			name, err := c.oneVM(cmd.Context(), args)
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
		timeout, _ := cmd.Flags().GetDuration("timeout") // opCommand has made it
		st, err := c.runOperation(cmd.Context(), args, pair.OpStart, req, timeout)
		if err != nil {
			return err
		}
		if st.Role == pair.Secondary.String() && !c.json { // only the primary's host knows of a pause
			if vm, err := c.fetchOverview(cmd.Context(), st.Pair); err == nil {
				st.Paused = vm.Status.Paused
			}
		}
		return c.showOutcome(pair.OpStart, st)
	}
	cmd.Flags().BoolVar(&req.On, "create", false, "start a VM that was deleted, but is still in the list")
	cmd.Flags().BoolVar(&req.Force, "force", false, "start from older disks, or start a VM that another host has released")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "with --force: do not ask")
	return cmd
}

func (c vmCommands) deleteCommand() *cobra.Command {
	var grace time.Duration
	var file string
	var yes, disks, keep bool
	cmd := &cobra.Command{
		Use:   "delete VM",
		Short: "Shut a VM down and remove it from all hosts",
		Long: `Delete asks for confirmation, shuts the VM down, and removes it from all hosts. A host that is off
catches up. The VM's disk images are kept, and the command names them.

--disks also deletes its images and snapshots. Backups, your own CD images, shared disks and block devices stay.

With --keep-entry the VM stays in the list, and colod start --create starts it again.`,
		Example: "  colod delete web1\n  colod delete web1 --disks\n  colod delete web1 --keep-entry --yes --json",
		Args:    rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if keep && disks {
				return usageError(errors.New("--keep-entry keeps the disks too: leave it or --disks out"))
			}
			fate := "Its disks are kept."
			if disks {
				fate = "ITS DISKS AND SNAPSHOTS ARE DELETED on all hosts."
			}
			if err := c.confirm(cmd.Context(), cmd.InOrStdin(), "The VM "+args[0]+" will be shut down for good. "+fate, args[0], yes); err != nil {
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
			if !keep {
				return c.removeVM(cmd.Context(), st, disks)
			}
			return c.showDeleted(st, file)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().Duration("timeout", 2*time.Minute, shutdownTimeoutUsage)
	cmd.Flags().DurationVar(&grace, "grace", 0, killGraceUsage)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask")
	cmd.Flags().BoolVar(&keep, "keep-entry", false, "keep the VM in the list, as deleted")
	cmd.Flags().BoolVar(&disks, "disks", false, "remove the VM, and delete its disk images and snapshots")
	cmd.Flags().StringVar(&file, "config", defaultConfig, "configuration file, which names the VM's images")
	return cmd
}
