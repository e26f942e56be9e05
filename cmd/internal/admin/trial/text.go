package trial

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"colod/coordinator/api"
	"colod/internal/util/atomicfile"
	"colod/internal/util/termsafe"
)

// Write shows a report to people.
func (r *Report) Write(w io.Writer) {
	defer fmt.Fprintf(w, "\n%s\n", r.Verdict)
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	row := func(what, format string, args ...any) {
		fmt.Fprintf(tw, "  %s\t%s\n", what, termsafe.Line(fmt.Sprintf(format, args...)))
	}
	fmt.Fprintln(tw, "What this cluster does")
	for _, n := range r.Hosts {
		kvm := "KVM not known"
		if n.KVM != nil {
			kvm = map[bool]string{true: "with KVM", false: "without KVM"}[*n.KVM]
		}
		row("host "+n.Node, "%s, %d CPUs (%s), QEMU %s, Linux %s", kvm, n.CPUs, strings.Join(strings.Fields(n.CPU), " "), n.QEMU, n.Linux)
	}
	f := &r.Figures
	if f.ProtectS > 0 {
		row("until it was protected", "%.1f s", f.ProtectS)
	}
	if f.RecordMS > 0 {
		row("pause for clients", "%s, for each of %d checkpoints", quantiles(f.PauseMS), f.Checkpoints)
		row("delay added to answers", "%s", quantiles(f.DelayMS))
		row("traffic between the hosts", "%.2f MB/s under this load", f.WireBps/1e6)
		row("round trip between the hosts", "%.2f ms", f.RoundTripMS)
		row("write of an ownership record", "%.0f ms", f.RecordMS)
	}
	for _, c := range f.Costs {
		row(c.What, "%.1f ms, and %.1f ms unprotected", c.ProtectedMS, c.UnprotectedMS)
	}
	for i, ms := range f.TakeoverMS {
		row(fmt.Sprintf("loss of the primary (%d)", i+1), "clients waited %.0f ms at most", ms)
	}
	for i, ms := range f.MoveMS {
		row(fmt.Sprintf("planned move (%d)", i+1), "clients waited %.0f ms at most", ms)
	}
	if f.SilenceMS > 0 {
		row("loss of a host, with heartbeat.timeout", "clients wait %.0f ms", f.SilenceMS)
	}
	if f.NewConnectionMS > 0 {
		row("new connections at that loss", "wait %.0f ms, and at least 1 s if a host on gigabit copper loses power", f.NewConnectionMS)
	}
	for i, ms := range f.ProtectPauseMS {
		row(fmt.Sprintf("new protection (%d)", i+1), "clients waited %.0f ms at most", ms)
	}
	if m := f.Memory; m != nil {
		row("each GiB of memory in use", "adds %.0f ms to a takeover, and %.0f ms to a new protection (measured with %d MiB)",
			m.TakeoverMSPerGiB, m.ProtectMSPerGiB, m.FilledBytes>>20)
	}
	if f.RestartMS > 0 {
		row("restart of colod", "clients waited %.0f ms at most", f.RestartMS)
	}
	if f.Bytes > 0 {
		row("bytes checked by clients", "%d", f.Bytes)
	}
	tw.Flush()
	if r.Error != "" {
		fmt.Fprintf(w, "\nThe trial could not be finished: %s\n", termsafe.Line(r.Error))
	}
	if len(r.Obstacles) == 0 {
		if r.OK {
			fmt.Fprintln(w, "\nNo problems found.")
		}
		return
	}
	fmt.Fprintln(w, "\nProblems")
	for _, o := range r.Obstacles {
		level := "note"
		if o.Bad {
			level = "BAD"
		}
		fmt.Fprintf(w, "  %-4s  %s: %s\n", level, o.Name, termsafe.Line(o.What))
		if o.Cure != "" {
			fmt.Fprintf(w, "        -> %s\n", termsafe.Line(o.Cure))
		}
	}
}

func quantiles(q api.Quantiles) string {
	return fmt.Sprintf("%.1f ms (median), %.1f ms (99 %%)", q.P50, q.P99)
}

// Save writes the report for programs into NAME.json, and the one for people into NAME.txt.
func (r *Report) Save(name string) error {
	b, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	var text bytes.Buffer
	fmt.Fprintf(&text, "colod trial, %s, colod %s\n\n", r.Time.Format(time.RFC3339), r.Colod)
	r.Write(&text)
	fmt.Fprintln(&text, "\nSteps")
	for _, s := range r.Steps {
		fmt.Fprintf(&text, "%8.1f s  %s\n", s.Seconds, termsafe.Line(s.What))
	}
	return errors.Join(atomicfile.Write(name+".json", append(b, '\n'), 0o644), atomicfile.Write(name+".txt", text.Bytes(), 0o644))
}
