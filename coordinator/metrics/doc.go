package metrics

import (
	"cmp"
	"fmt"
	"strings"
)

// Markdown is the documentation of all metrics; docs/reference/metrics.md is made of it.
func Markdown() string {
	var b strings.Builder
	b.WriteString(`# Metrics

This page lists the metrics that Prometheus can read from each host. Their names use older words for the VM, the host, the primary and the witness, which [the glossary](glossary.md) explains.

colod serves the metrics at ` + "`/metrics`" + ` of the API: on the unix socket, and with ` + "`api.listen`" + ` also over TLS.
Tests keep this table equal to the code (` + "`go test ./coordinator/metrics -update`" + `).

| name | type | unit | labels | what |
|---|---|---|---|---|
`)
	for _, f := range families {
		unit, labels := f.Unit, strings.Join(f.Labels, ", ")
		unit = cmp.Or(unit, "-")
		labels = cmp.Or(labels, "-")
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s | %s |\n", f.Name, f.Type, unit, labels, f.Help)
	}
	b.WriteString(`
Histograms have buckets from 8 µs to 67 s, each twice as wide as the previous one. Counters begin at 0 when colod starts.
The metrics of frames count only traffic that passes through colod. The kernel usually forwards the traffic of an unprotected VM, so these metrics then stop growing.
colod also serves metrics of the Go runtime (` + "`go_`" + `) and of the process (` + "`process_`" + `).

[Metrics and alerts](monitoring.md#metrics-and-alerts) shows how to scrape them, and where alert rules and a Grafana dashboard are.
`)
	return b.String()
}
