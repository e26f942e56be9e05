package passes

import (
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/bench/report"
	"colod/internal/test/must"
)

const quiet, busy = 0.02, 0.5

// measurement is a pass with one row. A negative value stands for a failure, and 0 for none.
type measurement struct{ others, colod, qemu float64 }

func makeRun(wanted int, all ...measurement) *Run {
	r := &Run{Programs: "abc", Systems: []string{"colod", "QEMU"}, Rows: []Row{{"equal", "an equal response", "ms", "less"}}, Wanted: wanted}
	for _, m := range all {
		p := Pass{Others: m.others}
		for i, v := range []float64{m.colod, m.qemu} {
			if v > 0 {
				p.Record("equal", r.Systems[i], v)
			} else if v < 0 {
				p.Fail("equal", r.Systems[i], "no lab")
			}
		}
		r.Passes = append(r.Passes, p)
	}
	return r
}

func makeSteadyRun(others, colod, qemu float64) *Run {
	return makeRun(3, slices.Repeat([]measurement{{others, colod, qemu}}, 3)...)
}

func TestDisturbedPassesAreRepeated(t *testing.T) {
	for _, c := range []struct {
		name   string
		wanted int
		others []float64 // in the first passes; the last value lasts
		want   int
	}{
		{"quiet", 9, []float64{quiet}, 9},
		{"at the limit", 9, []float64{QuietLimit}, 9},
		{"two are disturbed", 9, []float64{busy, quiet, 0.11, quiet}, 11},
		{"a repetition is disturbed", 6, []float64{quiet, quiet, quiet, quiet, quiet, busy, busy, quiet}, 8},
		{"never quiet", 9, []float64{busy}, 12},
		{"a single pass", 1, []float64{busy}, 1},
	} {
		r := makeRun(c.wanted)
		for r.NeedsPass() && len(r.Passes) < 100 {
			r.Passes = append(r.Passes, Pass{Others: c.others[min(len(r.Passes), len(c.others)-1)]})
		}
		if len(r.Passes) != c.want {
			t.Errorf("%s: %d passes, want %d", c.name, len(r.Passes), c.want)
		}
	}
}

func TestPassesFitTheTime(t *testing.T) {
	for _, c := range []struct {
		each       time.Duration
		done, want int
	}{{time.Second, 1, 9}, {100 * time.Second, 1, 9}, {2 * time.Minute, 1, 7}, {time.Hour, 1, 3}, {time.Hour, 5, 5}} {
		r := &Run{Passes: make([]Pass, c.done)}
		if r.FitWanted(c.each); r.Wanted != c.want {
			t.Errorf("after %d passes of %s, %d are wanted, not %d", c.done, c.each, r.Wanted, c.want)
		}
	}
}

func TestSystemsTakeTurns(t *testing.T) {
	for n, want := range []string{"abc", "bca", "cab", "abc"} {
		if got := string(Rotate([]byte("abc"), n)); got != want {
			t.Errorf("pass %d has the order %s, want %s", n, got, want)
		}
	}
}

func TestJudge(t *testing.T) {
	for _, c := range []struct {
		name            string
		values, earlier []float64
		want            verdict
	}{
		{"two passes", []float64{1, 1}, nil, tooFew},
		{"three close ones", []float64{100, 109, 104}, nil, repeats},
		{"three have no outlier to spare", []float64{100, 112, 104}, nil, scatters},
		{"nine spare two on each side", []float64{300, 100, 5, 103, 109, 50, 200, 104, 105}, nil, repeats},
		{"but not three", []float64{300, 100, 5, 103, 150, 50, 200, 104, 105}, nil, scatters},
		{"always zero", []float64{0, 0, 0}, nil, repeats},
		{"near the run before", []float64{100, 100, 100}, []float64{92, 92, 10}, repeats},
		{"above it", []float64{100, 100, 100}, []float64{90, 90, 100}, differs},
		{"below it", []float64{100, 100, 100}, []float64{111, 111, 100}, differs},
		{"the run before was too short", []float64{100, 100, 100}, []float64{50}, repeats},
	} {
		if got := judge(c.values, c.earlier); got != c.want {
			t.Errorf("%s: verdict %d, want %d", c.name, got, c.want)
		}
	}
}

// TestVerdictPredictsTheNextRun: on machines of any steadiness, a figure that is said to repeat
// mostly does, and a steady machine mostly gets that verdict.
func TestVerdictPredictsTheNextRun(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	promised, kept := 0, 0
	for _, noise := range []float64{0.02, 0.05, 0.1, 0.2, 0.4} {
		measure := func() (values []float64) {
			for range 9 {
				values = append(values, math.Exp(noise*random.NormFloat64()))
			}
			return values
		}
		for range 1000 {
			if first := measure(); judge(first, nil) == repeats {
				if promised++; agree(report.Median(first), report.Median(measure())) {
					kept++
				}
			}
		}
		if noise == 0.02 && promised < 990 {
			t.Errorf("only %d of 1,000 steady runs are said to repeat", promised)
		}
	}
	if kept < promised*9/10 {
		t.Errorf("%d figures were said to repeat, and %d did", promised, kept)
	}
}

