package identity

import (
	"strings"
	"testing"

	"colod/internal/vmid"
)

// site is trackers and their record. The simulation runs them with the real state machine.
type site struct {
	record Record
	runs   uint64
}

func (s *site) start(name, installation string, saved History) *Tracker {
	s.runs++
	t := New(Options{VM: "g", Self: Machine{name, installation}, Run: s.runs, HasDisks: true, Saved: saved})
	t.Observe(s.record)
	return t
}

// write swaps the record for t, whose notes are on the disk by then.
func (s *site) write(t *Tracker, next Record, w Write) {
	t.Observe(s.record)
	t.NoteSaved(t.Report())
	next.Generation, next.Primary = s.record.Generation+1, t.Self.Name
	next.Reason = "why" + t.Stamp(next, w)
	s.record = next
	t.Observe(next)
}

func (s *site) claim(t *Tracker, w Write) {
	s.write(t, Record{}, w)
	t.BeginAlone()
}

func (s *site) protect(primary, secondary *Tracker) {
	meet(primary, secondary)
	s.write(primary, Record{Secondary: secondary.Self.Name}, Write{HasQEMU: true})
	meet(primary, secondary)
	secondary.Observe(s.record)
	secondary.Follow()
}

func meet(a, b *Tracker) {
	a.Hear(b.Self.Name, b.Report())
	b.Hear(a.Self.Name, a.Report())
}

func newProtected() (s *site, a, b *Tracker) {
	s = new(site)
	a, b = s.start("a", "A", History{}), s.start("b", "B", History{})
	s.claim(a, Write{})
	s.protect(a, b)
	return s, a, b
}

// TestNotesLostInPowerCut: however many notes a host could not save, its own record lets it start.
func TestNotesLostInPowerCut(t *testing.T) {
	s, a, b := newProtected()
	saved := b.Report()
	b.NoteSaved(saved)
	for range 3 * maxTail {
		b.Leave()
		next := Record{Generation: s.record.Generation + 1, Primary: "b"}
		next.Reason = b.Stamp(next, Write{HasQEMU: true})
		s.record = next
		b.Observe(next)
		b.BeginAlone()
	}
	b = s.start("b", "B", saved.History)
	if why := b.ObjectToStart(); why != "" {
		t.Fatal(why)
	}
	s.claim(b, Write{})
	if meet(a, b); b.CheckTarget("a") != "" {
		t.Error(b.CheckTarget("a"))
	}
}

// TestLostHistory: the only current host names the cause and the way out, so nobody forces the
// other one.
func TestLostHistory(t *testing.T) {
	s, a, _ := newProtected()
	a.NoteSaved(a.Report())
	s.claim(a, Write{HasQEMU: true})
	if why := s.start("a", "A", History{}).ObjectToStart(); !strings.Contains(why, "no history") || !strings.Contains(why, "--force") {
		t.Errorf("the objection is %q", why)
	}
}

// TestLongAbsence: a third host is not taken for parted because the others have had many epochs.
func TestLongAbsence(t *testing.T) {
	s, a, b := newProtected()
	c := s.start("c", "C", History{})
	for range maxEpochs {
		s.claim(a, Write{HasQEMU: true})
		s.protect(a, c)
	}
	s.claim(c, Write{HasQEMU: true})
	meet(b, c)
	if why := c.CheckTarget("b") + b.CheckSource("c"); why != "" || c.Report().Check() != nil {
		t.Errorf("%s %v", why, c.Report().Check())
	}
}

// TestForceDropsOnlyTheRecord: a forced start gives up what the record knows, and nothing else.
func TestForceDropsOnlyTheRecord(t *testing.T) {
	for _, restored := range []bool{false, true} {
		s, a, b := newProtected()
		before := s.record
		s.claim(b, Write{HasQEMU: true})
		if restored {
			s.record = before
		}
		s.claim(a, Write{Overrules: true})
		if meet(a, b); (a.CheckTarget("b") != "") != restored || (b.CheckSource("a") != "") != restored {
			t.Errorf("witness restored %t: %q, %q", restored, a.CheckTarget("b"), b.CheckSource("a"))
		}
	}
}

// TestDoubtReachesThirdHost: the former secondary keeps its images, whoever copies over them.
func TestDoubtReachesThirdHost(t *testing.T) {
	s, a, b := newProtected()
	a, c := s.start("a", "A", a.Report().History), s.start("c", "C", History{})
	s.claim(a, Write{})
	a.Doubt()
	s.protect(a, c)
	s.claim(c, Write{HasQEMU: true})
	meet(c, a)
	if keepsImage(a, c) || !keepsImage(b, c) {
		t.Errorf("b keeps its images: %t, a: %t", keepsImage(b, c), keepsImage(a, c))
	}
}

// keepsImage reports whether a copy from source would keep the image of target. Each image is as
// its host's newest epoch left it.
func keepsImage(target, source *Tracker) bool {
	for _, t := range []*Tracker{target, source} {
		t.NoteImages(&Images{List: []Image{{Epoch: t.Report().Head()}}})
	}
	return Judge(target.own(), source.own(), false).Unproven != nil
}

