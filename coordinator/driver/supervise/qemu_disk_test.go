package supervise

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/driver/supervise/lag"
	"colod/qmp"
)

// answeringQEMU has a monitor that always answers.
type answeringQEMU struct{}

func (answeringQEMU) Monitor() *qmp.Monitor                                  { return nil }
func (answeringQEMU) PID() int                                               { return 0 }
func (answeringQEMU) Unanswered() int                                        { return 0 }
func (answeringQEMU) Tend(context.Context)                                   {}
func (answeringQEMU) QueryStatus(context.Context) (st qmp.Status, err error) { return st, nil }

// TestPeerDiskHangs: the pair machine gets the bare reason and learns that the disk is to blame.
// The status names the disk.
func TestPeerDiskHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := Start(zerolog.Nop())
		defer s.Close()
		waits := func() (bool, Awaits) { return false, Awaits{Request: 7} }
		got := make(chan string, 1)
		heldBack := func(v lag.Verdict) {
			if v.Part != lag.OtherDisk {
				t.Errorf("the disk is not blamed: %+v", v)
			}
			got <- v.Reason
		}
		hung := func(reason string) { t.Errorf("the VM is blamed: %s", reason) }
		defer s.OfVM(VMOptions{VM: "g", HeldBack: heldBack}).WatchQEMU(answeringQEMU{}, waits, hung)()
		select {
		case reason := <-got:
			if s.Sample().Failures["vm"] > 0 {
				t.Error("the metrics say that QEMU on this host has hung")
			}
			if shown := s.Status()[0].Reason; shown != "the other host's disk: "+reason {
				t.Errorf("the pair machine gets %q, and the status shows %q", reason, shown)
			}
		case <-time.After(time.Hour):
			t.Error("the hang is not reported")
		}
	})
}

// TestOwnDiskHangs: a hung disk is reported although QEMU's monitor still responds.
func TestOwnDiskHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := Start(zerolog.Nop())
		defer s.Close()
		got := make(chan string, 1)
		p := s.OfVM(VMOptions{VM: "g", CheckStall: func(time.Duration) string { return "its disk hangs" }})
		defer p.WatchQEMU(answeringQEMU{}, func() (bool, Awaits) { return false, Awaits{} }, func(reason string) { got <- reason })()
		select {
		case reason := <-got:
			if reason != "the VM does not answer: its disk hangs" {
				t.Error(reason)
			}
		case <-time.After(time.Second):
			t.Error("the hang is not reported")
		}
	})
}
