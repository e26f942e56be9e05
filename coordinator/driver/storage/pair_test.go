package storage

import (
	"context"
	"crypto/sha256"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"go.uber.org/goleak"

	"colod/coordinator/config"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/coordinator/pair/identity"
	"colod/internal/vmid"
	"colod/qmp/disk"
	"colod/qmp/qmptest"
)

func TestMain(m *testing.M) {
	defer qmptest.Tidy()()
	goleak.VerifyTestMain(m)
}

// testPair stands for the driver of a VM whose disks are tested, on host a.
type testPair struct {
	machine *pair.Machine
	qemu    *platform.Running
	session *Session
	turns   platform.Turns

	mu     sync.Mutex
	posted []pair.Event
}

func newTestPair() *testPair {
	p := &testPair{machine: pair.New(pair.Config{VM: "g", Self: "a"})}
	p.turns = func(_ time.Duration, job func(platform.Turn)) error {
		job(platform.Turn{QEMU: p.qemu})
		return nil
	}
	return p
}

func (p *testPair) options(t *testing.T, cfg *config.Pair, stateDir string) Options {
	return Options{
		VMConfig: cfg, Host: "a", StateDir: stateDir, VMDir: t.TempDir(), Log: zerolog.New(zerolog.NewTestWriter(t)),
		Ctx: t.Context(), Go: func(fn func()) { fn() }, Save: func(fn func()) { fn() },
		QEMU: func() *platform.Running { return p.qemu }, Turns: p.turns, Session: func() *Session { return p.session },
		Post: func(ev pair.Event) {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.posted = append(p.posted, ev)
		},
		Loop: func(fn func(*pair.Machine)) { fn(p.machine) }, Say: func(string) {}, Enlarging: func() {},
		Identity: func() *vmid.VMIdentity { return nil }, Publish: func(*identity.Images) {}, IsPauseLong: func() bool { return false },
	}
}

// disks makes the Disks of a VM with the layout l.
func (p *testPair) disks(t *testing.T, l *disk.Layout) *Disks {
	k := &Disks{
		Options: p.options(t, &config.Pair{Name: "g"}, ""), layout: l,
		writeOut: func(context.Context, *Session) error { return nil },
	}
	if l != nil {
		k.openBook()
	}
	return k
}

func newSession(name, with string) (s *Session, end func()) {
	ctx, end := context.WithCancel(context.Background())
	return &Session{Name: name, With: with, Ctx: ctx, Key: func(purpose string) [sha256.Size]byte { return sha256.Sum256([]byte(purpose)) }}, end
}

// protect makes this host the primary's of a protected VM, and returns the pair machine's number
// for its QEMU.
func (p *testPair) protect(t *testing.T) (qemu uint64) {
	t.Helper()
	m := pair.New(pair.Config{VM: "g", Self: "a", Peers: []string{"b"}, First: true, AutoProtect: true})
	p.machine = m
	events := []pair.Event{pair.Start{Boot: 1}, pair.PeerUp{Peer: "b"}, pair.Received{From: "b", Msg: pair.Status{Boot: 1, State: pair.Ready, Ready: true}}}
	for ; len(events) > 0 && m.State() != pair.Protected; events = events[1:] {
		for _, a := range m.Step(events[0]) {
			switch a := a.(type) {
			case pair.ReadRecord:
				events = append(events, pair.RecordRead{Op: a.Op, Record: m.Record()})
			case pair.Swap:
				events = append(events, pair.Swapped{Op: a.Op, Outcome: pair.SwapWon, Record: a.Next})
			case pair.FindQEMU:
				events = append(events, pair.QEMUFound{Op: a.Op})
			case pair.LaunchQEMU:
				qemu = a.Op
				events = append(events, pair.QEMULaunched{Op: a.Op})
			case pair.Speak:
				events = append(events, pair.Speaking{Op: a.Op}, pair.Tick{Now: time.Second})
			case pair.Choose:
				events = append(events, pair.Chosen{Op: a.Op, Peer: "b"})
			case pair.Send:
				if msg, ok := a.Msg.(pair.Prepare); ok {
					events = append(events, pair.Received{From: "b", Msg: pair.Prepared{Session: msg.Session}})
				}
			case pair.Link:
				events = append(events, pair.Linked{Session: a.Session})
			case pair.Copy:
				events = append(events, pair.Copied{Session: a.Session})
			case pair.Hold:
				events = append(events, pair.Held{N: a.N})
			case pair.Trigger:
				events = append(events, pair.Triggered{N: a.N}, pair.VMStopped{QEMU: qemu}, pair.VMResumed{QEMU: qemu})
			case pair.Cover:
				events = append(events, pair.Covered{N: a.N})
			}
		}
	}
	if m.State() != pair.Protected {
		t.Fatalf("the pair is %s: %s", m.State(), m.Reason())
	}
	return qemu
}
