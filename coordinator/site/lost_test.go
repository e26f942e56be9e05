package site

import (
	"os"
	"testing"

	"colod/internal/test/must"
)

// bootWithout starts a host whose files were emptied, and lets it reach the witness.
func (h *testHost) bootWithout(paths ...string) {
	for _, path := range paths {
		must.OK(h.t, os.WriteFile(path, nil, 0o600))
	}
	h.Keeper, _ = Open(h.readFile())
	must.OK(h.t, h.commit(Edit{}))
}

func TestLostCopyComesBackFromTheWitness(t *testing.T) {
	a := newSite(t).a
	must.OK(t, a.commit(putNote("a")))
	if a.bootWithout(StateFile(a.readFile())); a.IsLost() || !a.hasNote("a") {
		t.Errorf("lost: %v, and the entry is back: %v", a.IsLost(), a.hasNote("a"))
	}
}

func TestLostKeysAreRemembered(t *testing.T) {
	s := newSite(t)
	a, file := s.a, s.a.readFile()
	must.OK(t, a.commit(putNote("a")))
	for _, paths := range [][]string{{StateFile(file), makeKeysPath(file)}, nil, {StateFile(file)}} {
		if a.bootWithout(paths...); !a.IsLost() {
			t.Fatalf("without %v, the host trusts a description that lacks its settings", paths)
		}
	}
	meet(a, s.b)
	if must.OK(t, a.commit(Edit{})); a.IsLost() || !a.hasNote("a") {
		t.Errorf("with the other host's keys: lost: %v, and the entry is back: %v", a.IsLost(), a.hasNote("a"))
	}
}

func TestFullDiskLearnsSettings(t *testing.T) {
	s := newSite(t)
	must.OK(t, s.b.commit(putNote("b")))
	path := StateFile(s.a.readFile())
	must.OK(t, os.Remove(path))
	must.OK(t, os.Mkdir(path, 0o700)) // it cannot be replaced
	if err := s.a.commit(Edit{}); err != nil || !s.a.hasNote("b") {
		t.Fatalf("%v; the host has the other one's change: %v", err, s.a.hasNote("b"))
	}
	must.OK(t, os.Remove(path))
	must.OK(t, s.a.commit(Edit{}))
	if s.a.boot(); !s.a.hasNote("b") {
		t.Error("the change is not written when that is possible again")
	}
}
