package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/pair"
)

func (c vmCommands) rebootCommand() *cobra.Command {
	var grace time.Duration
	cmd := &cobra.Command{
		Use:   "reboot VM",
		Short: "Shut a VM down properly, and start it again",
		Long: `Reboot asks the guest operating system to shut down, by the power button and the guest agent. Then it
starts the VM again on the same host, with any pending settings. The VM is unprotected until it has
been copied to the other host again. A reboot inside the VM keeps it protected.

Reboot never powers the VM off. If the VM has not shut down within its grace period, the command
fails, but a VM that shuts down in the next 30 minutes is still started again. The reboot also
survives a restart of colod or the loss of a host. colod shutdown cancels it. For a hard reset,
use colod reset.`,
		Example: "  colod reboot web1",
		Args:    rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			req := api.OpRequest{Orderly: true}
			if cmd.Flags().Changed("grace") {
				req.Grace = grace.String()
			}
			return c.reboot(cmd.Context(), args[0], req)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().DurationVar(&grace, "grace", 0, graceUsage)
	return cmd
}

func (c vmCommands) reboot(ctx context.Context, name string, req api.OpRequest) error {
	if _, err := c.fetchStatus(ctx, []string{name}); err != nil {
		return err
	}
	end := c.showShutdownWait(name, 0)
	st, err := c.client().Do(ctx, name, "restart", req)
	end()
	switch {
	case err != nil && ctx.Err() != nil:
		return fmt.Errorf("reboot %s: interrupted; a reboot that has begun continues, see colod status", name)
	case err != nil:
		return client.MarkUnreachable(err)
	}
	if err := c.showOutcome(pair.OpStart, st); err != nil || st.Undone == "" {
		return err
	}
	return &silentError{exitFailed}
}
