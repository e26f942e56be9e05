package pair

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"colod/coordinator/witness"
	"colod/internal/test/must"
)

// samples is one valid message of each kind.
var samples = []Message{
	Status{Boot: 1 << 47, State: Checkpointing, Role: Primary, Generation: 7, HasQEMU: true, Session: "ab-1", Reason: "protected by host b"},
	Prepare{Session: "ab-1", Generation: 7, Fingerprint: "0011", Secret: strings.Repeat("0f", 32)},
	Prepared{Session: "ab-1"},
	Refused{Session: "ab-1", Reason: "no room"},
	Armed{Session: "ab-1", Record: witness.Record{VM: "g", Generation: 8, Primary: "a", Secondary: "b", Reason: "protected"}},
	Abort{Session: "ab-1", Reason: "link lost"},
	PeerQEMUDied{Session: "ab-1", Generation: 8, Reason: "killed"},
	PeerEnded{Generation: 8, Reason: "guest-shutdown"},
	COLOBroken{Session: "ab-1", Reason: "error"},
	Request{Op: OpStop, GraceMS: 20000},
	Request{Op: OpMigrate, Target: "c", Role: Primary},
	Reply{Op: OpMigrate, Err: "host c has no room"},
	HandOver{Session: "ab-1", Generation: 8, Reason: "switchover"},
}

func TestMessagesSurviveTheWire(t *testing.T) {
	for _, m := range samples {
		b, err := json.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		got, err := DecodeMessage(m.Kind(), b)
		if err != nil {
			t.Fatalf("%s: %v", b, err)
		}
		if d := cmp.Diff(m, got); d != "" {
			t.Errorf("%s changed (-sent +received):\n%s", m.Kind(), d)
		}
	}
}

// TestStoredPrepare pins the JSON names by which snapshots describe their VM.
func TestStoredPrepare(t *testing.T) {
	const stored = `{"session":"a-1","generation":7,"guest":"g","secret":"s","no_tunnels":true,"machine":"pc-q35-7.2","cdroms":[1],` +
		`"variables":2,"disks":[3],"data":[4],"guest_now":"n","doubtful":true,"keep_former":true,"overwrite":true,"memory":5,"smp":6,` +
		`"cpu":"max","accel":"kvm","vendor":"v","mtus":[9000],"traits":{"no_vapic":true,"mtus":{"m":9000}},"identity":{"installation":"i"}}`
	m, err := DecodeMessage("prepare", []byte(stored))
	must.OK(t, err)
	if again, err := json.Marshal(m); err != nil || string(again) != stored {
		t.Errorf("it is written again as %s: %v", again, err)
	}
}

// TestNoGoNameIsSent: renaming a field must change no message, and nothing that is stored.
func TestNoGoNameIsSent(t *testing.T) {
	var check func(reflect.Type)
	check = func(typ reflect.Type) {
		switch typ.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Map:
			check(typ.Elem())
		case reflect.Struct:
			for f := range typ.Fields() {
				if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name == "" && !f.Anonymous {
					t.Errorf("%v.%s has no JSON name", typ, f.Name)
				}
				check(f.Type)
			}
		}
	}
	for _, m := range samples {
		check(reflect.TypeOf(m))
	}
	check(reflect.TypeFor[Newest]())
}

// A host of e72ed8ef decides by these fields, although no other host reads them.
func TestStatusAnnouncesWaiversAndCards(t *testing.T) {
	body, err := json.Marshal(newReadyMachine(t).buildStatus())
	must.OK(t, err)
	for _, field := range []string{`"waives":true`, `"many_cards":true`} {
		if !strings.Contains(string(body), field) {
			t.Errorf("%s lacks %s", body, field)
		}
	}
}

