package compare

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"colod/internal/frame/frametest"
	"colod/internal/test/must"
)

const checkpointTime = 10 * time.Millisecond

// server is a world whose VM answers several clients, one byte at a time.
type server struct {
	*world
	p, s []conn
	sent [2][]int // by copy and client
}

func newServer(t tb, cfg Config, clients int) *server {
	v := &server{world: protected(t, cfg), sent: [2][]int{make([]int, clients), make([]int, clients)}}
	for i := range clients {
		p, s := twins(false, 1000, 1000, 5000, false)
		p.client.Port += uint16(i)
		s.client = p.client
		v.open(&p, &s)
		v.p, v.s = append(v.p, p), append(v.s, s)
	}
	return v
}

func (v *server) answerPrimary(client int) {
	v.primary(v.p[client].data(v.sent[0][client], []byte{'x'}, 0, 0, 1000))
	v.sent[0][client]++
}

func (v *server) answerSecondary(client int) {
	v.secondary(v.s[client].data(v.sent[1][client], []byte{'x'}, 0, 0, 1000))
	v.sent[1][client]++
	v.settle()
}

// pass lets d go by as the proxy does, with a tick at each deadline. It stops at a divergence, and
// returns the time that has passed.
func (v *server) pass(d time.Duration) time.Duration {
	began, found := v.now, len(v.diverged)
	for ticks := 0; len(v.diverged) == found; ticks++ {
		next := v.e.Deadline()
		if next == 0 || next > began+int64(d) {
			v.now = began + int64(d)
			break
		}
		if ticks > 100 {
			v.t.Fatal("the deadline does not move")
		}
		v.tick(time.Duration(max(next-v.now, 0)))
	}
	return time.Duration(v.now - began)
}

// heal takes a checkpoint that lasts for checkpointTime.
func (v *server) heal() {
	v.e.BeginCheckpoint(v.now)
	v.pumpB(1 << 20)
	v.now += int64(checkpointTime)
	v.d.Reset(v.now)
	v.oracle.checkpoint()
	v.e.EndCheckpoint(v.now, v.now)
	v.collect()
	copy(v.sent[1], v.sent[0])
	v.diverged = nil
}

// trustEvidence brings the engine into the state after a timeout with each kind of evidence.
func (v *server) trustEvidence() {
	for k := range evidenceKinds {
		v.e.judge.learners[k].trustedUntil = v.now + int64(trustTime)
	}
}

// cross lets the copies answer different clients, and each the other one after d, if no divergence
// is found before. It returns how long the answer waited, and whether a checkpoint was needed.
func (v *server) cross(d time.Duration) (time.Duration, bool) {
	v.answerPrimary(0)
	v.answerSecondary(1)
	if waited := v.pass(d); len(v.diverged) > 0 {
		v.heal()
		return waited, true
	}
	v.answerPrimary(1)
	v.answerSecondary(0)
	v.pass(time.Millisecond)
	return d, false
}

// TestOtherOrder: the copies give a lock to different clients. From the second time on, that is
// found after the time of one checkpoint, however many other clients were served before. It does
// not lengthen the timeout.
func TestOtherOrder(t *testing.T) {
	v := newServer(t, Config{Hold: 2 * time.Second}, 50)
	if waited, _ := v.cross(time.Minute); waited.Round(time.Millisecond) != 2*time.Second {
		t.Errorf("first found after %v", waited)
	}
	for i := 2; i < 50; i++ {
		v.answerSecondary(i)
		v.answerPrimary(i)
	}
	v.answerPrimary(0)
	v.answerSecondary(1)
	if waited := v.pass(time.Minute); waited.Round(time.Millisecond) != checkpointTime {
		t.Errorf("found after %v", waited)
	}
	v.only(ReasonSilenceSecondary)
	if d := v.diverged[0]; !d.Overtaken || d.Key.PeerPort != v.p[0].client.Port {
		t.Errorf("%+v", d)
	}
	v.heal()
	v.answerPrimary(0)
	if waited := v.pass(time.Minute); waited != 2*time.Second || v.diverged[0].Overtaken {
		t.Errorf("a slow secondary is found after %v: %+v", waited, v.diverged)
	}
}

