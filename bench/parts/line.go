package parts

import (
	"colod/bench/lossy"
	"colod/deploy/lab/transfer"
)

// This file lays out the two tables of bench/REPORT.md that show the results of package lossy. The
// line is the emulated slow and lossy link between the client and the VM. table.go defines tables,
// rows, cells and goals.

var lineTable = table{
	place: 9, name: "line", title: "A lossy line, a router and a DNS forwarder",
	how: "The client is behind a line of 20 Mbit/s with a round trip of 20 ms. " +
		"The forwarder is dnsmasq, and each query has a new name.",
	systems: []system{colod, earlier, {"native", "unprotected"}},
	rows: []row{
		makeLineRow("routed download, 0.5 % loss", lossy.RouterTitle, lossy.Rate, lossy.Share, lossy.MoreCheckpoints),
		makeLineRow("upload, 2 % loss", lossy.UploadTitle, lossy.Rate, lossy.Share, lossy.MoreTimeouts),
		makeLineRow(lossy.DNSTitle, lossy.DNSTitle, lossy.QueryTime, lossy.QueryCheckpoints, lossy.Unanswered),
		makeLineRow(lossy.BusyDNSTitle, lossy.BusyDNSTitle, lossy.QueryTime, lossy.QueryCheckpoints, lossy.Unanswered),
	},
	shown: []string{lossy.Rate, lossy.Share, lossy.QueryTime, lossy.QueryCheckpoints, lossy.Unanswered}, // the others are goals
	goals: []goal{
		{"routed download: rate, of unprotected", []string{lossy.RouterTitle, lossy.Share}},
		{"routed download: checkpoints in 8 s, beyond those without loss", []string{lossy.RouterTitle, lossy.MoreCheckpoints}},
		{"upload: rate, of unprotected", []string{lossy.UploadTitle, lossy.Share}},
		{"upload: timeouts in 10 s, beyond those of unprotected", []string{lossy.UploadTitle, lossy.MoreTimeouts}},
	},
}

func makeLineRow(title, load string, figures ...string) row {
	r := row{title: title}
	for _, f := range figures {
		r.cells = append(r.cells, cell{f, load, f})
	}
	return r
}

var crossTable = table{
	place: 10, name: "line-faults", title: "Each kind of traffic with each fault of a line",
	how:     "Each figure is the rate of one TCP connection on that line, as a share of the unprotected VM's rate.",
	systems: []system{colod, earlier},
	rows:    makeCrossRows(),
	goals:   []goal{{"rate, of unprotected, worst case", []string{lossy.WorstCell}}},
}

func makeCrossRows() (rows []row) {
	for _, spec := range transfer.ListSpecs() {
		r := row{title: spec.String()}
		for _, f := range lossy.Faults {
			r.cells = append(r.cells, cell{f.Title, lossy.NameCell(spec, f), lossy.Share})
		}
		rows = append(rows, r)
	}
	return rows
}