func TestMessagesRefused(t *testing.T) {
	for _, c := range []struct{ kind, body, want string }{
		{"nonsense", `{}`, "not known"},
		{"status", `{`, "decode status"},
		{"status", `{}`, "state 0 is not known"},
		{"status", `{"state":"happy"}`, `state "happy" is not known`},
		{"status", `{"state":"idle","role":"king"}`, `role "king" is not known`},
		{"status", `{"state":"idle","role":"none","session":"A/../b"}`, "characters other than"},
		{"status", `{"state":"idle","role":"none","reason":"` + strings.Repeat("x", 2000) + `"}`, "reason of 2000 bytes"},
		{"prepare", `{"session":"a-1","generation":0}`, "generation 0"},
		{"prepare", `{"session":"a-1","generation":1,"guest":"` + strings.Repeat("x", 200) + `"}`, "too long"},
		{"prepared", `{"session":""}`, "session of 0 bytes"},
		{"armed", `{"session":"a-1","record":{"pair":"g","generation":3,"speaker":"a","standby":"a"}}`, "both primary and secondary"},
		{"request", `{"op":"explode"}`, `operation "explode"`},
		{"request", `{"op":"stop","grace_ms":-1}`, "out of range"},
		{"abort", `{"session":"a-1"} {"session":"a-2"}`, "decode abort"},
	} {
		if _, err := DecodeMessage(c.kind, []byte(c.body)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s %s: error %v, want one with %q", c.kind, c.body, err, c.want)
		}
	}
}

// FuzzDecodeMessage: what is accepted is within bounds and survives being
// sent again.
func FuzzDecodeMessage(f *testing.F) {
	for _, m := range samples {
		b, err := json.Marshal(m)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(m.Kind(), b)
	}
	f.Fuzz(func(t *testing.T, kind string, body []byte) {
		m, err := DecodeMessage(kind, body)
		if (err == nil) == (m == nil) {
			t.Fatalf("message %v with error %v", m, err)
		}
		if err != nil {
			return
		}
		b, err := json.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		again, err := DecodeMessage(kind, b)
		if err != nil || !cmp.Equal(m, again) {
			t.Fatalf("%s became %v, %v", b, again, err)
		}
	})
}

// FuzzMachine gives a pair machine events in any order: it must never make an illegal move,
// whatever the world does.
func FuzzMachine(f *testing.F) {
	f.Add([]byte{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32})
	f.Fuzz(func(t *testing.T, script []byte) {
		m := New(Config{VM: "g", Self: "a", Peers: []string{"b", "c"}, First: true, AutoProtect: true, Strict: true, Fencing: len(script)&1 != 0, FencingRequired: len(script)&2 != 0, Outside: len(script)&4 != 0})
		m.Step(Start{Boot: 1})
		for i := 0; i+1 < len(script); i += 2 {
			m.Step(Tick{Now: m.clock.now + 1<<(script[i+1]%36)})
			if ev := anyEvent(m, script[i], script[i+1]); ev != nil {
				m.Step(ev)
			}
		}
	})
}

