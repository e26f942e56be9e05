package pair

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"colod/coordinator/pair/identity"
	"colod/coordinator/witness"
)

// These tests pin steps of docs/dev/arbitration.md and identity.md that no scenario shows.

func (s *story) play(lines ...string) {
	for _, line := range lines {
		s.line(line)
	}
}

func trackHistory(host string, epochs ...identity.Epoch) *identity.Tracker {
	return identity.New(identity.Options{
		VM: "g", Self: identity.Machine{Name: host, Installation: host}, Run: uint64(host[0]), HasDisks: true, Saved: identity.History{Epochs: epochs},
	})
}

func TestRunningAloneBeginsAnEpoch(t *testing.T) {
	s, id := newStory(t), trackHistory("a", "1.x")
	s.host("a").cfg.Identity = id
	s.play("start a", "pass 5s")
	if state := s.host("a").m.State(); state != Unprotected || id.Report().Head() == "1.x" {
		t.Errorf("%v with the epochs %v", state, id.Report().Epochs)
	}
}

func TestPrimaryChoosesNoPartedHost(t *testing.T) {
	for head, parted := range map[identity.Epoch]bool{"1.x": false, "1.y": true} {
		s := newStory(t)
		a := s.host("a")
		a.cfg.Identity, s.host("b").cfg.Identity = trackHistory("a", "1.x"), trackHistory("b", head)
		a.cfg.Outside = true // so it asks for a choice also if no host is ready
		s.play("start a", "start b", "hold a Choose", "pass 5s")
		at := slices.IndexFunc(a.todo, func(a Action) bool { return actionName(a) == "Choose" })
		if at < 0 {
			t.Fatalf("no secondary is chosen:\n%s", &s.out)
		}
		choose, ready := a.todo[at].(Choose), a.m.peers.listReady()
		if s.step(a, Chosen{Op: choose.Op, Peer: "b"}); slices.Contains(ready, "b") == parted || (a.m.State() == Syncing) == parted {
			t.Errorf("parted %v: %v are ready, and a is %v", parted, ready, a.m.State())
		}
	}
}

func TestSecondaryRefusesAPartedSource(t *testing.T) {
	for head, want := range map[identity.Epoch]State{"1.x": Syncing, "1.y": Ready} {
		m := New(Config{VM: "g", Self: "a", Peers: []string{"b"}, Identity: trackHistory("a", "1.x")})
		m.owner.Learn(witness.Record{VM: "g", Generation: 3, Primary: "b"})
		m.toReady("")
		m.Step(PeerUp{Peer: "b"})
		m.Step(Received{From: "b", Msg: Prepare{Session: "s-1", Generation: 3, Identity: trackHistory("b", head).Report()}})
		if m.Step(Muted{Op: m.path.muting}); m.state != want {
			t.Errorf("the source has the epoch %s: %v, want %v", head, m.state, want)
		}
	}
}

func TestHeirsNoteEndsWithTheStream(t *testing.T) {
	s := newStory(t)
	if s.play("protected"); s.host("b").heir == 0 {
		t.Fatal("the secondary has no note")
	}
	if s.play("cut", "event b LinkLost", "settle"); s.host("b").heir != 0 {
		t.Error("the note stays, although the primary may write without these disks")
	}
}

// Without the witness, the primary continues only by a waiver that the secondary can keep.
func TestWaiverMustHold(t *testing.T) {
	for name, c := range map[string]struct {
		lines     []string
		continues bool
	}{
		"the secondary has left":       {[]string{"event b QEMUDied"}, true},
		"its note cannot be deleted":   {[]string{"fail b Inherit full", "event b QEMUDied", "settle", "hold b Inherit"}, false},
		"it can at the second attempt": {[]string{"fail b Inherit full", "event b QEMUDied"}, true},
	} {
		s := newStory(t)
		s.play("protected", "away a", "away b")
		s.play(c.lines...)
		if s.play("pass 5s"); (s.host("a").m.State() != Claiming) != c.continues {
			t.Errorf("%s: a is %v", name, s.host("a").m.State())
		}
	}
}

