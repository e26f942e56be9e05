package services

import (
	"flag"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"testing"

	"colod/bench/report"
	"colod/internal/test/must"
)

var update = flag.Bool("update", false, "write the table of services in docs/sizing.md from the results")

const (
	resultsDir = "../results"
	manualPage = "../../docs/sizing.md"
	tableBegin = "<!-- services: go test ./bench/services -update -->\n"
	tableEnd   = "<!-- end of services -->\n"
)

// remedies has the last column of the manual's table, by load.
var remedies = map[string]string{
	"https-new":        "Handshakes that overlap draw their random numbers in another order. Keep connections open, or terminate TLS in front of the VM",
	"https-kept":       "The `Date` header differs inside TLS. Terminate TLS in front of the VM, and [tolerate](divergences.md#tolerances) the date",
	"postgresql":       "The copies give a row lock to different clients. Fewer clients at once make that rarer",
	"postgresql-apart": "The copies schedule the clients differently. Fewer clients at once make that rarer",
	"mariadb":          "Readers see writes in another order. Fewer clients at once make that rarer",
	"mqtt":             "The broker sends messages in another order. Fewer publishers at once make that rarer",
	"smb":              "Responses hold the file's times, and each new file costs two more. Write fewer, larger files",
	"nfs":              "Responses hold the file's times. Write fewer, larger files",
	"sip":              "Nothing is needed",
	"modbus":           "Nothing is needed",
	"wireguard":        "The packets inside the tunnel differ. Terminate the tunnel in front of the VM",
}

// formatTable returns the manual's table of services.
func formatTable(t *testing.T, res *report.Result) string {
	var b strings.Builder
	b.WriteString("| service and clients | divergences per 100 operations | time, protected | time, unprotected | " +
		"per second, protected | per second, unprotected | why, and what helps |\n|---|--:|--:|--:|--:|--:|---|\n")
	for _, l := range loads {
		find := func(system, figure string) float64 {
			f, ok := res.Find(l.name, system, figure)
			if !ok || remedies[l.name] == "" {
				t.Fatalf("%s has no remedy, or %s of %s was not measured", l.name, figure, system)
			}
			return f.Median
		}
		formatBoth := func(figure, unit string) string {
			return formatNumber(find("colod", figure)) + unit + " | " + formatNumber(find("unprotected", figure)) + unit
		}
		wait, rates := "wait", "– | –"
		if !l.paced {
			wait, rates = "its wait", formatBoth("many clients", "")
		}
		fmt.Fprintf(&b, "| %s | %.0f | %s | %s | %s |\n", l.title, find("colod", "divergences per 100 operations"),
			formatBoth(wait, " ms"), rates, remedies[l.name])
	}
	return b.String()
}

func formatNumber(x float64) string {
	if math.Abs(x) < 9.95 {
		return fmt.Sprintf("%.1f", x)
	}
	return fmt.Sprintf("%.0f", x)
}

// TestManualHasTheResults: the table of services in the manual has the stored figures.
func TestManualHasTheResults(t *testing.T) {
	results, err := report.Read(resultsDir)
	must.OK(t, err)
	results = slices.DeleteFunc(results, func(r *report.Result) bool { return r.Name != "throughput" })
	if len(results) != 1 || results[0].Quick {
		t.Fatalf("%s must hold the result of one whole run", resultsDir)
	}
	text, err := os.ReadFile(manualPage)
	must.OK(t, err)
	before, rest, begins := strings.Cut(string(text), tableBegin)
	have, after, ends := strings.Cut(rest, tableEnd)
	if !begins || !ends {
		t.Fatalf("%s has no place for the table", manualPage)
	}
	switch want := formatTable(t, results[0]); {
	case *update:
		must.OK(t, os.WriteFile(manualPage, []byte(before+tableBegin+want+tableEnd+after), 0o644))
	case have != want:
		t.Errorf("%s has\n%s\nbut the results give\n%s", manualPage, have, want)
	}
}
