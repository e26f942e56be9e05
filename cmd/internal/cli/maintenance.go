package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/util/termsafe"
)

func (c *cli) maintenanceCommand() *cobra.Command {
	var timeout time.Duration
	var reason string
	cmd := &cobra.Command{
		Use:   "maintenance on|off [VM]",
		Short: "Suspend automatic takeovers, restarts and protection",
		Long: `In maintenance colod does nothing automatically: no secondary takes over, and no VM is restarted or
protected again. A primary that loses its secondary still keeps running. Your own commands work.
Maintenance lasts until you switch it off, also over restarts of colod.

It moves no VM. To empty a host, use colod host drain.

Without a name it applies to all VMs of this host. It affects all hosts of a VM.`,
		Example: "  colod maintenance on --reason \"new switch in rack 3\"\n  colod maintenance on web1\n  colod maintenance off",
		Args:    rangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] != "on" && args[0] != "off" {
				return usageError(fmt.Errorf("%q is neither on nor off", args[0]))
			}
			on, isAnyAffected := args[0] == "on", true
			ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
			defer cancel()
			cmd.PostRun = func(*cobra.Command, []string) {
				if on && isAnyAffected {
					c.note("automatic takeovers are OFF until %s, and no VM was moved. To empty this host, use colod host drain instead",
						strings.Join(append([]string{"colod maintenance off"}, args[1:]...), " "))
				}
			}
			say := func(p *api.PairStatus) {
				fmt.Fprintf(c.out, "%s: maintenance %s; automatic takeovers are %s\n", termsafe.Line(p.Pair), args[0], map[bool]string{true: "off", false: "on"}[on])
			}
			if len(args) == 2 {
				st, err := c.client().Do(ctx, args[1], pair.OpMaintenance, api.OpRequest{On: on, Why: reason})
				switch {
				case err != nil:
					return unfinished(err, "maintenance "+args[1], timeout)
				case c.json:
					c.printJSON(st)
				default:
					say(st)
				}
				return nil
			}
			st, err := c.client().Maintenance(ctx, on, reason)
			if err != nil {
				return unfinished(err, "maintenance "+args[0], timeout)
			}
			if isAnyAffected = len(st.Pairs) > 0; !isAnyAffected {
				c.note("host %s has no VM, so nothing has changed. For the VMs of colod list, run the command on one of their hosts", termsafe.Line(st.Node))
			}
			if c.json {
				c.printJSON(st)
				return nil
			}
			for i := range st.Pairs {
				say(&st.Pairs[i])
			}
			return nil
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().StringVar(&reason, "reason", "", "a sentence for the status (default: who switched it on)")
	cmd.Flags().DurationVar(&timeout, "timeout", 30*time.Second, "how long to wait for the outcome")
	return cmd
}
