package e2e

import (
	"testing"
	"time"

	"colod/coordinator/driver/clock"
)

// clockUses are the ways in which a VM loses time: one checkpoint for each new connection, or a
// checkpoint after each epoch.
var clockUses = []struct {
	name, mode string
	every      time.Duration // between two requests, 0: one after the other
	visited    bool
}{
	{"lockstep", "lockstep", time.Second, true},
	{"epoch, idle", "epoch", 5 * time.Second, false},
	{"epoch, busy", "epoch", 0, true},
}

func clocks(t *testing.T) {
	for _, use := range clockUses {
		t.Run(use.name, func(t *testing.T) {
			vm := importedVM(t, use.mode, "virtio", 1)
			if use.visited {
				v := vm.visit(t)
				defer v.leave(t)
			}
			vm.watchClock(t, time.Duration(rounds(1, 10))*time.Minute, use.every)
		})
	}
}

// watchClock has the VM's database tell the time for a while. The VM reads its clock between
// question and answer, so it is known how far away from the host's clock that is at least. It must
// be within the bound, and must not be set back.
func (vm ordinaryVM) watchClock(t *testing.T, d, every time.Duration) {
	t.Helper()
	db := database(t, vm.Lab)
	conn, err := db.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	var last time.Time
	var away, said, took figures
	back, beyond := 0, 0
	for start := time.Now(); time.Since(start) < d; time.Sleep(every) {
		var now time.Time
		asked := time.Now()
		if err := conn.QueryRowContext(t.Context(), "select clock_timestamp()").Scan(&now); err != nil {
			t.Fatal(err)
		}
		answered := time.Now()
		if now.Before(last) {
			back++
		}
		last = now
		least := max(asked.Sub(now), now.Sub(answered), 0)
		if least > clock.Bound {
			beyond++
		}
		away = append(away, float64(least.Milliseconds()))
		took = append(took, float64(answered.Sub(asked).Milliseconds()))
		if st, err := vm.Status(t.Context()); err == nil && st.Clock != nil && st.Clock.LagMS != nil {
			said = append(said, *st.Clock.LagMS)
		}
	}
	t.Logf("away from the host's clock, ms, at least: %s; by the status: %s, min %.1f; answers took %s", away, said, said.quantile(0), took)
	if back > 0 || beyond > 0 || len(said) == 0 {
		t.Errorf("of %d times %d were beyond %v, and %d earlier than the one before", len(away), beyond, clock.Bound, back)
	}
}