// TestPatienceFollowsTheCheckpoint: on a host with slow checkpoints, the first one sets the
// patience.
func TestPatienceFollowsTheCheckpoint(t *testing.T) {
	v := newServer(t, Config{Hold: 5 * time.Second}, 2)
	v.e.BeginCheckpoint(v.now)
	v.now += int64(500 * time.Millisecond)
	v.d.Reset(v.now)
	v.oracle.checkpoint()
	v.e.EndCheckpoint(v.now, v.now)
	v.trustEvidence()
	if waited, _ := v.cross(time.Minute); waited.Round(time.Millisecond) != 500*time.Millisecond {
		t.Errorf("found after %v", waited)
	}
}

// TestWaitsWhileOthersAreServed: no evidence ends a wait as long as the VM serves other clients.
// Once it stalls, the patience begins.
func TestWaitsWhileOthersAreServed(t *testing.T) {
	const hold = 2 * time.Second
	for _, c := range []struct {
		crossed      bool
		serves, want time.Duration
	}{
		{false, time.Minute, hold}, {true, time.Minute, hold}, {false, time.Second, hold}, {true, time.Second, time.Second + checkpointTime},
	} {
		v := newServer(t, Config{Hold: hold}, 3)
		v.trustEvidence()
		began := v.now
		v.answerPrimary(0)
		if c.crossed {
			v.answerSecondary(1)
		}
		for len(v.diverged) == 0 {
			if time.Duration(v.now-began).Truncate(time.Millisecond) <= c.serves {
				v.answerPrimary(2)
				v.answerSecondary(2)
			}
			v.pass(time.Millisecond)
		}
		v.only(ReasonSilenceSecondary)
		if waited := time.Duration(v.now - began); (waited-c.want).Abs() > 2*time.Millisecond || v.diverged[0].Overtaken != c.crossed {
			t.Errorf("%+v: found after %v: %+v", c, waited, v.diverged)
		}
		if v.e.slow != 0 {
			t.Errorf("%+v: the secondary counts as slow", c)
		}
	}
}

// TestPassedIsReported: a silence says whether the secondary was working on other output meanwhile,
// also if the timeout ends the wait.
func TestPassedIsReported(t *testing.T) {
	const hold = 100 * time.Millisecond
	answerBoth := func(v *server) {
		v.answerPrimary(1)
		v.answerSecondary(1)
	}
	for _, c := range []struct {
		name   string
		after  time.Duration
		then   func(*server)
		passed bool
	}{
		{"stands still", 0, func(*server) {}, false},
		{"stands still after one more answer", hold / 10, answerBoth, false},
		{"keeps up with another client", hold * 9 / 10, answerBoth, true},
		{"is ahead with another client", hold * 99 / 100, func(v *server) { v.answerSecondary(1) }, true},
	} {
		v := newServer(t, Config{Hold: hold}, 2)
		v.answerPrimary(0)
		v.pass(c.after)
		c.then(v)
		v.pass(time.Minute)
		v.only(ReasonSilenceSecondary)
		if d := v.diverged[0]; d.Passed != c.passed || d.Overtaken {
			t.Errorf("a secondary that %s: %+v", c.name, d)
		}
	}
}

// TestPatienceFollowsTheLoad: waits that never end well become short, and waits that do become long
// enough again.
func TestPatienceFollowsTheLoad(t *testing.T) {
	v := newServer(t, Config{Hold: 2 * time.Second}, 2)
	play := func(n int, lasts time.Duration) (mean time.Duration, checkpoints int) {
		for range n {
			waited, needed := v.cross(lasts)
			mean += waited / time.Duration(n)
			if needed {
				checkpoints++
			}
		}
		return mean, checkpoints
	}
	play(10, time.Minute)
	if mean, n := play(100, time.Minute); n != 100 || mean > checkpointTime/4 {
		t.Errorf("at a lock: %d checkpoints, after %v on average", n, mean)
	}
	play(4*probeEvery, checkpointTime*3/4)
	if _, n := play(100, checkpointTime*3/4); n != 0 {
		t.Errorf("equal output in another order: %d checkpoints", n)
	}
}

