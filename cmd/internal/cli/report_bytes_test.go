package cli

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/cmd/internal/cli/clitest"
	"colod/compare"
	"colod/compare/report"
	"colod/coordinator/api"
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
		"summary --raw=false": "", "show 1 --raw=false": "", "summary --json": "", "show 1 --json": "", "list --json": "",
		"export": "", "export --format html": "", "export --format json": ""} {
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
	for line, isReal := range map[string]bool{"show 1": false, "list": false, "show 1 --raw": true, "list --raw": true} {
		_, out, _ := colodRun(append(strings.Fields("report "+line), "--json", "--dir", dir)...)
		var r report.Report
		must.OK(t, json.Unmarshal([]byte(out), &r))
		if bytes.Contains(r.Bytes.Primary, []byte("left7")) != isReal {
			t.Errorf("%s --json has %q", line, r.Bytes.Primary)
		}
	}
}

// TestJSONMasksTheStatus: apart from the VM's bytes, the text is that of encoding/json.
func TestJSONMasksTheStatus(t *testing.T) {
	st := clitest.NewStatus("web1")
	last := &api.DivergenceInfo{Reason: "payload", Flow: "a -> b", Primary: hex.EncodeToString([]byte("Kx7-p2")), Secondary: hex.EncodeToString([]byte("9"))}
	st.Pairs[0].Divergences.Last = last
	answer := map[string]any{"host": st, "vm": st.Pairs[0], "none": []string(nil), "empty": []string{}, "nothing": struct{}{}}
	var got, want strings.Builder
	(&cli{out: &got}).printJSON(answer)
	last.Primary, last.Secondary = hex.EncodeToString([]byte("Aa0-a0")), hex.EncodeToString([]byte("0"))
	enc := json.NewEncoder(&want)
	enc.SetIndent("", "  ")
	enc.SetEscapeHTML(false)
	if must.OK(t, enc.Encode(answer)); got.String() != want.String() {
		t.Errorf("got %s\nwant %s", &got, &want)
	}
}
