package services

import (
	"fmt"

	"colod/bench/report"
)

// summarize makes the result, with the figures that are wanted.
func (r *runner) summarize() *report.Result {
	res := &report.Result{
		Name: "services", Title: "Debian's services", Rounds: r.RoundsOr(rounds, 1),
		How: []string{
			"One Debian 12 with 1 processor and 768 MiB runs all servers with Debian's settings. The daemons have the shipped defaults, with TLS and etcd. " +
				"The system base is " + r.baseName + " in lockstep. Each load runs for 2 s before it is measured.",
			fmt.Sprintf("In a takeover the clients run for %s, and the primary's VM is killed after %s.", takeoverLength, lossAfter),
		},
		Limits: []string{
			"Both hosts, etcd and the clients share one machine, so a protected guest has fewer processors than on real hosts. " +
				"The modes take turns for each load, in another order in each round. The other systems are measured before them, and the machine's speed may change meanwhile.",
		},
	}
	titles := []string{}
	for _, l := range loads {
		titles = append(titles, l.title)
	}
	for _, title := range append(titles, callsTitle, streamsTitle) {
		if sheet := r.sheets[title]; sheet != nil {
			res.Cases = append(res.Cases, sheet.Case())
		}
	}
	for _, l := range loads {
		if f, ok := res.Find(l.title, lockstep, medianWait); ok && f.Ratio > 0 && l.name == "wireguard" {
			res.AtMost(l.title+": median, of the unprotected guest's", 3, f.Ratio, "")
		}
		if share, ok := rateAdaptive(res, l); ok {
			res.AtLeast(l.title+": adaptive, of the better fixed mode", 0.9, share, "")
		}
	}
	if f, ok := res.Find(callsTitle, lockstep, failed); ok {
		res.AtMost(callsTitle+": failed, at worst", 0, f.Max, "")
	}
	return res
}

// rateAdaptive is the share of the better fixed mode's rate that adaptive reaches. For a paced load
// it compares the mean waits.
func rateAdaptive(res *report.Result, l load) (share float64, ok bool) {
	figure := rate
	if l.paced {
		figure = meanWait
	}
	var scores []float64
	for _, mode := range []string{adaptive, lockstep, epoch} {
		f, ok := res.Find(l.title, mode, figure)
		if !ok || f.Median == 0 {
			return 0, false
		}
		if l.paced {
			f.Median = 1 / f.Median
		}
		scores = append(scores, f.Median)
	}
	return scores[0] / max(scores[1], scores[2]), true
}
