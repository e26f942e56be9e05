package cli

import (
	"encoding/json"
	"math"
	"testing"
	"time"

	"colod/compare/report"
	"colod/internal/test/must"
)

// TestRatesOfWhatIsKept: rates per hour are of the time of which there are reports, also when older
// ones were removed.
func TestRatesOfWhatIsKept(t *testing.T) {
	begin := time.Now().Add(-2 * time.Hour)
	kept := func(from, to int) string { // one each minute
		dir := t.TempDir()
		s, err := report.Open(dir, report.Limits{MaxSize: 128 << 10})
		must.OK(t, err)
		for i := from; i < to; i++ {
			r := &report.Report{Version: report.Version, Time: begin.Add(time.Duration(i) * time.Minute), Pair: "g", Cause: report.Cause{Title: "x"}}
			must.OK(t, s.Append(r))
		}
		must.OK(t, s.Close())
		return dir
	}
	perHour := func(args ...string) float64 {
		code, out, errOut := colodRun(append([]string{"report", "summary", "--json"}, args...)...)
		var s report.Summary
		if err := json.Unmarshal([]byte(out), &s); code != exitOK || err != nil {
			t.Fatalf("%v: exit code %d, %v %s", args, code, err, errOut)
		}
		return s.Total.PerHour.Count
	}
	removed, all := kept(-3000, 120), kept(60, 120)
	for _, c := range []struct {
		args []string
		want float64
	}{
		{[]string{"--dir", removed, "--since", "100d"}, 60},
		{[]string{"--dir", removed, "--since", "1h"}, 60},
		{[]string{"--dir", removed, "--since", "100d", "--last", "30"}, 60},
		{[]string{"--dir", all, "--since", "10h"}, 6}, // quiet before
	} {
		if got := perHour(c.args...); math.Abs(got-c.want) > c.want/20 {
			t.Errorf("%v: %.1f divergences per hour, want %.0f", c.args[2:], got, c.want)
		}
	}
}
