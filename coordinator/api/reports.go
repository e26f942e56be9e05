package api

import (
	"colod/internal/divergence/report"
)

// ReportStats is what GET /v1/pairs/{name}/reports/stats answers.
type ReportStats struct {
	Reports    report.Stats    `json:"reports"`
	Tolerances []ToleranceUses `json:"tolerances"` // since colod started
}

// ToleranceUses counts the uses of one rule.
type ToleranceUses struct {
	Name     string `json:"name"`
	Uses     uint64 `json:"uses"`
	Bytes    uint64 `json:"bytes"`    // that differed and were hidden
	Followed uint64 `json:"followed"` // divergences in connections in which it had hidden something
}
