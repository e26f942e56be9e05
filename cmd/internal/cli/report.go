package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"colod/cmd/internal/cli/display"
	"colod/compare/report"
	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/internal/exitcode"
	"colod/internal/util/atomicfile"
	"colod/internal/util/termsafe"
	"colod/internal/util/usertext"
)

// This file has colod report and its verbs. A report describes one divergence: the bytes in which
// the two copies differed, and the likely cause (package compare/report).

// reportFlags choose reports and where they come from.
type reportFlags struct {
	dir, host    string
	since, until string
	last         int
	isRaw        bool
	gaps         []string // about the hosts that could not be asked
}

func (f *reportFlags) add(c *cli, cmd *cobra.Command) {
	c.socketFlag(cmd)
	cmd.Flags().StringVar(&f.dir, "dir", "", "read this directory of reports instead of asking the daemon")
	cmd.Flags().StringVar(&f.host, "host", "", "only the reports that this host has written")
	cmd.Flags().StringVar(&f.since, "since", "", "how far back: "+usertext.SinceForms)
	cmd.Flags().StringVar(&f.until, "until", "", "only those before this time, in the same form")
	cmd.Flags().IntVar(&f.last, "last", 0, "only this many of the newest")
}

func (f *reportFlags) addRaw(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.isRaw, "raw", false, "show the bytes as the VM sent them, with any passwords")
}

const maskingHelp = `A terminal shows the bytes as the VM sent them, unless you give --raw=false.
In a pipe, in a file and in JSON they are masked, unless you give --raw.`

// revealOnTerminal makes --raw the default for text on a terminal. That gives nobody more than the
// flag does. Text in a pipe or a file is often passed on, so it stays masked.
func (f *reportFlags) revealOnTerminal(c *cli, cmd *cobra.Command) {
	if !cmd.Flags().Changed("raw") {
		f.isRaw = c.terminal() && !c.json
	}
}

func (f *reportFlags) filter(now time.Time) (report.Filter, error) {
	out := report.Filter{Last: f.last}
	if f.last < 0 {
		return out, usageError(errors.New("--last must not be negative"))
	}
	for _, t := range []struct {
		name, text string
		to         *time.Time
	}{{"since", f.since, &out.Since}, {"until", f.until, &out.Until}} {
		if t.text == "" {
			continue
		}
		var err error
		if *t.to, err = usertext.ParseSince(t.text, now); err != nil {
			return out, usageError(fmt.Errorf("--%s %w", t.name, err))
		}
	}
	return out, nil
}

// read calls take with the chosen reports of the VM that args name, or of the only VM.
func (f *reportFlags) read(ctx context.Context, c *cli, args []string, filter report.Filter, take func(*report.Report) error) error {
	fn := func(r *report.Report) error {
		if f.isRaw {
			r.Reveal()
		}
		return take(r)
	}
	if f.dir != "" {
		if len(args) > 0 {
			return usageError(errors.New("--dir names the reports already; leave the VM out"))
		}
		st, err := os.Stat(f.dir)
		if err == nil && !st.IsDir() {
			err = fmt.Errorf("%s is no directory", f.dir)
		}
		if err != nil {
			return fmt.Errorf("read reports: %w", err)
		}
		skipped, err := report.Read(f.dir, filter, func(r *report.Report) error {
			if ctx.Err() != nil {
				return exitcode.ErrInterrupted
			}
			return fn(r)
		})
		if skipped > 0 {
			fmt.Fprintf(c.err, "colod: %d reports of another version are left out\n", skipped)
		}
		return err
	}
	name, err := c.answeringVM(ctx, args)
	if err != nil {
		return err
	}
	return client.MarkUnreachable(f.readHosts(ctx, c, name, filter, fn))
}

func (f *reportFlags) all(ctx context.Context, c *cli, args []string) ([]*report.Report, report.Filter, error) {
	filter, err := f.filter(time.Now())
	if err != nil {
		return nil, filter, err
	}
	var all []*report.Report
	err = f.read(ctx, c, args, filter, func(r *report.Report) error {
		all = append(all, r)
		return nil
	})
	return all, filter, err
}

// covered is the time from which on there are reports of all divergences, for rates per hour: older
// reports than the first one may have been removed because of max_size, or left out by --last. The
// zero time means the first report.
func (f *reportFlags) covered(ctx context.Context, c *cli, args []string, filter report.Filter) (time.Time, error) {
	if filter.Since.IsZero() || filter.Last > 0 {
		return time.Time{}, nil
	}
	from := filter.Since
	err := f.read(ctx, c, args, report.Filter{}, func(r *report.Report) error {
		if r.Number > 1 && r.Time.After(from) {
			from = time.Time{}
		}
		return errLeft
	})
	if errors.Is(err, errLeft) {
		err = nil
	}
	return from, err
}

