package pair

import (
	"strings"
	"testing"
)

// TestDifferingDisksNeedAnOperator: whatever befalls host a, the VM never continues on the disks of
// host b by itself. An operator can then choose either host.
func TestDifferingDisksNeedAnOperator(t *testing.T) {
	const differ = "Damaged Host=b How=64-KiB-differ"
	died := []string{"event a QEMUDied", "vm a none", "pass 2s"}
	for name, c := range map[string]struct {
		lines   []string
		choices string // the hosts that an operator can choose afterwards
	}{
		"QEMU dies":             {died, "ab"},
		"the host is lost":      {[]string{"cut", "away a", "lose b"}, "b"},
		"maintenance ends":      {[]string{"event a Ask Op=maintenance On=true", "settle", "event a QEMUDied", "settle", "event b Ask Op=maintenance"}, "ab"},
		"colod restarts on b":   {append(died[:3:3], "start b", "event b "+differ), "ab"},
		"and a does not answer": {[]string{"cut", "away a", "start b", "event b " + differ}, "b"},
		"QEMU hangs":            {[]string{"event a QEMUHung Slow=true"}, ""},
		"a offers a takeover":   {[]string{"event a Damaged", "event a QEMUHung Slow=true"}, ""},
		"clients are cut off":   {[]string{"event b Network", "event a Network Lost=1"}, ""},
		"both lose power":       {[]string{"cut", "away a", "vm b none", "start b", "event b " + differ}, ""},
	} {
		play := func() *story {
			s := newStory(t)
			s.play("protected", "event a "+differ, "event b "+differ, "settle")
			s.play(c.lines...)
			s.play("pass 5m")
			return s
		}
		if s := play(); s.recs[""].Primary != "a" {
			t.Errorf("%s: the VM has moved:\n%s", name, s.out.String())
		}
		for host := range strings.SplitSeq(c.choices, "") {
			s := play()
			if reason := s.host(host).m.Reason(); !strings.Contains(reason, "--force on host "+host) {
				t.Errorf("%s: host %s only says %q", name, host, reason)
			}
			s.play("event b Ask Op=failover", "event a Ask Op=start", "event b Ask Op=start", "pass 2s")
			if s.recs[""].Secondary != "b" || !s.host("b").m.HasQEMU() {
				t.Errorf("%s: a command without --force has chosen:\n%s", name, s.out.String())
			}
			s.play(map[string]string{"a": "event a Ask Op=start Force=true", "b": "event b Ask Op=force"}[host], "pass 5s")
			if m := s.host(host).m; s.recs[""].Primary != host || m.Role() != Primary || !m.HasQEMU() {
				t.Errorf("%s: host %s cannot be chosen:\n%s", name, host, s.out.String())
			}
		}
	}
}

// TestChoiceBesideAHungPrimary: a primary that hangs cannot hand the VM over, so the secondary's
// host takes the choice.
func TestChoiceBesideAHungPrimary(t *testing.T) {
	const differ = "Damaged Host=b How=64-KiB-differ"
	s := newStory(t)
	s.play("protected", "event a "+differ, "event b "+differ, "settle", "event a QEMUHung Slow=true", "pass 1m")
	if !strings.Contains(s.out.String(), "colod failover g --force on host b") {
		t.Errorf("nobody is told:\n%s", s.out.String())
	}
	if s.play("away b", "event b Ask Op=force", "pass 20s"); s.host("b").m.Role() != Secondary || s.recs[""].Secondary != "b" {
		t.Errorf("without the witness, host b has left its primary:\n%s", s.out.String())
	}
	if s.play("back b", "event b Ask Op=force", "pass 5s"); s.recs[""].Primary != "b" || s.host("a").m.Role() == Primary {
		t.Errorf("host b cannot be chosen:\n%s", s.out.String())
	}
}

// TestOnlyOneChoiceOfDisks: host b was chosen without the witness, so the record still names both
// hosts. Host a must not boot the VM as well.
func TestOnlyOneChoiceOfDisks(t *testing.T) {
	const differ = "Damaged Host=b How=64-KiB-differ"
	s := newStory(t)
	s.play("protected", "event a "+differ, "event b "+differ, "settle", "event a QEMUDied", "vm a none", "pass 2s")
	s.play("away b", "event b Ask Op=force", "pass 20s", "event b Ask Op=force", "pass 2s")
	if !s.host("b").m.Forced() {
		t.Fatalf("host b does not serve:\n%s", s.out.String())
	}
	if s.play("event a Ask Op=start Force=true", "settle"); s.host("a").m.Role() == Primary {
		t.Errorf("both hosts are primary:\n%s", s.out.String())
	}
}
