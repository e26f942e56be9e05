package cli

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/admin/daemon"
	"colod/internal/util/termsafe"
	"colod/internal/util/timearg"
)

func (c *cli) eventsCommand() *cobra.Command {
	var from string
	var follow, routine bool
	cmd := &cobra.Command{
		Use:   "events [PAIR]",
		Short: "Show what happened to this node's pairs, and why",
		Long: `Events shows each change of a pair's state on this node with its reason, oldest
first. The history survives restarts. With --json each line is an object.`,
		Example: `  colod events
  colod events web1 --since 7d
  colod events --follow --json
  colod events --since 2026-01-31T12:00:00Z`,
		Args: rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			start, err := timearg.Parse(from, time.Now())
			if err != nil {
				return usageError(fmt.Errorf("--since %w", err))
			}
			q := api.EventQuery{Since: start, All: start.IsZero(), NoFollow: !follow, Routine: routine}
			if len(args) == 1 {
				q.Pair = args[0]
			}
			ctx, shown := cmd.Context(), 0
			if _, err = c.fetchStatus(ctx, nil); err == nil {
				err = c.client().Select(ctx, q, func(e api.Event) error {
					shown++
					if c.json {
						return json.NewEncoder(c.out).Encode(e)
					}
					_, err := fmt.Fprintln(c.out, eventLine(e))
					return err
				})
			}
			if ctx.Err() != nil {
				return nil // interrupted: that is how it ends
			}
			if err == nil && shown == 0 && !c.json && isTerminal(c.err) { // cron would send it by mail
				fmt.Fprintln(c.err, "no events in this time (--since all shows older ones, colod status the names of the pairs)")
			}
			return daemon.MarkUnreachable(err)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().StringVar(&from, "since", "1d", "how far back: "+timearg.Forms)
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "wait for new events, until interrupted")
	cmd.Flags().BoolVar(&routine, "checkpoints", false, "with --follow: also the beginning and end of checkpoints")
	return cmd
}

// eventLine is an event as a person reads it.
func eventLine(e api.Event) string {
	return fmt.Sprintf("%s  %s  %s -> %s (%s, generation %d): %s", e.Time.Local().Format("2006-01-02 15:04:05.000"), termsafe.Line(e.Pair),
		termsafe.Line(pair.Word(e.From)), termsafe.Line(pair.Word(e.State)), termsafe.Line(pair.Word(e.Role)), e.Generation, termsafe.Line(e.Reason))
}
