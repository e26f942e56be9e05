package lossy

import (
	"slices"
	"strings"
	"testing"

	"colod/bench/report"
	"colod/bench/rig"
	"colod/deploy/lab/line"
	"colod/deploy/lab/transfer"
)

func TestCasesSelectStreams(t *testing.T) {
	for cases, want := range map[string]int{
		"": 34, "cross": 32, "dns-forwarder": 0, "lossy-router,lossy-upload": 2, "nat": 8, "upload,nat,loss": 4, "lossy-upload,routed,queue,ipv6": 2,
	} {
		streams := chooseStreams(rig.Options{Case: cases})
		if len(streams) != want {
			t.Errorf("-case %q selects %d streams, want %d", cases, len(streams), want)
		}
		for _, s := range streams {
			if _, err := line.Parse(s.line); err != nil {
				t.Errorf("%s: %v", s.title, err)
			}
		}
	}
}

// TestGoalsCompareWithinARound: a round in which the line was worse for both systems changes no
// goal.
func TestGoalsCompareWithinARound(t *testing.T) {
	r := newResult()
	low := NameCell(transfer.Spec{Kind: transfer.NAT, IPv6: true}, Faults[1])
	for title, share := range map[string]float64{UploadTitle: 0.75, low: 0.5, NameCell(transfer.Spec{Kind: transfer.Upload}, Faults[0]): 1} {
		sheet := report.NewSheet(title, native, current, base)
		for _, rate := range []float64{4, 8, 16} {
			addRound(sheet, map[string]values{
				native: {Rate: rate, timeouts: rate}, current: {Rate: share * rate, timeouts: rate + 1}, base: {Rate: 1, timeouts: 99},
			})
		}
		r.Cases = append(r.Cases, sheet.Case())
	}
	addGoals(r)
	want := []report.Goal{
		{Text: UploadTitle + ": " + Share, Want: 0.9, Got: 0.75, Rounds: 3},
		{Text: UploadTitle + ": " + MoreTimeouts, Want: 1, Got: 1, Most: true, Reached: true},
		{Text: WorstCell, Want: 0.9, Got: 0.5, Rounds: 3},
	}
	if !slices.Equal(r.Goals, want) {
		t.Errorf("got %+v, want %+v", r.Goals, want)
	}
	if text := report.Markdown([]*report.Result{r}); !strings.Contains(text, "rate: "+low+" (0.50).") {
		t.Errorf("the low cell is not named:\n%s", text)
	}
	r.Goals, r.Cases = nil, append(r.Cases, report.Case{Name: "A failed lab", Systems: []report.System{{Name: "line", Failed: "no QEMU"}}})
	if addGoals(r); !slices.Equal(r.Goals, want[:2]) {
		t.Errorf("after a failure: got %+v, want no worst cell", r.Goals)
	}
}
