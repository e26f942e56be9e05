// Package parts makes the report, bench/REPORT.md, out of the other benchmarks. Each part is saved
// as it goes, and can fail or be repeated without the others.
package parts

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"colod/bench/report"
	"colod/bench/rig"
	"colod/bench/scale"
	"colod/bench/vmlab"
)

// part is a piece of the report.
type part struct {
	name string
	// expected is its time on two quiet processors. It is stopped after twice that, or after four
	// times that if an earlier release is measured too (Options.Base), so that a part that hangs
	// leaves the later ones their time.
	expected time.Duration
	measure  func(context.Context, rig.Options) ([]*report.Result, error)
	// tables are made of what measure returns. Without them, it returns tables itself.
	tables []table
}

// Names returns the names of all parts, in the order in which they run.
func Names() (names []string) {
	for _, p := range plan {
		names = append(names, p.name)
	}
	return names
}

// NewBenchmark returns the report, or only some of its parts. Their names are separated by commas.
func NewBenchmark(names string) rig.Benchmark {
	return rig.Benchmark{
		Name: scale.Benchmark.Name, What: "all figures of bench/REPORT.md", Peer: "QEMU's own COLO and an unprotected VM", Cases: scale.Benchmark.Cases,
		Run: func(ctx context.Context, o rig.Options) (all []*report.Result, err error) {
			if o.Case != "" || o.System != "" {
				return scale.Benchmark.Run(ctx, o)
			}
			chosen, err := selectParts(names)
			if err != nil {
				return nil, err
			}
			err = rig.Run(ctx, "report", o.Log, func(t *rig.TB) {
				t.Must(os.Setenv("COLOD_PROGRAM", vmlab.Program(t))) // so that it is built only once
				all, err = runParts(ctx, chosen, o)
				t.Must(err)
			})
			return all, err
		},
	}
}

func selectParts(names string) ([]part, error) {
	if names == "" {
		return plan, nil
	}
	asked := strings.Split(names, ",")
	for _, name := range asked {
		if !slices.Contains(Names(), name) {
			return nil, fmt.Errorf("no part %q: want some of %s", name, strings.Join(Names(), ", "))
		}
	}
	return slices.DeleteFunc(slices.Clone(plan), func(p part) bool { return !slices.Contains(asked, p.name) }), nil
}

// runParts returns an error only if results cannot be saved. A part's failure is in its tables.
func runParts(ctx context.Context, chosen []part, o rig.Options) (all []*report.Result, err error) {
	limited := ctx
	if o.Limit > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, o.Limit)
		defer cancel()
	}
	save := func(more []*report.Result) error {
		if o.Save == nil {
			return nil
		}
		return o.Save(slices.Concat(all, more))
	}
	for _, p := range chosen {
		began := time.Now()
		o.Log("part %s begins, expected to take %s", p.name, p.expected)
		tables := p.run(limited, o, save)
		if ctx.Err() != nil {
			return all, ctx.Err()
		}
		if err := save(tables); err != nil {
			return all, err
		}
		all = append(all, tables...)
		outcome := "is complete"
		if slices.ContainsFunc(tables, func(r *report.Result) bool { return len(r.Failures()) > 0 }) {
			outcome = "has FAILED lines: repeat it with make bench-full PART=" + p.name
			if o.Base != "" {
				outcome += " BASE=" + o.Base
			}
		}
		o.Log("part %s took %s and %s", p.name, time.Since(began).Round(time.Second), outcome)
	}
	return all, nil
}

// run returns the part's tables. After an error they have what was saved until then, and the error.
func (p part) run(ctx context.Context, o rig.Options, save func([]*report.Result) error) []*report.Result {
	if o.Rounds == 0 && o.Each == 0 && !o.Quick { // otherwise its time is unknown
		limit := 2 * p.expected
		if o.Base != "" {
			limit *= 2
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	var saved []*report.Result
	o.Limit, o.Save = 0, func(results []*report.Result) error {
		saved = results
		return save(p.makeTables(results))
	}
	results, err := p.measure(ctx, o)
	if err == nil {
		return p.makeTables(results)
	}
	why := err.Error()
	if ctx.Err() != nil {
		why = "the time limit was reached"
	}
	o.Log("part %s: %s", p.name, why)
	tables := p.makeTables(saved)
	if len(tables) == 0 { // it has the name of one of the part's tables, so a repetition replaces it
		tables = []*report.Result{{Name: p.name, Title: p.name, Table: firstTable - 1}}
	}
	addFailure(tables[0], report.System{Name: p.name, Failed: why})
	return tables
}

func (p part) makeTables(results []*report.Result) (all []*report.Result) {
	if p.tables == nil {
		return results
	}
	for _, t := range p.tables {
		all = append(all, t.fill(results))
	}
	for _, r := range results {
		for _, c := range r.Cases {
			for _, s := range c.Systems {
				if s.Failed != "" {
					addFailure(all[0], s)
				}
			}
		}
	}
	return all
}

func addFailure(to *report.Result, s report.System) {
	to.Cases = append(to.Cases, report.Case{Name: "failure", Systems: []report.System{s}})
}
