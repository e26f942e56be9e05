package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"colod/cmd/internal/capture"
	"colod/cmd/internal/cli/display"
	"colod/compare"
	"colod/compare/recording"
	"colod/compare/report"
	"colod/coordinator/config"
	"colod/internal/exitcode"
	"colod/internal/util/termsafe"
)

func (c *cli) replayCommand() *cobra.Command {
	var tolerances, pcapng string
	var list bool
	cmd := &cobra.Command{
		Use:   "replay FILE",
		Short: "Replay a recording, also with other tolerances",
		Long: `Replay runs a recording through the comparison again, as fast as possible. It checks that each
decision is the recorded one, and otherwise ends with exit status 1.

With --tolerances it uses the rules of that file, and shows what they would have changed. The file is
YAML with the key tolerances, as in the configuration.`,
		Example: `  colod replay web1.rec
  colod replay web1.rec --tolerances try.yaml --list`,
		Args: rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			var opt recording.Options
			if tolerances != "" {
				data, err := os.ReadFile(tolerances)
				if err != nil {
					return usageError(fmt.Errorf("read tolerances: %w", err))
				}
				if opt.Tolerances, err = config.ParseTolerances(tolerances, data); err != nil {
					return err
				}
				opt.Other = true
			}
			var found []*report.Report
			if list {
				opt.Diverged = func(at time.Time, d *compare.Divergence) {
					if d.Final {
						found = append(found, report.Of(d, at))
					}
				}
			}
			if pcapng != "" {
				if list || tolerances != "" {
					return usageError(errors.New("--pcapng converts the recording and replays nothing: leave --list and --tolerances out"))
				}
				return c.convertRecording(cmd.Context(), args[0], pcapng)
			}
			in, err := os.Open(args[0])
			if err != nil {
				return fmt.Errorf("replay: %w", err)
			}
			defer in.Close()
			res, err := recording.Replay(&interruptible{in, cmd.Context()}, opt)
			if cmd.Context().Err() != nil {
				err = exitcode.ErrInterrupted // also if it was the header that could not be read
			}
			if err != nil {
				return fmt.Errorf("replay %s: %w", args[0], err)
			}
			for i, r := range found {
				r.Number, r.Node, r.Pair = uint64(i+1), res.Header.Host, res.Header.VM
			}
			return c.showReplay(res, opt, found)
		},
	}
	cmd.Flags().StringVar(&tolerances, "tolerances", "", "file of tolerances to try instead of the recorded ones")
	cmd.Flags().StringVar(&pcapng, "pcapng", "", "write the frames to this file for Wireshark, and replay nothing")
	cmd.Flags().BoolVar(&list, "list", false, "list the divergences of the replay")
	return cmd
}

// convertRecording writes the frames of a recording as a capture.
func (c *cli) convertRecording(ctx context.Context, from, to string) error {
	done, err := capture.Convert(ctx, from, to)
	if err != nil {
		return fmt.Errorf("replay: %w", err)
	}
	if c.json {
		c.printJSON(done)
		return nil
	}
	fmt.Fprintf(c.out, "%s: %s written\n", termsafe.Line(done.File), countOf(done.Frames, "frame"))
	if !done.Whole {
		fmt.Fprintln(c.out, "the recording ended early; what is there was converted")
	}
	return nil
}

func (c *cli) showReplay(res *recording.Result, opt recording.Options, found []*report.Report) error {
	if c.json {
		out := map[string]any{
			"pair": res.Header.VM, "node": res.Header.Host, "started": res.Header.Started, "whole": res.Whole, "events": res.Events,
			"length_ms": res.Length.Milliseconds(), "took_ms": res.Took.Milliseconds(), "recorded": res.Recorded, "replayed": res.Replayed,
		}
		if !opt.Other {
			out["same"], out["first_difference"] = res.Same, res.First
		}
		if found != nil {
			out["divergences"] = found
		}
		c.printJSON(out)
	} else {
		fmt.Fprintf(c.out, "VM %s on host %s at %s: %s in %d events, replayed in %s, %.0f times as fast\n", report.Clean(res.Header.VM, 64),
			report.Clean(res.Header.Host, 64), res.Header.Started.Format(time.RFC3339), res.Length.Round(time.Millisecond), res.Events,
			res.Took.Round(time.Millisecond), res.Length.Seconds()/max(res.Took.Seconds(), 1e-6))
		if !res.Whole {
			fmt.Fprintln(c.out, "the recording ended early; what is there was replayed")
		}
		row := func(name string, r *recording.Run) {
			fmt.Fprintf(c.out, "%s %d frames released, %d divergences in %d epochs (%s), %d differences tolerated\n", name, r.Releases, r.Divergences,
				r.Needed, display.FormatCounts(r.ByReason), r.Tolerated)
		}
		row("recorded:", &res.Recorded)
		row("replayed:", &res.Replayed)
		for i, t := range opt.Tolerances {
			if i < len(res.Replayed.Rules) {
				u := res.Replayed.Rules[i]
				fmt.Fprintf(c.out, "tolerance %s: %d uses, %d bytes, followed by %d divergences\n", t.Name, u.Uses, u.Bytes, u.Followed)
			} else {
				fmt.Fprintf(c.out, "tolerance %s: not used\n", t.Name)
			}
		}
		if res.Unanswered > 0 {
			fmt.Fprintf(c.out, "%d questions for the secondary's bytes have no answer in the recording: those differences stay divergences\n", res.Unanswered)
		}
		if len(found) > 0 {
			fmt.Fprintln(c.out)
			if err := report.WriteList(c.out, found); err != nil {
				return err
			}
		}
	}
	if opt.Other || res.Same {
		if !c.json && !opt.Other {
			fmt.Fprintln(c.out, "every answer is the recorded one")
		}
		return nil
	}
	if !c.json {
		fmt.Fprintf(c.err, "colod: the answers differ: %s\n", termsafe.Line(res.First))
	}
	return &silentError{exitFailed}
}
