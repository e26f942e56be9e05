package site

import (
	"encoding/json"
	"errors"
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"colod/coordinator/witness"
	"colod/internal/test/must"
)

// These tests pin the rules of the description, one by one.

// putNote is an edit that writes one entry, which no other rule touches.
func putNote(name string) Edit {
	return Edit{Do: func(_ *Host, c *Change) error { c.put("note", "", name, "x"); return nil }}
}

func (h *testHost) hasNote(name string) bool {
	_, own := h.Look()
	_, is := own.Description.get("note", "", name)
	return is
}

func TestLostSwapIsMadeAgain(t *testing.T) {
	s := newSite(t)
	s.w.beforeSwap = func() { must.OK(t, s.b.commit(putNote("b"))) }
	must.OK(t, s.a.commit(putNote("a")))
	if must.OK(t, s.b.commit(Edit{})); !s.b.hasNote("a") || !s.a.hasNote("b") {
		t.Error("a confirmed change is not in the witness")
	}
}

func TestUnconfirmedChangeStaysUnseen(t *testing.T) {
	s := newSite(t)
	s.w.loseAnswer = true
	if err := s.a.commit(putNote("a")); !witness.Unknown(err) || s.a.hasNote("a") {
		t.Errorf("%v; the host would pass the change on: %v", err, s.a.hasNote("a"))
	}
}

func TestCopyIsUsedOnlyFromTheDisk(t *testing.T) {
	s := newSite(t)
	must.OK(t, s.a.commit(putNote("first")))
	if s.a.boot(); !s.a.hasNote("first") {
		t.Error("a restart loses a confirmed change")
	}
	path := StateFile(s.a.readFile())
	must.OK(t, errors.Join(os.Remove(path), os.Mkdir(path, 0o700))) // it cannot be replaced
	if err := s.a.commit(putNote("second")); err == nil || s.a.hasNote("second") {
		t.Errorf("%v; the host uses the change: %v", err, s.a.hasNote("second"))
	}
}

// A daemon that dies after its very first swap learns its change from the witness.
func TestKeyIsSavedBeforeItSeals(t *testing.T) {
	s := &testSite{w: &fakeWitness{loseAnswer: true}}
	a := s.newHost(t, "a", entry)
	if a.commit(putNote("a")) == nil {
		t.Fatal("the answer was not lost")
	}
	a.boot()
	if must.OK(t, a.commit(Edit{})); !a.hasNote("a") {
		t.Error("the host cannot open what it has sealed")
	}
}

func TestImagesAreDeletedOncePerRemoval(t *testing.T) {
	a := newSite(t).a
	isDue := func(r Removal) bool { due, _ := a.BeginCleaning("g", r); return due }
	first := Removal{Images: true, Revision: 5}
	due, done := a.BeginCleaning("g", first)
	must.OK(t, done())
	if a.boot(); !due || isDue(first) || !isDue(Removal{Images: true, Revision: 6}) || isDue(Removal{Revision: 6}) {
		t.Errorf("due at first: %v, and after a restart: %v", due, isDue(first))
	}

	for revision, settled := range map[uint64]bool{5: false, 6: true} {
		c := BeginChange(Description{joinPath(removed, "a", "g"): {Value: `{"images":true}`, Revision: 6}}, Entry{Revision: 7})
		if c.MarkCleaned("a", "g", Removal{Revision: revision}); c.awaitsCleaning("a", "g") == settled {
			t.Errorf("the deletion for revision %d settles that of 6: %v", revision, !settled)
		}
	}
}

func TestNewerEntryWinsEachMerge(t *testing.T) {
	old := Description{joinPath(active, "g", "mode"): {Value: "epoch", Revision: 1}}
	c := BeginChange(old, Entry{Revision: 2})
	c.drop(active, "g", "mode")
	for _, merged := range []Description{Merge(old, c.Description), Merge(c.Description, old)} {
		if _, is := merged.get(active, "g", "mode"); is {
			t.Error("a host that was off brings a dropped setting back")
		}
	}
}

