package pair

import (
	"strings"
	"testing"
)

// shutdownCase brings a VM into a state. The lines are those of the scenarios, separated by ";".
type shutdownCase struct {
	name    string
	prepare string
	at      string // the host that is asked
	state   State  // of that host
	release string // lines that let the hosts continue after the request
	pressed string // the host whose QEMU must get the power button; "" if no QEMU runs
}

const (
	whileCopying  = "hold a Copy; protected"
	whileTakeover = "protected; hold b Swap; event a QEMUDied Reason=killed; settle"
)

var shutdownCases = []shutdownCase{
	{"protected", "protected", "a", Protected, "", "a"},
	{"at the secondary", "protected", "b", Protected, "", "a"},
	{"in a checkpoint", "protected; hold a Trigger; event a Diverged Reason=x; settle", "a", Checkpointing, "go a", "a"},
	{"unprotected", "start a; pass 1s", "a", Unprotected, "", "a"},
	{"at a ready node", "config a AutoProtect=false; protected", "b", Ready, "", "a"},
	{"secondary is launched", "hold b LaunchQEMU; protected", "a", Syncing, "go b", "a"},
	{"data paths are linked", "hold a Link; protected", "a", Syncing, "", "a"},
	{"in a copy", whileCopying, "a", Syncing, "", "a"},
	{"in a copy, at the secondary", whileCopying, "b", Syncing, "", "a"},
	{"paused at the end of a copy", whileCopying + "; event a VMStopped", "a", Syncing, "", "a"},
	{"first checkpoint", "hold a Trigger; protected", "a", Syncing, "", "a"},
	{"secondary is recorded", whileCopying + "; go a; hold a Swap; settle", "a", Syncing, "go a", "a"},
	{"paused", "protected; event a Ask ID=2 Op=pause; settle", "a", Protected, "", "a"},
	{"paused and unprotected", "start a; pass 1s; event a Ask ID=2 Op=pause; settle", "a", Unprotected, "", "a"},
	{"being paused", "protected; hold a PauseVM; event a Ask ID=2 Op=pause; settle", "a", Protected, "go a", "a"},
	{"suspended", "protected; event a VMSuspended", "a", Protected, "", "a"},
	{"memory is saved", "start a; pass 1s; event a Saving On=true", "a", Unprotected, "", "a"},
	{"being launched", "hold a LaunchQEMU; start a; pass 1s", "a", Promoting, "go a", "a"},
	{"secondary is lost", "protected; hold a Swap; event b QEMUDied Reason=killed; settle", "a", Claiming, "go a", "a"},
	{"takeover claims", whileTakeover, "b", Claiming, "go b", "b"},
	{"takeover, at the old primary", whileTakeover, "a", Idle, "go b", "b"},
	{"takeover frees the VM", "protected; hold b FreeQEMU; event a QEMUDied Reason=killed; settle", "b", Promoting, "go b", "b"},
	{"switchover checks", "protected; hold b ReadRecord; event a Ask ID=2 Op=switchover; settle", "a", Protected, "go b", "a"},
	{"switchover pauses", "protected; hold a PauseVM; event a Ask ID=2 Op=switchover; settle", "a", Protected, "go a", "a"},
	{"switchover hands over", "protected; hold b Swap; event a Ask ID=2 Op=switchover; settle", "a", Switching, "go b", "b"},
	{"old primary is ended", "protected; hold a EndQEMU; event a Ask ID=2 Op=switchover; settle", "a", Fenced, "go a", "b"},
	{"cannot be launched", "fail a LaunchQEMU no; start a; settle; fail a LaunchQEMU no", "a", Promoting, "", ""},
	{"stopped", "protected; event a Ask ID=2 Op=stop; settle", "a", Stopped, "", ""},
}

// tell runs lines of a scenario, and returns what they show.
func (s *story) tell(lines string) string {
	s.out.Reset()
	for line := range strings.SplitSeq(lines, ";") {
		if line = strings.TrimSpace(line); line != "" {
			s.line(line)
		}
	}
	return s.out.String()
}

