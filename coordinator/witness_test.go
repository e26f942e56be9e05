package coordinator

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/driver/supervise"
	"colod/coordinator/pair"
	"colod/coordinator/site/witnessmove"
	"colod/coordinator/witness"
	witnessetcd "colod/coordinator/witness/etcd"
	"colod/deploy/lab/etcd"
	"colod/internal/test/must"
)

// witnessPair is two hosts that protect a VM, with an etcd that can be replaced.
type witnessPair struct {
	*testPair
	etcd *etcd.Cluster
}

func newWitnessPair(t *testing.T) *witnessPair {
	p := &witnessPair{testPair: newTestPair(t)}
	p.bare = true
	p.etcd = p.startEtcd()
	p.start("a")
	p.start("b")
	p.protected("a", "b")
	return p
}

// swapWitness sets the data of etcd aside under one name, and starts it with those of another. An
// unknown name makes it empty.
func (p *witnessPair) swapWitness(aside, back string) {
	p.T.Helper()
	dir := filepath.Join(p.Dir, "etcd", "m1")
	must.OK(p.T, p.etcd.Kill(0))
	must.OK(p.T, os.Rename(filepath.Join(dir, "data"), filepath.Join(dir, aside)))
	if back != "" {
		must.OK(p.T, os.Rename(filepath.Join(dir, back), filepath.Join(dir, "data")))
	}
	must.OK(p.T, p.etcd.Restart(0))
	must.OK(p.T, p.etcd.WaitHealthy(p.T.Context(), 0))
}

// accept waits until the connected hosts know each other, and has one of them accept the witness.
func (p *witnessPair) accept(host string, force bool) (*api.WitnessAnswer, error) {
	for name, n := range p.hosts {
		if n.daemon.ctx.Err() != nil {
			continue
		}
		p.await(name, "facts of the others", func(api.PairStatus) bool {
			for other, o := range p.hosts {
				if runs := o.daemon.ctx.Err() == nil; other != name && runs != (n.daemon.peers.Peer(other) != nil) {
					return false
				}
			}
			return true
		})
	}
	return p.hosts[host].client.AcceptWitness(p.T.Context(), api.WitnessRequest{Force: force})
}

func (p *witnessPair) mustAccept(host string, force bool, moved ...string) {
	p.T.Helper()
	a, err := p.accept(host, force)
	if err != nil || !slices.Equal(a.Moved, moved) {
		p.T.Fatalf("accept on %s: %+v, %v; want %v moved", host, a, err, moved)
	}
}

func (p *witnessPair) mustRefuse(host string, force bool, why string) {
	p.T.Helper()
	if a, err := p.accept(host, force); err == nil || !strings.Contains(err.Error(), why) {
		p.T.Fatalf("accept on %s: %+v, %v; want %q", host, a, err, why)
	}
}

func (p *witnessPair) ask(host string, op pair.Op) {
	p.T.Helper()
	_, err := p.hosts[host].client.Ask(p.T.Context(), "g", op, 0)
	must.OK(p.T, err)
}

func (p *witnessPair) readRecord(host string) witness.Record {
	p.T.Helper()
	p.await(host, "an answer", func(api.PairStatus) bool { return true })
	ctx, cancel := context.WithTimeout(p.T.Context(), patience)
	defer cancel()
	r, err := p.hosts[host].daemon.arb.Get(ctx, "g")
	must.OK(p.T, err)
	return r
}

// expectRecord checks that both hosts use one witness, and that it holds want.
func (p *witnessPair) expectRecord(want witness.Record) {
	p.T.Helper()
	for name, n := range p.hosts {
		if got := p.readRecord(name); got != want {
			p.T.Fatalf("%s reads %+v, want %+v", name, got, want)
		}
		p.await(name, "a witness that is ready", func(s api.PairStatus) bool {
			return s.Generation == want.Generation && len(n.daemon.roster.Driver("g").Strangers()) == 0 &&
				slices.ContainsFunc(n.daemon.Status().Supervision, func(s api.SupervisedPart) bool { return s.Part == supervise.PartWitness && s.State == "ok" })
		})
	}
}

