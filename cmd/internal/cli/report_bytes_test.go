package cli

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/compare"
	"colod/internal/divergence/report"
	"colod/internal/frame"
	"colod/internal/test/must"
)

// TestReportBytesOnATerminal: a terminal shows the bytes as text. Pipes, exports and JSON mask
// them.
func TestReportBytesOnATerminal(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "web1")
	store, err := report.Open(dir, report.Limits{})
	must.OK(t, err)
	const before = "HTTP/1.1 200 OK\r\nSet-Cookie: hunter2="
	const after = "\x1b[2J\x9b\a\r\n\r\n"
	must.OK(t, store.Append(report.Of(&compare.Divergence{Reason: compare.ReasonPayload, Key: frame.FlowKey{Kind: frame.KindTCP, GuestPort: 80, PeerPort: 40000},
		Exact: true, Around: len(before), PrimaryAround: []byte(before + "left7" + after), SecondaryAround: []byte(before + "right" + after)}, time.Now())))
	must.OK(t, store.Close())
	const sides = "hunter2=left7 hunter2=right"
	for line, shown := range map[string]string{"summary": sides, "show 1": sides, "list": "hunter2",
		"summary --raw=false": "", "show 1 --raw=false": "", "summary --json": "", "export": "", "export --format html": "", "export --format json": ""} {
		args := append(strings.Fields("report "+line), "--dir", dir)
		o := startOnTerminal(t, 100, 24, nil, args...)
		o.end()
		for want := range strings.FieldsSeq(shown) {
			if !strings.Contains(o.text(), want) {
				t.Errorf("%s: no %s on the terminal:\n%s", line, want, o.text())
			}
		}
		if shown == "" && strings.Contains(o.text(), "hunter2") || strings.Contains(o.text(), "\x1b") || strings.Contains(o.text(), "\x9b") || strings.Contains(o.text(), "\a") {
			t.Errorf("%s: the terminal got %q", line, o.text())
		}
		namesRaw := line != "list" && !strings.Contains(line, "json")
		if _, out, _ := colodRun(args...); strings.Contains(out, "hunter2") || strings.Contains(out, "left7") || strings.Contains(out, "--raw") != namesRaw {
			t.Errorf("%s in a pipe:\n%s", line, out)
		}
	}
}
