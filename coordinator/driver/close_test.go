package driver

import (
	"testing"
	"time"

	"colod/coordinator/host/platformtest"
	"colod/coordinator/pair"
	"colod/qmp/relay"
)

// TestCloseDuringTakeover: a takeover that is decided while colod ends does not keep colod from
// ending, although no worker frees QEMU any more.
func TestCloseDuringTakeover(t *testing.T) {
	_, d := newTestPair(t).protected()
	s := d.Sessions.shared.Load()
	defer s.Relay().Cut()
	s.SetRelay(&platformtest.Relay{Now: relay.Stats{Phase: relay.Transferring}})
	d.broken = true
	d.workers.qemu.close() // as the driver's close does while its loop still runs
	d.loop.call(func() {
		d.act(pair.FreeQEMU{Op: 1000})
		d.act(pair.Speak{Op: 1001, How: pair.TakeOver})
	})
	for begun := false; !begun; time.Sleep(time.Millisecond) {
		d.workers.path.mu.Lock()
		begun = len(d.workers.path.jobs) == 0
		d.workers.path.mu.Unlock()
	}
	ended := make(chan struct{})
	go func() { d.workers.path.close(); close(ended) }()
	select {
	case <-ended:
	case <-time.After(patience):
		t.Error("the data path's worker does not end")
		close(d.loop.freed.done)
		<-ended
	}
}
