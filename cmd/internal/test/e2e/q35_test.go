package e2e

import (
	"testing"

	"colod/deploy/lab"
)

// TestQ35: a VM has the machine type that most VMs of libvirt have. It loses its primary's QEMU
// under use, stays protected through a reboot, and loses its primary's QEMU again.
func TestQ35(t *testing.T) {
	beside(t)
	l := up(t, "q35", lab.Options{Machine: "q35"})
	n := rounds(2, 10)
	for round := range n {
		s := begin(t, l, working, ordinary()...)
		before := status(t, l)
		fault(t, l, lab.KillQEMU, before.Speaker)
		now, _ := awaitPrimary(t, l, before)
		took := again(t, l)
		t.Logf("round %d: protected again after %.1f s, clients waited %.0f ms", round+1, took.Seconds(), silence(finished(t, s)))
		if round == n-1 {
			break
		}
		protected := status(t, l)
		if err := l.Operate(t.Context(), now.Speaker, "reset", now.Pair); err != nil {
			t.Fatal(err)
		}
		if err := l.AwaitVM(t.Context()); err != nil {
			t.Fatalf("after the reboot: %v\n%s", err, l.Logs(60))
		}
		again(t, l)
		if after := status(t, l); after.Generation != protected.Generation {
			t.Errorf("the reboot has ended the protection: generation %d, then %d\n%s", protected.Generation, after.Generation, l.Logs(60))
		}
	}
}
