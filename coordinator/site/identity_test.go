package site

import (
	"strings"
	"testing"

	"colod/internal/test/must"
)

func (h *testHost) change(do func(*Change) error) {
	h.t.Helper()
	must.OK(h.t, h.commit(Edit{Do: func(_ *Host, c *Change) error { return do(c) }}))
}

// TestIdentityLasts: nothing that happens to hosts or the witness changes a VM's ID.
func TestIdentityLasts(t *testing.T) {
	for name, event := range map[string]func(*testSite){
		"both hosts restart":       func(s *testSite) { s.a.boot(); s.b.boot() },
		"the witness is empty":     func(s *testSite) { s.w.data = nil },
		"the MAC address changes":  func(s *testSite) { must.OK(t, s.do("a set mac=52:54:00:00:00:09")) },
		"one host drops the entry": func(s *testSite) { s.a.text = "pairs: []\n"; s.a.boot() },
		"each host is replaced, and starts alone": func(s *testSite) {
			for _, h := range []**testHost{&s.a, &s.b} {
				*h = s.newHost(t, (*h).name, entry)
				must.OK(t, (*h).commit(Edit{}))
				s.settle()
			}
		},
		"a host and the witness are replaced": func(s *testSite) {
			s.w.data, s.a = nil, s.newHost(t, "a", entry)
			must.OK(t, s.a.commit(Edit{}))
		},
	} {
		s := newSite(t)
		before := s.a.Identity("g")
		event(s)
		s.settle()
		for _, h := range []*testHost{s.a, s.b} {
			if now := h.Identity("g"); now.String() == "" || now.ID != before.ID || !now.IsSameInstance(before) || !now.Since.IsZero() {
				t.Errorf("%s: host %s has %+v, before it was %+v", name, h.name, now, before)
			}
		}
	}
}

// TestIdentityBeforeHostsMeet: a backup that either host has made alone stays the VM's.
func TestIdentityBeforeHostsMeet(t *testing.T) {
	s := &testSite{w: &fakeWitness{}}
	s.a, s.b = s.newHost(t, "a", entry), s.newHost(t, "b", entry)
	must.OK(t, s.a.commit(Edit{}))
	must.OK(t, s.b.commit(Edit{}))
	a, b := s.a.Identity("g"), s.b.Identity("g")
	s.settle()
	if now := s.b.Identity("g"); now.ID != a.ID || !now.IsSameInstance(a) || !now.IsSameInstance(b) {
		t.Errorf("%+v and %+v have become %+v", a, b, now)
	}
}

// TestNamesakes: a VM with the same entry is another one at another site, or after a deletion. A
// host that was off does not bring the old identity back.
func TestNamesakes(t *testing.T) {
	if newSite(t).a.Identity("g").IsSameVM(newSite(t).a.Identity("g")) {
		t.Error("two sites have one VM")
	}
	for name, remake := range map[string]func(*testSite){
		"started again": func(s *testSite) { s.a.change(func(c *Change) error { c.RenewIdentity("g"); return nil }) },
		"removed": func(s *testSite) {
			s.a.change(func(c *Change) error { return c.Remove("g", false, nil) })
			if left := s.a.Identity("g"); left != nil {
				t.Errorf("a removed VM has the identity %+v", left)
			}
			s.a.change(func(c *Change) error { c.LiftRemoval("a", "g"); return nil })
		},
		"taken out of both files": func(s *testSite) {
			for _, text := range []string{"pairs: []\n", entry} {
				for _, h := range []*testHost{s.a, s.b} {
					h.text = text
					h.boot()
					must.OK(t, h.commit(Edit{}))
				}
			}
		},
	} {
		s := newSite(t)
		before := s.b.Identity("g")
		remake(s)
		s.settle()
		if now := s.b.Identity("g"); now == nil || now.IsSameVM(before) || now.Since.IsZero() || now.ID != s.a.Identity("g").ID {
			t.Errorf("%s: %+v follows %+v", name, now, before)
		}
	}
}

// TestInheritIdentity: a restored VM has the ID of its backup, and can be told from the original.
func TestInheritIdentity(t *testing.T) {
	lost, s := newSite(t).a.Identity("g"), newSite(t)
	fresh := s.a.Identity("g")
	s.a.change(func(c *Change) error { return c.InheritIdentity("g", lost.ID) })
	s.settle()
	if now := s.b.Identity("g"); now.ID != lost.ID || now.IsSameInstance(lost) || !now.IsSameInstance(fresh) || now.Restored.IsZero() {
		t.Errorf("%+v, restored from %+v", now, lost)
	}
	for _, bad := range [][2]string{{"g", "a b"}, {"g", strings.Repeat("a", 65)}, {"h", lost.ID}} {
		if s.a.commit(Edit{Do: func(_ *Host, c *Change) error { return c.InheritIdentity(bad[0], bad[1]) }}) == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}
