package pair

import (
	"strings"
	"testing"
	"time"

	"colod/coordinator/pair/restart"
	"colod/coordinator/witness"
)

// wishHost is the pair machine of host a, with a witness and a QEMU that do what they are asked.
type wishHost struct {
	*Machine
	record   witness.Record
	view     restart.View
	now      time.Duration
	launches int
	presses  int
	answer   string
	isAway   bool   // the witness takes no swap
	isUnread bool   // ... and answers no read
	race     func() // happens before the next swap
}

const markedReason = "to start again after a reboot; the VM was stopped"

func newWishHost(record witness.Record, first ...Event) *wishHost {
	record.VM = "g"
	h := &wishHost{Machine: New(Config{VM: "g", Self: "a", Peers: []string{"b"}, Strict: true}), record: record}
	h.take(append([]Event{Start{Boot: 1}}, first...)...)
	return h
}

// newRunningHost makes a host that runs the VM unprotected, under generation 5 of the ownership
// record.
func newRunningHost() *wishHost { return newWishHost(witness.Record{Generation: 5, Primary: "a"}) }

func newMarkedHost(primary string, first ...Event) *wishHost {
	return newWishHost(witness.Record{Generation: 6, Primary: primary, Ended: true, Reason: markedReason}, first...)
}

func (h *wishHost) take(events ...Event) {
	for ; len(events) > 0; events = events[1:] {
		for _, a := range h.Step(events[0]) {
			switch a := a.(type) {
			case ReadRecord:
				if h.isUnread {
					events = append(events, RecordRead{Op: a.Op, Err: "away"})
					break
				}
				events = append(events, RecordRead{Op: a.Op, Record: h.record})
			case Swap:
				if h.isAway {
					events = append(events, Swapped{Op: a.Op, Outcome: SwapFailed, Err: "away"})
					break
				}
				if h.race != nil {
					h.race()
					h.race = nil
				}
				outcome := SwapLost
				if a.Prev == h.record {
					outcome, h.record = SwapWon, a.Next
				}
				events = append(events, Swapped{Op: a.Op, Outcome: outcome, Record: h.record})
			case FindQEMU:
				events = append(events, QEMUFound{Op: a.Op})
			case LaunchQEMU:
				h.launches++
				events = append(events, QEMULaunched{Op: a.Op})
			case EndQEMU:
				events = append(events, QEMUGone{Op: a.Op})
			case Speak:
				events = append(events, Speaking{Op: a.Op})
			case Mute:
				events = append(events, Muted{Op: a.Op})
			case PowerDown:
				h.presses++
			case Answer:
				h.answer = a.Err
			case Wished:
				h.view = a.View
			}
		}
	}
}

func (h *wishHost) pass(d time.Duration) {
	for end := h.now + d; h.now < end; {
		h.now += 500 * time.Millisecond
		h.take(Tick{Now: h.now})
	}
}

func (h *wishHost) powerOff()      { h.take(VMShutdown{QEMU: h.qemu.id, Planned: true}) }
func (h *wishHost) isMarked() bool { return strings.HasPrefix(h.record.Reason, "to start again") }

func makeReboot(generation uint64) Wished {
	return Wished{restart.View{Wish: restart.Wish{Rev: 7, Stage: restart.ShutDown, Generation: generation, Why: restart.Reboot, Host: "a", Grace: time.Minute, Orderly: true}}}
}

func TestWishMarksTheEnd(t *testing.T) {
	h := newRunningHost()
	h.take(makeReboot(5))
	if h.pass(2 * time.Minute); h.presses < 4 || !h.HasQEMU() || h.view.Phase != restart.Late {
		t.Fatalf("%d presses, and then %+v", h.presses, h.view)
	}
	if h.powerOff(); !h.isMarked() || h.view.Phase != restart.Due {
		t.Fatalf("%q, %+v", h.record.Reason, h.view)
	}
	if h.take(Ask{ID: 1, Op: OpStart, Wished: true}); h.launches != 2 || h.view != (restart.View{}) {
		t.Errorf("%d launches, and %+v is left", h.launches, h.view)
	}
}

