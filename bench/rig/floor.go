package rig

import (
	"fmt"
	"strings"

	"colod/bench/report"
)

// This file rejects results that are too good to be true. A floor is the best result that is
// possible, such as the two round trips that the protocol needs. A better one is an error of the
// method.

const belowFloorPrefix = "error of the method: "

// IsBelowFloor reports whether a failure's text comes from DescribeBelowFloor.
func IsBelowFloor(failure string) bool { return strings.Contains(failure, belowFloorPrefix) }

// DescribeBelowFloor returns the failure of a figure that is better than its floor.
func DescribeBelowFloor(name string, got, floor float64) string {
	return fmt.Sprintf(belowFloorPrefix+"%.3g is beyond the floor of %.3g (%s)", got, floor, name)
}

// CheckFloor turns a result's last goal into a failure if it is better than floor. Zero is never
// possible, because it means that nothing was counted.
func CheckFloor(r *report.Result, floor float64) {
	g := &r.Goals[len(r.Goals)-1]
	if g.Got > 0 && (g.Most && g.Got >= floor || !g.Most && g.Got <= floor) {
		return
	}
	g.Reached, g.Unknown = false, true
	r.Cases = append(r.Cases, report.Case{Name: "failure", Systems: []report.System{{Name: "colod", Failed: DescribeBelowFloor(g.Text, g.Got, floor)}}})
}