// end is the time up to which reports were looked for, for rates per hour. The zero time means the
// last report: a directory may be an old copy, and without --since no time was asked for.
func (f *reportFlags) end(filter report.Filter, now time.Time) time.Time {
	if filter.Until.After(now) || filter.Until.IsZero() && f.dir == "" && f.since != "" && f.last == 0 {
		return now
	}
	return filter.Until
}

// errLeft is what a callback returns to stop reading reports or events early.
var errLeft = errors.New("no more reports are wanted")

func (c *cli) reportCommand() *cobra.Command {
	return group(&cobra.Command{
		Use:   "report",
		Short: "Show what protection costs, and why the two copies of a VM diverged",
		Long: `Report shows the divergences of a VM: where its two copies sent different
bytes, why, which checkpoint that caused and what it cost. Each host stores those of its time as the
primary in state_dir/reports, and these commands read them from all hosts.
The configuration's key reports limits their number and size.`,
		Example: `  colod report summary --since 24h
  colod report list --last 20
  colod report show 1
  colod report export -o divergences.html`,
	}, c.reportSummary(), c.reportSuggest(), c.reportList(), c.reportShow(), c.reportExport(), c.reportStats())
}

func (c *cli) reportList() *cobra.Command {
	var f reportFlags
	cmd := &cobra.Command{
		Use:   "list [VM]",
		Short: "List divergences, one per line",
		Example: `  colod report list web1 --last 20
  colod report list --since 2h --json`,
		Args: rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if c.json {
				filter, err := f.filter(time.Now())
				if err != nil {
					return err
				}
				enc := json.NewEncoder(c.out)
				return f.read(cmd.Context(), c, args, filter, func(r *report.Report) error { return enc.Encode(r.Conceal()) })
			}
			f.revealOnTerminal(c, cmd)
			all, _, err := f.all(cmd.Context(), c, args)
			if err != nil {
				return err
			}
			return report.WriteList(c.out, all)
		},
	}
	f.addRaw(cmd)
	f.add(c, cmd)
	return cmd
}

func (c *cli) reportShow() *cobra.Command {
	var f reportFlags
	cmd := &cobra.Command{
		Use:     "show [VM] [HOST/]NUMBER",
		Long:    "Show prints one divergence. Each host counts its own, and without HOST this host's report comes first.\n\n" + maskingHelp,
		Short:   "Show one divergence in full, with both sides' bytes",
		Example: `  colod report show 1`,
		Args:    rangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			vm, number := args[:len(args)-1], args[len(args)-1]
			if host, rest, ok := strings.Cut(number, "/"); ok {
				f.host, number = host, rest
			}
			n, err := strconv.ParseUint(number, 10, 64)
			if err != nil || n == 0 {
				return usageError(fmt.Errorf("%q is not the number of a report: write the VM first, and then a number that colod report list shows", number))
			}
			if f.host == "" && f.dir == "" && c.mayBeSwapped(cmd.Context(), args) {
				return usageError(fmt.Errorf("%s is also the name of a VM: write the VM first, and then the report as HOST/NUMBER", number))
			}
			f.revealOnTerminal(c, cmd)
			var found *report.Report
			err = f.read(cmd.Context(), c, vm, report.Filter{Number: n}, func(r *report.Report) error {
				found = r
				return nil
			})
			switch {
			case err != nil:
				return err
			case found == nil:
				return fmt.Errorf("there is no report %d; it may have been removed because of reports.max_size or max_age", n)
			case c.json:
				c.printJSON(found.Conceal())
				return nil
			}
			return report.WriteText(c.out, found.Conceal())
		},
	}
	f.addRaw(cmd)
	c.socketFlag(cmd)
	cmd.Flags().StringVar(&f.dir, "dir", "", "read this directory of reports instead of asking the daemon")
	return cmd
}

// mayBeSwapped reports whether the arguments VM NUMBER also name a report in the other order,
// because the name of a VM may be a number too.
func (c *cli) mayBeSwapped(ctx context.Context, args []string) bool {
	_, err := strconv.ParseUint(args[0], 10, 64)
	return len(args) == 2 && err == nil && args[0] != args[1] && c.hasVM(ctx, args[1])
}