// TestEqualOutputInAnotherOrder: copies that meet again within the timeout cost no checkpoint,
// unless a wait has lately ended in one.
func TestEqualOutputInAnotherOrder(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		v := newServer(rt, Config{Hold: 2 * time.Second}, 2)
		if rapid.Bool().Draw(rt, "a lock long ago") {
			v.cross(time.Minute)
			v.pass(trustTime)
		}
		for _, ms := range rapid.SliceOfN(rapid.IntRange(0, 1999), 1, 20).Draw(rt, "ms") {
			if waited, needed := v.cross(time.Duration(ms) * time.Millisecond); needed {
				rt.Fatalf("a checkpoint after %v", waited)
			}
		}
	})
}

// TestTrustEnds: checkpoints for evidence cannot show that they were needed. So one wait at a lock
// must not cost checkpoints for ever, if the copies only take turns slowly from then on.
func TestTrustEnds(t *testing.T) {
	const meetAfter = 20 * checkpointTime
	v := newServer(t, Config{Hold: 2 * time.Second}, 2)
	v.cross(time.Minute)
	for end := v.now + int64(trustTime); v.now < end; v.pass(time.Second) {
		v.cross(meetAfter)
	}
	if waited, needed := v.cross(meetAfter); needed {
		t.Errorf("a checkpoint after %v", waited)
	}
}

// TestLateSecondaryIsNoEvidence: a secondary that sends the same in the same order causes no
// divergence, however far it is ahead or behind within the timeout.
func TestLateSecondaryIsNoEvidence(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		const streams = 3
		v := newServer(rt, Config{Hold: 2 * time.Second}, streams)
		v.trustEvidence()
		order := rapid.SliceOfN(rapid.IntRange(0, streams+1), 1, 20).Draw(rt, "flows")
		datagram := func(i int) []byte {
			to := frametest.A("198.51.100.7:1000")
			to.Port += uint16(order[i])
			return frametest.UDP(frametest.Link{}, frametest.A("192.0.2.10:53"), to, []byte{byte(i)}, false)
		}
		for p, s := 0, 0; p < len(order) || s < len(order); {
			switch primary := s == len(order) || p < len(order) && rapid.Bool().Draw(rt, "primary"); {
			case primary && order[p] < streams:
				v.answerPrimary(order[p])
				p++
			case primary:
				v.primary(datagram(p))
				p++
			case order[s] < streams:
				v.answerSecondary(order[s])
				s++
			default:
				v.secondary(datagram(s))
				v.settle()
				s++
			}
			v.pass(time.Duration(rapid.IntRange(0, 45).Draw(rt, "ms")) * time.Millisecond)
		}
		v.noDivergence()
	})
}

// TestNoWaitBeyondHoldMax: whatever the copies send, no output is held for longer than HoldMax
// without a divergence.
func TestNoWaitBeyondHoldMax(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		most := time.Duration(rapid.IntRange(20, 100).Draw(rt, "hold.max")) * time.Millisecond
		v := newServer(rt, Config{Hold: 20 * time.Millisecond, HoldMax: most}, 3)
		for range 60 {
			if client := rapid.IntRange(0, 5).Draw(rt, "who"); client < 3 {
				v.answerPrimary(client)
			} else {
				v.answerSecondary(client - 3)
			}
			v.pass(time.Duration(rapid.IntRange(0, 60).Draw(rt, "ms")) * time.Millisecond)
			if f := v.e.held.head; f != nil && time.Duration(v.now-f.link.arrived) > most+time.Microsecond {
				rt.Fatalf("held for %v", time.Duration(v.now-f.link.arrived))
			}
			if len(v.diverged) > 0 {
				v.heal()
			}
		}
	})
}

// TestTimeoutFalls: the longer timeout after a checkpoint stays while the secondary needs it, and
// goes when it does not.
func TestTimeoutFalls(t *testing.T) {
	const hold, most = 20 * time.Millisecond, 100 * time.Millisecond
	v := newServer(t, Config{Hold: hold, HoldMax: most}, 1)
	for _, want := range []time.Duration{hold, 2 * hold, 4 * hold, most, most} {
		v.answerPrimary(0)
		if waited := v.pass(time.Minute); waited != want {
			t.Fatalf("a timeout of %v, want %v", waited, want)
		}
		v.heal()
	}
	for i, c := range []struct{ late, want time.Duration }{
		{60 * time.Millisecond, most}, {60 * time.Millisecond, most}, {0, most}, {0, 4 * hold}, {0, 2 * hold}, {0, hold}, {0, hold},
	} {
		v.answerPrimary(0)
		if got := time.Duration(v.e.Deadline() - v.now); got != c.want {
			t.Errorf("epoch %d: a timeout of %v, want %v", i, got, c.want)
		}
		v.pass(c.late)
		v.answerSecondary(0)
		v.noDivergence()
		v.heal()
	}
}

