package cli

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"colod/cmd/internal/cli/display"
	"colod/coordinator/api"
	"colod/coordinator/api/verdict"
	"colod/coordinator/config"
	"colod/coordinator/health"
	"colod/internal/util/termsafe"
	"colod/internal/util/usertext"
)

// This file prints the text of colod show, from the shownVM that show.go has fetched.

// sheet writes labelled lines in sections. A section without lines is left out.
type sheet struct {
	w       io.Writer
	heading string // of the present section, until its first line
}

func (s *sheet) addLine(text string) {
	if s.heading != "" {
		fmt.Fprintf(s.w, "\n%s\n", s.heading)
		s.heading = ""
	}
	fmt.Fprintf(s.w, "  %s\n", termsafe.Line(text))
}

// add writes nothing for an empty value.
func (s *sheet) add(label, value string) {
	if value == "" {
		return
	}
	if label != "" {
		label += ":"
	}
	s.addLine(fmt.Sprintf("%-13s %s", label, value))
}

func (s *sheet) addf(label, format string, args ...any) { s.add(label, fmt.Sprintf(format, args...)) }

// printVM writes everything that is known of a VM.
func printVM(w io.Writer, vm *shownVM) {
	s, p := &sheet{w: w}, &vm.Status
	v := p.Verdict
	title := p.Pair + ": " + v.Word
	if !v.Since.IsZero() && !slices.ContainsFunc(v.Issues, health.ExtendsWord) { // Since is that of the state, not of what follows it
		title += " for " + display.FormatAge(v.Since)
	}
	fmt.Fprintln(w, termsafe.Line(title))
	for _, issue := range append([]verdict.Issue{{Why: v.Why, Advice: v.Advice}}, v.Issues...) {
		s.addLine(issue.Why)
		if issue.Advice != "" {
			s.addLine("  What to do: " + issue.Advice)
		}
	}
	for _, line := range display.FormatCopies(p) {
		s.addLine(line)
	}
	s.heading = "Description"
	for line := range strings.Lines(vm.Settings["description"]) {
		s.addLine(strings.ReplaceAll(strings.TrimRight(line, "\r\n"), "\t", "    "))
	}
	s.addMachine(vm)
	s.addProtection(vm)
	s.addSaved(vm)
	s.addSettings(vm)
}

func (s *sheet) addMachine(vm *shownVM) {
	s.heading = "Machine"
	p := &vm.Status
	if m := vm.Machine; m != nil {
		s.add("Hosts", strings.Join(m.Nodes, ", "))
		s.add("Memory", config.Size(m.Memory).String())
		s.addf("Processors", "%d", m.SMP)
		for i, d := range m.Disks {
			s.addf(fmt.Sprint("Disk ", i), "%s, %s, %s", config.Size(d.Size), d.Kind, d.Path)
		}
		for i, card := range m.Cards {
			s.addf(fmt.Sprint("Network ", i), "%s on %s, %s", card.MAC, card.Bridge, cmp.Or(strings.Join(card.IPs, ", "), "no address seen yet"))
		}
	}
	for _, line := range p.Size.Differences(p.Node) {
		s.add("Size", line)
	}
	if q := p.VM; q != nil {
		s.addf("QEMU", "%s, %s, process %d on host %s", q.QEMU, cmp.Or(map[string]string{"kvm": "with KVM", "tcg": "emulated"}[q.Accel], "adopted"), q.PID, p.Node)
	}
	if p.Identity != nil {
		s.add("ID", p.Identity.ID)
	}
	s.add("Clock", describeClock(p))
	if c := vm.Crash; c != nil {
		s.addf("Last crash", "%s ago: %s (colod crashes %s on host %s shows it)", display.FormatAge(c.Time), c.What, p.Pair, vm.CrashNode)
	}
}

// describeClock says how right the VM's clock is, or returns "" if nobody can tell.
func describeClock(p *api.PairStatus) string {
	switch lost := time.Duration(p.TimeLostMS) * time.Millisecond; {
	case p.Clock != nil && p.Clock.LagMS != nil && *p.Clock.LagMS < 0:
		return figure(-*p.Clock.LagMS) + " ms ahead of the host's"
	case p.Clock != nil && p.Clock.LagMS != nil:
		return figure(*p.Clock.LagMS) + " ms behind the host's"
	case lost >= time.Second:
		return fmt.Sprintf("has lost %s in pauses, unless a time service in the VM has corrected that (colod does if the VM runs qemu-guest-agent; "+
			"a VM that was started without the agent's port also needs colod reboot %s)", lost.Round(time.Second), p.Pair)
	}
	return ""
}

