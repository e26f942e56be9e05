package cli

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"weak"

	"colod/cmd/internal/capture"
	"colod/compare/report"
	"colod/internal/test/must"
)

// TestCompareOtherRequests: responses to other requests cannot be compared, and then colod must not
// say that all is well.
func TestCompareOtherRequests(t *testing.T) {
	first := filepath.Join("testdata", "captures", "web1.pcap")
	data, err := os.ReadFile(first)
	must.OK(t, err)
	other := filepath.Join(t.TempDir(), "other.pcap")
	must.OK(t, os.WriteFile(other, bytes.ReplaceAll(data, []byte("Host: web"), []byte("Host: %dx")), 0o600))
	var out bytes.Buffer
	if code := execute(t.Context(), "", []string{"compare", first, first}, &out, &out); code != 0 || !strings.Contains(out.String(), "no response differs") {
		t.Errorf("a capture with itself: exit code %d, %s", code, out.String())
	}
	out.Reset()
	code := execute(t.Context(), "", []string{"compare", first, other}, &out, &out)
	if code != 1 || !strings.Contains(out.String(), `("Host: web" and "Host: %dx")`) || !strings.Contains(out.String(), "no response could be compared") {
		t.Errorf("other requests: exit code %d, %s", code, out.String())
	}
}

// The reports of a busy server do not fit into memory together. Each still counts in the summary,
// and is part of the JSON.
func TestCompareKeepsFewReports(t *testing.T) {
	var out bytes.Buffer
	c := &cli{out: &out}
	repeat := func(n int) captureComparison {
		out.Reset()
		return func(found func(*report.Report)) (*capture.Result, error) {
			var all []weak.Pointer[report.Bytes]
			for i := range n {
				r := &report.Report{Number: uint64(i + 1), Flow: report.Flow{Kind: "tcp", GuestPort: 80}, Cause: report.Cause{Kind: report.KindHTTPDate, Field: "Date"},
					Bytes: &report.Bytes{}, Remedy: &report.Remedy{Whole: true, Rules: []report.Rule{{Name: "date", Entry: "{name: date, header: Date}"}}}}
				all = append(all, weak.Make(r.Bytes))
				found(r)
			}
			runtime.GC()
			if kept := slices.DeleteFunc(all, func(p weak.Pointer[report.Bytes]) bool { return p.Value() == nil }); len(kept) > 2*maxListed {
				t.Errorf("%d of %d reports are kept", len(kept), n)
			}
			return &capture.Result{Divergences: n, Packets: make([][2]int, n)}, nil
		}
	}
	_, err := c.compareAsText(repeat(500))
	if text := out.String(); err != nil || !strings.Contains(text, "450 more") || !strings.Contains(text, "saved 500 of 500") {
		t.Errorf("%v: %s", err, text)
	}
	for _, n := range []int{0, 1, 500} {
		_, err := c.compareAsJSON(repeat(n))
		must.OK(t, err)
		var got struct {
			Divergences int
			Reports     []report.Report
		}
		must.OK(t, json.Unmarshal(out.Bytes(), &got))
		if got.Divergences != n || got.Reports == nil || len(got.Reports) != n || n > 0 && got.Reports[n-1].Number != uint64(n) {
			t.Errorf("%d differences: the JSON counts %d, and has %d reports", n, got.Divergences, len(got.Reports))
		}
	}
}