func TestRevisionFollowsKnowledgeAndTime(t *testing.T) {
	now := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	known := makeRevision(1000, now)
	if makeRevision(known, now.Add(-time.Hour)) <= known {
		t.Error("a host whose clock is behind loses its change")
	}
	if makeRevision(0, now.Add(time.Second)) <= known {
		t.Error("the number of changes decides between two histories")
	}
}

func TestEnvelopeOpensOnlyWithItsKey(t *testing.T) {
	ours, theirs := makeKey(time.Now()), makeKey(time.Now())
	d := Description{joinPath(active, "g", "mode"): {Value: "epoch", Revision: 1}}
	data, err := sealEnvelope(d, theirs, envelope{})
	must.OK(t, err)
	foreign, rest := openEnvelope(data, ours)
	data, err = sealEnvelope(Description{}, ours, rest)
	must.OK(t, err)
	if kept, _ := openEnvelope(data, theirs); len(foreign) > 0 || !Equal(kept, d) {
		t.Errorf("of another group's description, %v is read and %v is kept", foreign, kept)
	}

	packed, err := pack(d)
	must.OK(t, err)
	data, err = json.Marshal(envelope{Sealed: map[string][]byte{slices.Collect(maps.Keys(ours))[0]: packed}})
	must.OK(t, err)
	if forged, _ := openEnvelope(data, ours); len(forged) > 0 {
		t.Errorf("the witness has set %v", forged)
	}
}

func TestUndoLeavesOwnValuesToTheFile(t *testing.T) {
	h, own := newSite(t).a.Look()
	c := BeginChange(own.Description, Entry{Revision: own.Description.Revision() + 1})
	held := h.Undo(c, "g", map[string]string{"network.bridge": "br7", "vm.memory": "2G"})
	if !slices.Equal(held, []string{"network.bridge"}) || c.HasSetting("g", "network.bridge") || !c.HasSetting("g", "vm.memory") {
		t.Errorf("%q are held back, and the settings are %v", held, c.list(active, "g"))
	}
}

// A VM that is deleted and imported again gets the very entry that the other host's file has.
func TestEntryIsGivenAlsoIfItIsTheRemovedOne(t *testing.T) {
	s := newSite(t)
	s.settle()
	p := s.a.Description().readVM("b", "g")
	must.OK(t, s.a.commit(Edit{Do: func(_ *Host, c *Change) error {
		c.put(removed, "a", "g", "{}")
		c.put(removed, "b", "g", "{}")
		return nil
	}}))
	must.OK(t, s.a.commit(Edit{Do: func(_ *Host, c *Change) error { return c.Give("b", p) }}))
	if s.settle(); s.a.Description().HasOtherVM("a", p) {
		t.Error("the entry that host a has given counts as another VM")
	}
}

// colod config save has written the VM into the file, and it is deleted before the next reload.
func TestRemovalAwaitsAnEntryThatWasNotRead(t *testing.T) {
	for _, c := range []struct{ name, typo, newMAC string }{
		{"deleted", "", ""}, {"the file is wrong meanwhile", "no_such_key: 1\n", ""}, {"made again", "", "52:54:00:00:00:02"},
	} {
		s := &testSite{w: &fakeWitness{}}
		s.a, s.b = s.newHost(t, "a", entry), s.newHost(t, "b", "pairs: []\n")
		s.settle()
		s.b.text = entry
		p := &s.b.readFile().Pairs[0]
		give := Edit{Do: func(_ *Host, c *Change) error { return c.Give("b", p) }}
		must.OK(t, s.a.commit(give))
		s.settle()
		must.OK(t, os.WriteFile(s.b.readFile().File, append(s.b.formatFile(), c.typo...), 0o600))
		must.OK(t, s.a.commit(Edit{Do: func(_ *Host, c *Change) error { return c.Remove("g", false, nil) }}))
		if s.settle(); c.newMAC != "" {
			p.Network.MAC = c.newMAC
			must.OK(t, s.a.commit(give))
			s.settle()
		}
		must.OK(t, s.b.commit(Edit{File: s.b.readFile(), Share: true}))
		got := ""
		for _, p := range s.b.view().Config.Pairs {
			got += p.Network.MAC
		}
		if got != c.newMAC {
			t.Errorf("%s: after the reload, the VM has the MAC address %q, want %q", c.name, got, c.newMAC)
		}
	}
}
