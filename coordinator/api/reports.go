package api

import (
	"colod/compare/report"
)

// ReportStats is what GET /v1/pairs/{name}/reports/stats answers.
type ReportStats struct {
	Reports    report.Stats    `json:"reports"`
	Tolerances []ToleranceUses `json:"tolerances"` // uses of each tolerance since colod started
}

// ToleranceUses counts the uses of one tolerance, which is a rule that declares a difference
// between the output of the two copies harmless.
type ToleranceUses struct {
	Name  string `json:"name"`
	Uses  uint64 `json:"uses"`
	Bytes uint64 `json:"bytes"` // bytes that differed, and that the tolerance has hidden
	// Divergences that can be a consequence of what the tolerance has hidden in the same connection.
	Followed uint64 `json:"followed"`
}
