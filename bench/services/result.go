package services

import (
	"fmt"

	"colod/bench/report"
	"colod/bench/rig"
)

// This file makes the result of the benchmark of Debian's servers, with the goals that colod should
// meet. The system lockstep is colod in its default mode (services.go). A paced load sends at a
// fixed rate (loads.go).

// summarize makes the result, with the figures that are wanted.
func (r *runner) summarize() *report.Result {
	res := &report.Result{
		Name: "services", Title: "Debian's services", Rounds: r.RoundsOr(rounds, 1),
		How: []string{
			"One Debian 12 with 1 processor and 768 MiB runs all servers with Debian's settings. The daemons have the shipped defaults, with TLS and etcd. " +
				"Each load runs for 2 s before its first round.",
			"The system " + TwoAtOnce + " is the slower of two unprotected VMs that do the same work at once, each with its own clients. " +
				"The shares compare the rates of many clients. A paced load has no rate to compare.",
			fmt.Sprintf("In a takeover the clients run for %s, and the primary's VM is killed after %s.", takeoverLength, lossAfter),
		},
		Limits: []string{
			"Both hosts, etcd and the clients share one machine, so a protected guest has fewer processors than on real hosts. " +
				"Each system has a VM of its own. They take turns for each load, in another order in each round, and the others are idle meanwhile.",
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
		if f, ok := res.Find(l.title, lockstep, ShareOfUnprotected); ok {
			res.AtLeast(l.title+": "+ShareOfUnprotected, wantedShare, f.Median, "")
			rig.MarkRatio(res, len(f.Rounds))
		}
		if f, ok := res.Find(l.title, lockstep, medianWait); ok && f.Ratio > 0 && l.name == "wireguard" {
			res.AtMost(l.title+": median, of the unprotected guest's", 3, f.Ratio, "")
		}
	}
	if f, ok := res.Find(callsTitle, lockstep, failed); ok {
		res.AtMost(callsTitle+": failed, at worst", 0, f.Max, "")
	}
	return res
}