func (s *sheet) addProtection(vm *shownVM) {
	s.heading = "Protection"
	p := &vm.Status
	s.add("Primary", p.Speaker)
	s.add("Secondary", display.FindSecondary(p))
	s.add("Last ran on", p.StoppedOn)
	if e := vm.LastTakeover; e != nil {
		s.addf("Takeover", "%s ago: %s", display.FormatAge(e.Time), e.Sentence(time.Local))
	}
	s.addf("Last change", "%s (generation %d)", p.Reason, p.Generation)
	if m := p.Maintenance; m != nil {
		s.add("Maintenance", "for "+display.FormatAge(m.Since))
	}
	if d := p.Disks; d != nil && d.Damaged == "" && d.Verified != nil && d.Verified.Equal {
		s.addf("Disks", "were equal on hosts %s and %s %s ago", d.Verified.Primary, d.Verified.Secondary, display.FormatAge(d.Verified.Time))
	}
	if d := p.Disks; d != nil && d.Fault != nil {
		s.addf("Disk fault", "%s ago: %s", display.FormatAge(d.Fault.At), d.Fault.Text)
	}
	if vm.Note != "" || p.Node != p.Speaker { // only the primary's host counts the rest
		s.add("No figures", vm.Note)
		return
	}
	s.add("Mode", p.Mode)
	if c := vm.Cost; c != nil && p.Protected() {
		s.addf("Cost", "in the last %d s, paused for %.1f %% of the time, %.1f checkpoints per second, %s/s between the hosts", c.Seconds, 100*c.Paused, c.Checkpoints, usertext.FormatSize(uint64(c.Wire)))
	}
	if c := &p.Checkpoints; c.Count > 0 {
		s.addf("Checkpoints", "%d (%s)", c.Count, display.FormatCounts(c.Reasons))
		s.addf("Pauses", "median %s ms, 99 %% within %s ms, for clients", figure(c.PauseMS.P50), figure(c.PauseMS.P99))
		if own := c.StopMS; own != nil {
			s.addf("VM paused", "median %s ms, 99 %% within %s ms", figure(own.P50), figure(own.P99))
		}
	}
	if r := &p.Released; r.Frames > 0 {
		s.addf("Output", "%s in %d frames (%d equal, %d after a checkpoint, %d unprotected)", usertext.FormatSize(r.Bytes), r.Frames, r.Agreed, r.Covered, r.Alone)
		s.addf("Delay", "median %s ms, 99 %% within %s ms", figure(p.HoldUS.P50/1000), figure(p.HoldUS.P99/1000))
	}
	for i, c := range p.Cards {
		s.addf(fmt.Sprint("Network ", i), "%s (%s on %s): released %s in %d frames, %d divergences", c.MAC, c.Tap, c.Bridge, usertext.FormatSize(c.Released.Bytes), c.Released.Frames, c.Divergences)
	}
	if d := &p.Divergences; d.Count > 0 {
		s.addf("Divergences", "%d (%s)", d.Count, display.FormatCounts(d.ByReason))
	}
	if r := vm.LastDivergence; r != nil {
		s.addf("", "the last one %s ago: %s (report %d on host %s)", display.FormatAge(r.Time), r.Cause.Title, r.Number, r.Node)
	}
}

func (s *sheet) addSaved(vm *shownVM) {
	s.heading = "Snapshots and backups"
	for _, snap := range vm.Snapshots {
		s.addf("Snapshot", "%s, %s, %s%s", snap.Name, snap.Time.Local().Format("2006-01-02 15:04"), usertext.FormatSize(uint64(max(snap.Bytes, 0))), map[bool]string{true: ", with memory"}[snap.Memory])
	}
	if vm.NoSnapshots != "" {
		s.add("Snapshots", "not known: "+vm.NoSnapshots)
	} else if len(vm.Snapshots) == 0 {
		s.add("Snapshots", "none")
	}
	if b := cmp.Or(vm.Status.NewestBackup, vm.Status.LastBackup); b == nil {
		s.add("Last backup", "none recorded")
	} else if b.Error == "" {
		s.addf("Last backup", "%s ago, %s on host %s", display.FormatAge(b.Time), b.Path, cmp.Or(b.Node, vm.Status.Node))
	}
	if b := vm.Status.LastBackup; b != nil && b.Error != "" {
		s.addf("Last backup", "failed %s ago: %s", display.FormatAge(b.Time), b.Error)
	}
}

func (s *sheet) addSettings(vm *shownVM) {
	s.heading = "Pending settings (for the next start)"
	for _, setting := range vm.Status.Pending {
		s.addLine(setting)
	}
	s.heading = "Settings"
	if vm.NoSettings != "" {
		s.addLine("not known: " + vm.NoSettings)
	}
	for _, key := range slices.Sorted(maps.Keys(vm.Settings)) {
		if key != "description" || vm.Settings[key] == "" { // a text has its own section
			s.addLine(key + "=" + vm.Settings[key])
		}
	}
}

// figure writes a number with as many digits as mean something.
func figure(v float64) string {
	switch {
	case v >= 100:
		return fmt.Sprintf("%.0f", v)
	case v >= 10:
		return fmt.Sprintf("%.1f", v)
	}
	return fmt.Sprintf("%.2f", v)
}
