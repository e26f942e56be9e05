package site

import (
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/internal/test/must"
)

// Neither a setting nor a file puts a newer key into the kinds set, next and file.
func TestNewerKeysStayInTheirKinds(t *testing.T) {
	s := newSite(t)
	s.a.text += "    start: {delay: 1m}\n"
	must.OK(t, s.a.commit(Edit{File: s.a.readFile(), Share: true}))
	must.OK(t, s.b.set(api.SiteChange{Pair: "g", Set: map[string]string{"start.order": "3", "mode": "epoch"}}))
	must.OK(t, s.a.commit(Edit{}))
	for _, h := range []*testHost{s.a, s.b} {
		if p := h.view().Config.Pairs[0]; p.Start.Order != 3 || p.Start.Delay.D().Minutes() != 1 || p.Mode != "epoch" {
			t.Errorf("host %s has %+v in mode %s", h.name, p.Start, p.Mode)
		}
	}
	for path, e := range s.a.Description() {
		if !strings.HasPrefix(path, "newer-") && (strings.Contains(path, "start.") || strings.Contains(e.Value, `"start"`)) {
			t.Errorf("%s has %s", path, e.Value)
		}
	}
	must.OK(t, s.b.set(api.SiteChange{Pair: "g", Unset: []string{"start.order"}}))
	if settings := s.b.Description().ListSettings(); len(settings) != 2 {
		t.Errorf("after --unset: %+v", settings)
	}
}
