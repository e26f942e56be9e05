package report

import (
	"bytes"
	"errors"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/internal/test/must"
)

// sample is a result with everything in it that a report shows.
func sample() *Result {
	sh := NewSheet("down: bulk download", "kernel", "colod")
	for i := range 25 {
		sh.Add("kernel", "throughput", "Gbit/s", "more", 10+float64(i%3))
		sh.Add("colod", "throughput", "Gbit/s", "more", 8+float64(i%3))
	}
	up := NewSheet("up: bulk upload & <more>", "kernel", "colod")
	up.Add("kernel", "throughput", "Gbit/s", "more", 4)
	up.Add("colod", "throughput", "Gbit/s", "more", 5)
	r := &Result{
		Schema: Schema, Name: "sample", Title: "A sample, beside the kernel", Start: time.Date(2026, 11, 21, 18, 0, 0, 0, time.UTC), Seconds: 12, Rounds: 25,
		Machine: Machine{CPU: "some", CPUs: 2, Memory: 8 << 30, Kernel: "6.1", Go: "go1.26", QEMU: "7.2", Revision: "abc", LoadFrom: 0.1, LoadTo: 1.2},
		How:     []string{"Measured with `care`, *kernel* first."}, Limits: []string{"Nothing of < or &."},
		Cases: []Case{sh.Case(), up.Case()},
	}
	r.AtLeast("throughput of the kernel's", 0.8, 0.75, "x")
	r.AtMost("false checkpoints", 0, 0, "")
	return r
}

// TestReport: what a result holds is in the report.
func TestReport(t *testing.T) {
	dir := t.TempDir()
	must.OK(t, sample().Write(filepath.Join(dir, "results")))
	results, err := Read(filepath.Join(dir, "results"))
	must.OK(t, err)
	stale := filepath.Join(dir, "plots", "of-an-earlier-report.svg")
	must.OK(t, errors.Join(os.Mkdir(filepath.Dir(stale), 0o755), os.WriteFile(stale, nil, 0o644)))
	must.OK(t, WriteAll(filepath.Join(dir, "REPORT.md"), results))
	if _, err := os.Stat(stale); err == nil {
		t.Error("a plot of an earlier report is left")
	}
	md := read(t, filepath.Join(dir, "REPORT.md"))
	for _, want := range []string{
		"| [sample](#a-sample-beside-the-kernel) | throughput of the kernel's | at least 0.8 x | 0.75 x |",
		"Goals reached:\n\n- false checkpoints: 0 (at most 0)", "## A sample, beside the kernel",
		"| throughput, Gbit/s | 11 [10..12] p99 12 | 9 [8..10] p99 10 = **0.818** x |", "- Nothing of < or &.", "Linux 6.1", "colod abc", "load 0.1 before",
	} {
		if !strings.Contains(md, want) {
			t.Errorf("the Markdown has no %q:\n%s", want, md)
		}
	}
}

// TestSchema: results of another version are not taken for what they are not.
func TestSchema(t *testing.T) {
	r, dir := sample(), t.TempDir()
	r.Schema = Schema - 1
	must.OK(t, r.Write(dir))
	if _, err := Read(dir); err == nil || !strings.Contains(err.Error(), "run the benchmark again") {
		t.Errorf("an old schema: %v", err)
	}
}

func TestNotANumber(t *testing.T) {
	r := sample()
	r.Cases[0].Systems[0].Values[0].Rounds[0] = math.NaN()
	if err := r.Write(t.TempDir()); err == nil || !strings.Contains(err.Error(), "throughput of kernel in down") {
		t.Errorf("NaN: %v", err)
	}
}

// TestNothing: a report of no results, and of one without cases, is one.
func TestNothing(t *testing.T) {
	for _, results := range [][]*Result{nil, {{Name: "empty", Title: "Empty"}}} {
		if err := WriteAll(filepath.Join(t.TempDir(), "REPORT.md"), results); err != nil {
			t.Error(err)
		}
	}
}

func TestPercentile(t *testing.T) {
	v := []float64{5, 1, 4, 2, 3}
	for p, want := range map[float64]float64{0: 1, 20: 1, 50: 3, 99: 5, 100: 5} {
		if got := Percentile(v, p); got != want {
			t.Errorf("percentile %g is %g, want %g", p, got, want)
		}
	}
	if Percentile(nil, 50) != 0 {
		t.Error("percentile of nothing")
	}
}

func read(t *testing.T, file string) string {
	t.Helper()
	b, err := os.ReadFile(file)
	must.OK(t, err)
	return string(bytes.TrimSpace(b))
}

// TestRevision: a run's own results do not make the tree a changed one, anything else that is
// tracked does.
func TestRevision(t *testing.T) {
	dir := t.TempDir()
	if got := revision(dir); got != "" {
		t.Fatalf("revision %q of no tree", got)
	}
	write := func(name, text string) {
		t.Helper()
		must.OK(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
		must.OK(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	git := func(words ...string) {
		t.Helper()
		if out, err := exec.Command("git", append([]string{"-C", dir, "-c", "user.name=n", "-c", "user.email=n@example.org"}, words...)...).CombinedOutput(); err != nil {
			t.Fatalf("git %v: %v: %s", words, err, out)
		}
	}
	results := []string{"bench/headline/passes.json", "bench/results/link.json", "bench/plots/link.svg", "bench/REPORT.md"}
	for _, name := range append(results, "code.go") {
		write(name, "one")
	}
	git("init", "-q")
	git("add", "-A")
	git("commit", "-q", "-m", "one")
	clean := revision(dir)
	if clean == "" || strings.Contains(clean, "+") {
		t.Fatalf("revision %q of a clean tree", clean)
	}
	for _, name := range results {
		write(name, "two")
	}
	write("new", "not tracked")
	if got := revision(filepath.Join(dir, "bench")); got != clean {
		t.Errorf("revision %q behind a run, want %q", got, clean)
	}
	write("code.go", "two")
	if got, want := revision(dir), clean+"+changes"; got != want {
		t.Errorf("revision %q of a changed tree, want %q", got, want)
	}
}

// TestMixedResults: a report is of one revision, one machine and one kind of run.
func TestMixedResults(t *testing.T) {
	for name, change := range map[string]func(*Result){
		"revision":   func(r *Result) { r.Machine.Revision += "+changes" },
		"processor":  func(r *Result) { r.Machine.CPU = "another" },
		"processors": func(r *Result) { r.Machine.CPUs++ },
		"QEMU":       func(r *Result) { r.Machine.QEMU = "10.0" },
		"quick":      func(r *Result) { r.Quick = true },
	} {
		other, file := sample(), filepath.Join(t.TempDir(), "REPORT.md")
		change(other)
		if err := WriteAll(file, []*Result{sample(), other}); err == nil || !strings.Contains(err.Error(), "one revision and one machine") {
			t.Errorf("another %s: %v", name, err)
		}
		if _, err := os.Stat(file); err == nil {
			t.Errorf("another %s: a report is written", name)
		}
	}
	later := sample()
	later.Name, later.Machine.LoadFrom = "later", 3
	must.OK(t, WriteAll(filepath.Join(t.TempDir(), "REPORT.md"), []*Result{sample(), later}))
}