// anyEvent is the event number k, with results for what is awaited.
func anyEvent(m *Machine, k, arg byte) Event {
	err := ""
	if arg&1 != 0 {
		err = "failed"
	}
	rec := witness.Record{VM: "g", Generation: m.owner.Record.Generation + uint64(arg>>6), Primary: "a"}
	if arg&2 != 0 {
		rec.Primary = "b"
	}
	if arg&4 != 0 {
		rec.Secondary = map[string]string{"a": "b", "b": "a"}[rec.Primary]
	}
	rec.Ended = arg&8 != 0 && rec.Secondary == ""
	peer := "b"
	if arg&32 != 0 {
		peer = "c"
	}
	switch k % 46 {
	case 0:
		return RecordRead{Op: m.owner.ReadOp, Record: rec, Err: err}
	case 1:
		return Swapped{Op: m.owner.SwapOp, Outcome: SwapWon, Record: m.owner.Proposed}
	case 2:
		return Swapped{Op: m.owner.SwapOp, Outcome: SwapLost, Record: rec}
	case 3:
		return Swapped{Op: m.owner.SwapOp, Outcome: SwapUnknown}
	case 4:
		return QEMUFound{Op: m.qemu.finding, Found: arg&1 != 0}
	case 5:
		return QEMULaunched{Op: m.qemu.launching, Err: err}
	case 6:
		return QEMUDied{QEMU: m.qemu.id, Reason: "killed"}
	case 7:
		return VMShutdown{QEMU: m.qemu.id, Planned: arg&1 != 0}
	case 8:
		return VMStopped{QEMU: m.qemu.id}
	case 9:
		return VMResumed{QEMU: m.qemu.id}
	case 10:
		return COLOExit{QEMU: m.qemu.id}
	case 11:
		return QEMUChecked{Op: m.qemu.checking, Err: err}
	case 12:
		return QEMUFreed{Op: m.qemu.freeing, Err: err}
	case 13:
		return QEMUGone{Op: m.qemu.ending, Err: err}
	case 14:
		return Copied{Session: m.session, Err: err}
	case 15:
		return Triggered{N: m.ckpt.n, Err: err}
	case 16:
		return Muted{Op: m.path.muting, Err: err}
	case 17:
		return Speaking{Op: m.path.opening, Err: err}
	case 18:
		return Linked{Session: m.session, Err: err}
	case 19:
		return LinkLost{Session: m.session}
	case 20:
		return Diverged{Reason: "payload"}
	case 21:
		return Held{N: m.ckpt.n, Err: err}
	case 22:
		return Covered{N: m.ckpt.n, Err: err}
	case 23:
		return PeerUp{Peer: peer}
	case 24:
		return PeerDown{Peer: peer, Reason: "silent"}
	case 25:
		return Received{From: peer, Msg: Status{Boot: uint64(arg & 1), State: State(1 + arg%10), HasQEMU: arg&16 != 0, Ready: arg&32 != 0, Generation: rec.Generation}}
	case 26:
		return Received{From: peer, Msg: Prepare{Session: "s-1", Generation: 1 + uint64(arg)}}
	case 27:
		return Received{From: peer, Msg: Prepared{Session: m.session}}
	case 28:
		return Received{From: peer, Msg: Armed{Session: m.session, Record: rec}}
	case 29:
		return Received{From: peer, Msg: Abort{Session: m.session}}
	case 30:
		return Received{From: peer, Msg: PeerQEMUDied{Session: m.session, Generation: m.owner.Record.Generation}}
	case 31:
		return Received{From: peer, Msg: PeerEnded{Generation: m.owner.Record.Generation}}
	case 32:
		return Ask{ID: uint64(arg), Op: Ops[int(arg)%len(Ops)], Target: peer, Role: Role(arg % 3), On: arg&64 != 0}
	case 33:
		if arg == 0 {
			return Quit{}
		}
		return Received{From: peer, Msg: COLOBroken{Session: m.session}}
	case 34:
		return Chosen{Op: m.choice.op, Peer: peer, Err: err}
	case 35:
		return Received{From: peer, Msg: HandOver{Session: m.session, Generation: m.owner.Record.Generation}}
	case 36:
		return QEMUHung{QEMU: m.qemu.id, Reason: "no CPU time", Disk: arg&1 != 0}
	case 37:
		if arg&1 != 0 {
			return HeldBack{QEMU: m.qemu.id, By: Culprit(arg >> 1 % 3), Reason: "slow", IsSilent: arg&8 != 0, IsOvertaken: arg&16 != 0}
		}
		return SecondaryDeaf{Reason: "silent"}
	case 38:
		return GuestReset{QEMU: m.qemu.id, Reason: "guest-reset"}
	case 39:
		return QEMUMigration{QEMU: m.qemu.id, Status: []string{"setup", "completed", "failed"}[arg%3]}
	case 40:
		if arg&2 != 0 {
			return VMPaused{Op: m.qemu.pausing, Err: err}
		}
		return VMPaused{Op: m.planner.pausing, Err: err}
	case 41:
		return VMContinued{Op: m.qemu.resuming, Err: err}
	case 42:
		return FencedHost{Op: m.claiming.fencing, Err: err}
	case 43:
		return VMReset{Op: m.qemu.resetting, Err: err}
	case 44:
		return Received{From: peer, Msg: Status{Boot: uint64(arg & 1), State: Ready, Ready: true, MaintenanceRev: uint64(arg >> 4), Maintenance: arg&8 != 0}}
	case 45:
		return Saving{On: arg&1 != 0}
	}
	return nil
}

// JSON replaces each byte that is not UTF-8 with three bytes, which the receiver counts.
func TestClippedReasonIsAccepted(t *testing.T) {
	for name, reason := range map[string]string{
		"a character at the limit": "x" + strings.Repeat("ü", maxReason),
		"a file name in Latin-1":   "/srv/m\xfcller " + strings.Repeat("x", maxReason),
	} {
		sent := Abort{Session: "ab-1", Reason: clip(reason)}
		b, err := json.Marshal(sent)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := DecodeMessage(sent.Kind(), b); err != nil || got != sent {
			t.Errorf("%s: the message does not arrive as it was sent: %v", name, err)
		}
	}
}
