package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/health/timeline"
	"colod/coordinator/pair"
	"colod/internal/util/termsafe"
	"colod/internal/util/usertext"
)

func (c *cli) eventsCommand() *cobra.Command {
	var from string
	var follow, routine, raw, sentences bool
	cmd := &cobra.Command{
		Use:   "events [VM]",
		Short: "Show what happened to the VMs, the hosts and the witness, and why",
		Long: `Events shows one sentence for each thing that happened, oldest first. The list is
the same on all hosts, and survives restarts.

--raw shows each change of state on this host instead. --json prints these raw
events, one object per line; add --sentences to get the sentences as JSON.`,
		Example: `  colod events
  colod events web1 --since 7d
  colod events --follow --json
  colod events --since 2026-01-31T12:00:00Z`,
		Args: rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			start, err := usertext.ParseSince(from, time.Now())
			if err != nil {
				return usageError(fmt.Errorf("--since %w", err))
			}
			if sentences && (raw || routine) {
				return usageError(errors.New("--sentences cannot be combined with --raw or --checkpoints"))
			}
			q := api.EventQuery{Since: start, All: start.IsZero(), NoFollow: !follow, Routine: routine}
			if len(args) == 1 {
				q.Pair = args[0]
			}
			show := eventPrinter{c}.showTimeline
			if raw || routine || c.json && !sentences {
				show = eventPrinter{c}.showRawEvents
			}
			ctx, shown := cmd.Context(), 0
			if err = (eventPrinter{c}).checkName(ctx, q.Pair); err == nil {
				shown, err = show(ctx, q)
			}
			if ctx.Err() != nil {
				return nil // interrupted: that is how it ends
			}
			if err == nil && shown == 0 && !c.json && isTerminal(c.err) { // cron would send it by mail
				fmt.Fprintln(c.err, "no events in this time (--since all shows older ones)")
			}
			return client.MarkUnreachable(err)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().StringVar(&from, "since", "1d", "how far back: "+usertext.SinceForms)
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "wait for new events, until interrupted")
	cmd.Flags().BoolVar(&raw, "raw", false, "show each change of state on this host")
	cmd.Flags().BoolVar(&sentences, "sentences", false, "with --json: the sentences instead of the raw events")
	cmd.Flags().BoolVar(&routine, "checkpoints", false, "with --follow: the raw events, and the beginning and end of checkpoints")
	return cmd
}

// eventPrinter prints either kind of events: the sentences of the site's timeline, or the raw
// events, which are the changes of state on this host.
type eventPrinter struct{ *cli }

// checkName refuses a VM that neither exists nor has had any event. "" stands for all.
func (c eventPrinter) checkName(ctx context.Context, name string) error {
	st, err := c.fetchStatus(ctx, nil)
	if err != nil {
		return err
	}
	var names []string
	for _, p := range st.Pairs {
		names = append(names, p.Pair)
	}
	if name == "" || slices.Contains(names, name) {
		return nil
	}
	if _, err := c.fetchStatus(ctx, []string{name}); err == nil { // another host has it
		return nil
	}
	list, err := fetchTimeline(ctx, c.client(), name, "")
	if err != nil {
		return err
	}
	if len(list.Entries) > 0 || c.client().Select(ctx, api.EventQuery{Pair: name, All: true, NoFollow: true}, func(api.Event) error { return errLeft }) != nil {
		return nil
	}
	return fmt.Errorf("host %s knows no VM %q; it has %s", st.Node, name, termsafe.List(names))
}

func (c eventPrinter) showRawEvents(ctx context.Context, q api.EventQuery) (shown int, err error) {
	err = c.client().Select(ctx, q, func(e api.Event) error {
		shown++
		return c.printEvent(e, eventLine(e))
	})
	return shown, err
}

func (c eventPrinter) printEvent(object any, line string) error {
	if c.json {
		return json.NewEncoder(c.out).Encode(object)
	}
	_, err := fmt.Fprintln(c.out, line)
	return err
}

// timelinePoll is how often --follow asks for new sentences.
const timelinePoll = 250 * time.Millisecond

// showTimeline prints the sentences.
func (c eventPrinter) showTimeline(ctx context.Context, q api.EventQuery) (shown int, err error) {
	apiClient := c.client()
	list, err := fetchTimeline(ctx, apiClient, q.Pair, "")
	if err == nil && !c.json {
		c.hintAtOlderEvents(ctx, q, list.Entries)
	}
	var seen map[string]bool
	for err == nil {
		listed := make(map[string]bool, len(list.Entries))
		for _, e := range list.Entries {
			listed[e.ID] = true
			// What arrives later is new, whatever its time is: a clock may have been set back.
			if seen[e.ID] || seen == nil && e.Time.Before(q.Since) {
				continue
			}
			shown++
			if err := c.printEvent(e, e.Time.Local().Format(time.DateTime)+"  "+termsafe.Line(e.Sentence(time.Local))); err != nil {
				return shown, err
			}
		}
		if q.NoFollow {
			break
		}
		seen = listed
		for known := list.Digest; err == nil && list.Digest == known; {
			time.Sleep(timelinePoll)
			list, err = fetchTimeline(ctx, apiClient, q.Pair, known)
		}
		if err != nil && !errors.Is(err, api.ErrLostContact) {
			return shown, nil // the daemon has stopped, which also ends a stream of raw events
		}
	}
	return shown, err
}

func fetchTimeline(ctx context.Context, apiClient *api.Client, vm, known string) (list timeline.List, err error) {
	resp, err := apiClient.Open(ctx, http.MethodGet, timeline.Route+"?"+url.Values{"pair": {vm}, "known": {known}}.Encode(), nil)
	if err != nil {
		return list, err
	}
	defer resp.Body.Close()
	err = json.NewDecoder(resp.Body).Decode(&list)
	return list, err
}

// hintAtOlderEvents names --raw if it reaches further back than the sentences.
func (c eventPrinter) hintAtOlderEvents(ctx context.Context, q api.EventQuery, all []timeline.Entry) {
	if !isTerminal(c.err) {
		return
	}
	begin := time.Now()
	if len(all) > 0 {
		begin = all[0].Time
	}
	q.NoFollow = true
	_ = c.client().Select(ctx, q, func(e api.Event) error {
		if begin.Sub(e.Time) > time.Minute { // the first sentence follows the first steps of a start
			fmt.Fprintln(c.err, "colod events --raw shows earlier events, for which there are no sentences")
		}
		return context.Canceled // the first one is the oldest
	})
}

// eventLine is a raw event as a person reads it.
func eventLine(e api.Event) string {
	return fmt.Sprintf("%s  %s  %s -> %s (%s, generation %d): %s", e.Time.Local().Format("2006-01-02 15:04:05.000"), termsafe.Line(e.Pair),
		termsafe.Line(pair.Word(e.From)), termsafe.Line(pair.Word(e.State)), termsafe.Line(pair.Word(e.Role)), e.Generation, termsafe.Line(e.Reason))
}
