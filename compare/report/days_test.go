package report

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/test/must"
)

// days are n reports, each of a cause of its own, as when the names of JSON members are
// identifiers. The older a report, the dearer is its checkpoint.
func days(n int) []*Report {
	all := make([]*Report, n)
	for i := range all {
		r := sample(i * 10)
		r.Number = uint64(i + 1)
		r.Cause = cause(KindJSONField, fmt.Sprintf("id-%d", i), true)
		r.Checkpoint.StopMS = float64(n - i)
		r.Bytes = &Bytes{Payload: "full", At: 8, Primary: []byte(`{"id": "af01"}`), Secondary: []byte(`{"id": "bf02"}`), Different: [][2]int{{8, 9}}}
		name := fmt.Sprint("age-", i)
		r.Remedy = &Remedy{Rules: []Rule{{Name: name, Entry: "{name: " + name + ", header: Age}"}}}
		all[i] = r
	}
	return all
}

func processorTime(t *testing.T) time.Duration {
	t.Helper()
	var u unix.Rusage
	must.OK(t, unix.Getrusage(unix.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// TestPageOfManyCauses: summary and page cost no more than there are reports, however many causes
// they have. With a search among all causes for each report it takes a minute of processor time.
func TestPageOfManyCauses(t *testing.T) {
	all := days(60_000)
	summarize := func(some []*Report) (*Summary, time.Duration) {
		before := processorTime(t)
		return Summarize(slices.Values(some), time.Time{}, time.Time{}), processorTime(t) - before
	}
	_, tenth := summarize(all[:len(all)/10])
	s, whole := summarize(all)
	if t.Logf("the summary takes %v, and that of a tenth %v", whole, tenth); whole > 30*tenth {
		t.Error("it grows faster than the reports")
	}
	before := processorTime(t)
	var page bytes.Buffer
	must.OK(t, WriteHTML(&page, all, s))
	if took := processorTime(t) - before; took > 10*time.Second {
		t.Errorf("%d reports take %v", len(all), took)
	}
	if first := strings.Index(page.String(), "<details"); !strings.HasPrefix(page.String()[first:], `<details open><summary><b>http (tcp 80)</b> <span>report a/1,`) {
		t.Errorf("the dearest one of those in full is not first: %.60s", page.String()[first:])
	}
}

// TestDearestFirst: people get what costs most, and what is left out is counted.
func TestDearestFirst(t *testing.T) {
	all := days(100)
	all = append(all, addDateRemedy(sample(1000)))
	all[100].Checkpoint.StopMS = 2 * 3600e3
	var b strings.Builder
	must.OK(t, WriteSummary(&b, Summarize(slices.Values(all), time.Time{}, time.Time{})))
	lines := strings.Split(b.String(), "\n")
	if !strings.Contains(lines[0], "101 divergences, 120 min of pauses") || !strings.HasPrefix(lines[3], "HTTP Date header") ||
		lines[23] != "81 further causes cost less: --json shows them" || strings.Count(b.String(), advice[KindJSONField].advice) != 1 {
		t.Errorf("%s", b.String())
	}
	b.Reset()
	must.OK(t, WriteSuggestions(&b, Suggest(slices.Values(all))))
	lines = strings.Split(strings.TrimSpace(b.String()), "\n")
	if !strings.Contains(lines[2], "header: Date") || lines[len(lines)-1] != "  # 81 further tolerances would have saved less: --json shows them" {
		t.Errorf("%s", b.String())
	}
}

func TestLength(t *testing.T) {
	for ms, want := range map[float64]string{0: "0 ms", 7: "7 ms", 9999: "9999 ms", 33_334: "33 s", 4_000_000: "67 min", 48 * 3600e3: "48 h"} {
		if got := length(ms); got != want {
			t.Errorf("%v ms is %q, want %q", ms, got, want)
		}
	}
}