func TestTable(t *testing.T) {
	otherProgram, otherMachine := makeSteadyRun(quiet, 6, 2), makeSteadyRun(quiet, 6, 2)
	otherProgram.Programs, otherMachine.Machine.CPUs = "def", 64
	for _, c := range []struct {
		name         string
		run, earlier *Run
		want         []string
	}{
		{"the machine's speed drifts", makeRun(3, measurement{quiet, 2, 1}, measurement{quiet, 8, 4}, measurement{quiet, 4, 2}), nil,
			[]string{"| an equal response, ms | 4 [2..8] | 2 [1..4] | 2 | repeats |", "Passes: 3. Values"}},
		{"the median of ratios is not the ratio of medians", makeRun(3, measurement{quiet, 1, 2}, measurement{quiet, 4, 8}, measurement{quiet, 9, 1}), nil,
			[]string{"| 0.5 [0.5..9] | **does not repeat**: of QEMU |"}},
		{"a disturbed pass is left out", makeRun(3, measurement{busy, 90, 1}, measurement{quiet, 4, 2}, measurement{quiet, 4, 2}, measurement{quiet, 4, 2}), nil,
			[]string{"| 4 | 2 | 2 | repeats |", "Passes: 3, and 1 more that other programs disturbed. Values"}},
		{"never quiet", makeRun(3, measurement{0.3, 4, 2}, measurement{1.5, 90, 1}, measurement{0.4, 4, 2}, measurement{quiet, 4, 2}), nil,
			[]string{"| 4 | 2 | 2 |", "**Do not quote these figures:** other programs disturbed 2 of the passes that count, and used up to 0.40 processors"}},
		{"a failure does not shift the pairs", makeRun(3, measurement{quiet, 50, -1}, measurement{quiet, 4, 2}, measurement{quiet, 8, 4}), nil,
			[]string{"| 3 [2..4] **failed** | 2 | too few passes |", "- `equal of QEMU in pass 1: no lab`"}},
		{"a repetition hides no failure", makeRun(1, measurement{busy, -1, 2}, measurement{quiet, 4, 2}), nil,
			[]string{"| 4 **failed** | 2 |", "equal of colod in pass 1"}},
		{"a row without a peer", makeRun(3, measurement{quiet, 4, 0}, measurement{quiet, 5, 0}, measurement{quiet, 4, 0}), nil,
			[]string{"| 4 [4..5] |  |  | **does not repeat**: colod |"}},
		{"the run before agrees", makeSteadyRun(quiet, 4, 2), makeSteadyRun(quiet, 8, 4), []string{"| repeats |", "also checked against the run of"}},
		{"the run before differs", makeSteadyRun(quiet, 4, 2), makeSteadyRun(quiet, 6, 2), []string{"**does not repeat**: of QEMU (3 in the run before)"}},
		{"it was disturbed", makeSteadyRun(quiet, 4, 2), makeSteadyRun(busy, 6, 2), []string{"| repeats |"}},
		{"it had another program", makeSteadyRun(quiet, 4, 2), otherProgram, []string{"| repeats |"}},
		{"it had another machine", makeSteadyRun(quiet, 4, 2), otherMachine, []string{"| repeats |"}},
	} {
		text := c.run.FormatTable(c.earlier)
		for _, want := range c.want {
			if !strings.Contains(text, want) {
				t.Errorf("%s: the table lacks %q:\n%s", c.name, want, text)
			}
		}
	}
}

func TestFiles(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new")
	if r, err := Read(dir); r != nil || err != nil {
		t.Fatalf("before the first run: %v, %v", r, err)
	}
	r := makeRun(1, measurement{busy, 1234, -1})
	must.OK(t, r.Write(dir, nil))
	if got, err := Read(dir); err != nil || !reflect.DeepEqual(got, r) {
		t.Errorf("read %+v, %v; want %+v", got, err, r)
	}
	for file, wants := range map[string][]string{tableFile: {"| 1,234 |", plotFile}, plotFile: {">1,234 ms<", ">failed<", "Do not quote"}} {
		text, err := os.ReadFile(filepath.Join(dir, file))
		must.OK(t, err)
		for _, want := range wants {
			if !strings.Contains(string(text), want) {
				t.Errorf("%s lacks %q", file, want)
			}
		}
	}
}