// TestShutdownInEveryState: the VM runs and gets its power button. It is killed only after its
// grace period, and the record then says so.
func TestShutdownInEveryState(t *testing.T) {
	covered := map[State]bool{}
	for _, c := range shutdownCases {
		covered[c.state] = true
		for _, op := range []Op{OpStop, OpDelete} {
			t.Run(c.name+"/"+string(op)+"/obeys", func(t *testing.T) { c.run(t, op, true) })
			t.Run(c.name+"/"+string(op)+"/ignores", func(t *testing.T) { c.run(t, op, false) })
		}
	}
	for state := range stateNames {
		if !covered[state] {
			t.Errorf("no case for the state %s", state)
		}
	}
}

func (c shutdownCase) run(t *testing.T, op Op, obeys bool) {
	s := newStory(t)
	s.tell(c.prepare)
	if got := s.host(c.at).m.State(); got != c.state {
		t.Fatalf("the case is for %s, but the node is %s", c.state, got)
	}
	shown := s.tell("event " + c.at + " Ask ID=9 Op=" + string(op) + " Grace=1m; pass 1s;" + c.release + "; pass 10s")
	if c.pressed != "" {
		m := s.host(c.pressed).m
		if !strings.Contains(shown, c.pressed+" -> PowerDown") || strings.Contains(shown, c.pressed+" -> EndQEMU") || strings.Contains(shown, "Answer ID=9") {
			t.Fatalf("the guest on %s was not left to shut down:\n%s", c.pressed, shown)
		}
		if m.qemu.paused && m.qemu.halt.why != suspendedToRAM || m.saving || m.State() == Syncing {
			t.Fatalf("the guest cannot react:\n%s", shown)
		}
		if obeys {
			shown += s.tell("event " + c.pressed + " VMShutdown Planned=true Reason=guest-shutdown; pass 2s")
		} else {
			shown += s.tell("pass 55s")
		}
	}
	record := s.recs[""]
	if !strings.Contains(shown, c.at+" -> Answer ID=9\n") || !record.Ended {
		t.Fatalf("not stopped, the record is %s:\n%s", record, shown)
	}
	if killed := FindKill(record.Reason) != ""; killed != (c.pressed != "" && !obeys) {
		t.Errorf("the record says %q", record.Reason)
	}
	if deleted := s.host(record.Primary).m.Deleted(); deleted != (op == OpDelete) {
		t.Errorf("deleted is %v", deleted)
	}
}

// TestDeleteWaitsForAStartingHost: a host that has just started or connected does not refuse.
func TestDeleteWaitsForAStartingHost(t *testing.T) {
	const ask = "; event a Ask ID=9 Op=delete; pass 200ms;"
	for lines, want := range map[string]string{
		"start a; event a PeerUp Peer=b; settle" + ask + "pass 3s": "Answer ID=9\n",
		"away a; start a; settle" + ask + "back a; pass 5s":        "Answer ID=9\n",
		"away a; start a; settle" + ask + "pass 35s":               "the witness has not answered",
	} {
		if shown := newStory(t).tell(lines); !strings.Contains(shown, want) {
			t.Errorf("%s:\n%s", lines, shown)
		}
	}
}

// TestHostEndsInEveryState: a VM that no other host can take gets its power button too.
func TestHostEndsInEveryState(t *testing.T) {
	for _, c := range shutdownCases {
		if c.pressed != c.at {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			s := newStory(t)
			s.tell(c.prepare + "; cut; lose " + c.at)
			shown := s.tell("event " + c.at + " Ask ID=9 Op=handover Grace=1m Within=5m; pass 1s;" + c.release + "; pass 20s")
			if !strings.Contains(shown, c.at+" -> PowerDown") || strings.Contains(shown, c.at+" -> EndQEMU") {
				t.Fatalf("the guest was not left to shut down:\n%s", shown)
			}
			if qemu := s.host(c.at).m.qemu; qemu.paused && qemu.halt.why != suspendedToRAM {
				t.Fatalf("the guest is paused:\n%s", shown)
			}
			if shown = s.tell("pass 1m"); !strings.Contains(shown, "the VM is killed") {
				t.Errorf("nobody is told of the kill:\n%s", shown)
			}
		})
	}
}

