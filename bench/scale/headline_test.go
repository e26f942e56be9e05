package scale

import (
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"colod/bench/passes"
	"colod/bench/rig"
	"colod/internal/test/must"
)

func TestHeadlinePlan(t *testing.T) {
	const loads = "wake-ups equal differing upload direct synced"
	for _, c := range []struct {
		options rig.Options
		want    string // each boot of a pass, or the error
	}{
		{rig.Options{}, "colod: " + loads + "; qemu: equal differing upload direct synced; native: equal differing direct synced; " +
			"colod: protected host-loss; qemu: protected"},
		{rig.Options{Case: "equal", Base: "HEAD"}, "colod: equal; qemu: equal; base: equal; native: equal"},
		{rig.Options{Case: "host-loss,wake-ups", System: "base"}, "colod: wake-ups; base: wake-ups; colod: host-loss; base: host-loss"},
		{rig.Options{Case: "direct", System: "colod"}, "colod: direct"},
		{rig.Options{Case: "equal,fast"}, `no row "fast"`},
		{rig.Options{System: "qemu-250"}, `no system "qemu-250"`},
	} {
		plan, err := planHeadline(c.options)
		if err != nil {
			if !strings.HasPrefix(err.Error(), c.want) {
				t.Errorf("%+v: %v, want %s", c.options, err, c.want)
			}
			continue
		}
		var boots []string
		for _, b := range plan.boots {
			for _, sys := range plan.systems {
				text := string(sys) + ":"
				for _, r := range b.makeSession(sys).rows {
					text += " " + r.name
				}
				if !strings.HasSuffix(text, ":") {
					boots = append(boots, text)
				}
			}
		}
		if got := strings.Join(boots, "; "); got != c.want {
			t.Errorf("%+v:\n got %s\nwant %s", c.options, got, c.want)
		}
	}
}

// TestPassGetsEachRowsFigure: of all that a row measures, the pass gets the headline's figure. A
// result below its floor is a failure.
func TestPassGetsEachRowsFigure(t *testing.T) {
	for _, sys := range []system{current, base, qemu, native} {
		for _, b := range listHeadlineBoots() {
			s := b.makeSession(sys)
			from := newResults([]session{s}, programs{})
			var got, want passes.Pass
			for i, r := range b.rows {
				if measured, ok := r.findRow(sys); ok {
					from.add(s, measured, []sample{{longestPauseMS, []float64{7}}, {r.figure, []float64{float64(100 + i)}}})
					if r.name != "host-loss" { // no takeover is faster than the heartbeat timeout
						want.Record(r.name, labels[sys], float64(100+i))
					} else {
						want.Fail(r.name, labels[sys], fmt.Sprintf("error of the method: %d is beyond the floor of 200 (wait at takeover)", 100+i))
					}
				}
			}
			if b.collect(from, sys, &got); !reflect.DeepEqual(got, want) {
				t.Errorf("%s: got %+v, want %+v", sys, got, want)
			}
		}
	}
}

func TestParseTicks(t *testing.T) {
	const rest = " 0 0 0 0 1 20 300 4000 20 0 1 0 5 6 7"
	for _, c := range []struct {
		stat string
		ok   bool
	}{
		{"77 (a) b (c) S 12 77 77 0 -1 4194560" + rest, true},
		{"77 (kworker/0:1) I 12 0 0 0 -1 69238880" + rest, false},
		{"", false},
	} {
		if got, ok := parseTicks(c.stat); ok != c.ok || ok && got != (usage{12, 4321}) {
			t.Errorf("%q: %+v, %t", c.stat, got, ok)
		}
	}
	self, err := os.ReadFile("/proc/self/stat")
	must.OK(t, err)
	if got, ok := parseTicks(string(self)); !ok || got.parent != os.Getppid() {
		t.Errorf("this process: %+v, %t", got, ok)
	}
}

func TestLabsAreNoOtherPrograms(t *testing.T) {
	// 5 is the benchmark. 20 and 21 are each other's parents, because a number was used again.
	all := map[int]usage{1: {0, 0}, 4: {1, 0}, 5: {4, 0}, 6: {5, 0}, 7: {6, 0}, 8: {4, 0}, 9: {99, 0}, 20: {21, 0}, 21: {20, 0}}
	if got := slices.Sorted(maps.Keys(dropDescendants(all, 5))); !slices.Equal(got, []int{1, 4, 8, 9, 20, 21}) {
		t.Errorf("the other programs are %v", got)
	}
}