// TestWishAfterPowerCut: the VM does not serve clients with the settings or disks that were to be
// replaced.
func TestWishAfterPowerCut(t *testing.T) {
	restart := makeReboot(5)
	restart.View.Wish.Orderly, restart.View.Wish.Changes = false, true
	h := newWishHost(witness.Record{Generation: 5, Primary: "a"}, restart)
	if !h.isMarked() || h.presses > 0 {
		t.Errorf("%q after %d presses", h.record.Reason, h.presses)
	}
}

// TestWishOfAnotherRun: the VM's own shutdown remains a shutdown after a wish that is old, expired
// or fulfilled.
func TestWishOfAnotherRun(t *testing.T) {
	expired := makeReboot(5)
	expired.View.Wish = expired.View.Wish.Age(time.Hour)
	for name, before := range map[string]func(*wishHost){
		"ended and started since": func(h *wishHost) { h.take(makeReboot(3)) },
		"of another witness":      func(h *wishHost) { h.take(makeReboot(50)) },
		"expired":                 func(h *wishHost) { h.take(makeReboot(5), expired) },
		"booted since":            func(h *wishHost) { h.take(makeReboot(5), QEMUDied{QEMU: h.qemu.id}) },
	} {
		h := newRunningHost()
		before(h)
		if h.powerOff(); !h.record.Ended || h.isMarked() || h.view.Phase != restart.None {
			t.Errorf("%s: %q, %+v", name, h.record.Reason, h.view)
		}
	}
}

// TestShutdownCancelsWish, also one that arrives during the shutdown.
func TestShutdownCancelsWish(t *testing.T) {
	stop := Ask{ID: 1, Op: OpStop, Grace: time.Minute}
	for _, events := range [][]Event{{makeReboot(5), stop}, {stop, makeReboot(5)}} {
		h := newRunningHost()
		h.take(events...)
		if h.powerOff(); !h.record.Ended || h.isMarked() {
			t.Errorf("after %v: %q", events, h.record.Reason)
		}
	}
}

// TestShutdownRemovesTheMark, on a host that knows the restart only from the record.
func TestShutdownRemovesTheMark(t *testing.T) {
	h := newMarkedHost("b")
	if h.take(Ask{ID: 1, Op: OpStop}); h.isMarked() || !h.record.Ended || h.record.Primary != "b" || h.answer != "" {
		t.Errorf("%+v: %q", h.record, h.answer)
	}
}

// TestWishedStartYieldsToShutdown: another host removes the mark before the start, or during it.
func TestWishedStartYieldsToShutdown(t *testing.T) {
	for _, during := range []bool{false, true} {
		h := newMarkedHost("a")
		if h.race = func() { h.record.Generation, h.record.Reason = 7, "ended" }; !during {
			h.race()
			h.pass(time.Second)
		}
		if h.take(Ask{ID: 1, Op: OpStart, Wished: true}); h.launches > 0 || h.answer == "" {
			t.Errorf("during %v: %d launches, answer %q", during, h.launches, h.answer)
		}
	}
}

// TestWishNeedsTheBestImages: an operator's start would take a restored file.
func TestWishNeedsTheBestImages(t *testing.T) {
	for primary, force := range map[string]bool{"a": false, "b": true} {
		h := newMarkedHost(primary, Images{Lost: "another file", Restored: true})
		if h.pass(time.Minute); h.view.Phase != restart.Off {
			t.Errorf("after %s: %+v", primary, h.view)
		}
		if h.take(Ask{ID: 1, Op: OpStart, Wished: true, Force: force}); h.launches > 0 {
			t.Errorf("after %s: it was started", primary)
		}
	}
}

// TestOtherHostWaitsForTheLast: the other host starts the VM only when the host that ran it last no
// longer says that it will start it.
func TestOtherHostWaitsForTheLast(t *testing.T) {
	h := newMarkedHost("b", PeerUp{Peer: "b"}, Received{From: "b", Msg: Status{Boot: 1, State: Stopped, Generation: 6, Restarts: true}})
	if h.pass(time.Minute); h.view.Phase != restart.Off {
		t.Errorf("while b is about to start it: %+v", h.view)
	}
	h.take(PeerDown{Peer: "b"})
	if h.pass(6 * time.Second); h.view.Phase != restart.Due {
		t.Errorf("without b: %+v", h.view)
	}
}

