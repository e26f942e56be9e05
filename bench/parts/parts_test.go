package parts

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/bench/report"
	"colod/bench/rig"
	"colod/internal/test/must"
)

var sampleTable = table{
	name: "sample", title: "Sample", systems: []system{colod, qemu},
	rows:  []row{{"short", []cell{{"speed", "a long", "rate"}}}},
	goals: []goal{{"of QEMU", []string{"long", "ratio"}}},
}

// makeSample returns a benchmark's result with a ratio of so many rounds.
func makeSample(rounds int) []*report.Result {
	sheet := report.NewSheet("a long title", "qemu", "colod")
	for i := range rounds {
		sheet.Add("qemu", "rate", "MiB/s", "more", 10)
		sheet.Add("colod", "rate", "MiB/s", "more", 20+float64(i))
		sheet.Add("colod", "left out", "", "", 1)
	}
	r := &report.Result{Cases: []report.Case{sheet.Case()}}
	r.AtLeast("a long title: ratio", 2, 2.1, "times")
	rig.MarkRatio(r, rounds)
	return []*report.Result{r}
}

func TestRatioNeedsThreeRounds(t *testing.T) {
	for rounds, lines := range map[int][]string{
		2: {"| of QEMU | at least 2 times | too few rounds |", "| short | colod, 2 rounds | 20.5 [20..21] |\n"},
		3: {"Goals reached:\n\n- of QEMU: 2.10 times (at least 2 times)", "| short | colod | 21 [20..22] |\n|  | QEMU | 10 |\n"},
	} {
		text := report.Markdown([]*report.Result{sampleTable.fill(makeSample(rounds))})
		for _, want := range lines {
			if !strings.Contains(text, want) {
				t.Errorf("%d rounds: no %q in\n%s", rounds, want, text)
			}
		}
		if shown := strings.Contains(report.Markdown(makeSample(rounds)), "** x"); shown != (rounds == 3) {
			t.Errorf("%d rounds: the benchmark's own table shows its ratio: %t", rounds, shown)
		}
	}
}

func TestUnmeasuredGoalIsMissed(t *testing.T) {
	if text := report.Markdown([]*report.Result{sampleTable.fill(nil)}); !strings.Contains(text, "| of QEMU |  | nothing |") {
		t.Errorf("the goal is hidden:\n%s", text)
	}
}

// TestFailingPartKeepsTheOthers: a part that hangs keeps what it has saved, and the next ones run.
func TestFailingPartKeepsTheOthers(t *testing.T) {
	hang := func(ctx context.Context, o rig.Options) ([]*report.Result, error) {
		must.OK(t, o.Save(makeSample(3)))
		<-ctx.Done()
		return nil, ctx.Err()
	}
	fail := func(context.Context, rig.Options) ([]*report.Result, error) { return nil, errors.New("no QEMU") }
	work := func(ctx context.Context, _ rig.Options) ([]*report.Result, error) { return makeSample(3), ctx.Err() }
	var saved []*report.Result
	_, err := runParts(t.Context(), []part{
		{"hangs", time.Millisecond, hang, []table{sampleTable}}, {"fails", time.Hour, fail, nil}, {"works", time.Hour, work, []table{sampleTable}},
	}, rig.Options{Log: t.Logf, Save: func(results []*report.Result) error {
		saved = results
		return nil
	}})
	must.OK(t, err)
	var failures []string
	for _, r := range saved {
		failures = append(failures, strings.Join(r.Failures(), ";"))
	}
	if want := []string{"failure of hangs: the time limit was reached", "failure of fails: no QEMU", ""}; !slices.Equal(failures, want) {
		t.Fatalf("failures %q, want %q", failures, want)
	}
	for _, r := range []*report.Result{saved[0], saved[2]} {
		if f, _ := r.Find("short", "colod", "speed"); f.Median != 21 {
			t.Errorf("a figure is lost: %+v", r.Cases)
		}
	}
}

// TestPartWithBaseIsStopped: the hint for its repetition keeps the base.
func TestPartWithBaseIsStopped(t *testing.T) {
	hang := func(ctx context.Context, _ rig.Options) ([]*report.Result, error) {
		if _, isLimited := ctx.Deadline(); !isLimited {
			t.Fatal("the part has no time limit")
		}
		<-ctx.Done()
		return nil, ctx.Err()
	}
	var last string
	o := rig.Options{Base: "0123abcd", Log: func(format string, args ...any) { last = fmt.Sprintf(format, args...) }}
	_, err := runParts(context.Background(), []part{{"hangs", time.Millisecond, hang, nil}}, o)
	must.OK(t, err)
	if !strings.HasSuffix(last, "make bench-full PART=hangs BASE=0123abcd") {
		t.Errorf("the last message is %q", last)
	}
}

// TestTablesAreDistinct: two tables of one name would overwrite each other's results.
func TestTablesAreDistinct(t *testing.T) {
	names, places := map[string]bool{}, map[int]bool{}
	for _, p := range plan {
		for _, tab := range p.tables {
			if names[tab.name] || places[tab.place] {
				t.Errorf("table %s has the name or the place of another", tab.name)
			}
			names[tab.name], places[tab.place] = true, true
		}
	}
	if _, err := selectParts("loads,lodas"); err == nil {
		t.Error("an unknown part is accepted")
	}
}
