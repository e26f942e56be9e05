package identity

import "testing"

// yield has from write the record for to, as after a claim in which it has released nothing.
func (s *site) yield(from, to *Tracker, y *Yield) {
	next := Record{Generation: s.record.Generation + 1, Primary: to.Self.Name}
	next.Reason = "why" + from.Stamp(next, Write{Yield: y})
	s.record = next
	from.Observe(next)
	to.Observe(next)
}

func TestYieldPartsNoHistories(t *testing.T) {
	s, a, b := newProtected()
	s.claim(b, Write{HasQEMU: true})
	meet(a, b)
	s.yield(b, a, b.OfferYield("a", 0))
	if why := a.ObjectToStart(); why != "" || !a.TakesYield() || !a.IsOfAnotherRun() {
		t.Fatalf("%s; a takes the VM: %v, and writes its own record first: %v", why, a.TakesYield(), a.IsOfAnotherRun())
	}
	s.claim(a, Write{})
	if meet(a, b); a.ExplainParted()+b.CheckSource("a") != "" {
		t.Errorf("a person has to choose: %s", a.ExplainParted())
	}
}

func TestYieldNeedsTheCommonEpoch(t *testing.T) {
	s, a, b := newProtected()
	backup := a.Report().History
	s.claim(a, Write{HasQEMU: true})
	s.protect(a, b)
	s.claim(b, Write{HasQEMU: true})
	meet(a, b)
	offer := b.OfferYield("a", 0)
	a = s.start("a", "A", backup)
	if meet(a, b); b.OfferYield("a", 0) != nil {
		t.Error("b yields to a host that was set back")
	}
	a = s.start("a", "A", backup) // it has not heard of b
	if s.yield(b, a, offer); a.TakesYield() || a.ObjectToStart() == "" {
		t.Error("the VM starts from the disks of a backup")
	}
}

// A secondary that has waived has the primary's last saved epoch, but not all its writes.
func TestYieldToASecondaryNeedsItsNote(t *testing.T) {
	for _, isHeir := range []bool{false, true} {
		s, a, b := newProtected()
		generation := s.record.Generation
		b.NoteHeir(generation)
		s.claim(a, Write{})
		meet(a, b)
		offer := a.OfferYield("b", generation)
		if !isHeir {
			b.NoteHeir(0)
			if meet(a, b); a.OfferYield("b", generation) != nil {
				t.Error("a gives way to a host that would refuse, so nobody would try any more")
			}
		}
		if s.yield(a, b, offer); (b.ObjectToStart() == "") != isHeir {
			t.Errorf("with the note: %v; objection: %q", isHeir, b.ObjectToStart())
		}
	}
}
