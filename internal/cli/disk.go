package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/config"
)

func (c *cli) diskCommand() *cobra.Command {
	return group(&cobra.Command{Use: "disk", Short: "Compare, repair or enlarge the disks of a guest"},
		c.diskResizeCommand(), c.diskVerifyCommand(), c.diskRepairCommand())
}

func (c *cli) diskResizeCommand() *cobra.Command {
	timeout := 2 * time.Minute
	cmd := &cobra.Command{
		Use:   "resize [PAIR]",
		Short: "Give the disks of an unprotected guest their configured sizes",
		Long: `Resize enlarges the disks of a running guest while it is not protected, for example because the other host is switched off.
First write the new size into /etc/colod/colod.yaml on the node that runs the guest, and run colod reload there. The guest is paused
for about a tenth of a second.

The guest is protected again only when the other node's configuration has the new size too.

The disks of a protected guest need no command: they grow as soon as both nodes have the new size.`,
		Example: "  colod disk resize web1",
		Args:    rangeArgs(0, 1),
		RunE:    func(cmd *cobra.Command, args []string) error { return c.resizeDisks(cmd.Context(), args, timeout) },
	}
	c.socketFlag(cmd)
	cmd.Flags().DurationVar(&timeout, "timeout", timeout, "how long to wait for the outcome")
	return cmd
}

func (c *cli) resizeDisks(ctx context.Context, args []string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	name, err := c.onePair(ctx, args)
	if err != nil {
		return err
	}
	all, err := c.client().ResizeDisks(ctx, name)
	if err != nil {
		return unfinished(err, "enlarge the disks of "+name, timeout)
	}
	if c.json {
		c.printJSON(all)
		return nil
	}
	for _, d := range all {
		fmt.Fprintf(c.out, "%s: disk %d was enlarged from %s to %s\n", name, d.Disk, config.Size(d.From), config.Size(d.To))
	}
	if len(all) == 0 {
		fmt.Fprintf(c.out, "%s: all disks have their configured sizes\n", name)
	}
	return nil
}