func TestReplaceWitness(t *testing.T) {
	t.Parallel()
	p := newWitnessPair(t)
	p.mustAccept("a", false) // as after a new certificate
	before, secondary := p.readRecord("a"), p.QEMU("b")

	p.swapWitness("old", "")
	p.mustAccept("b", false, "a", "b")
	p.expectRecord(before)
	p.protected("a", "b")
	p.await("a", "the registry", func(api.PairStatus) bool {
		c := p.hosts["a"].daemon.Cluster(t.Context())
		return len(c.Nodes) == 2 && len(c.Pairs) == 1 && len(c.Pairs[0].Views) == 2
	})
	entries, err := p.hosts["a"].daemon.audit.Last(1, "")
	if err != nil || len(entries) != 1 || entries[0].What != "accept witness" || !strings.Contains(entries[0].Who.Name, "through host b") {
		t.Errorf("audit log of a: %+v, %v", entries, err)
	}

	// The old witness returns. It decides nothing, and cannot be accepted.
	p.swapWitness("new", "old")
	p.mustRefuse("a", true, "not empty")
	p.QEMU("a").Die("signal: killed")
	p.awaitState("b", "claiming", "secondary")
	if _, err := p.hosts["b"].daemon.arb.Get(t.Context(), "g"); !errors.As(err, new(*witnessetcd.OtherClusterError)) {
		t.Errorf("read from the old witness: %v", err)
	}
	p.swapWitness("old", "new")
	p.protected("b", "a")
	if p.QEMU("b") != secondary {
		t.Error("the guest was started anew")
	}

	// Both hosts accept the next one at once. After that, its predecessor is refused too.
	before = p.readRecord("b")
	p.swapWitness("new", "")
	var wg sync.WaitGroup
	for _, name := range []string{"a", "b", "a", "b"} {
		wg.Go(func() {
			if _, err := p.hosts[name].client.AcceptWitness(t.Context(), api.WitnessRequest{}); err != nil {
				t.Errorf("accept on %s: %v", name, err)
			}
		})
	}
	wg.Wait()
	p.expectRecord(before)
	p.swapWitness("newest", "new")
	p.mustRefuse("b", true, "not a successor")
}

// TestReplaceWitnessInterrupted: both daemons die after each step. Only their notes say that the VM
// was deleted.
func TestReplaceWitnessInterrupted(t *testing.T) {
	t.Parallel()
	p := newWitnessPair(t)
	p.ask("a", pair.OpDelete)
	before := p.readRecord("a")
	p.await("b", "the deletion", func(s api.PairStatus) bool { return s.Generation == before.Generation })
	for step, moved := range [][]string{nil, {"b"}, {"a", "b"}} {
		p.swapWitness("old"+string(rune('0'+step)), "")
		arb := p.hosts["a"].daemon.arb.(*witnessetcd.Witness)
		c, err := arb.Inspect(t.Context())
		must.OK(t, err)
		must.OK(t, errors.Join(c.Reserve(t.Context(), witnessmove.MakeHeir(arb.ID())), c.Close()))
		for _, name := range moved {
			_, err := p.hosts[name].daemon.AnswerWitness(t.Context(), &witnessmove.Move{To: c.Reserved})
			must.OK(t, err)
		}
		for _, name := range []string{"a", "b"} {
			p.crash(name)
			p.start(name)
		}
		p.mustAccept("a", false, "a", "b")
		p.expectRecord(before)
		for name := range p.hosts {
			if st := p.awaitState(name, "stopped", "none"); st.VM != nil {
				t.Fatalf("the deleted guest runs on %s", name)
			}
		}
	}
}

// TestWitnessAndHostLost: the primary's host and the witness are lost together, and the host
// returns.
func TestWitnessAndHostLost(t *testing.T) {
	t.Parallel()
	p := newWitnessPair(t)
	secondary := p.QEMU("b")
	p.swapWitness("old", "")
	p.crash("a")
	p.awaitState("b", "claiming", "secondary")
	p.mustRefuse("b", false, "host a does not answer")
	p.mustAccept("b", true, "b")
	p.awaitState("b", "solo", "speaker")

	a := p.start("a") // its note names it as the primary
	p.await("a", "the cure", func(s api.PairStatus) bool {
		if s.VM != nil {
			t.Fatal("a second primary")
		}
		return slices.ContainsFunc(a.daemon.Status().Supervision, func(s api.SupervisedPart) bool { return strings.Contains(s.Reason, "colod witness accept") })
	})
	p.mustAccept("a", false, "a")
	p.protected("b", "a")
	if p.QEMU("b") != secondary {
		t.Error("the guest was started anew")
	}
}

