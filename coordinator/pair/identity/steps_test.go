package identity

import (
	"testing"
)

func TestSetBackPrimaryDoesNotStart(t *testing.T) {
	s, a, _ := newProtected()
	backup := a.Report().History
	s.claim(a, Write{HasQEMU: true})
	s.write(a, Record{}, Write{HasQEMU: true})
	if why := s.start("a", "A", a.Report().History).ObjectToStart(); why != "" {
		t.Error(why)
	}
	if s.start("a", "A", backup).ObjectToStart() == "" {
		t.Error("the VM starts from the disks of a backup")
	}
}

// The witness was restored, so only the other host knows of the takeover.
func TestNoStartBesideNewerDisks(t *testing.T) {
	s, a, b := newProtected()
	before := s.record
	s.claim(b, Write{HasQEMU: true})
	s.record = before
	a = s.start("a", "A", a.Report().History)
	if why := a.ObjectToStart(); why != "" {
		t.Fatal(why)
	}
	if meet(a, b); a.ObjectToStart() == "" {
		t.Error("the VM starts from the older disks")
	}
}

func TestSecondaryTakesOnlyTheHistoryOfTheRecord(t *testing.T) {
	s, a, b := newProtected()
	shared := b.Report().Head()
	if shared != a.Report().Head() {
		t.Fatalf("the secondary has %q, and the primary %q", shared, a.Report().Head())
	}
	s.claim(a, Write{HasQEMU: true}) // b has not read this record yet
	meet(a, b)
	if b.Follow(); b.Report().Head() != shared {
		t.Error("the secondary has an epoch whose writes it lacks")
	}
}

func TestNewInstallationReplacesTheOld(t *testing.T) {
	s, a, old := newProtected()
	s.claim(a, Write{HasQEMU: true})
	next := s.start("b", "B2", History{})
	s.protect(a, next)
	if old.Observe(s.record); !old.IsReplaced() || next.IsReplaced() {
		t.Errorf("replaced: the old machine %v, the new one %v", old.IsReplaced(), next.IsReplaced())
	}
}

// A primary takes its record back from a second machine of its name, unless a person has chosen
// that.
func TestOnlyAnUnaskedNamesakeUsurps(t *testing.T) {
	for _, chosen := range []bool{false, true} {
		s, a, _ := newProtected()
		s.claim(s.start("a", "A", a.Report().History), Write{Overrules: chosen})
		if a.IsUsurped(s.record) == chosen {
			t.Errorf("chosen %v: the record is taken back: %v", chosen, chosen)
		}
	}
}

func TestReplacedMachineGetsNoCopy(t *testing.T) {
	s, a, old := newProtected()
	s.claim(a, Write{HasQEMU: true})
	s.protect(a, s.start("b", "B2", History{}))
	if why := a.CheckTarget("b"); why != "" {
		t.Errorf("the new machine gets no copy: %s", why)
	}
	if meet(a, old); a.CheckTarget("b") == "" {
		t.Error("the replaced machine gets a copy")
	}
}
