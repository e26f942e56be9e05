package driver

import (
	"testing"
	"time"
)

// TestDiskStall: a disk that completes a write now and then is only slow, and one that completes
// none is not.
func TestDiskStall(t *testing.T) {
	for every, want := range map[int]int{8: 0, 1000: 11} { // seconds
		var s diskStall
		began, got := time.Now(), 0
		for second := 0; second < 100 && got == 0; second++ {
			if s.isOverdue(began.Add(time.Duration(second)*time.Second), uint64(1+second/every)) {
				got = second
			}
		}
		if got != 0 && !s.isOverdue(began.Add(time.Duration(got)*time.Second+diskPoll), 1) {
			t.Error("the next look excuses the disk again")
		}
		if got != want {
			t.Errorf("a write every %d s: overdue after %d s, want %d", every, got, want)
		}
	}
}