// TestReturningHostKnowsMore: a host has run the VM unprotected, and the host that forces the new
// witness does not know that.
func TestReturningHostKnowsMore(t *testing.T) {
	t.Parallel()
	p := newWitnessPair(t)
	p.crash("a")
	p.awaitState("b", "solo", "speaker")
	p.crash("b")
	p.swapWitness("old", "")
	p.start("a")
	p.mustAccept("a", true, "a")
	p.await("a", "the record", func(s api.PairStatus) bool {
		return strings.Contains(s.Reason, "unless host b still has a running copy")
	})
	p.ask("a", pair.OpStart)
	p.awaitState("a", "solo", "speaker")
	qemu := p.QEMU("a")

	p.start("b")
	p.mustRefuse("b", false, "it knows a newer state of g")
	p.mustAccept("b", true, "b")
	p.protected("a", "b")
	if p.QEMU("a") != qemu {
		t.Error("the guest was started anew")
	}
}

// TestReturningHostStillRuns: as above, but b was only cut off, and its colod has kept running. It
// would take the record of the new witness for an outdated one, and overwrite it.
func TestReturningHostStillRuns(t *testing.T) {
	t.Parallel()
	p := newWitnessPair(t)
	before := p.readRecord("a")
	p.crash("a")
	p.awaitState("b", "solo", "speaker")
	p.swapWitness("old", "")

	// This is what host a writes when it is forced to accept the witness, and to start the VM.
	arb := p.hosts["b"].daemon.arb.(*witnessetcd.Witness)
	c, err := arb.Inspect(t.Context())
	must.OK(t, err)
	must.OK(t, c.Reserve(t.Context(), witnessmove.MakeHeir(arb.ID())))
	must.OK(t, errors.Join(c.Fill(t.Context(), []witness.Record{before}), c.Close()))
	a := p.start("a")
	p.await("a", "an answer", func(api.PairStatus) bool { return true })
	_, err = a.daemon.AnswerWitness(t.Context(), &witnessmove.Move{To: c.ID})
	must.OK(t, err)
	started := witness.Record{VM: "g", Generation: before.Generation + 1, Primary: "a"}
	_, err = a.daemon.arb.Swap(t.Context(), p.readRecord("a"), started)
	must.OK(t, err)

	p.mustRefuse("b", true, "systemctl restart colod")
	p.crash("b")
	p.start("b")
	p.mustAccept("b", true, "b")
	p.protected("a", "b")
}

// TestNewHostAndNewWitness: a host without a past has given the empty witness an identity of its
// own.
func TestNewHostAndNewWitness(t *testing.T) {
	t.Parallel()
	p := newWitnessPair(t)
	p.swapWitness("old", "")
	p.crash("b")
	must.OK(t, os.RemoveAll(p.hosts["b"].cfg.StateDir))
	p.start("b")
	p.readRecord("b")
	qemu := p.QEMU("a")
	p.mustAccept("b", false, "a", "b")
	p.protected("a", "b")
	if p.QEMU("a") != qemu {
		t.Error("the guest was started anew")
	}
}

// TestStopOutlivesWitness: the hosts are moved by hand to an empty witness, and only host b has
// seen that the VM was shut down.
func TestStopOutlivesWitness(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.bare = true
	p.start("a")
	p.start("b")
	p.protected("a", "b")
	p.crash("a")
	p.awaitState("b", "solo", "speaker")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	before, err := p.hosts["b"].client.Ask(ctx, "g", pair.OpStop, 0)
	must.OK(t, err)
	p.hosts["b"].stop(t)
	must.OK(t, os.RemoveAll(filepath.Join(p.Dir, "arbiter")))
	for _, n := range p.hosts {
		must.OK(t, os.Remove(filepath.Join(n.cfg.StateDir, keptWitness)))
	}
	for range 2 { // a restart must not attribute the note to the new witness
		p.hosts["a"].stop(t)
		p.start("a")
		p.await("a", "a wait for b", func(s api.PairStatus) bool {
			if s.VM != nil {
				t.Fatal("the guest was started")
			}
			return strings.Contains(s.Reason, "waiting for host b, which may know")
		})
	}
	p.start("b")
	for name := range p.hosts {
		if st := p.awaitState(name, "stopped", "none"); st.Generation != before.Generation {
			t.Errorf("%s: generation %d, want %d", name, st.Generation, before.Generation)
		}
	}
	_, err = p.hosts["b"].client.Ask(ctx, "g", pair.OpStart, 0)
	must.OK(t, err)
	p.protected("b", "a")
}
