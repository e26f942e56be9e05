// Package report is the form of the benchmarks' results: JSON for machines, Markdown and a plot for
// readers.
package report

import (
	"encoding/json"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Schema is the version of the JSON files. It grows with each change that a reader has to know of.
const Schema = 2

// Result is one benchmark's file.
type Result struct {
	Schema  int       `json:"schema"`
	Name    string    `json:"name"`
	Title   string    `json:"title"`
	Start   time.Time `json:"start"`
	Seconds float64   `json:"seconds"`
	Quick   bool      `json:"quick"` // too short for claims
	Rounds  int       `json:"rounds"`
	Machine Machine   `json:"machine"`
	// How says what was measured, how and against what; Limits what the figures do not say. One
	// paragraph each.
	How    []string `json:"how"`
	Limits []string `json:"limits"`
	Cases  []Case   `json:"cases"`
	Goals  []Goal   `json:"goals"`
	// Table, from 1 on, is the place of a result that is shown as one table; 0: a table
	// for each case.
	Table int `json:"table,omitempty"`
	// Columns are the figures that a Table shows, in their order; none: all.
	Columns []string `json:"columns,omitempty"`
	// Preface are paragraphs for the top of the report.
	Preface []string `json:"preface,omitempty"`
}

// Case is one load with the figures of each system under test.
type Case struct {
	Name    string   `json:"name"`
	Systems []System `json:"systems"`
}

// System is what was measured of one system in one case.
type System struct {
	Name   string   `json:"name"`
	Values []Figure `json:"values"`
	// In a Table, Rounds is how many were finished, and Failed why the next one was not.
	Rounds int    `json:"rounds,omitempty"`
	Failed string `json:"failed,omitempty"`
}

// Figure is one measured quantity over all rounds.
type Figure struct {
	Name   string    `json:"name"`
	Unit   string    `json:"unit"`
	Better string    `json:"better"` // "more", "less", or "" where neither is
	Median float64   `json:"median"`
	Min    float64   `json:"min"`
	Max    float64   `json:"max"`
	Rounds []float64 `json:"rounds"`
	// Spread is (max-min)/median, 0 for one round. P99 is the 99th percentile where there are at
	// least manyRounds of them.
	Spread float64  `json:"spread"`
	P99    *float64 `json:"p99,omitempty"`
	// Ratio is the median over the rounds of this value to the reference system's of the same
	// round; 0 for none.
	Ratio       float64   `json:"ratio,omitempty"`
	RatioMin    float64   `json:"ratio_min,omitempty"`
	RatioMax    float64   `json:"ratio_max,omitempty"`
	RatioTo     string    `json:"ratio_to,omitempty"`
	RatioRounds []float64 `json:"ratio_rounds,omitempty"`
}

// manyRounds is how many values a percentile of them needs to say something.
const manyRounds = 20

// Goal is a figure that is wanted, and whether it was reached.
type Goal struct {
	Text    string  `json:"text"`
	Want    float64 `json:"want"`
	Got     float64 `json:"got"`
	Unit    string  `json:"unit"`
	Most    bool    `json:"most"` // Want is the most that may be, not the least that must
	Reached bool    `json:"reached"`
	Unknown bool    `json:"unknown,omitempty"` // it could not be measured
	// Rounds is how many the weaker side of a ratio has; 0 where the figure is no ratio.
	Rounds int `json:"rounds,omitempty"`
}

// Machine is what the figures depend on.
type Machine struct {
	CPU      string  `json:"cpu"`
	CPUs     int     `json:"cpus"`
	Memory   int64   `json:"memory_bytes"`
	Virtual  bool    `json:"virtual"` // a virtual machine itself
	Kernel   string  `json:"kernel"`
	Go       string  `json:"go"`
	QEMU     string  `json:"qemu"`
	Revision string  `json:"revision"`
	LoadFrom float64 `json:"load_before"` // run queue, 1 minute
	LoadTo   float64 `json:"load_after"`
}

// ThisMachine describes the machine and the programs.
func ThisMachine() Machine {
	m := Machine{CPUs: runtime.NumCPU(), Go: runtime.Version(), LoadFrom: Load()}
	var u unix.Utsname
	if unix.Uname(&u) == nil {
		m.Kernel = unix.ByteSliceToString(u.Release[:])
	}
	b, _ := os.ReadFile("/proc/cpuinfo")
	for line := range strings.Lines(string(b)) {
		k, v, _ := strings.Cut(line, ":")
		switch strings.TrimSpace(k) {
		case "model name":
			m.CPU = strings.TrimSpace(v)
		case "flags":
			m.Virtual = slices.Contains(strings.Fields(v), "hypervisor")
		}
	}
	var si unix.Sysinfo_t
	if unix.Sysinfo(&si) == nil {
		m.Memory = int64(si.Totalram) * int64(si.Unit)
	}
	if out, err := exec.Command("qemu-system-x86_64", "--version").Output(); err == nil {
		m.QEMU, _, _ = strings.Cut(strings.TrimPrefix(string(out), "QEMU emulator version "), "\n")
	}
	if bi, ok := debug.ReadBuildInfo(); ok {
		for _, s := range bi.Settings {
			switch {
			case s.Key == "vcs.revision":
				m.Revision = s.Value[:min(12, len(s.Value))] + m.Revision
			case s.Key == "vcs.modified" && s.Value == "true":
				m.Revision += "+changes"
			}
		}
	}
	if m.Revision == "" {
		m.Revision = revision(".")
	}
	return m
}

// revision is that of the tree around dir, "" if there is none. What a run itself writes is no
// change.
func revision(dir string) string {
	out, err := exec.Command("git", "-C", dir, "describe", "--always").Output()
	if err != nil {
		return ""
	}
	r := strings.TrimSpace(string(out))
	out, err = exec.Command("git", "-C", dir, "status", "--porcelain", "--untracked-files=no", "--", ":(top)",
		":(top,exclude)bench/headline", ":(top,exclude)bench/results", ":(top,exclude)bench/plots", ":(top,exclude)bench/REPORT.md").Output()
	if err != nil || len(out) > 0 {
		r += "+changes"
	}
	return r
}

// Load is the length of the run queue, averaged over a minute.
func Load() float64 {
	b, _ := os.ReadFile("/proc/loadavg")
	var f float64
	fmt.Sscan(string(b), &f)
	return f
}

// Median is 0 for no values.
func Median(v []float64) float64 {
	if len(v) == 0 {
		return 0
	}
	s := slices.Sorted(slices.Values(v))
	if n := len(s); n%2 == 0 {
		return (s[n/2-1] + s[n/2]) / 2
	}
	return s[len(s)/2]
}

// Percentile is the value that p % of the values are not above: the nearest rank, 0 for no values.
func Percentile(values []float64, p float64) float64 {
	if len(values) == 0 {
		return 0
	}
	v := slices.Sorted(slices.Values(values))
	return v[max(0, min(len(v)-1, int(math.Ceil(p/100*float64(len(v))))-1))]
}

// Summarize returns the median and the range of at least one value.
func Summarize(values []float64) Figure {
	return Figure{Median: Median(values), Min: slices.Min(values), Max: slices.Max(values), Rounds: values}
}

// Sheet gathers the values of one case, round by round.
type Sheet struct {
	name    string
	systems []string
	figures []Figure
	values  map[[2]string][]float64 // by system and figure
}

// NewSheet makes a Sheet for the given systems; the first is the reference of all ratios.
func NewSheet(name string, systems ...string) *Sheet {
	return &Sheet{name: name, systems: systems, values: make(map[[2]string][]float64)}
}

// Add adds a value of this round.
func (s *Sheet) Add(system, figure, unit, better string, v float64) {
	if !slices.ContainsFunc(s.figures, func(f Figure) bool { return f.Name == figure }) {
		s.figures = append(s.figures, Figure{Name: figure, Unit: unit, Better: better})
	}
	k := [2]string{system, figure}
	s.values[k] = append(s.values[k], v)
}

// Case is the summary of all rounds.
func (s *Sheet) Case() Case {
	c := Case{Name: s.name}
	for i, name := range s.systems {
		sys := System{Name: name}
		for _, kind := range s.figures {
			rounds := s.values[[2]string{name, kind.Name}]
			if len(rounds) == 0 {
				continue
			}
			f := Summarize(rounds)
			f.Name, f.Unit, f.Better = kind.Name, kind.Unit, kind.Better
			if f.Median != 0 {
				f.Spread = (f.Max - f.Min) / f.Median
			}
			if len(f.Rounds) >= manyRounds {
				p := Percentile(f.Rounds, 99)
				f.P99 = &p
			}
			if ref := s.values[[2]string{s.systems[0], f.Name}]; i > 0 {
				for r := range min(len(ref), len(f.Rounds)) {
					if ref[r] != 0 {
						f.RatioRounds = append(f.RatioRounds, f.Rounds[r]/ref[r])
					}
				}
				if len(f.RatioRounds) > 0 {
					f.RatioTo = s.systems[0]
					f.Ratio, f.RatioMin, f.RatioMax = Median(f.RatioRounds), slices.Min(f.RatioRounds), slices.Max(f.RatioRounds)
				}
			}
			sys.Values = append(sys.Values, f)
		}
		if i == 0 || len(sys.Values) > 0 {
			c.Systems = append(c.Systems, sys)
		}
	}
	return c
}

// Find is a figure of a system in a case.
func (r *Result) Find(casename, system, figure string) (Figure, bool) {
	for _, c := range r.Cases {
		if c.Name != casename {
			continue
		}
		for _, s := range c.Systems {
			for _, f := range s.Values {
				if s.Name == system && f.Name == figure {
					return f, true
				}
			}
		}
	}
	return Figure{}, false
}

// AtLeast and AtMost add a goal.
func (r *Result) AtLeast(text string, want, got float64, unit string) {
	r.Goals = append(r.Goals, Goal{Text: text, Want: want, Got: got, Unit: unit, Reached: got >= want})
}

func (r *Result) AtMost(text string, want, got float64, unit string) {
	r.Goals = append(r.Goals, Goal{Text: text, Want: want, Got: got, Unit: unit, Most: true, Reached: got <= want})
}

// figures match what stands on a line of its own in the files: an object without others in it, and
// a list of numbers. Line breaks are never within a string of JSON.
var figures, breaks = regexp.MustCompile(`\{[^{}]*\}|\[[^\[\]{}"]*\]`), regexp.MustCompile(`\n *`)

// Write puts r into dir as NAME.json.
func (r *Result) Write(dir string) error {
	for _, c := range r.Cases {
		for _, s := range c.Systems {
			for i := range s.Values {
				f := &s.Values[i]
				for _, v := range slices.Concat(f.Rounds, f.RatioRounds) {
					if math.IsNaN(v) || math.IsInf(v, 0) { // JSON has no word for it
						return fmt.Errorf("write results of %s: %s of %s in %s is %v", r.Name, f.Name, s.Name, c.Name, v)
					}
				}
			}
		}
	}
	if err := WriteJSON(filepath.Join(dir, r.Name+".json"), r); err != nil {
		return fmt.Errorf("write results of %s: %w", r.Name, err)
	}
	return nil
}

// WriteJSON writes a file with one line for each figure. It makes the file's directory.
func WriteJSON(file string, results any) error {
	b, err := json.MarshalIndent(results, "", " ")
	if err != nil {
		return err
	}
	b = figures.ReplaceAllFunc(b, func(figure []byte) []byte { return breaks.ReplaceAll(figure, []byte(" ")) })
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	return os.WriteFile(file, append(b, '\n'), 0o644)
}

// Read reads all results in dir, by name.
func Read(dir string) ([]*Result, error) {
	files, err := filepath.Glob(filepath.Join(dir, "*.json"))
	if err != nil {
		return nil, err
	}
	slices.Sort(files)
	var out []*Result
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			return nil, err
		}
		r := &Result{}
		if err := json.Unmarshal(b, r); err != nil {
			return nil, fmt.Errorf("read results in %s: %w", f, err)
		}
		if r.Schema != Schema {
			return nil, fmt.Errorf("read results in %s: schema %d, this program knows %d: run the benchmark again", f, r.Schema, Schema)
		}
		out = append(out, r)
	}
	return out, nil
}