// TestWishWaitsForReports: a colod that starts hears the other hosts first, which may know of a
// shutdown.
func TestWishWaitsForReports(t *testing.T) {
	h := newMarkedHost("a")
	if h.view.Phase != restart.Off {
		t.Errorf("at once: %+v", h.view)
	}
	h.take(PeerUp{Peer: "b"}, Received{From: "b", Msg: Status{Boot: 1, State: Stopped, Generation: 6, Wish: &restart.Wish{Stage: restart.Cancelled, Generation: 6}}})
	if h.isMarked() || h.view.Phase != restart.None {
		t.Errorf("%q, %+v", h.record.Reason, h.view)
	}
}

func TestFailingHostLetsOthersStart(t *testing.T) {
	h := newMarkedHost("a")
	if h.pass(5 * time.Second); !h.buildStatus().Restarts {
		t.Fatal("the last host does not claim the start")
	}
	failed := Wished{restart.View{HasFailed: true}}
	if h.take(failed, failed); h.buildStatus().Restarts || h.view.Phase != restart.Due {
		t.Errorf("after two failures it claims the start: %v, and its view is %+v", h.buildStatus().Restarts, h.view)
	}
}

// TestShutdownWithoutTheWitnessIsStored: colod ends before the witness is back, and the next colod
// finds no QEMU.
func TestShutdownWithoutTheWitnessIsStored(t *testing.T) {
	h := newRunningHost()
	h.isAway = true
	h.powerOff()
	stored := Wished{restart.View{Wish: h.view.Wish}}
	if h = newWishHost(h.record, stored); h.launches != 0 || !h.record.Ended {
		t.Errorf("%d launches under the record %v", h.launches, h.record)
	}
	if h = newWishHost(witness.Record{Generation: h.record.Generation + 1, Primary: "a"}, stored); h.launches != 1 {
		t.Error("an old wish keeps a VM off that was started since")
	}
}

// TestForcedStartEndsAStoredShutdown: the witness is still unreachable when colod is restarted, and
// a person starts the VM.
func TestForcedStartEndsAStoredShutdown(t *testing.T) {
	h := newRunningHost()
	h.isAway = true
	h.powerOff()
	stored, start := h.view.Wish, Start{Boot: 2}
	start.Last.Record = h.record
	h = &wishHost{Machine: New(h.cfg), record: h.record, isAway: true, isUnread: true}
	h.take(start, Wished{restart.View{Wish: stored}})
	if h.take(Ask{ID: 1, Op: OpForce}); h.launches != 1 {
		t.Fatalf("%d launches: %s", h.launches, h.answer)
	}
	h.isAway, h.isUnread = false, false
	h.pass(time.Minute)
	h.take(Wished{restart.View{Wish: stored}}) // as another host still has it
	if h.take(QEMUDied{QEMU: h.qemu.id}); h.launches != 2 {
		t.Errorf("after a crash the VM is %s: %s", h.state, h.reason)
	}
}

// TestChoiceOutlivesColod: only an open choice of this host, for the present record, overrules
// outdated images.
func TestChoiceOutlivesColod(t *testing.T) {
	for name, record := range map[string]witness.Record{
		"end recorded":   {Generation: 6, Primary: "b", Ended: true, Reason: "to start again after " + restart.Choice + "; stopped"},
		"start recorded": {Generation: 7, Primary: "a"},
	} {
		for x, want := range map[restart.Wish]int{
			{Stage: restart.Await, Generation: 5, Why: restart.Choice, Host: "a"}:     1,
			{Stage: restart.Await, Generation: 4, Why: restart.Choice, Host: "a"}:     0,
			{Stage: restart.Await, Generation: 5, Why: restart.Choice, Host: "c"}:     0,
			{Stage: restart.Await, Generation: 5, Why: restart.Reboot, Host: "a"}:     0,
			{Stage: restart.Over, Generation: 5, Why: restart.Choice, Host: "a"}:      0,
			{Stage: restart.Cancelled, Generation: 5, Why: restart.Choice, Host: "a"}: 0,
		} {
			h := newWishHost(record, Wished{restart.View{Wish: x}}, Images{Lost: "outdated"})
			if h.pass(3 * time.Second); h.view.Phase == restart.Due {
				h.take(Ask{ID: 1, Op: OpStart, Wished: true})
			}
			if h.launches != want || want == 1 && h.wish.IsOpen() {
				t.Errorf("%s, %+v: %d launches, and %+v is left", name, x, h.launches, h.view)
			}
		}
	}
}