// TestRecordWithoutMark: hosts whose stored data has no history start the VM, and protect it again
// without keeping an image.
func TestRecordWithoutMark(t *testing.T) {
	s := &site{record: Record{Generation: 9, Primary: "a", Secondary: "b", Reason: "protected by b"}}
	a, b := s.start("a", "A", History{}), s.start("b", "B", History{})
	if why := a.ObjectToStart() + b.ObjectToStart(); why != "" {
		t.Fatal(why)
	}
	s.claim(a, Write{})
	if meet(a, b); a.CheckTarget("b")+b.CheckSource("a") != "" || keepsImage(b, a) {
		t.Errorf("%q, %q, b keeps its image: %t", a.CheckTarget("b"), b.CheckSource("a"), keepsImage(b, a))
	}
}

// TestUnheardSecondarySetsNoFloor: a floor would make the epochs of any other host count as
// ancestors.
func TestUnheardSecondarySetsNoFloor(t *testing.T) {
	s, a, _ := newProtected()
	a = s.start("a", "A", a.Report().History)
	s.write(a, Record{Secondary: "b"}, Write{HasQEMU: true})
	if h := a.Report(); h.Floor != 0 || h.findHolder("b") != (Holder{Machine{"b", "B"}, h.Head()}) || h.Replaced != nil {
		t.Errorf("the history is %+v", h.History)
	}
}

// TestNamesakeVM: the record and the disks of another VM with the same name are not this VM's, also
// if the stored record has no mark.
func TestNamesakeVM(t *testing.T) {
	s := new(site)
	former := s.start("a", "A", History{})
	former.NoteVM(&vmid.VMIdentity{ID: "former"})
	s.claim(former, Write{})

	now := s.start("a", "A2", History{})
	now.HasDisks = false
	if now.NoteVM(&vmid.VMIdentity{ID: "now"}); !strings.Contains(now.ObjectToStart(), "another VM") {
		t.Errorf("the other VM's record: %q", now.ObjectToStart())
	}
	s.record = Record{Generation: 9, Primary: "b", Reason: "without a mark"}
	b := s.start("b", "B", History{})
	b.NoteVM(&vmid.VMIdentity{ID: "now"})
	s.claim(b, Write{})
	if meet(b, former); b.CheckTarget("a") == "" {
		t.Error("the other VM's disks would be overwritten")
	}
}

// TestStoredMark: this text is in witnesses. Some of them have it in later records too.
func TestStoredMark(t *testing.T) {
	r := Record{Generation: 4, Primary: "a", Ended: true, Reason: `ended #identity{"generation":4,"run":7,"epochs":["3.x"],` +
		`"hosts":[{"name":"b","id":"B","epoch":"3.x"}],"replaced":[{"name":"b","id":"OLD"}],"later":1}`}
	b, old := (&site{record: r}).start("b", "B", History{Epochs: []Epoch{"3.x"}}), (&site{record: r}).start("b", "OLD", History{})
	if !b.HasLastState() || b.IsReplaced() || !old.IsReplaced() || StripMark(r.Reason) != "ended" {
		t.Errorf("last state %t, replaced %t and %t, reason %q", b.HasLastState(), b.IsReplaced(), old.IsReplaced(), StripMark(r.Reason))
	}
	if r.Generation++; parseMark(r) != nil {
		t.Error("the mark of another generation counts")
	}
}

// FuzzMark: no reason makes a tracker write a mark or a report that another one refuses.
func FuzzMark(f *testing.F) {
	s, _, _ := newProtected()
	f.Add(s.record.Reason, false)
	f.Add(` #identity{"generation":2,"run":1,"epochs":["","18446744073709551615.x"],"hosts":[{}]}`, true)
	f.Fuzz(func(t *testing.T, reason string, overrules bool) {
		s := &site{record: Record{Generation: 2, Primary: "a", Secondary: "b", Reason: reason}, runs: 100}
		b := s.start("b", "B", History{})
		_ = b.ObjectToStart() + b.ExplainParted()
		s.claim(b, Write{Overrules: overrules})
		if err := b.Report().Check(); err != nil || parseMark(s.record) == nil {
			t.Errorf("%v: %s", err, s.record.Reason)
		}
	})
}

// TestTakeoverWithoutTheLastReport: the secondary reads the record that names it, and never hears
// of the epoch that began with it. The primary's earlier report is then no other history.
func TestTakeoverWithoutTheLastReport(t *testing.T) {
	s, a, b := newProtected()
	s.claim(a, Write{HasQEMU: true})
	meet(a, b)
	s.write(a, Record{Secondary: "b"}, Write{HasQEMU: true})
	s.claim(b, Write{HasQEMU: true})
	if why := b.ExplainParted(); why != "" {
		t.Error(why)
	}
}