func TestWaiverHoldsForItsSession(t *testing.T) {
	for _, earlier := range []string{"", "earlier"} {
		s := newStory(t)
		a := s.host("a")
		s.play("protected", "away a", "cut")
		waived := cmp.Or(earlier, a.m.Session())
		s.play("lose a", "settle", "event a PeerUp Peer=b")
		s.step(a, Received{From: "b", Msg: Status{Boot: 1, State: Ready, Waived: waived}})
		if s.play("pass 5s"); (a.m.State() == Claiming) != (earlier != "") {
			t.Errorf("after a waiver of the session %s, a is %v", waived, a.m.State())
		}
	}
}

// Its swap may still be applied.
func TestSecondaryThatClaimsWaivesNothing(t *testing.T) {
	s := newStory(t)
	s.play("protected", "away b", "cut", "lose b", "pass 1s", "event b QEMUDied", "pass 1s")
	if b := s.host("b"); b.m.secondary.waived.session != "" {
		t.Errorf("b is %v, and waives the session %s", b.m.State(), b.m.secondary.waived.session)
	}
}

// markByNamesake writes the record as another machine named a does that a person has chosen.
func (s *story) markByNamesake() {
	other := identity.New(identity.Options{VM: "g", Self: identity.Machine{Name: "a", Installation: "other"}, Run: 1, HasDisks: true})
	other.Observe(identity.Record(s.recs[""]))
	r := witness.Record{VM: "g", Generation: s.recs[""].Generation + 1, Primary: "a"}
	r.Reason = other.Stamp(identity.Record(r), identity.Write{Overrules: true})
	s.recs[""] = r
}

// Nobody tells the protected primary of the other machine. The primary's host has been replaced, so
// it starts no VM afterwards.
func TestPrimaryYieldsToAChosenNamesake(t *testing.T) {
	s := newStory(t)
	a := s.host("a")
	a.cfg.Identity, s.host("b").cfg.Identity = trackHistory("a"), trackHistory("b")
	if s.play("protected", "pass 1s"); a.m.State() != Protected {
		t.Fatalf("a is %v", a.m.State())
	}
	s.markByNamesake()
	chosen := s.recs[""]
	if s.play("hold b ReadRecord", "pass 15s"); a.m.HasQEMU() || s.recs[""] != chosen {
		t.Fatalf("a is %v, and the record is %v", a.m.State(), s.recs[""])
	}
	// the other machine has shut the VM down
	chosen.Generation, chosen.Ended = chosen.Generation+1, true
	s.recs[""] = chosen
	s.play("pass 5s")
	for _, op := range []Op{OpStart, OpForce, OpDelete} {
		s.step(a, Ask{ID: 1, Op: op, Force: true})
		if s.play("pass 1s"); a.m.HasQEMU() || s.recs[""] != chosen {
			t.Fatalf("after %s, a is %v, and the record is %v", op, a.m.State(), s.recs[""])
		}
	}
}

// The host learns that its images are outdated only with the record that the start makes it read.
func TestStartGoesToTheBestImagesAfterALateVerdict(t *testing.T) {
	s := newStory(t)
	a, b := s.host("a"), s.host("b")
	a.cfg.Identity, b.cfg.Identity = trackHistory("a"), trackHistory("b")
	s.play("protected", "event a Ask Op=stop", "pass 1s", "images b lost older", "event b Ask Op=start", "settle")
	if !a.m.HasQEMU() || strings.Contains(s.out.String(), "--force") || strings.Count(s.out.String(), "b -> Answer") != 1 {
		t.Errorf("a is %v:\n%s", a.m.State(), &s.out)
	}
}

func TestOverlappingStartsAreBothAnswered(t *testing.T) {
	s := newStory(t)
	a, b := s.host("a"), s.host("b")
	a.cfg.Identity, b.cfg.Identity = trackHistory("a"), trackHistory("b")
	s.play("protected", "event a Ask Op=stop", "pass 1s", "images b lost older")
	s.step(b, Ask{ID: 7, Op: OpStart})
	s.step(b, Ask{ID: 8, Op: OpStart})
	s.play("settle")
	for _, want := range []string{"b -> Answer ID=7\n", "b -> Answer ID=8\n"} {
		if strings.Count(s.out.String(), want) != 1 {
			t.Errorf("want %q once in:\n%s", want, &s.out)
		}
	}
}

