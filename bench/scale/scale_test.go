package scale

import (
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/bench/report"
	"colod/bench/rig"
	"colod/internal/test/must"
)

// inventRun fills all lines of the plan with values that differ from round to round.
func inventRun(t *testing.T, earlier string) (*results, []session) {
	sessions, err := selectSessions(rig.Options{Base: earlier})
	must.OK(t, err)
	r := newResults(sessions, programs{base: earlier, baseName: earlier, version: "colod 1.2.3"})
	for _, s := range sessions {
		for n := 0.0; len(r.pending(s)) > 0; n++ {
			row := r.pending(s)[0]
			var round []sample
			for _, f := range row.table.columns {
				values := []float64{10 + n}
				if f == pauseMS {
					values = append(values, 50)
				}
				if f == checkpointsPer100 || f == takeoverWaitMS || f == newConnectionMS {
					values[0] += 200 // above their floors
				}
				round = append(round, sample{f, values})
			}
			r.add(s, row, round)
		}
	}
	return r, sessions
}

// TestWholeReportIsShort: a run of the whole plan beside an earlier release leaves room for the
// tables of the other benchmarks.
func TestWholeReportIsShort(t *testing.T) {
	r, _ := inventRun(t, "HEAD")
	const room = 1800
	file := t.TempDir() + "/REPORT.md"
	must.OK(t, report.WriteAll(file, r.tables()))
	text, err := os.ReadFile(file)
	must.OK(t, err)
	if n := len(strings.Fields(string(text))); n > report.MaxWords-room {
		t.Errorf("the report has %d words, want at most %d", n, report.MaxWords-room)
	}
}

// TestCommittedReport: bench/REPORT.md is short, and is what its results render to.
func TestCommittedReport(t *testing.T) {
	text, err := os.ReadFile("../REPORT.md")
	must.OK(t, err)
	tables, _, _ := strings.Cut(string(text), "## Worse than the base") // that list must be complete
	if n := len(strings.Fields(tables)); n > report.MaxWords {
		t.Errorf("REPORT.md has %d words, want at most %d", n, report.MaxWords)
	}
	results, err := report.Read("../results")
	must.OK(t, err)
	file := t.TempDir() + "/REPORT.md"
	must.OK(t, report.WriteAll(file, results))
	want, err := os.ReadFile(file)
	must.OK(t, err)
	if string(text) != string(want) {
		t.Error("REPORT.md is not the report of bench/results: run make bench-report")
	}
	for _, r := range results {
		if r.Quick {
			t.Errorf("%s is of a quick run", r.Name)
		}
	}
}

// TestPlanHasEachLineOnce: a second session of a line would be taken for done.
func TestPlanHasEachLineOnce(t *testing.T) {
	for _, quick := range []bool{false, true} {
		if r := newResults(plan(quick), programs{}); len(r.lines) != len(r.outcomes) {
			t.Errorf("quick %t: %d lines, %d different ones", quick, len(r.lines), len(r.outcomes))
		}
	}
}

// TestFailureMissesGoal: good rounds before a failure do not reach a goal, and other lines keep
// theirs.
func TestFailureMissesGoal(t *testing.T) {
	r, sessions := inventRun(t, "")
	goals := 0
	for _, res := range r.tables() {
		goals += len(res.Goals)
	}
	if goals != 8+4+2+1+4+3 {
		t.Errorf("%d goals: a title in tables.go is not one of the plan", goals)
	}
	r.fail(sessions[0], sessions[0].rows[0], "the protection was interrupted")
	loads := r.tables()[0]
	if g := loads.Goals; g[0].Reached || !g[0].Unknown || !g[1].Reached {
		t.Errorf("goals: %+v", g[:2])
	}
	if got, want := loads.Failures(), []string{"writes of colod: the protection was interrupted"}; !slices.Equal(got, want) {
		t.Errorf("failures %q, want %q", got, want)
	}
	if text := report.Markdown(r.tables()); !strings.Contains(text, "| colod, **failed** (1)") || !strings.Contains(text, "1. `the protection was interrupted`") {
		t.Errorf("the report does not show the failure:\n%s", text)
	}
}

// TestReportIsFair: each VM has a disk of real size, and QEMU's own interval never stands alone in
// the loads.
func TestReportIsFair(t *testing.T) {
	r, sessions := inventRun(t, "")
	for _, s := range sessions {
		if len(s.lab.MoreDisks) == 0 || s.lab.MoreDisks[0].Size != sizeText(64*gib) {
			t.Errorf("%s of %s has the disks %+v", s.caseName(s.rows[0]), s.system, s.lab.MoreDisks)
		}
	}
	for _, l := range r.lines {
		if l.table == loadsTable && l.system == qemu && r.outcomes[line{l.table, l.title, careful}] == nil {
			t.Errorf("%s has no line for %s", l.title, careful)
		}
	}
	for _, res := range r.tables() {
		for _, g := range res.Goals {
			if isRatio := strings.Contains(g.Text, wireShare.name) || g.Unit == "times"; isRatio && g.Rounds < 3 {
				t.Errorf("%s has %d rounds", g.Text, g.Rounds)
			}
		}
	}
}

