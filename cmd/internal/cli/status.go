package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/spf13/cobra"

	"colod/cmd/internal/cli/display"
	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/pair"
)

func (c *cli) statusCommand() *cobra.Command {
	var watch, all bool
	var every time.Duration
	cmd := &cobra.Command{
		Use:   "status [VM]",
		Short: "Show how the VMs, the hosts and the witness are",
		Long: `Status has a line for each VM, each host and the witness. Below them it lists what needs attention,
and what to do. It is the same on every host. colod list has the sizes and addresses of the VMs,
and colod show all details of one.

With --json it prints this host's own status. The field verdict of each VM there is what the table shows.`,
		Example: `  colod status
  colod status web1 --json
  colod status --watch
  colod status --all`,
		Args: rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if all {
				if watch || len(args) > 0 {
					return usageError(errors.New("--all shows all VMs once: leave out --watch and the VM's name"))
				}
				cl, err := c.daemon().FetchCluster(cmd.Context())
				if err != nil {
					return err
				}
				if c.json {
					c.printJSON(cl)
					return nil
				}
				printCluster(c.out, cl)
				return nil
			}
			if watch {
				return c.watchStatus(cmd.Context(), args, every)
			}
			if !c.json {
				return writeStatus(cmd.Context(), c.daemon(), c.out, args)
			}
			st, err := c.fetchOwnStatus(cmd.Context(), args)
			if err == nil {
				c.printJSON(st)
			}
			return err
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "repeat it until interrupted")
	cmd.Flags().BoolVar(&all, "all", false, "show the raw state of each VM on each host")
	cmd.Flags().DurationVar(&every, "interval", time.Second, "time between two updates with --watch")
	return cmd
}

// fetchOwnStatus is fetchStatus for scripts, which read the role as that of this host. So a VM that
// only other hosts have looks as it does on a host that is ready for it.
func (c *cli) fetchOwnStatus(ctx context.Context, args []string) (*api.NodeStatus, error) {
	st, err := c.fetchStatus(ctx, args)
	if err != nil || len(args) == 0 || st.Pairs[0].Node == st.Node {
		return st, err
	}
	p := st.Pairs[0]
	st.Pairs[0] = api.PairStatus{
		Pair: p.Pair, Node: st.Node, State: pair.Ready.String(), Role: pair.NoRole.String(), Reason: "this host has no copy of the VM", Since: p.Since,
		Generation: p.Generation, Speaker: p.Speaker, Standby: p.Standby, Peers: []api.Peer{}, Identity: p.Identity, Verdict: p.Verdict,
	}
	if p.State == pair.Stopped.String() {
		st.Pairs[0].State, st.Pairs[0].Ended = p.State, p.Ended
	}
	return st, nil
}

// writeStatus writes the status for people, with only the VM that args name if they name one.
func writeStatus(ctx context.Context, socket client.Socket, w io.Writer, args []string) error {
	site, err := socket.FetchOverview(ctx)
	if err != nil {
		return err
	}
	if len(args) == 1 {
		vm, err := display.FindVM(site, args[0])
		if err != nil {
			return err
		}
		site.Guests = []api.OverviewGuest{*vm}
	}
	printStatus(w, site)
	return nil
}

// explainNoSetup replaces the error of a command that finds no daemon on a host that was never set
// up.
func explainNoSetup(err error, socket, configFile string) error {
	if socket != defaultSocket || !errors.Is(err, api.ErrUnreachable) {
		return err
	}
	if _, statErr := os.Stat(configFile); !errors.Is(statErr, fs.ErrNotExist) {
		return err
	}
	return client.MarkUnreachable(fmt.Errorf("%w, because this host is not set up yet (there is no %s): run colod setup", api.ErrUnreachable, configFile))
}

// watchStatus repeats the status; with JSON one object a line.
func (c *cli) watchStatus(ctx context.Context, args []string, every time.Duration) error {
	if every < 10*time.Millisecond {
		return usageError(errors.New("--interval must be at least 10ms"))
	}
	t := time.NewTicker(every)
	defer t.Stop()
	for {
		var b bytes.Buffer // written at once, so that nobody sees half of it
		err := writeWatched(ctx, c, &b, args)
		if ctx.Err() != nil {
			return nil // interrupted: that is how it ends
		}
		if err == nil {
			_, err = c.out.Write(b.Bytes())
		}
		if err != nil && !c.isContactLost.Load() { // a silent daemon recovers, or systemd restarts it
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
	}
}

// writeWatched writes one repetition of the status.
func writeWatched(ctx context.Context, c *cli, b *bytes.Buffer, args []string) error {
	switch {
	case c.json:
		st, err := c.fetchOwnStatus(ctx, args)
		if err != nil {
			return err
		}
		return writeJSON(b, st)
	case c.terminal():
		b.WriteString("\x1b[H\x1b[2J")
	default:
		defer b.WriteByte('\n')
	}
	return writeStatus(ctx, c.daemon(), b, args)
}