// Such a VM waits for a person, so no command may wait for it.
func TestQEMUThatWasGivenUpIsNoWork(t *testing.T) {
	s := newStory(t)
	a, b := s.host("a"), s.host("b")
	s.play("protected", "event b Ask Op=drain On=true Force=true", "pass 1s")
	for i := 0; i < 10 && a.m.State() != Stopped; i++ {
		s.play("event a QEMUDied", "pass 3s")
	}
	if changes, _ := b.m.FindWork(); changes || a.m.State() != Stopped {
		t.Errorf("a is %v, and b is %v and busy: %v\n%s", a.m.State(), b.m.State(), changes, &s.out)
	}
}

func TestDrainedHostPassesAStartOn(t *testing.T) {
	s := newStory(t)
	a, b := s.host("a"), s.host("b")
	a.cfg.Identity, b.cfg.Identity = trackHistory("a"), trackHistory("b")
	s.play("protected", "event a Ask Op=stop", "pass 1s", "event a Ask Op=drain On=true", "event a Ask Op=start", "settle")
	if !b.m.HasQEMU() {
		t.Errorf("b is %v:\n%s", b.m.State(), &s.out)
	}
}

func TestPromotionChecksTheRecord(t *testing.T) {
	s := newStory(t)
	s.play("protected")
	m := s.host("a").m
	if m.toPromoting(promoteFree, Released, ""); m.State() != Claiming {
		t.Errorf("the record names a secondary, and the primary is %v", m.State())
	}
}

func TestWaiverWaitsForTheEndOfQEMU(t *testing.T) {
	s := newStory(t)
	s.play("protected", "away a", "away b", "hold b EndQEMU")
	b := s.host("b")
	s.step(b, Received{From: "a", Msg: Abort{Session: b.m.Session()}})
	if s.play("settle"); b.m.findWaiver() != "" {
		t.Error("the VM may still run")
	}
	if s.play("go b", "settle"); b.m.findWaiver() == "" {
		t.Error("the VM has ended, and there is no waiver")
	}
}

// The swap may still name a secondary, although a read shows the record as it was.
func TestUnknownSwapBlocksRunningAlone(t *testing.T) {
	for outcome, may := range map[Outcome]bool{SwapFailed: true, SwapUnknown: false} {
		s := newStory(t)
		s.play("start a", "pass 5s")
		m := s.host("a").m
		m.swapRecord(witness.Record{Primary: "a", Secondary: "b"}, "")
		m.observeSwap(Swapped{Op: m.owner.SwapOp, Outcome: outcome})
		if m.owner.FinishRead(s.recs[""]); m.owner.MayRunAlone() != may {
			t.Errorf("after the outcome %v, the VM may run alone: %v", outcome, !may)
		}
	}
}

// TestCauseComesAfterItsEffect: a secondary's message and the end of its streams take different
// connections.
func TestCauseComesAfterItsEffect(t *testing.T) {
	for _, lines := range []string{"event a COLOExit Reason=reset", "event a COLOExit Reason=reset; go a; settle",
		"go a; settle; event a COLOExit Reason=reset; settle"} {
		s := newStory(t)
		s.tell(whileCopying)
		m := s.host("a").m
		session := m.Session()
		s.tell(lines)
		m.Step(Received{From: "b", Msg: PeerQEMUDied{Session: session, Reason: "its disk has failed"}})
		m.Step(Received{From: "b", Msg: PeerQEMUDied{Session: "another", Reason: "something else"}})
		if s.tell("go a; settle"); m.State() != Unprotected || !strings.HasSuffix(m.Reason(), "QEMU on host b ended: its disk has failed") {
			t.Errorf("%s: %v: %s", lines, m.State(), m.Reason())
		}
	}
}

