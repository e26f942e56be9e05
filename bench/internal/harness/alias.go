package harness

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"colod/bench/report"
	"colod/bench/rig"
)

// This file keeps a benchmark's released name, and runs cases of another benchmark for it.

// Alias is a name for some cases of Target.
type Alias struct {
	Name, What string
	Target     rig.Benchmark
	// Cases maps each released case to one of Target. All of these must be in one result of Target.
	Cases map[string]string
}

// Benchmark returns the alias in the form that bench/cmd/bench runs.
func (a Alias) Benchmark() rig.Benchmark {
	return rig.Benchmark{
		Name: a.Name, What: a.What, Cases: a.listCases,
		Run: func(ctx context.Context, o rig.Options) ([]*report.Result, error) {
			r, err := a.Run(ctx, o)
			return []*report.Result{r}, err
		},
	}
}

func (a Alias) listCases() []string { return slices.Sorted(maps.Keys(a.Cases)) }

// Run measures the target's cases. The result has the alias's name, so that its file does not
// replace the target's.
func (a Alias) Run(ctx context.Context, o rig.Options) (*report.Result, error) {
	names := a.listCases()
	if o.Case != "" {
		names = strings.Split(o.Case, ",")
	}
	for i, name := range names {
		if names[i] = a.Cases[name]; names[i] == "" {
			return nil, fmt.Errorf("no case %q: want one of %v", name, a.listCases())
		}
	}
	// The released names take no other options, and Save would write under the target's name.
	results, err := a.Target.Run(ctx, rig.Options{Case: strings.Join(names, ","), Quick: o.Quick, Rounds: o.Rounds, Each: o.Each, Log: o.Log})
	if err != nil {
		return nil, err
	}
	if len(results) != 1 {
		return nil, fmt.Errorf("the cases %v of %s have %d results, want one", names, a.Target.Name, len(results))
	}
	results[0].Name = a.Name
	return results[0], nil
}
