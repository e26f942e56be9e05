package metrics

import (
	"fmt"
	"strings"
)

// This file generates the reference of the metrics from the table in families.go. snapshot.go has
// the package's comment.

// Markdown is the documentation of all metrics; docs/reference/metrics.md is made of it.
func Markdown() string {
	var b strings.Builder
	b.WriteString(`# Metrics

Each host serves these metrics at ` + "`/metrics`" + `, for [Prometheus](../monitoring.md#prometheus). In their names, a ` + "`pair`" + ` is a VM, a ` + "`node`" + ` a host, the ` + "`speaker`" + ` the primary, and the ` + "`arbiter`" + ` the witness.
<!-- generated: go test ./coordinator/health/metrics -update -->

| name and labels | type and unit | meaning |
|---|---|---|
`)
	for _, f := range families {
		name, kind := f.Name, string(f.Type)
		if f.Unit != "" {
			kind += ", " + f.Unit
		}
		if len(f.Labels) > 0 {
			name += "{" + strings.Join(f.Labels, ",") + "}"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s |\n", name, kind, f.Help)
	}
	b.WriteString(`
Histograms have buckets from 8 µs to 67 s, each twice as wide as the previous one. Counters begin at 0 when colod starts.
The metrics of frames count only traffic that passes through colod. The kernel usually forwards the traffic of an unprotected VM, so these metrics then stop growing.
colod also serves metrics of the Go runtime (` + "`go_`" + `) and of the process (` + "`process_`" + `).
`)
	return b.String()
}