// TestFailedMoveKeepsTheSearch: a move replaces the choice of a secondary that waits in the queue
// of copies.
func TestFailedMoveKeepsTheSearch(t *testing.T) {
	s := newStory(t)
	s.tell("hold a Choose; protected")
	m := s.host("a").m
	if m.Step(Ask{ID: 99, Op: OpMigrate, Target: "b"}); m.planner.step != planChoose || m.clock.isSet(timerRetry) {
		t.Fatalf("no move waits for its choice: %v: %s", m.State(), m.Reason())
	}
	if m.Step(Chosen{Op: m.choice.op, Err: "no room"}); m.choice.op == 0 && !m.clock.isSet(timerRetry) {
		t.Error("nothing looks for a secondary any more")
	}
}

// TestRetryNamesTheImageThatCannotBeKept: only the status tells a person of it, and a launch may be
// slow.
func TestRetryNamesTheImageThatCannotBeKept(t *testing.T) {
	s := newStory(t)
	expect := func(when string, state State, isNamed bool) {
		t.Helper()
		for _, name := range s.names {
			if m := s.host(name).m; (m.State() == Syncing) != (state == Syncing) || strings.Count(m.Reason(), CannotKeep) != map[bool]int{true: 1}[isNamed] {
				t.Errorf("%s: %s is %v: %s", when, name, m.State(), m.Reason())
			}
		}
	}
	s.play("start a", "hold a Choose", "start b", "pass 5s")
	s.host("b").launchCause = CauseMustKeepImage
	for range 3 {
		s.play("fail b LaunchQEMU "+CannotKeep, "go a", "go b", "settle")
		expect("after a refusal", Unprotected, true)
		s.play("hold b LaunchQEMU")
		for wait := 0; wait < 60 && s.host("b").m.State() != Syncing; wait++ {
			s.play("pass 1s")
		}
		expect("during the next attempt", Syncing, true)
	}
	s.play("hold a Copy", "go b", "settle")
	expect("after the host has agreed", Syncing, false)
}

// A thread that waits for a disk keeps a killed QEMU from ending. No colod adopts such a process.
func TestWaiverNeedsOnlyTheDeathOfQEMU(t *testing.T) {
	s := newStory(t)
	s.play("protected", "away a", "away b", "hold b EndQEMU", "event a HeldBack By=disk IsSilent=true", "pass 2s")
	if got := s.host("a").m.State(); got != Protected {
		t.Errorf("the secondary may still run, and the primary is %v", got)
	}
	if s.play("event b QEMUDied", "pass 1s"); s.host("a").m.State() != Unprotected {
		t.Errorf("the secondary has died, and the primary is %v", s.host("a").m.State())
	}
}

// A VM whose primary alone has crashed is rebooted if the other host could not serve it.
func TestCrashWithoutWitness(t *testing.T) {
	s := newStory(t)
	s.play("config a RebootCrashed=true", "protected", "away a", "away b", "event a GuestCrashed Kind=panic", "pass 10s")
	if a := s.host("a").m; a.State() != Protected || len(a.crash.reboots) != 1 {
		t.Errorf("the primary is %v after %d reboots", a.State(), len(a.crash.reboots))
	}
}

// TestChoiceWaitsForTheFormerPrimary: its QEMU takes seconds to end, as one with much memory does,
// and a third host is ready all the time.
func TestChoiceWaitsForTheFormerPrimary(t *testing.T) {
	for _, slow := range []string{"EndQEMU", "Mute"} {
		for then, secondary := range map[string]string{"go a; settle; pass 200ms": "a", "pass 2500ms": "c"} {
			s := newStory(t)
			s.tell("nodes 3; protected; hold a " + slow + "; event a Ask Op=switchover; settle; pass 3s; " + then)
			if r := s.host("b").m.Record(); r.Primary != "b" || r.Secondary != secondary {
				t.Errorf("slow %s, then %q: %s; want the secondary on %s", slow, then, r, secondary)
			}
		}
	}
}
