package report

import (
	"fmt"
	"slices"
	"strings"
)

// This file chooses the figures for the plot that opens bench/REPORT.md. headline_plot.go draws
// them.

// headline is a panel of the plot that opens the report.
type headline struct {
	label string
	// table, row and figure say where the results have it: the file, the case and the column.
	table, row, figure string
	// unprotected stands in for the figure of an unprotected VM, where there can be none.
	unprotected string
}

const (
	untilBack    = "until the host is back"
	inapplicable = "does not apply"
	notMeasured  = "not measured"
	hasFailed    = "failed"
)

// headlines are in the order of the plot. After a change, run make bench-report.
var headlines = []headline{
	{"clients wait when a host dies", "recovery", "256 MiB, host lost", "wait at takeover", untilBack},
	{"new connections wait when a host dies", "recovery", "256 MiB, host lost", "new connection's wait", untilBack},
	{"clients wait when a host with sixteen VMs dies", "site", "idle", "longest wait, host lost", untilBack},
	{"time until protected, with 1 GiB of memory in use", "recovery", "2 GiB, 1 GiB used", "unprotected", inapplicable},
	{"response time if the copies agree", "answers", "equal", "response time", ""},
	{"response time if the copies differ", "answers", "differing", "response time", ""},
	{"longest wait while the VM fills 20 MiB of memory per second", "loads", "writes", "longest wait", ""},
	{"longest wait while it fills memory that differs between the copies", "loads", "differing writes", "longest wait", ""},
	{"upload on a line that loses 2 % of its packets", "line", "upload, 2 % loss", "rate", ""},
	{"writing a large file", "bulk-writes", "cached", "rate", ""},
	{"writing a large file with direct I/O", "bulk-writes", "direct", "rate", ""},
	{"the worst case among services: small files over NFS", "throughput", "nfs", "many clients", ""},
}

const unprotectedSystem = "unprotected"

// headlineSystems has each system's name in the results, and its label for readers.
var headlineSystems = []struct{ name, label string }{
	{"colod", "colod"}, {"QEMU", "QEMU's COLO"}, {"QEMU-250", "QEMU, tuned"}, {unprotectedSystem, "unprotected VM"},
}

// headlineNote says what a reader must know to compare the systems.
const headlineNote = "QEMU's own COLO cannot detect a dead host, so the benchmark orders its takeover. " +
	"It cannot protect a VM again, so its time is that of the first protection. " +
	"The tuned QEMU makes a checkpoint every 250 ms, and the report calls it QEMU-250."

// findFigure returns a system's figure, or the words that stand in its place.
func (h headline) findFigure(results []*Result, system string) (f Figure, missing string) {
	if system == unprotectedSystem && h.unprotected != "" {
		return Figure{}, h.unprotected
	}
	for _, r := range results {
		i := slices.IndexFunc(r.Cases, func(c Case) bool { return c.Name == h.row })
		if r.Name != h.table || i < 0 {
			continue
		}
		if slices.ContainsFunc(r.Cases[i].Systems, func(s System) bool { return s.Name == system && s.Failed != "" }) {
			return Figure{}, hasFailed
		}
		if f, ok := r.Find(h.row, system, h.figure); ok {
			return f, ""
		}
	}
	return Figure{}, notMeasured
}

// FormatMedian returns a figure's median with its unit, in fewer digits than the tables have.
func FormatMedian(f Figure) string {
	text := fmt.Sprintf("%.0f", f.Median)
	switch {
	case f.Median < 0.95:
		text = fmt.Sprintf("%.2f", f.Median)
	case f.Median < 9.95:
		text = fmt.Sprintf("%.1f", f.Median)
	}
	unit := formatUnit(f.Unit)
	if unit == "/s" {
		unit = "per second"
	}
	return strings.TrimSpace(groupThousands(text) + " " + unit)
}