func (c *cli) reportExport() *cobra.Command {
	var f reportFlags
	var format, path string
	cmd := &cobra.Command{
		Use:   "export [VM]",
		Short: "Write divergences to a file: text, json, html or pcapng",
		Long: `Export writes divergences in one of four formats:

  text    each in full
  json    one object per line, by docs/reference/report-schema.json
  html    one page that needs nothing else and opens offline
  pcapng  a capture of two interfaces, primary and secondary, with comments, for Wireshark

All show status lines, names and times, and only the shape of the other bytes, unless --raw is given.`,
		Example: `  colod report export --format html -o divergences.html
  colod report export --format pcapng -o divergences.pcapng --since 1h`,
		Args: rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !cmd.Flags().Changed("format") {
				format = cmp.Or(formatsByEnding[strings.ToLower(filepath.Ext(path))], format)
			}
			write := map[string]func(io.Writer, []*report.Report, *report.Summary) error{"text": exportText, "json": exportJSON, "html": report.WriteHTML,
				"pcapng": func(w io.Writer, all []*report.Report, _ *report.Summary) error { return report.WritePcapng(w, all) }}[format]
			if write == nil {
				return usageError(fmt.Errorf("--format %q is not known; use text, json, html or pcapng", format))
			}
			var all []*report.Report
			s, err := f.summarize(cmd.Context(), c, args, format == "html", func(r *report.Report) { all = append(all, r) })
			if err != nil {
				return err
			}
			for i := 0; i < len(all) && format != "html"; i++ { // the page finds its examples in the summary
				all[i] = all[i].Conceal()
			}
			if path == "" || path == "-" {
				return write(c.out, all, s.Summary)
			}
			var text bytes.Buffer
			if err := write(&text, all, s.Summary); err != nil {
				return fmt.Errorf("export reports: %w", err)
			}
			if err := atomicfile.Write(path, text.Bytes(), 0o600); err != nil {
				return fmt.Errorf("export reports: %w", err)
			}
			if c.json {
				c.printJSON(map[string]any{"file": path, "format": format, "reports": len(all)})
				return nil
			}
			_, err = fmt.Fprintf(c.out, "%d divergences written to %s\n", len(all), path)
			return err
		},
	}
	f.add(c, cmd)
	f.addRaw(cmd)
	cmd.Flags().StringVar(&format, "format", "text", "text, json, html or pcapng; the ending of --output chooses it too")
	cmd.Flags().StringVarP(&path, "output", "o", "", "file to write, readable by its owner only; without it standard output")
	return cmd
}

func exportText(w io.Writer, all []*report.Report, _ *report.Summary) error {
	for i, r := range all {
		if i > 0 {
			if _, err := fmt.Fprintln(w); err != nil {
				return err
			}
		}
		if err := report.WriteText(w, r); err != nil {
			return err
		}
	}
	return nil
}

func exportJSON(w io.Writer, all []*report.Report, _ *report.Summary) error {
	enc := json.NewEncoder(w)
	for _, r := range all {
		if err := enc.Encode(r); err != nil {
			return err
		}
	}
	return nil
}

var formatsByEnding = map[string]string{".html": "html", ".htm": "html", ".json": "json", ".jsonl": "json", ".pcapng": "pcapng", ".pcap": "pcapng"}

// summarize adds the chosen reports up, and passes each to keep. withCost adds what protection
// costs in all.
func (f *reportFlags) summarize(ctx context.Context, c *cli, args []string, withCost bool, keep func(*report.Report)) (s summary, err error) {
	filter, err := f.filter(time.Now())
	if err != nil {
		return s, err
	}
	from, err := f.covered(ctx, c, args, filter)
	if err != nil {
		return s, err
	}
	s.Summary = report.Summarize(func(yield func(*report.Report) bool) {
		err = f.read(ctx, c, args, filter, func(r *report.Report) error {
			keep(r)
			yield(r) // Summarize reads them all
			return nil
		})
	}, from, f.end(filter, time.Now()))
	if err != nil || f.dir != "" {
		return s, err
	}
	if s.VM, err = c.oneVM(ctx, args); err != nil {
		return s, err
	}
	if st, err := c.client().ReportStats(ctx, s.VM); err == nil {
		var names []string
		for _, t := range st.Tolerances {
			names = append(names, t.Name)
		}
		s.MarkInForce(names)
	}
	if s.Gaps = f.gaps; withCost && f.until == "" && f.last == 0 {
		s.Protection, err = c.protectionCost(ctx, s.VM, f.since, filter.Since)
		s.Verdict = s.Protection.judge(s.VM)
	}
	return s, err
}

