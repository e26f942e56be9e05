package tally

import (
	"testing"
	"testing/synctest"
	"time"

	"colod/coordinator/api"
)

// TestStallIsShown: a backup to a NAS that hangs reports nothing any more.
func TestStallIsShown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Rate
		r.Note(time.Now(), 0)
		time.Sleep(time.Second)
		r.Note(time.Now(), 10)
		for _, want := range []api.Pace{{Rate: 10, Left: 9}, {Stalled: 60}} {
			if got := r.Pace(100); got != want {
				t.Errorf("%+v, want %+v", got, want)
			}
			time.Sleep(time.Minute)
		}
	})
}
