package rig

import "colod/bench/report"

// This file marks the wanted figures that are ratios, so that the report can refuse one with too
// few rounds.

// MarkRatio says that a result's last goal is a ratio, and how many rounds its weaker side has.
func MarkRatio(r *report.Result, rounds int) { r.Goals[len(r.Goals)-1].Rounds = rounds }
