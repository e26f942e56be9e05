package main

import (
	"context"
	"fmt"
	"strings"

	"colod/bench/passes"
	"colod/bench/rig"
	"colod/bench/scale"
)

// This file runs the headline benchmark, which is the command's default. It measures a few main
// figures in repeated passes, in each of which colod and its rivals take turns
// (bench/scale/headline.go).

// headlineDir gets the files of a whole run of the headline benchmark.
const headlineDir = "bench/headline"

// runHeadline prints the table, also of a run that was interrupted. It writes a finished run to dir
// too, unless that is "".
func runHeadline(ctx context.Context, o rig.Options, dir string) (err error) {
	var earlier *passes.Run
	if dir != "" {
		if earlier, err = passes.Read(dir); err != nil {
			return err
		}
	}
	run, err := scale.MeasureHeadline(ctx, o)
	if len(run.Passes) > 0 {
		fmt.Print("\n" + run.FormatTable(earlier))
	}
	if err != nil {
		return err
	}
	if dir != "" {
		if err := run.Write(dir, earlier); err != nil {
			return fmt.Errorf("write the results: %w", err)
		}
		o.Log("the results, the table and the plot are in %s", dir)
	}
	if failures := run.ListFailures(); len(failures) > 0 {
		return fmt.Errorf("these have failed: %s", strings.Join(failures, "; "))
	}
	return nil
}
