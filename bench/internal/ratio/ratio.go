// Package ratio marks the wanted figures that are ratios, so that the report can refuse one with too few rounds.
package ratio

import "colod/bench/report"

// MarkLast says that a result's last goal is a ratio, and how many rounds its weaker side has.
func MarkLast(r *report.Result, rounds int) { r.Goals[len(r.Goals)-1].Rounds = rounds }
