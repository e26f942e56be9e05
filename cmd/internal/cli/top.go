package cli

import (
	"errors"
	"time"

	"github.com/spf13/cobra"

	"colod/cmd/internal/cli/top"
)

func (c *cli) topCommand() *cobra.Command {
	var o top.Options
	cmd := &cobra.Command{
		Use:   "top [VM]",
		Short: "Show the VMs live, with graphs",
		Long: `Top shows the VMs live: state, released output, delays, pauses for checkpoints,
causes of divergences, and the traffic between the hosts. The figures are those of
each VM's primary. Up and down select a VM, q quits.`,
		Example: `  colod top
  colod top web1 --interval 500ms
  colod top --once`,
		Args: rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if o.Interval < 100*time.Millisecond {
				return usageError(errors.New("--interval must be at least 100ms"))
			}
			if c.json {
				return usageError(errors.New("top has no JSON; use colod status --json --watch"))
			}
			if len(args) == 1 {
				o.VM = args[0]
			}
			o.Terminal = c.terminal()
			return top.Run(cmd.Context(), c.daemon(), c.out, o)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().DurationVar(&o.Interval, "interval", time.Second, "time between two updates")
	cmd.Flags().BoolVar(&o.Once, "once", false, "show it once, as plain lines")
	return cmd
}
