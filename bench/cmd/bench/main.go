// Command bench measures colod on this machine, its peers beside it in the same run, and writes the
// results and a report. It needs root.
//
//	go run ./bench/cmd/bench                               the headline figures
//	go run ./bench/cmd/bench -rows equal -passes 3         one of them, printed
//	go run ./bench/cmd/bench -full                         the report
//	go run ./bench/cmd/bench -full -quick                  the same, too short for claims
//	go run ./bench/cmd/bench -part loads                   one part again, into the results that there are
//	go run ./bench/cmd/bench -case write/1 -system colod   one line of it, printed
//	go run ./bench/cmd/bench -only colo-compare            another benchmark, printed
//	go run ./bench/cmd/bench -render                       the report of the results that there are
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"colod/bench/diskwrites"
	"colod/bench/lossy"
	"colod/bench/nativespeed"
	"colod/bench/parts"
	"colod/bench/report"
	"colod/bench/rig"
	"colod/bench/scale"
	"colod/bench/services"
	"colod/deploy/lab"
)

// main runs the benchmarks. A benchmark can also start this program as a helper process, which the
// first argument names (Benchmark.Parts). The flag -part means a part of the report instead.
func main() {
	if len(os.Args) > 1 {
		for _, b := range benchmarks {
			if part := b.Parts[os.Args[1]]; part != nil {
				os.Exit(part(os.Args[2:], os.Stderr))
			}
		}
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	code := run(ctx, os.Args[1:])
	stop()
	os.Exit(code)
}

func run(ctx context.Context, args []string) int {
	var o rig.Options
	fs := flag.NewFlagSet("bench", flag.ContinueOnError)
	passCount := fs.Uint("passes", 0, "passes of the headline benchmark (default: three to nine, as fit into 15 minutes)")
	rows := fs.String("rows", "", "measure only these rows of the headline benchmark: "+strings.Join(scale.ListHeadlineRows(), ", "))
	full := fs.Bool("full", false, "measure the whole report in place of the headline benchmark")
	only := fs.String("only", "", "run these benchmarks in place of the headline benchmark, separated by commas")
	part := fs.String("part", "", "measure only these parts of the report, and keep the results of the others: "+strings.Join(parts.Names(), ", "))
	out := fs.String("out", "bench/results", "directory for the results ("+headlineDir+" for the headline benchmark); partial runs and other benchmarks are written only if it is given")
	rep := fs.String("report", "bench/REPORT.md", "the report of all results in -out; empty for none")
	list := fs.Bool("list", false, "list the benchmarks and their cases")
	render := fs.Bool("render", false, "measure nothing: write the report of the results that there are")
	fs.BoolVar(&o.Quick, "quick", false, "a short run: to see that it works; writes to a temporary directory unless -out is given")
	fs.IntVar(&o.Rounds, "rounds", 0, "rounds (default: each benchmark's own)")
	fs.DurationVar(&o.Each, "each", 0, "time of one measurement (default: each benchmark's own)")
	fs.StringVar(&o.Case, "case", "", "run only this case; several of the report, disk-writes, line or native-speed are separated by commas")
	fs.StringVar(&o.System, "system", "", "run only this system of the report: colod, base, qemu, qemu-250 or native; the headline benchmark, disk-writes and line take several")
	fs.StringVar(&o.Base, "base", "", "the base to check the figures against: a revision, or the path of a program (-system base takes "+lab.BaseRelease+")")
	fs.DurationVar(&o.Limit, "limit", 0, "time after which the report's remaining lines are left out; 0 for none")
	program := fs.String("program", "", "the colod to measure, as COLOD_PROGRAM (default: built from this tree)")
	fs.StringVar(&o.Profile, "cpuprofile", "", "write a CPU profile of colod's part to this file")
	if err := fs.Parse(args); err != nil {
		if errors.Is(err, flag.ErrHelp) {
			return 0
		}
		return 2
	}
	if fs.NArg() > 0 {
		fmt.Fprintf(os.Stderr, "bench: %q is no flag: name a benchmark with -only, or see -list\n", fs.Arg(0))
		return 2
	}
	if *list {
		fmt.Printf("%-14s rows: %s\n", "(headline)", strings.Join(scale.ListHeadlineRows(), ", "))
		for _, b := range benchmarks {
			fmt.Printf("%-14s %s", b.Name, b.What)
			if b.Peer != "" {
				fmt.Printf(", beside %s", b.Peer)
			}
			if b.Cases != nil {
				fmt.Printf("\n%-14s cases: %s", "", strings.Join(b.Cases(), ", "))
			}
			fmt.Println()
		}
		return 0
	}
	todo, err := pick(*only, o.Case)
	if err != nil {
		fmt.Fprintf(os.Stderr, "bench: %v\n", err)
		return 2
	}
	if *program != "" {
		os.Setenv("COLOD_PROGRAM", *program)
	}
	set := map[string]bool{}
	fs.Visit(func(f *flag.Flag) { set[f.Name] = true })
	began := time.Now()
	o.Log = func(format string, args ...any) {
		fmt.Fprintf(os.Stderr, "%6.1fs  %s\n", time.Since(began).Seconds(), fmt.Sprintf(format, args...))
	}
	isHeadline := !*full && !*render && *only+*part+o.Case == ""
	if err := checkFlags(set, isHeadline); err != nil {
		fmt.Fprintf(os.Stderr, "bench: %v\n", err)
		return 2
	}
	if isHeadline {
		o.Rounds, o.Case = int(*passCount), *rows
		if !set["out"] {
			*out = ""
			if o.Rounds == 0 && o.Case+o.System == "" && !o.Quick {
				*out = headlineDir
			}
		}
		if err := runHeadline(ctx, o, *out); err != nil {
			fmt.Fprintf(os.Stderr, "bench: %v\n", err)
			return 1
		}
		return 0
	}
	// Only a whole run of the report replaces the results in the tree.
	whole := len(todo) == 1 && todo[0].Name == scale.Benchmark.Name && o.Case == "" && o.System == ""
	if *part != "" {
		if !whole {
			fmt.Fprintln(os.Stderr, "bench: -part cannot be combined with -only, -case or -system")
			return 2
		}
		todo = []rig.Benchmark{parts.NewBenchmark(*part)}
	}
	switch {
	case set["out"] || *render:
	case o.Quick || !whole && set["report"] && *rep != "":
		*out = filepath.Join(os.TempDir(), "colod-bench-quick")
		os.RemoveAll(*out) // an earlier run's results may be of another revision
	case !whole:
		*out = ""
	}
	if *out == "" {
		*rep = ""
	} else if !set["report"] && (o.Quick || set["out"] && !*render) {
		*rep = filepath.Join(*out, "REPORT.md")
	}
	if *part != "" {
		if err := checkRevision(*out); err != nil {
			fmt.Fprintf(os.Stderr, "bench: %v\n", err)
			return 1
		}
	}
	var failed []error
	for _, b := range todo {
		if *render || ctx.Err() != nil {
			break
		}
		// One that fails does not take the others' figures away.
		if err := measure(ctx, b, o, *out, whole && *part == ""); err != nil {
			failed = append(failed, fmt.Errorf("%s: %w", b.Name, err))
			o.Log("%v", failed[len(failed)-1])
		}
	}
	if *rep != "" && ctx.Err() == nil {
		if err := writeReport(*rep, *out); err != nil {
			failed = append(failed, fmt.Errorf("write the report: %w", err))
		} else {
			o.Log("the report is %s, the results are in %s", *rep, *out)
		}
	}
	if err := errors.Join(append(failed, ctx.Err())...); err != nil {
		fmt.Fprintf(os.Stderr, "bench: %v\n", err)
		return 1
	}
	return 0
}

// checkFlags refuses a flag that the chosen benchmark would ignore.
func checkFlags(set map[string]bool, isHeadline bool) error {
	refused, why := []string{"passes", "rows"}, "is only for the headline benchmark (make bench, without ONLY, CASE or PART)"
	if isHeadline {
		refused, why = []string{"limit", "rounds", "each", "report", "cpuprofile"}, "is not for the headline benchmark: add -full (make bench-full), -only or -case"
	}
	for _, name := range refused {
		if set[name] {
			return fmt.Errorf("-%s %s", name, why)
		}
	}
	return nil
}

// takeSeveralCases are the benchmarks whose -case is a list. The others take one case.
var takeSeveralCases = []string{scale.Benchmark.Name, diskwrites.Benchmark.Name, nativespeed.Benchmark.Name, services.Benchmark.Name, lossy.Benchmark.Name}

// pick is the benchmarks to run: those named, those that have the cases, or the report.
func pick(only, cases string) ([]rig.Benchmark, error) {
	todo := benchmarks
	if only == "" && cases == "" {
		return todo[:1], nil
	}
	if only != "" {
		todo = nil
		for n := range strings.SplitSeq(only, ",") {
			i := slices.IndexFunc(benchmarks, func(b rig.Benchmark) bool { return b.Name == n })
			if i < 0 {
				return nil, fmt.Errorf("no benchmark %q; -list shows them", n)
			}
			todo = append(todo, benchmarks[i])
		}
	}
	if cases == "" {
		return todo, nil
	}
	var with []rig.Benchmark
	for _, b := range todo {
		lacks := func(name string) bool { return b.Cases == nil || !slices.Contains(b.Cases(), name) }
		several := strings.Contains(cases, ",") && !slices.Contains(takeSeveralCases, b.Name)
		if !several && !slices.ContainsFunc(strings.Split(cases, ","), lacks) {
			with = append(with, b)
		}
	}
	if len(with) == 0 {
		return nil, fmt.Errorf("no case %q; -list shows them", cases)
	}
	return with, nil
}

// measure runs one benchmark and prints its results. It writes them to dir too, unless that is "".
// With replace, its first results take the place of all tables of an earlier report.
func measure(ctx context.Context, b rig.Benchmark, o rig.Options, dir string, replace bool) error {
	m, start := report.ThisMachine(), time.Now()
	o.Save = func(results []*report.Result) error {
		if replace && dir != "" {
			if err := removeTables(dir); err != nil {
				return err
			}
			replace = false
		}
		m.LoadTo = report.Load()
		for _, r := range results {
			r.Schema, r.Start, r.Seconds, r.Quick, r.Machine = report.Schema, start.UTC(), time.Since(start).Seconds(), o.Quick, m
			if dir == "" {
				continue
			}
			if err := r.Write(dir); err != nil {
				return err
			}
		}
		return nil
	}
	results, err := b.Run(ctx, o)
	if err == nil {
		err = o.Save(results)
	}
	if err != nil {
		return err
	}
	fmt.Print(report.Markdown(results))
	var failures []string
	for _, r := range results {
		failures = append(failures, r.Failures()...)
	}
	if o.Quick { // its few samples can beat a floor, the best possible result, by chance
		failures = slices.DeleteFunc(failures, rig.IsBelowFloor)
	}
	if len(failures) > 0 {
		return fmt.Errorf("these have failed: %s", strings.Join(failures, "; "))
	}
	return nil
}

// removeTables removes the results of an earlier report. It leaves all other files.
func removeTables(dir string) error {
	results, err := report.Read(dir)
	for _, r := range results {
		if r.Table > 0 {
			err = errors.Join(err, os.Remove(filepath.Join(dir, filepath.Base(r.Name)+".json")))
		}
	}
	return err
}

// checkRevision refuses to measure a part that could not stand beside the results in dir.
func checkRevision(dir string) error {
	results, err := report.Read(dir)
	here := report.ThisMachine().Revision
	for _, r := range results {
		if r.Machine.Revision != here {
			return fmt.Errorf("the results in %s are of revision %s, and this tree is %s: check that one out, run all parts, or name another directory with -out", dir, r.Machine.Revision, here)
		}
	}
	return err
}

func writeReport(file, dir string) error {
	results, err := report.Read(dir)
	if err != nil {
		return err
	}
	return report.WriteAll(file, results)
}
