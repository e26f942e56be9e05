package pair

import (
	"strings"
	"testing"
	"time"
)

var hostShutdown = Ask{ID: 5, Op: OpHandover, Within: time.Minute, Grace: 20 * time.Second}

// A primary never ends its QEMU for a secondary that it is giving up.
func TestNoHandoverToADroppedSecondary(t *testing.T) {
	s := newStory(t)
	s.play("protected", "hold a Swap", "event a HeldBack By=disk")
	s.step(s.host("a"), hostShutdown)
	if s.play("event a Quit", "go a", "pass 3s"); !s.host("a").m.HasQEMU() && !s.host("b").m.HasQEMU() {
		t.Error("both copies have ended")
	}

	s = newStory(t)
	s.play("protected", "away a", "away b", "hold b Inherit", "event a HeldBack By=disk", "pass 1s")
	s.step(s.host("a"), hostShutdown)
	if s.play("pass 45s"); !strings.Contains(s.out.String(), "a -> PowerDown") || strings.Contains(s.out.String(), "a -> EndQEMU") {
		t.Errorf("the VM is not asked to shut down:\n%s", s.out.String())
	}
}

func TestTakeoverAfterAFailedWrite(t *testing.T) {
	for name, lines := range map[string][]string{
		"the other host is drained": {"event b Ask Op=drain On=true", "pass 1s", "event a QEMUHung"},
		"etcd elects a leader":      {"away b", "event a QEMUHung", "pass 2s", "back b"},
	} {
		s := newStory(t)
		s.play("protected")
		s.play(lines...)
		if s.play("pass 2s"); s.host("b").m.Role() != Primary {
			t.Errorf("%s: the VM stays on the failed disk: %s", name, s.host("a").m.Reason())
		}
	}
}

// A secondary that has ended its copy needs its sick state_dir no more.
func TestWaiverNeedsOneDeletion(t *testing.T) {
	s := newStory(t)
	s.play("protected", "away a", "away b", "hold b Inherit", "event a HeldBack By=disk", "pass 1s")
	b := s.host("b")
	s.step(b, Noted{Op: b.m.disks.SaveOp})
	if s.play("pass 1s"); s.host("a").m.State() != Unprotected {
		t.Errorf("the primary is %v", s.host("a").m.State())
	}
}

// A dismissed secondary is kept when its primary dies, also if maintenance holds the takeover back.
func TestDismissalEndsWithThePrimary(t *testing.T) {
	s := newStory(t)
	s.play("protected", "event a Ask Op=maintenance On=true", "settle", "away a", "away b", "hold b Inherit")
	s.play("event a HeldBack By=disk", "pass 1s", "event a QEMUDied", "settle", "go b", "pass 1s")
	if !s.host("b").m.HasQEMU() {
		t.Error("the last copy has ended")
	}
}

// The only healthy copy is not given up while it is asked whether it can take over.
func TestOfferComesBeforeADrop(t *testing.T) {
	for _, line := range []string{"event a HeldBack By=disk", "event a Quit"} {
		s := newStory(t)
		s.play("protected", "hold b ReadRecord", "event a QEMUHung", "settle", line, "settle", "go b", "pass 2s")
		if s.host("b").m.Role() != Primary {
			t.Errorf("%s: the VM stays on the failed disk: %s", line, s.host("a").m.Reason())
		}
	}
}

// The VM stays where it is while the disks of both hosts stall, and its QEMU is kept.
func TestNoTakeoverInASharedStall(t *testing.T) {
	for name, c := range map[string]struct {
		lines   []string
		primary string
	}{
		"QEMU hangs":              {[]string{"event a QEMUHung Slow=true"}, "a"},
		"the session breaks":      {[]string{"fail a CheckQEMU silent", "event a COLOExit"}, "a"},
		"the other disks recover": {[]string{"event a SharedStall", "event a QEMUHung Slow=true"}, "b"},
	} {
		s := newStory(t)
		s.play("protected", "event a SharedStall On=true", "event a Diverged", "settle")
		s.play(c.lines...)
		if s.play("pass 2s"); s.host(c.primary).m.Role() != Primary || !s.host(c.primary).m.HasQEMU() {
			t.Errorf("%s: the VM does not run on host %s:\n%s", name, c.primary, s.out.String())
		}
	}
}
