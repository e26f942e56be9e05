package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/util/termsafe"
)

func (c hostCommands) hostCommand() *cobra.Command {
	return group(&cobra.Command{
		Use:   "host",
		Short: "List, add and remove hosts, or empty one for maintenance",
		Long:  "Host lists the hosts, and acts on the one where you run it, unless you name another.",
	}, c.hostListCommand(), c.hostAddCommand(), c.hostDrainCommand(), c.hostResumeCommand(), c.hostRemoveCommand(), c.handoverCommand(), c.hostStopCommand())
}

func (c hostCommands) hostStopCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "stop",
		Short: "Stop colod's daemon on this host, which leaves its VMs unprotected",
		Long: `Stop ends the daemon of this host. Its VMs keep running, but unprotected. --with-guests shuts down
the VMs that run here. On a terminal it asks first, unless you add --yes or --json.`,
		Example: "  colod host stop --with-guests",
		Args:    noArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return c.stopDaemon(cmd) },
	}
	c.socketFlag(cmd)
	cmd.Flags().Duration("timeout", 2*time.Minute, "how long to wait for the outcome")
	cmd.Flags().Bool("with-guests", false, "with the daemon, shut down the VMs that run here")
	cmd.Flags().BoolP("yes", "y", false, "do not ask before the daemon is stopped")
	return cmd
}

// stopDaemon runs colod host stop.
func (c hostCommands) stopDaemon(cmd *cobra.Command) error {
	withVMs, _ := cmd.Flags().GetBool("with-guests")
	yes, _ := cmd.Flags().GetBool("yes")
	timeout, _ := cmd.Flags().GetDuration("timeout")
	if !yes && c.isInteractive(cmd.InOrStdin()) {
		if err := c.confirmDaemonStop(cmd, withVMs); err != nil {
			return err
		}
	}
	if withVMs {
		// The daemon would do this as well, but could no longer report a VM that keeps running.
		if err := c.shutDownPrimaries(cmd.Context(), timeout); err != nil {
			return fmt.Errorf("the daemon is not stopped: %w", err)
		}
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
	defer cancel()
	if err := c.client().Stop(ctx, withVMs); err != nil {
		return unfinished(err, "stop", timeout)
	}
	if c.json {
		c.printJSON(map[string]any{"stopping": true})
	}
	return nil
}

// confirmDaemonStop says what the end of the daemon costs, and asks.
func (c hostCommands) confirmDaemonStop(cmd *cobra.Command, withVMs bool) error {
	st, err := c.fetchStatus(cmd.Context(), nil)
	if errors.Is(err, api.ErrUnreachable) {
		return err
	}
	lines := []string{"This stops the colod daemon on this host. To shut down one VM, use colod shutdown VM."}
	if err != nil { // a daemon that hangs may still stop
		st = &api.NodeStatus{}
		lines = append(lines, "Its VMs lose their protection. With --with-guests, those that run here are shut down.")
	}
	var ended, unprotected []string
	for _, p := range st.Pairs {
		switch {
		case p.Role == pair.Primary.String() && withVMs:
			ended = append(ended, termsafe.Line(p.Pair))
		case p.Role == pair.Primary.String(), p.Role == pair.Secondary.String():
			unprotected = append(unprotected, termsafe.Line(p.Pair))
		}
	}
	if len(ended) > 0 {
		lines = append(lines, "These VMs are shut down: "+strings.Join(ended, ", ")+".")
	}
	if len(unprotected) > 0 {
		lines = append(lines, "These VMs keep running, but unprotected: "+strings.Join(unprotected, ", ")+".")
	}
	lines = append(lines, "This host protects no VM until you run systemctl start colod.")
	return c.confirm(cmd.Context(), cmd.InOrStdin(), strings.Join(lines, "\n"), "stop", false)
}
