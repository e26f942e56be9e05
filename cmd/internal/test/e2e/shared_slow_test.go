package e2e

import (
	"context"
	"testing"
	"time"

	"colod/deploy/lab"
)

// TestSlowCopy: the only copy of the VM does not answer for longer than any of colod's limits,
// at a takeover and when it runs alone, also while colod is restarted. It goes on as it was. Where
// both copies are lost the VM is started again.
func TestSlowCopy(t *testing.T) {
	sharing(t)
	l := protected(t)
	giveUpIfFailed(t, l)
	const slow = 15 * time.Second // more than what leaving COLO, and the adoption of a QEMU, may take
	lost := status(t, l).Speaker
	last := other(lost)
	count := counted(t, l)
	goesOn := func(when string) {
		t.Helper()
		if now := counted(t, l); now != count+1 {
			t.Fatalf("the guest counts %d after %d: it was started again %s", now, count, when)
		}
		count++
	}

	fault(t, l, lab.FreezeQEMU, last)
	fault(t, l, lab.KillHost, lost)
	time.Sleep(heartbeatTimeout + slow)
	fault(t, l, lab.ThawQEMU, last)
	goesOn("when its last copy was slow to take over")

	fault(t, l, lab.FreezeQEMU, last)
	time.Sleep(slow / 2) // colod takes note of it
	fault(t, l, lab.KillColod, last)
	time.Sleep(slow)
	fault(t, l, lab.ThawQEMU, last)
	goesOn("when colod found it and it did not answer")

	fault(t, l, lab.Heal, "")
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	if err := l.AwaitState(ctx, "protected"); err != nil {
		t.Fatal(err)
	}
	goesOn("when it was protected again")

	fault(t, l, lab.FreezeQEMU, lost)
	before := status(t, l)
	fault(t, l, lab.KillHost, last)
	awaitPrimary(t, l, before) // the copy is to take over, and dies before it can
	fault(t, l, lab.KillQEMU, lost)
	if err := l.AwaitVM(ctx); err != nil {
		t.Fatal(err)
	}
	if now := counted(t, l); now != 1 {
		t.Errorf("both copies were ended, and the guest counts %d", now)
	}
	fault(t, l, lab.Heal, "")
	if err := l.AwaitState(ctx, "protected"); err != nil {
		t.Fatal(err)
	}
}
