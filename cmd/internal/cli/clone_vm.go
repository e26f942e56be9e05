package cli

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"colod/cmd/internal/admin/vmimport"
	"colod/coordinator/client"
)

// This file has colod clone. A clone is a restore, under a new name, from the original's present
// disks. So restoreUser (restore.go) makes the job and shows its progress.

func (c vmCommands) cloneCommand() *cobra.Command {
	r := &restoreUser{cli: c.cli}
	cmd := &cobra.Command{
		Use:   "clone VM NAME",
		Short: "Make a new VM from a copy of a VM's disks and settings",
		Long: `Clone makes the VM NAME on this host and one other, starts it, and waits until it is protected. The
original may be running or shut down. It is read as for a backup, and stays protected.

The clone has its own disks, UEFI variables, MAC addresses and UUID. Its disks still have the
original's host name, machine ID and any fixed IP address. So it starts on the bridge colod-test,
which leads nowhere. Change those with colod exec or colod console, and then set its bridge.
--bridge connects it at once.

Ctrl-C during the copy of the disks leaves nothing behind.`,
		Example: "  colod clone web1 web2",
		Args:    rangeArgs(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, stop := untilHangup(cmd.Context())
			defer stop()
			r.begin(cmd, args[1])
			clone, err := r.job.Clone(ctx, args[0])
			if r.EndCopy(); err != nil {
				return client.MarkUnreachable(fmt.Errorf("clone %s: %w", args[0], err))
			}
			if c.json {
				c.printJSON(clone)
				return nil
			}
			fmt.Fprintf(c.out, "%s: runs as a clone of %s as of %s\n", clone.VM, safe(clone.Source), clone.Time.Local().Format(time.DateTime))
			for _, note := range clone.Notes {
				c.note("%s", note)
			}
			return nil
		},
	}
	c.socketFlag(cmd)
	f := cmd.Flags()
	f.StringVar(&r.o.Bridge, "bridge", "", "bridge of the clone; one for each network card: br0,br1 (default: colod-test)")
	f.StringVar(&r.o.With, "with", "", "host that gets the clone's secondary, if there are several")
	f.StringVar(&r.o.To, "to", vmimport.ImagesDir, "directory for the clone's disks, in which colod can write on both hosts")
	f.StringVar(&r.o.Config, "config", defaultConfig, "this host's configuration file")
	return cmd
}
