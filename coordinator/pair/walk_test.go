package pair

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"colod/coordinator/witness"
)

// walker is a story in which only host a has a pair machine. What it asks for is mostly done, and
// it is disturbed: a random walk that gets deep into the states, where FuzzMachine alone would
// hardly come.
type walker struct {
	*story
	n   *storyHost
	rnd *rand.Rand
}

func newWalker(t *testing.T, seed uint64) *walker {
	w := &walker{story: newStory(t), rnd: rand.New(rand.NewPCG(seed, 3))}
	w.setHosts(3)
	w.n = w.hosts["a"]
	w.hosts["c"].outside = seed%7 == 0
	w.n.m = New(Config{
		VM: "g", Self: "a", Peers: []string{"b", "c"}, First: seed%3 != 0, AutoProtect: seed%5 != 0, Strict: true,
		Outside: seed%7 == 0, Fencing: seed%4 == 0, FencingRequired: seed%8 == 0, IdleInterval: 2 * time.Second, RebootCrashed: seed%2 == 0,
	})
	if seed%3 == 0 {
		w.recs[""] = witness.Record{VM: "g", Generation: 1, Primary: "b"}
	}
	return w
}

// happens gives the pair machine an event, which the story shows.
func (w *walker) happens(ev Event) {
	fmt.Fprintf(&w.out, "a <- %s\n", show(ev))
	w.step(w.n, ev)
}

// next answers one of the actions that are open.
func (w *walker) next() {
	n := w.n
	if len(n.todo) == 0 {
		return
	}
	a := n.todo[0]
	n.todo = n.todo[1:]
	if w.rnd.IntN(10) == 0 {
		n.fail[actionName(a)] = []string{"failed", "unknown"}[w.rnd.IntN(2)]
	}
	switch a := a.(type) {
	case Fault:
		panic(a.Text)
	case FindQEMU:
		n.found, n.paused, n.left = w.rnd.IntN(2) == 0, w.rnd.IntN(5) == 0, w.rnd.IntN(20) == 0
	case Send:
		w.hear(a)
		return
	}
	w.answer(n, a)
}

// hear is what another host does with a message.
func (w *walker) hear(a Send) {
	switch msg := a.Msg.(type) {
	case Prepare:
		w.happens(Received{From: a.To, Msg: Prepared{Session: msg.Session}})
	case HandOver:
		if rec := w.recs[""]; msg.Check {
			w.happens(Received{From: a.To, Msg: Prepared{Session: msg.Session}})
		} else if rec.Secondary == a.To && w.rnd.IntN(3) != 0 {
			w.record(a.To, "")
			w.happens(Received{From: a.To, Msg: Status{State: Unprotected, Role: Primary, HasQEMU: true, Generation: rec.Generation + 1}})
		}
	}
}

// record is written by another host.
func (w *walker) record(primary, secondary string) {
	w.recs[""] = witness.Record{VM: "g", Generation: w.recs[""].Generation + 1, Primary: primary, Secondary: secondary}
}

// other is what somebody else does: the other hosts, the world, operators.
func (w *walker) other() {
	r, m, rec := w.rnd, w.n.m, w.recs[""]
	peer := []string{"b", "c"}[r.IntN(2)]
	switch r.IntN(12) {
	case 0, 1:
		w.happens(PeerUp{Peer: peer})
	case 2, 3:
		w.happens(Received{From: peer, Msg: Status{Boot: uint64(r.IntN(8) / 7), State: Ready, Ready: true, Generation: rec.Generation}})
	case 4:
		if m.State() == Ready && rec.Primary != "a" {
			w.happens(Received{From: rec.Primary, Msg: Prepare{Session: "s-" + fmt.Sprint(w.out.Len()), Generation: rec.Generation}})
		}
	case 5:
		if s := m.Session(); s != "" && m.Role() == Secondary && m.State() == Syncing && rec.Primary != "a" {
			w.happens(Linked{Session: s})
			w.record(rec.Primary, "a")
			w.happens(Received{From: rec.Primary, Msg: Armed{Session: s, Record: w.recs[""]}})
		}
	case 6:
		// the secondary takes over
		if r.IntN(4) == 0 && m.State() == Idle && rec.Secondary != "" && rec.Secondary != "a" {
			w.record(rec.Secondary, "")
		}
	case 7:
		w.happens(Ask{ID: uint64(1 + r.IntN(9)), Op: Ops[r.IntN(len(Ops))], Target: peer, Role: Role(r.IntN(3)), On: r.IntN(3) == 0})
	case 8:
		switch ev := anyEvent(m, byte(r.IntN(256)), byte(r.IntN(256))); ev.(type) {
		case nil, RecordRead, Swapped, Quit: // only true ones
		default:
			w.happens(ev)
		}
	case 9:
		if r.IntN(3) == 0 {
			w.happens(GuestCrashed{QEMU: m.qemu.id, Kind: []CrashKind{CrashPanic, CrashDump, CrashHang}[r.IntN(3)]})
		}
		w.happens(Images{Lost: []string{"", "", "the image is empty"}[r.IntN(3)], Restored: r.IntN(2) == 0})
	default:
		w.now += time.Duration(r.IntN(300)) * time.Millisecond
		if r.IntN(20) == 0 {
			w.now += time.Duration(r.IntN(30)) * time.Second
		}
		w.step(w.n, Tick{Now: w.now})
	}
}

// TestRandomWalk: no move is illegal, and the data path opens without a secondary only if the
// record said so when the swap or the read that allowed it was answered.
func TestRandomWalk(t *testing.T) {
	moves := map[Transition]int{}
	for seed := uint64(1); seed <= 500; seed++ {
		w := newWalker(t, seed)
		m := w.n.m
		fail := func(why any) {
			story := w.out.String()
			t.Fatalf("seed %d: %v\n%s", seed, why, story[max(0, len(story)-6000):])
		}
		func() {
			defer func() {
				if r := recover(); r != nil {
					fail(r)
				}
			}()
			w.happens(Start{Boot: 1})
			for range 600 {
				from := m.State()
				if w.rnd.IntN(3) != 0 {
					w.next()
				} else {
					w.other()
				}
				if to := m.State(); to != from {
					moves[Transition{From: from, To: to}]++
				}
				rec := w.recs[""]
				for _, a := range w.n.todo {
					if s, ok := a.(Speak); ok && s.Op == m.path.opening && !m.forced && (rec.Primary != "a" || rec.Secondary != "") && m.State() == Promoting {
						fail("speaks while the record says " + rec.String())
					}
				}
			}
		}()
	}
	for _, tr := range Transitions {
		if moves[Transition{From: tr.From, To: tr.To}] == 0 {
			t.Logf("never seen at the end of a step: %s -> %s", tr.From, tr.To)
		}
	}
}
