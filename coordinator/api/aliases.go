package api

import "colod/compare/report"

// The methods of Client take these types of package report. Other programs should use the aliases,
// because that package may move.
type (
	// Report describes one divergence between the output of the primary and that of the secondary.
	// docs/reference/report-schema.json documents its fields.
	Report = report.Report
	// ReportFilter chooses the reports for [Client.Reports]. Its zero value chooses all.
	ReportFilter = report.Filter
)
