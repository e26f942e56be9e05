package site

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/internal/test/must"
	"colod/internal/util/statefile"
)

// TestOperatorNamesNoFile: a client of the API gets no file of the host into a VM, also through a
// link.
func TestOperatorNamesNoFile(t *testing.T) {
	h := newSite(t).a
	private, link := filepath.Join(t.TempDir(), "private"), filepath.Join(h.dir, "images", "tools.iso")
	must.OK(t, os.MkdirAll(filepath.Dir(link), 0o700))
	must.OK(t, os.Symlink(private, link))
	for _, set := range [][2]string{{"cdroms", private}, {"cdroms", link}, {"vm.agent", private}} {
		host, own := h.Look()
		c := BeginChange(own.Description, Entry{Revision: 99})
		_, err := host.Apply(c, &api.SiteChange{Pair: "g", Set: map[string]string{set[0]: set[1]}}, false)
		must.OK(t, err)
		if why := host.Resolve(c.Description).Problems["g"]; why == nil || !strings.Contains(why.Error(), "accept.") {
			t.Errorf("%s: %v", set, why)
		}
	}
}

// TestUpgradeKeepsSettings: what an unguarded state has stays, and nothing else gets in with
// it.
func TestUpgradeKeepsSettings(t *testing.T) {
	h := newSite(t).a
	upgrade := func(args string) *View {
		old := h.state
		old.Description = Merge(old.Description, Description{
			"set/g/cdroms": {Value: `["/data/tools.iso"]`, Revision: 50}, "set/g/vm.args": {Value: args, Revision: old.Description.Revision() + 1},
		})
		packed, err := pack(map[string]any{"keys": old.Keys, "description": old.Description, "sources": old.Sources})
		must.OK(t, err)
		must.OK(t, statefile.Write(StateFile(h.file), stateKind, packed))
		h.boot()
		return h.view()
	}
	if v := upgrade(`["-device","usb-host"]`); len(v.Problems) > 0 || !slices.Equal(v.Config.Pairs[0].CDROMs, []string{"/data/tools.iso"}) {
		t.Errorf("after the upgrade: %v, %+v", v.Problems, v.Config.Pairs[0])
	}
	h.Learn(Shared{Description: Description{"set/g/mode": {Value: "epoch", Revision: 60}}})
	if h.boot(); len(h.view().Problems) > 0 {
		t.Errorf("after a restart: %v", h.view().Problems)
	}
	h.Learn(Shared{Description: Description{pending + "/g/cdroms": {Value: `["/data/other"]`, Revision: 70}}})
	if h.boot(); h.view().Problems["g"] == nil {
		t.Error("a later setting is taken at the next restart")
	}
	if v := upgrade(`["-plugin","/tmp/x"]`); len(v.Config.Pairs[0].VM.Args) > 0 {
		t.Error("a value that was never accepted is taken")
	}
}
