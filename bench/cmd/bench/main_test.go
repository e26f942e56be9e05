package main

import (
	"context"
	"slices"
	"strings"
	"testing"

	"colod/bench/report"
	"colod/bench/rig"
	"colod/internal/test/must"
)

// TestPartJoinsResults: a whole run replaces the tables of an earlier one, and a part adds to them.
func TestPartJoinsResults(t *testing.T) {
	dir := t.TempDir()
	old := &report.Result{Schema: report.Schema, Name: "old", Table: 1, Machine: report.Machine{Revision: "another"}}
	must.OK(t, old.Write(dir))
	if err := checkRevision(dir); err == nil || !strings.Contains(err.Error(), "revision another") {
		t.Errorf("a part beside results of another revision: %v", err)
	}
	for _, name := range []string{"whole", "part"} {
		b := rig.Benchmark{Run: func(context.Context, rig.Options) ([]*report.Result, error) {
			return []*report.Result{{Name: name, Table: 1}}, nil
		}}
		must.OK(t, measure(t.Context(), b, rig.Options{}, dir, name == "whole"))
	}
	results, err := report.Read(dir)
	must.OK(t, err)
	var names []string
	for _, r := range results {
		names = append(names, r.Name)
	}
	if !slices.Equal(names, []string{"part", "whole"}) {
		t.Errorf("results: %v", names)
	}
}

// TestErrorOfTheMethodFailsTheRun: only a quick run, which makes no claims, may be below a floor.
func TestErrorOfTheMethodFailsTheRun(t *testing.T) {
	b := rig.Benchmark{Run: func(context.Context, rig.Options) ([]*report.Result, error) {
		r := &report.Result{Table: 1}
		r.AtMost("round trips", 2, 1, "")
		rig.CheckFloor(r, 2)
		return []*report.Result{r}, nil
	}}
	for _, quick := range []bool{false, true} {
		if err := measure(t.Context(), b, rig.Options{Quick: quick}, "", false); (err == nil) != quick {
			t.Errorf("quick %t: %v", quick, err)
		}
	}
}

// TestFlagsOfAnotherBenchmarkAreRefused: such a run would measure something else than was asked.
func TestFlagsOfAnotherBenchmarkAreRefused(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // a run that is not refused ends at once, with another code
	for _, args := range []string{"-limit 5m", "-rounds 3", "-full -passes 3", "-only pause -rows equal", "-part loads -rows equal", "data-path -h"} {
		if code := run(ctx, strings.Fields(args)); code != 2 {
			t.Errorf("%s: exit code %d, want 2", args, code)
		}
	}
}
