package coordinator

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/witness"
	"colod/internal/test/must"
	"colod/proxy"
)

// TestStopKeepsConnections: an unprotected VM has connections that have survived a takeover. If
// systemd stops colod, the VM's output stays blocked, as after a crash. If an operator asks for the
// stop, the VM stays reachable.
func TestStopKeepsConnections(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name      string
		rewritten int
		asked     bool
		pass      bool
	}{{"plain", 0, false, true}, {"rewritten", 3, false, false}, {"rewritten, asked", 3, true, true}} {
		t.Run(c.name, func(t *testing.T) {
			p := newTestPair(t)
			n := p.start("a")
			p.awaitState("a", "solo", "speaker")
			n.plat.DataPath().Count(func(s *proxy.Stats) { s.Rewritten = c.rewritten })
			if c.asked {
				n.daemon.Stop(false)
				if err := <-n.done; err != nil {
					t.Error(err)
				}
				n.done <- nil
			} else {
				n.stop(t)
			}
			if calls := n.plat.PathCalls(); slices.Contains(calls, "pass") != c.pass {
				t.Errorf("path: %q", calls)
			}
		})
	}
}

// TestStopWithVMs: a daemon that is stopped with its VMs does not touch those whose primary is
// on another host. VMs whose primary is on its own host are shut down, and no host takes them over.
func TestStopWithVMs(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.HostNames = []string{"a", "b", "c"}
	for _, n := range p.HostNames {
		p.start(n)
	}
	stop := func(name string) {
		t.Helper()
		n := p.hosts[name]
		n.daemon.Stop(true)
		if err := <-n.done; err != nil {
			t.Error(err)
		}
		n.done <- nil
	}
	second := p.await("a", "protection", func(s api.PairStatus) bool { return s.State == "protected" }).Standby
	third := map[string]string{"b": "c", "c": "b"}[second]
	qemu := p.QEMU("a")
	p.awaitState(third, "standby", "none")
	stop(third)
	if st := p.awaitState("a", "protected", "speaker"); st.Standby != second {
		t.Errorf("without its third node the pair is %+v", st)
	}
	stop(second)
	p.awaitState("a", "solo", "speaker")
	if p.QEMU("a") != qemu {
		t.Error("the guest was started anew")
	}
	p.start(third)
	p.awaitState("a", "protected", "speaker")
	stop("a")
	p.awaitState(third, "stopped", "none")
}

// silentWitness does not answer while it is away.
type silentWitness struct {
	*witness.File
	away chan struct{} // closed: it is
}

func (a *silentWitness) Swap(ctx context.Context, prev, next witness.Record) (witness.Record, error) {
	select {
	case <-a.away:
		return witness.Record{}, errors.New("no member answers")
	default:
		return a.File.Swap(ctx, prev, next)
	}
}

// TestStopWithoutWitness: a restart of colod on the host of a protected primary keeps the VM
// reachable while the witness does not answer, because the secondary's host gives its copy up
// first. It does not matter whether a write may be under way, or whether the other host reaches the
// witness.
func TestStopWithoutWitness(t *testing.T) {
	t.Parallel()
	for _, everywhere := range []bool{true, false} {
		t.Run(fmt.Sprintf("everywhere %t", everywhere), func(t *testing.T) {
			p := newTestPair(t)
			file, err := witness.OpenFile(filepath.Join(p.Dir, "arbiter"))
			must.OK(t, err)
			unknown := &awayWitness{File: file}
			failing := &silentWitness{file, make(chan struct{})}
			if p.witness = unknown; !everywhere {
				p.witness = failing
			}
			a := p.start("a")
			if !everywhere {
				p.witness = nil
			}
			b := p.start("b")
			p.protected("a", "b")
			qemu, copied := p.QEMU("a"), p.QEMU("b")
			unknown.away.Store(true)
			close(failing.away)
			a.stop(t)
			if calls := a.plat.PathCalls(); !slices.Contains(calls, "pass") || !qemu.Lives() {
				t.Fatalf("the guest is not reachable: path %q\n%s", calls, a.log)
			}
			if copied.Lives() {
				t.Error("the secondary's copy lives on, and could take over")
			}
			if !everywhere {
				return
			}
			a = p.start("a")
			p.await("a", "a guest that was found", func(s api.PairStatus) bool { return s.VM != nil })
			time.Sleep(100 * time.Millisecond) // it has had time for a mistake
			if st := p.awaitState("a", "idle", "none"); st.Path.Role != "idle" || slices.Contains(a.plat.PathCalls(), "mute") {
				t.Errorf("before the arbiter answers: %+v, path %q", st, a.plat.PathCalls())
			}
			if role := b.role(); role == "solo" {
				t.Error("both nodes speak")
			}
			unknown.away.Store(false)
			p.protected("a", "b")
			if p.QEMU("a") != qemu {
				t.Error("the guest was started anew")
			}
		})
	}
}

// TestSecondaryStopsWithoutWitness: stopping colod on the secondary's host does no harm, even while
// the witness is unreachable. The VM runs unprotected, and is protected again when both are back.
func TestSecondaryStopsWithoutWitness(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	file, err := witness.OpenFile(filepath.Join(p.Dir, "arbiter"))
	must.OK(t, err)
	arb := &awayWitness{File: file}
	p.witness = arb
	p.start("a")
	b := p.start("b")
	p.protected("a", "b")
	qemu := p.QEMU("a")
	arb.away.Store(true)
	b.stop(t)
	if st := p.awaitState("a", "solo", "speaker"); st.Standby != "b" {
		t.Errorf("the record was written without the arbiter: %+v", st)
	}
	if role := p.hosts["a"].role(); role != "solo" {
		t.Errorf("data path of a is %s", role)
	}
	p.start("b")
	time.Sleep(100 * time.Millisecond) // it has had time for a mistake
	if st := p.awaitState("a", "solo", "speaker"); st.Path.Role != "solo" {
		t.Errorf("before the record is written: %+v", st)
	}
	arb.away.Store(false)
	p.protected("a", "b")
	if p.QEMU("a") != qemu {
		t.Error("the guest was started anew")
	}
}
