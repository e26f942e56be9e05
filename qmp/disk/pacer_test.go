package disk

import (
	"testing"
	"testing/synctest"
	"time"

	"colod/internal/test/must"
)

func TestPacerGivesWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var contended bool
		wait := pacer(t.Context(), 1<<20, func() bool { return contended })
		for _, want := range []time.Duration{time.Second, giveWayFactor * time.Second, time.Second} {
			contended = want > time.Second
			must.OK(t, wait(1<<20))
			began := time.Now()
			must.OK(t, wait(0))
			if took := time.Since(began); took != want {
				t.Errorf("contended %v: a MiB takes %v, want %v", contended, took, want)
			}
		}
	})
}
