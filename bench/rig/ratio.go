package rig

import "colod/bench/report"

// This file marks the goals that are ratios of two measurements, so that the report can refuse one
// with too few rounds. A goal is a bound that a figure should meet (report.Goal).

// MarkRatio says that a result's last goal is a ratio, and how many rounds its less often measured
// side has.
func MarkRatio(r *report.Result, rounds int) { r.Goals[len(r.Goals)-1].Rounds = rounds }