func TestCrashedGuestIsKilledAtOnce(t *testing.T) {
	s := newStory(t)
	s.tell("protected; halt a guest-panicked; pass 1s; event a Ask Op=stop Grace=1m; settle")
	if record := s.recs[""]; FindKill(record.Reason) != KilledCrashed {
		t.Errorf("the record is %s: %s", record, record.Reason)
	}
}

// TestGraceEndsWithTheRole: a shutdown that a takeover has defeated does not kill the VM when the
// VM returns to the first host.
func TestGraceEndsWithTheRole(t *testing.T) {
	s := newStory(t)
	shown := s.tell("protected; event a Ask Op=stop Grace=1m; settle; cut; lose b; settle; lose a; settle; heal; pass 5s;" +
		"event b QEMUDied Reason=killed; pass 2m")
	if m := s.host("a").m; m.Role() != Primary || s.recs[""].Ended {
		t.Errorf("a is %s:\n%s", m.State(), shown)
	}
}

// TestOrderlyShutdownInEveryState: a VM that ignores its power button keeps running, and a later
// shutdown of its own deletes nothing.
func TestOrderlyShutdownInEveryState(t *testing.T) {
	for _, c := range shutdownCases {
		if c.pressed == "" {
			continue
		}
		for _, op := range []Op{OpStop, OpDelete} {
			t.Run(c.name+"/"+string(op), func(t *testing.T) {
				s := newStory(t)
				s.tell(c.prepare)
				shown := s.tell("event " + c.at + " Ask ID=9 Op=" + string(op) + " Grace=1m Orderly=true; pass 1s;" + c.release + "; pass 70s")
				if !strings.Contains(shown, "has not shut down within 1m0s") || !strings.Contains(shown, c.at+" -> Answer ID=9 Err=") {
					t.Fatalf("the request has not failed:\n%s", shown)
				}
				if strings.Contains(shown, c.pressed+" -> EndQEMU") || s.recs[""].Ended {
					t.Fatalf("the VM was ended:\n%s", shown)
				}
				s.tell("event " + c.pressed + " VMShutdown Planned=true Reason=guest-shutdown; pass 2s")
				if record := s.recs[""]; !record.Ended || IsDeleted(record) {
					t.Errorf("the record is %s", record)
				}
			})
		}
	}
}

func TestFailedShutdownProtectsAgain(t *testing.T) {
	s := newStory(t)
	shown := s.tell(whileCopying + "; event a Ask ID=9 Op=stop Grace=1m Orderly=true; pass 1s; go a; pass 70s")
	if got := s.host("a").m.State(); got != Protected {
		t.Errorf("the VM is %s:\n%s", got, shown)
	}
}

// TestKillOutranksOrderlyShutdown: in whichever order the requests come.
func TestKillOutranksOrderlyShutdown(t *testing.T) {
	const orderly, kill = "event a Ask ID=8 Op=stop Grace=1h Orderly=true;", "event a Ask ID=9 Op=stop Grace=5s;"
	for _, requests := range []string{orderly + kill, kill + orderly} {
		s := newStory(t)
		if shown := s.tell("protected;" + requests + "pass 10s"); FindKill(s.recs[""].Reason) != KilledLate {
			t.Errorf("%s no kill:\n%s", requests, shown)
		}
	}
}

func TestOrderlyShutdownAvoidsAnOlderHost(t *testing.T) {
	for request, isRefused := range map[string]bool{"Grace=1m Orderly=true": true, "Grace=1m": false, "Orderly=true": false} {
		s := newStory(t)
		s.tell("protected")
		s.host("b").m.peers.lastStatus("a").KnowsOrderly = false
		shown := s.tell("event b Ask ID=9 Op=stop " + request + "; settle")
		if strings.Contains(shown, "has an older colod") != isRefused || strings.Contains(shown, "b -> a: Request") == isRefused {
			t.Errorf("%s:\n%s", request, shown)
		}
	}
}
