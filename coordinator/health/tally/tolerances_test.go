package tally

import (
	"slices"
	"testing"

	"colod/compare"
	"colod/coordinator/api"
	"colod/coordinator/config"
)

// TestToleranceCounts: uses are counted by rule; what names no rule of the VM is nobody's.
func TestToleranceCounts(t *testing.T) {
	var c Tolerances
	c.Used(compare.Tolerated{}) // before the rules are known
	c.Init([]config.Tolerance{{Name: "date"}, {Name: "build"}})
	for range 3 {
		c.Used(compare.Tolerated{Rule: 1, Bytes: 5})
	}
	c.Used(compare.Tolerated{Rule: 2, Bytes: 5})
	c.Used(compare.Tolerated{Rule: -1, Bytes: 5})
	c.Blamed("build")
	c.Blamed("")
	want := []api.ToleranceUses{{Name: "date"}, {Name: "build", Uses: 3, Bytes: 15, Followed: 1}}
	if got := c.Uses(); !slices.Equal(got, want) {
		t.Errorf("%+v", got)
	}
}
