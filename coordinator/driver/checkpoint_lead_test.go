package driver

import (
	"context"
	"errors"
	"io"
	"net"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/driver/session"
	"colod/coordinator/host/platform"
	"colod/coordinator/host/platformtest"
	"colod/coordinator/pair"
	"colod/internal/test/must"
	"colod/qmp"
	"colod/qmp/disk"
	"colod/qmp/relay"
	"colod/qmp/relay/runahead"
)

// countedPath counts the checkpoints whose output was released.
type countedPath struct {
	platform.VMDataPath
	covers atomic.Int32
}

func (p *countedPath) Cover(n uint64, at time.Time, done func(error)) {
	p.covers.Add(1)
	p.VMDataPath.Cover(n, at, done)
}

// runAhead returns when a's VM has resumed from a checkpoint that the secondary has not answered.
func runAhead(t *testing.T, a *testSide) (*runahead.Lead, *countedPath) {
	lead, path := a.Sessions.shared.Load().findLead(), &countedPath{}
	a.loop.call(func() { path.VMDataPath, a.data = a.data, path })
	if lead.Allow(true); !lead.Begin() { // as the relay would: these QEMUs send no state
		t.Fatal("the primary does not run ahead")
	}
	ran := a.qemu.Load().ran.Load()
	a.post(pair.MemoryChanged{})
	a.await("the RESUME", func(api.PairStatus) bool { return a.qemu.Load().ran.Load() != ran })
	return lead, path
}

// settle returns the pair machine's state when the loop has done what was posted, and what follows
// from that.
func settle(a *testSide) (state pair.State) {
	for range 4 {
		a.loop.call(func() { state = a.loop.machine.State() })
		_ = a.workers.path.queue(func() {}).await(patience)
	}
	return state
}

// TestOutputWaitsForTheSecondary: output leaves when the secondary has received the checkpoint.
// Turns and the next checkpoint wait for the load.
func TestOutputWaitsForTheSecondary(t *testing.T) {
	a, _ := newTestPair(t).protected()
	lead, path := runAhead(t, a)
	check := func(when string, covers int32, want pair.State) {
		t.Helper()
		state, postpones := settle(a), a.barrier.postpone(func() {})
		if state != want || path.covers.Load() != covers || postpones != (want == pair.Checkpointing) {
			t.Fatalf("%s: %s, %d releases, turns wait: %t", when, state, path.covers.Load(), postpones)
		}
	}
	check("resumed", 0, pair.Checkpointing)
	must.OK(t, lead.Confirm(runahead.Received))
	check("received", 1, pair.Checkpointing)
	must.OK(t, lead.Confirm(runahead.Loaded))
	check("loaded", 1, pair.Protected)
}

// TestLevelReleasesOnce: output leaves when the primary is paused and the secondary has the state.
// The resume only ends the checkpoint.
func TestLevelReleasesOnce(t *testing.T) {
	a, _ := newTestPair(t).protected()
	path, r, told := &countedPath{}, &release{n: 1 << 20}, make(chan string, 1)
	step := func(when string, covers int32, do func(s *protection)) {
		t.Helper()
		a.loop.call(func() { do(a.Sessions.present) })
		if settle(a); path.covers.Load() != covers {
			t.Fatalf("%s: %d releases", when, path.covers.Load())
		}
	}
	step("begun", 0, func(s *protection) { path.VMDataPath, a.data, s.release = a.data, path, r })
	step("paused", 0, func(*protection) { a.noteStopped(r.n) })
	step("received", 1, func(s *protection) { r.receivedAt = time.Now(); a.releaseLevel(s, r) })
	step("resumed", 1, func(s *protection) { a.releaseOutput(s, r.n, time.Now(), func(err string) { told <- err }) })
	<-told
}

// TestBrokenTransferCoversNothing: QEMU does not notice it, so the driver has to give the secondary
// up.
func TestBrokenTransferCoversNothing(t *testing.T) {
	a, _ := newTestPair(t).protected()
	s := a.Sessions.shared.Load()
	lead, path := runAhead(t, a)
	settle(a)
	hold := make(chan struct{})
	defer close(hold)
	a.workers.qemu.do(func() { <-hold }) // so that no new session begins
	lead.End(io.ErrUnexpectedEOF)
	if settle(a); s.Ctx.Err() == nil || path.covers.Load() != 0 {
		t.Errorf("session: %v, %d releases", s.Ctx.Err(), path.covers.Load())
	}
}