// TestSnapshotKeepsPatience: a restored engine has the same deadline.
func TestSnapshotKeepsPatience(t *testing.T) {
	v := newServer(t, Config{Hold: 2 * time.Second, HoldMax: 3 * time.Second}, 2)
	v.cross(time.Minute)
	v.answerPrimary(0)
	v.answerSecondary(1)
	e := NewEngine(Config{})
	must.OK(t, e.Restore(v.e.Snapshot(nil)))
	if e.Deadline() != v.e.Deadline() || e.holdMax != v.e.holdMax {
		t.Errorf("deadline %d, want %d", e.Deadline(), v.e.Deadline())
	}
}

// TestQueuedClients: in a hasty engine, crossed answers wait less if both clients have waited long.
func TestQueuedClients(t *testing.T) {
	ask := func(v *server, clients ...int) {
		for _, i := range clients {
			v.input(v.p[i].fromClient(v.p[i].iss, 0, []byte{'?'}, 0, 0))
		}
	}
	const long = 10 * checkpointTime
	for _, c := range []struct {
		name   string
		before func(*server)
		want   time.Duration
	}{
		{"both have waited long", func(v *server) { ask(v, 0, 1); v.pass(long) }, checkpointTime / queuedPart},
		{"both have waited a while", func(v *server) { ask(v, 0, 1); v.pass(checkpointTime * 5 / 2) }, checkpointTime / 2},
		{"both have just asked", func(v *server) { ask(v, 0, 1) }, checkpointTime},
		{"one has just asked", func(v *server) { ask(v, 0); v.pass(long); ask(v, 1) }, checkpointTime},
		{"one has not asked", func(v *server) { ask(v, 0); v.pass(long) }, checkpointTime},
		{"one has its answer", func(v *server) { ask(v, 0, 1); v.answerPrimary(1); v.answerSecondary(1); v.pass(long) }, checkpointTime},
		{"a checkpoint has released one's answer", func(v *server) {
			ask(v, 0, 1)
			v.answerPrimary(1)
			v.heal()
			v.pass(long)
		}, checkpointTime},
		{"one was answered during a checkpoint", func(v *server) {
			ask(v, 0, 1)
			v.e.BeginCheckpoint(v.now)
			v.answerPrimary(1)
			v.heal()
			v.pass(long)
		}, checkpointTime},
		{"both have waited before a checkpoint", func(v *server) { ask(v, 0, 1); v.pass(long); v.heal() }, checkpointTime},
	} {
		v := newServer(t, Config{Hold: 2 * time.Second}, 2)
		v.e.hasty = true
		v.trustEvidence()
		c.before(v)
		if waited, _ := v.cross(time.Minute); (waited - c.want).Abs() > checkpointTime/100 {
			t.Errorf("%s: found after %v, want %v", c.name, waited, c.want)
		}
	}
}

// TestSlowRequestsAreNoStall: a VM that needs longer for an answer than for a checkpoint is given
// the time for a few answers. The time in which nobody asks is no work.
func TestSlowRequestsAreNoStall(t *testing.T) {
	for _, c := range []struct{ idle, work, want time.Duration }{
		{0, 2 * checkpointTime, workFactor * 2 * checkpointTime}, {time.Second, checkpointTime / 100, checkpointTime},
	} {
		v := newServer(t, Config{Hold: 2 * time.Second}, 3)
		for range 100 {
			v.pass(c.idle)
			v.input(v.p[2].fromClient(v.p[2].iss, 0, []byte{'?'}, 0, 0))
			v.pass(c.work)
			v.answerPrimary(2)
			v.answerSecondary(2)
		}
		v.trustEvidence()
		if waited, _ := v.cross(time.Minute); (waited - c.want).Abs() > c.want/100 {
			t.Errorf("%+v: found after %v", c, waited)
		}
	}
}
