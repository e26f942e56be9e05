package lossy

import (
	"fmt"
	"slices"
	"strings"

	"colod/bench/report"
	"colod/bench/rig"
	"colod/deploy/lab/transfer"
)

// This file names the figures of the benchmark on a lossy link, the line, and sets their goals. The
// cross is the table of each kind of transfer with each fault of the line, and a cell is one such
// combination (cases.go).

// The figures.
const (
	Rate             = "rate"
	Share            = "rate, of unprotected"
	checkpoints      = "checkpoints"
	MoreCheckpoints  = "checkpoints beyond those without loss"
	timeouts         = "sender's timeouts"
	MoreTimeouts     = "timeouts beyond those of unprotected"
	QueryTime        = "time per query"
	QueryCheckpoints = "checkpoints per 100 queries"
	Unanswered       = "unanswered per 100 queries"
)

var figures = []struct{ name, unit, better string }{
	{Rate, "Mbit/s", "more"}, {Share, "", "more"}, {checkpoints, "", "less"}, {MoreCheckpoints, "", "less"},
	{timeouts, "", "less"}, {MoreTimeouts, "", "less"}, {QueryTime, "ms", "less"}, {QueryCheckpoints, "", "less"},
	{Unanswered, "", "less"},
}

// values are the figures of one system in one round.
type values map[string]float64

func (v values) String() string {
	var all []string
	for _, f := range figures {
		if value, ok := v[f.name]; ok {
			all = append(all, strings.TrimSpace(fmt.Sprintf("%s %.4g %s", f.name, value, f.unit)))
		}
	}
	return strings.Join(all, ", ")
}

// addRound adds the values of all systems, and compares them with the unprotected VM's of the same
// round.
func addRound(sheet *report.Sheet, bySystem map[string]values) {
	control := bySystem[native]
	for system, v := range bySystem {
		if system != native && control[Rate] > 0 {
			v[Share] = v[Rate] / control[Rate]
		}
		if expired, ok := control[timeouts]; ok && system != native {
			v[MoreTimeouts] = v[timeouts] - expired
		}
	}
	for _, f := range figures {
		for system, v := range bySystem {
			if value, ok := v[f.name]; ok {
				sheet.Add(system, f.name, f.unit, f.better, value)
			}
		}
	}
}

func newResult() *report.Result {
	return &report.Result{
		Name: "line", Title: "A bad line",
		How: []string{
			"The client is behind a line of 20 Mbit/s with a round trip of 20 ms, which treats both directions alike. Each measurement is one new TCP connection with CUBIC. " +
				"The systems take turns, and the line hits the same frames for each of them.",
			"Unless -rounds or -each is given, the routed download has 5 rounds of 8 s, the upload 5 of 10 s, and each cell of the cross 3 of 2.5 s. " +
				"The daemons have the shipped defaults, but a heartbeat timeout of " + heartbeatTimeout.String() + ".",
		},
		Limits: []string{"The VMs are on one machine with the line and the clients. A cell of the cross is short, so measure a low one again with -each."},
	}
}

// WorstCell is the text of the goal that all cells of the cross share.
const WorstCell = "the worst cell of the cross: " + Share

// leastShare is the wanted rate on each bad line, as a share of the unprotected VM's rate.
const leastShare = 0.9

// addGoals adds those of the wanted figures that were measured.
func addGoals(r *report.Result) {
	for _, c := range []struct {
		title, count string
		most         float64
	}{{RouterTitle, MoreCheckpoints, 2}, {UploadTitle, MoreTimeouts, 1}} {
		if f, ok := r.Find(c.title, current, Share); ok {
			r.AtLeast(c.title+": "+Share, leastShare, f.Median, "")
			rig.MarkRatio(r, len(f.Rounds))
		}
		if f, ok := r.Find(c.title, current, c.count); ok {
			r.AtMost(c.title+": "+c.count, c.most, f.Median, "")
		}
	}
	var shares []float64
	var low []string
	rounds := 0
	for _, spec := range transfer.ListSpecs() {
		for _, fault := range Faults {
			if f, ok := r.Find(NameCell(spec, fault), current, Share); ok {
				shares, rounds = append(shares, f.Median), len(f.Rounds)
				if f.Median < leastShare {
					low = append(low, fmt.Sprintf("%s (%.2f)", NameCell(spec, fault), f.Median))
				}
			}
		}
	}
	// After a failure the worst cell may be among those that were not measured.
	if len(shares) > 0 && len(r.Failures()) == 0 {
		r.AtLeast(WorstCell, leastShare, slices.Min(shares), "")
		rig.MarkRatio(r, rounds)
	}
	if len(low) > 0 {
		r.Limits = append(r.Limits, "These cells miss the wanted rate: "+strings.Join(low, "; ")+".")
	}
}
