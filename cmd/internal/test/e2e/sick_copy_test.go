package e2e

import (
	"io"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestDiskBusyOnBothHosts: a slow disk delays only those who need it. The VM also stays where it
// is, because nothing shows that the other disk is faster.
func TestDiskBusyOnBothHosts(t *testing.T) {
	needLab(t)
	s := upSickLab(t)
	before := status(t, s.Lab)
	conn, err := s.DialVM(t.Context(), 7)
	must.OK(t, err)
	defer conn.Close()
	// The subject here is not the judge. A change of settings costs a checkpoint, so it comes
	// first.
	s.typeCommand(t, "set", "guest", "keep_slow_secondary=true")
	s.load.start()
	s.load.measureFor(t, sickWindow) // an emulator translates the load's code first
	for _, host := range s.Hosts() {
		_, err := s.Break(t.Context(), lab.Fault{Kind: lab.SlowDisk, Host: host, Delay: time.Second})
		must.OK(t, err)
	}
	span, kept := need.Amount(35*time.Second, 2*time.Minute), time.Duration(0)
	began := time.Now()
	for buf := []byte{1}; time.Since(began) < span; time.Sleep(50 * time.Millisecond) {
		asked := time.Now()
		must.OK(t, conn.SetDeadline(asked.Add(time.Minute)))
		_, err := conn.Write(buf)
		must.OK(t, err)
		_, err = io.ReadFull(conn, buf)
		must.OK(t, err)
		if waited := time.Since(asked); waited > 500*time.Millisecond {
			kept += waited
		}
	}
	writes, now := s.load.measure(t, began), status(t, s.Lab)
	silences := now.Checkpoints.Reasons["silence-primary"] - before.Checkpoints.Reasons["silence-primary"]
	t.Logf("%.1f writes a second; a client without disk work has waited %v of %v; checkpoints: %v", writes.rate, kept, span, now.Checkpoints.Reasons)
	if writes.writes == 0 || writes.longest < time.Second {
		t.Errorf("the disks were not slow, or did not work: %+v", writes)
	}
	if silences > 0 || kept > span/10 {
		t.Errorf("the slow disks have caused %d checkpoints, and have held that client up for %v", silences, kept)
	}
	if now.Generation != before.Generation {
		t.Errorf("the VM has moved, or lost its protection: %s", now.Reason)
	}
	s.healHosts(t)
	s.load.checkAll(t)
}