// TestReleasesGetTheSameTreatment: each boot of colod has a twin with the earlier release.
func TestReleasesGetTheSameTreatment(t *testing.T) {
	sessions, err := selectSessions(rig.Options{Base: "HEAD"})
	must.OK(t, err)
	boots := map[system][]string{}
	for _, s := range sessions {
		if s.lab.MoreDisks[0].Size != sizeText(largeDisk) {
			t.Errorf("%s of %s has the disks %+v", s.caseName(s.rows[0]), s.system, s.lab.MoreDisks)
		}
		text := fmt.Sprint(s.rounds, s.lab.Memory, s.lab.MoreDisks)
		for _, r := range s.rows {
			text += " " + s.caseName(r)
		}
		if s.rounds >= usualRounds {
			boots[s.system] = append(boots[s.system], text)
			slices.Sort(boots[s.system])
		}
	}
	if !slices.Equal(boots[current], boots[base]) {
		t.Errorf("colod has\n%q\nand the earlier release\n%q", boots[current], boots[base])
	}
}

// TestBaseChangesNoGoal: a base is only a check, which covers each figure that the report shows.
func TestBaseChangesNoGoal(t *testing.T) {
	alone, _ := inventRun(t, "")
	beside, _ := inventRun(t, "HEAD")
	for i, res := range beside.tables() {
		if want := alone.tables()[i].Goals; !slices.Equal(res.Goals, want) {
			t.Errorf("beside a base, the goals are %+v, want %+v", res.Goals, want)
		}
		if text := report.Markdown([]*report.Result{res}); !strings.Contains(text, "Worse than the base") {
			t.Errorf("%s is not checked", res.Name)
		}
		for _, f := range tables[i].columns {
			if isRate := strings.HasSuffix(f.unit, "/s"); f.better != map[bool]string{true: more, false: less}[isRate] {
				t.Errorf("of %s, %q is better", f.name, f.better)
			}
		}
	}
}

// TestResultBelowFloorFails: an impossible result fails its line, and reaches no goal.
func TestResultBelowFloorFails(t *testing.T) {
	for _, c := range []struct {
		name                 string
		figure               figure
		impossible, possible float64
	}{
		{"differing-4-disks/1", roundTrips, 1.03, 1.8},
		{"differing/1", checkpointsPer100, 50, 99},
		{"equal/1", roundTrips, 0.3, 0.86},
		{"write-differing/1", wireShare, 0.4, 1.03},
		{"single-24/1", wireShare, 0.9, 1.02},
		{"loss-host/1", takeoverWaitMS, 84, 265},
		{"loss-host/1", newConnectionMS, 4, 235},
		{"loss-used/1", unprotectedS, 5, 14.8},
		{"disk-takeover/1", readMiB, -3, 29},
		{"idle/1", pauseMS, 0, 2.7},
	} {
		for _, value := range []float64{c.impossible, c.possible} {
			sessions, err := selectSessions(rig.Options{Case: c.name, System: string(current)})
			must.OK(t, err)
			r := newResults(sessions, programs{})
			r.add(sessions[0], sessions[0].rows[0], []sample{{c.figure, []float64{value}}})
			text := report.Markdown(r.tables())
			if isError := value == c.impossible; strings.Contains(text, "error of the method") != isError || isError && strings.Contains(text, "reached") {
				t.Errorf("%s with %s %g:\n%s", c.name, c.figure.name, value, text)
			}
		}
	}
}

// TestRoundTripsAreNotHidden: 15 ms of work overlap the first of two trips, and the machine becomes
// faster.
func TestRoundTripsAreNotHidden(t *testing.T) {
	rest := 40.0
	got := countRoundTrips(20, func(trip time.Duration) float64 {
		rest -= 0.5
		return max(15, milliseconds(trip)) + milliseconds(trip) + rest
	})
	if math.Round(got) != 2 {
		t.Errorf("%g round trips, want 2", got)
	}
}

// TestExtraLinesRunOnRequest: lines that the report leaves out can still be measured.
func TestExtraLinesRunOnRequest(t *testing.T) {
	for _, c := range []struct {
		options rig.Options
		want    string
	}{
		{rig.Options{Case: "write/2"}, "colod"},
		{rig.Options{Case: "write/2", System: "qemu"}, "qemu"},
		{rig.Options{Case: "read/2"}, "colod qemu"},
		{rig.Options{Case: "loss-large/1", System: "base"}, "base"},
		{rig.Options{Case: "disks", Base: "HEAD"}, "colod base"},
	} {
		sessions, err := selectSessions(c.options)
		must.OK(t, err)
		var got []string
		for _, s := range sessions {
			got = append(got, string(s.system))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%+v: sessions of %v, want %s", c.options, got, c.want)
		}
	}
}

func TestReadSince(t *testing.T) {
	// 2 and 5 end. The daemon 1 collects 2, which has read 5 more. Nobody here collects 5.
	before := map[int]usage{1: {0, 100}, 2: {1, 1000}, 3: {1, 10}, 5: {99, 7000}}
	after := map[int]usage{1: {0, 100 + 20 + 1005}, 3: {1, 13}, 4: {1, 40}}
	if got := readSince(before, after); got != 20+5+3+40 {
		t.Errorf("read %d", got)
	}
}

// TestEndedTreeAddsOnlyItsNewUse: 3 is a child of 2, and both end. 1 collects all of their use.
func TestEndedTreeAddsOnlyItsNewUse(t *testing.T) {
	before := map[int]usage{1: {0, 100}, 2: {1, 10}, 3: {2, 5000}}
	if got := readSince(before, map[int]usage{1: {0, 100 + 10 + 5000 + 7}}); got != 7 {
		t.Errorf("used %d, want 7", got)
	}
}