// TestLeadHoldsTheDisks: the session's lead is wired to its disk stream.
func TestLeadHoldsTheDisks(t *testing.T) {
	made, err := session.New("s", "b")
	must.OK(t, err)
	s, sock := protect(made), filepath.Join(t.TempDir(), "d")
	defer s.end()
	near, far := net.Pipe()
	stream, err := disk.NewPrimaryStream(sock, func(context.Context) (net.Conn, error) { return near, nil }, nil)
	must.OK(t, err)
	s.disks.Carry(stream)
	s.openLead(1 << 30)
	s.findLead().Allow(true)
	s.findLead().Begin()
	qemu, err := net.Dial("unix", sock)
	must.OK(t, err)
	defer qemu.Close()
	qemu.Write([]byte{0})
	far.SetReadDeadline(time.Now().Add(300 * time.Millisecond))
	if _, err := far.Read(make([]byte, 1)); err == nil {
		t.Error("a write has overtaken the checkpoint")
	}
}

// loadingQEMU is a QEMU that answers with one run state after the other, and notes those that were
// left at the takeover.
type loadingQEMU struct {
	platform.QEMU
	states []string
	left   []string
}

func (v *loadingQEMU) QueryStatus(context.Context) (qmp.Status, error) {
	st := qmp.Status{Status: v.states[0]}
	v.states = v.states[1:]
	return st, nil
}

func (v *loadingQEMU) LostHeartbeat(context.Context) (time.Time, error) {
	v.left = slices.Clone(v.states)
	return time.Time{}, qmp.ErrNoReply
}

// TestTakeoverWaitsForTheLoad: only a checkpoint that was received is waited for, and only a load
// that has certainly failed costs the copy.
func TestTakeoverWaitsForTheLoad(t *testing.T) {
	for name, c := range map[string]struct {
		phase   relay.Phase
		states  []string
		hasLeft bool
		want    error
	}{
		"half received":   {relay.Transferring, nil, true, qmp.ErrNoReply},
		"about to load":   {relay.Loading, []string{"colo", "colo", "running"}, false, qmp.ErrNoReply},
		"after a reset":   {relay.Loading, []string{"prelaunch", "running"}, false, qmp.ErrNoReply},
		"loaded":          {relay.Loading, []string{"running"}, true, qmp.ErrNoReply},
		"paused in epoch": {relay.Loading, []string{"paused"}, true, qmp.ErrNoReply},
		"failed":          {relay.Loading, []string{"colo", "colo"}, true, qmp.ErrGuestEnded},
	} {
		made, err := session.New("s", "a")
		must.OK(t, err)
		made.SetRelay(&platformtest.Relay{Now: relay.Stats{Phase: c.phase}})
		d, s, qemu := &Driver{}, protect(made), &loadingQEMU{states: c.states}
		d.qemu.Store(&qemuHandle{QEMU: qemu})
		d.qemu.Load().hasLeftCOLO.Store(c.hasLeft)
		for range 2 { // the pair machine tries again, when the first takeover may have stopped the VM
			if err := d.freeQEMU(s, true, func() {}); !errors.Is(err, c.want) || len(qemu.left) > 0 {
				t.Errorf("%s: %v, and COLO was left before %v", name, err, qemu.left)
			}
		}
	}
}

// TestRepeatedTrigger: it is left out if the checkpoint has begun. Either way the primary does not
// run ahead.
func TestRepeatedTrigger(t *testing.T) {
	for phase, want := range map[relay.Phase]bool{relay.Idle: true, relay.Transferring: false} {
		made, err := session.New("s", "b")
		must.OK(t, err)
		made.SetRelay(&platformtest.Relay{Now: relay.Stats{Phase: phase}})
		s := protect(made)
		s.openLead(1 << 30)
		s.findLead().Allow(true)
		if first, second := s.admitTrigger(1), s.admitTrigger(1); !first || second != want || s.findLead().Begin() {
			t.Errorf("%s: first: %t, second: %t, ahead: %t", phase, first, second, s.findLead().IsAhead())
		}
	}
}
