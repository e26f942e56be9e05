package nativespeed

import (
	"fmt"
	"slices"
	"time"

	"colod/bench/report"
	"colod/bench/rig"
)

// This file collects the figures of the benchmark native-speed, which models the pauses of real
// programs, and sets their goals. A case is one table, and a system is one of its columns
// (nativespeed.go).

// figure is a row of a case's table.
type figure struct{ name, unit, better string }

var (
	pausedShare     = figure{"time paused", "%", "less"}
	medianPause     = figure{"median pause", "ms", "less"}
	longestPause    = figure{"longest pause", "ms", "less"}
	longestLength   = figure{"longest checkpoint", "ms", "less"}
	checkpointCount = figure{name: "checkpoints"}
	meanState       = figure{name: "state of a checkpoint", unit: "MiB"}
	pauseError      = figure{name: "error of a pause, given its real size", unit: "%"}
)

// mostPaused is the wanted share of time, in percent.
const mostPaused = 15

func nameCase(l load, gbit float64) string { return fmt.Sprintf("%s, %.0f Gbit/s", l.title, gbit) }

// value is a system's value of a figure in one round.
type value struct {
	system string
	figure
	number float64
}

// add records a value. A table's first system is the reference of its ratios.
func (r *runner) add(title, system string, f figure, number float64) {
	if r.values[title] == nil {
		r.titles = append(r.titles, title)
	}
	r.values[title] = append(r.values[title], value{system, f, number})
}

func makeCase(title string, values []value) report.Case {
	var systems []string
	for _, v := range values {
		if !slices.Contains(systems, v.system) {
			systems = append(systems, v.system)
		}
	}
	sheet := report.NewSheet(title, systems...)
	for _, v := range values {
		sheet.Add(v.system, v.name, v.unit, v.better, v.number)
	}
	return sheet.Case()
}

func (r *runner) addPauses(title, system string, pauses []float64, share, bytes float64) {
	r.add(title, system, pausedShare, share)
	r.add(title, system, medianPause, report.Median(pauses))
	r.add(title, system, longestPause, slices.Max(pauses))
	r.add(title, system, checkpointCount, float64(len(pauses)))
	r.add(title, system, meanState, bytes/mib/float64(len(pauses)))
	r.Log("%s, %s: paused for %.1f %% of the time, at most %.0f ms, in %d checkpoints", title, system, share, slices.Max(pauses), len(pauses))
}

func listMilliseconds(all []time.Duration) (ms []float64) {
	for _, d := range all {
		ms = append(ms, milliseconds(d))
	}
	return ms
}

// summarize makes the result, with the figures that are wanted.
func (r *runner) summarize() *report.Result {
	res := &report.Result{
		Name: "native-speed", Title: "Programs at native speed (modelled)", Rounds: r.RoundsOr(3, 1),
		How: []string{
			"All figures are modelled, except for the column " + measured + ". Each program runs natively on one processor, in the turns that the controller chooses. " +
				"Its changed pages go through this tree's coder. A pause is computed from the pages, the coder's processor time and the bytes on the wire, with a core for each process.",
			"The real pair has the shipped defaults, but state.differences: 0M and a heartbeat timeout of 3 s.",
		},
		Limits: []string{
			"The model leaves out the guest's kernel and page cache, pages that are rewritten with the same bytes, KVM's dirty log and disks. All of these make real pauses longer. " +
				"It also leaves out digests, which make them shorter.",
		},
	}
	for _, title := range r.titles {
		res.Cases = append(res.Cases, makeCase(title, r.values[title]))
	}
	if len(r.failures) > 0 {
		res.Cases = append(res.Cases, report.Case{Name: "Failed cases", Systems: r.failures})
	}
	for _, l := range loads {
		// A quick run ends within the first short turns, which any burst gets.
		if f, ok := res.Find(nameCase(l, 1), current, pausedShare.name); ok && !r.Quick {
			res.AtMost(nameCase(l, 1)+": "+f.Name+" (modelled)", mostPaused, f.Median, f.Unit)
			rig.CheckFloor(res, 0)
			rig.MarkRatio(res, len(f.Rounds))
		}
	}
	return res
}
