package cli

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/pair/identity"
)

// This file has colod disk choose. The hosts' disks have parted if the VM has run on each host from
// the same older state, so that each host has writes which the other lacks.

func (c *cli) diskChooseCommand() *cobra.Command {
	var yes bool
	timeout := time.Hour
	cmd := &cobra.Command{
		Use:   "choose VM HOST",
		Short: "Continue with the disks of one host, after the hosts' disks have parted",
		Long: `Choose decides whose disks a VM continues with, when colod status says that they have parted. That
happens if the VM has run on two hosts from the same older state, for example after the witness or a
host was restored from a backup.

If the VM runs on HOST, it keeps running. Otherwise it is shut down, and started on HOST. The disks of
the other hosts are then overwritten. To save files from them, first copy their images.`,
		Example: "  colod disk choose web1 b",
		Args:    rangeArgs(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			name, host := args[0], args[1]
			warning := fmt.Sprintf("%s continues with the disks of host %s. What it has saved only on other hosts is lost.", safe(name), safe(host))
			if err := c.confirm(cmd.Context(), cmd.InOrStdin(), warning, name, yes); err != nil {
				return err
			}
			st, err := c.runOperation(cmd.Context(), args[:1], identity.OpChoose, api.OpRequest{Target: host}, timeout)
			switch {
			case err != nil:
				return err
			case c.json:
				c.printJSON(st)
			default:
				fmt.Fprintf(c.out, "%s runs with the disks of host %s. colod status shows when it is protected again\n", safe(name), safe(host))
			}
			return nil
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask")
	cmd.Flags().DurationVar(&timeout, "timeout", timeout, "how long to wait for the outcome")
	return cmd
}