func (c *cli) reportSummary() *cobra.Command {
	var f reportFlags
	cmd := &cobra.Command{
		Use:   "summary [VM]",
		Short: "Show what protection costs, and what would help",
		Long: "Summary begins with what would help most while the VM serves, and with the bytes that differ.\n" +
			"Do not add up the savings of its commands, because two of them can count the same response.\n\n" + maskingHelp,
		Example: `  colod report summary --since 24h`,
		Args:    rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			f.revealOnTerminal(c, cmd)
			s, err := f.summarize(cmd.Context(), c, args, true, func(*report.Report) {})
			if err != nil {
				return err
			}
			if c.json {
				if !f.isRaw {
					s.ConcealFields()
				}
				c.printJSON(s)
				return nil
			}
			report.WriteVerdict(c.out, s.Summary)
			if s.Protection != nil {
				s.Protection.write(c.out)
				fmt.Fprintln(c.out)
			}
			return report.WriteSummary(c.out, s.Summary)
		},
	}
	f.addRaw(cmd)
	f.add(c, cmd)
	return cmd
}

func (c *cli) reportSuggest() *cobra.Command {
	var f reportFlags
	var apply bool
	cmd := &cobra.Command{
		Use:   "suggest [VM]",
		Short: "Propose tolerances, with what each would have saved",
		Long: `Suggest reads the divergences and prints tolerances for the configuration, with what each would
have saved and what it risks. A saving counts only if the whole response would have agreed.
A tolerance hides a difference from colod, not from the VM: what
the two copies think differently stays different until the next checkpoint.

--apply gives the VM those tolerances that are sure and risk nothing, on all hosts. For each of the
others it prints the command that adds it.`,
		Example: `  colod report suggest --since 24h
  colod report suggest web1 --apply`,
		Args: rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if apply && f.dir != "" {
				return usageError(errors.New("--apply changes a VM of the running daemon: leave --dir out"))
			}
			s, err := f.summarize(cmd.Context(), c, args, false, func(*report.Report) {})
			if err != nil {
				return err
			}
			if apply {
				return c.applySuggestions(cmd.Context(), s.VM, s.Suggestions)
			}
			if c.json {
				c.printJSON(map[string]any{"version": report.Version, "suggestions": s.Suggestions})
				return nil
			}
			if err := report.WriteSuggestions(c.out, s.Suggestions); err != nil {
				return err
			}
			report.WriteUnproposed(c.out, s.Summary)
			return nil
		},
	}
	cmd.Flags().BoolVar(&apply, "apply", false, "add the tolerances that are sure and risk nothing")
	f.add(c, cmd)
	return cmd
}

func (c *cli) reportStats() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "stats [VM]",
		Short:   "Count this host's reports written and left out, and its uses of tolerances",
		Hidden:  true,
		Example: `  colod report stats web1 --json`,
		Args:    rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			name, err := c.answeringVM(cmd.Context(), args)
			if err != nil {
				return err
			}
			st, err := c.client().ReportStats(cmd.Context(), name)
			if err != nil {
				return client.MarkUnreachable(err)
			}
			if c.json {
				c.printJSON(st)
				return nil
			}
			return printReportStats(c.out, st)
		},
	}
	c.socketFlag(cmd)
	return cmd
}

func printReportStats(w io.Writer, st *api.ReportStats) error {
	r := &st.Reports
	fmt.Fprintf(w, "divergences %d, reports %d, on disk %s\n", r.Found, r.Written, usertext.FormatSize(r.Bytes))
	if len(r.LeftOut) > 0 {
		fmt.Fprintf(w, "without a report: %s\n", display.FormatCounts(r.LeftOut))
	}
	if len(r.ByCause) > 0 {
		fmt.Fprintf(w, "causes: %s\n", display.FormatCounts(report.NameCounts(r.ByCause)))
	}
	if r.Full {
		fmt.Fprintln(w, "the last report could not be written: is the disk full?")
	}
	for _, t := range st.Tolerances {
		doubt := ""
		if t.Followed > 0 {
			doubt = fmt.Sprintf("; %d divergences followed in the same connections: it may hide too much", t.Followed)
		}
		fmt.Fprintf(w, "tolerance %s: %d uses, %d bytes%s\n", termsafe.Line(t.Name), t.Uses, t.Bytes, doubt)
	}
	return nil
}
