package roster

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"colod/coordinator/config"
	"colod/coordinator/host/preflight"
	"colod/coordinator/site"
	"colod/coordinator/witness"
	"colod/internal/test/must"
)

func commit(t *testing.T, r *Roster, do func(h *site.Host, c *site.Change) error) {
	t.Helper()
	must.OK(t, r.commitSite(t.Context(), site.Edit{Do: do}))
}

// describeOther returns the entry of a VM h on the hosts of g, with this image.
func describeOther(t *testing.T, r *Roster, image string) *config.Pair {
	p := r.cfg.Pairs[0]
	p.Name, p.CDROMs, p.VM.QEMU = "h", nil, "qemu-system-x86_64"
	for key, value := range map[string]string{"network.tap": "vm9", "network.uplink": "vm9up", "network.mac": "52:54:00:00:00:09", "disks[0].path": image} {
		must.OK(t, p.SetValue(key, value))
	}
	return &p
}

func TestNewVMReplacesNoOtherEntry(t *testing.T) {
	r, s := openHost(t)
	p := describeOther(t, r, filepath.Join(s.Dir, "h.raw"))
	commit(t, r, func(h *site.Host, c *site.Change) error { return h.Serve(c, p, nil) })
	namesake := describeOther(t, r, filepath.Join(s.Dir, "h-2.raw"))
	if _, err := r.serveEntry(t.Context(), namesake, "root"); err == nil || !strings.Contains(err.Error(), "another VM h") {
		t.Errorf("a second VM of the name: %v", err)
	}
}

func TestOnlyAVMThatFailsToStartIsTakenBack(t *testing.T) {
	r, _ := openPrimary(t)
	c := site.BeginChange(nil, site.Entry{Host: "a", Revision: 1})
	h, _ := r.site.Look()
	p := r.cfg.Pairs[0]
	p.CDROMs = nil
	must.OK(t, h.Serve(c, &p, nil))
	record, err := r.readRecord(t.Context(), "g")
	if must.OK(t, err); r.failsToStart(c.Description, record, "g") {
		t.Error("a VM that runs is taken back")
	}
	d := r.takeOut("g")
	defer r.insert(d)
	if r.failsToStart(c.Description, record, "g") || !r.failsToStart(c.Description, witness.Record{}, "g") {
		t.Error("without a driver, only a VM that has never had a record is taken back")
	}
}

func TestMemberJoinsOverNoFile(t *testing.T) {
	hasBridge, checkBridge := site.HasBridge, preflight.CheckBridge
	site.HasBridge, preflight.CheckBridge = func(string) bool { return true }, func(string) error { return nil }
	defer func() { site.HasBridge, preflight.CheckBridge = hasBridge, checkBridge }()
	r, s := openHost(t)
	image := filepath.Join(s.Dir, "h.raw")
	must.OK(t, os.WriteFile(image, []byte("all that is left of a VM"), 0o600))
	_, err := r.arb.Swap(t.Context(), witness.Record{}, witness.Record{VM: "h", Generation: 1, Primary: "b"})
	must.OK(t, err)
	commit(t, r, func(_ *site.Host, c *site.Change) error {
		c.AddHost("a")
		return c.Give("b", describeOther(t, r, image))
	})
	for _, isVacant := range []bool{false, true} {
		r.joinVMs(t.Context())
		if slices.Contains(r.site.Description().ListHosts("h"), "a") != isVacant {
			t.Errorf("the place is vacant: %v; %+v", isVacant, r.listUnjoined())
		}
		os.Remove(image)
	}
}

// Host a has only the bridge brown, and the spare.bridge of b is brtheirs.
func TestMemberPutsNoVMOnAForeignNetwork(t *testing.T) {
	hasBridge := site.HasBridge
	site.HasBridge = func(name string) bool { return name == "brown" }
	defer func() { site.HasBridge = hasBridge }()
	r, s := openHost(t)
	h, _ := r.site.Look()
	h.File.Spare.Bridge = "brown"
	for bridge, want := range map[string]string{"brtheirs": "brown", "brdmz": "", "brown": ""} {
		p := describeOther(t, r, filepath.Join(s.Dir, "h.raw"))
		must.OK(t, p.SetValue("network.bridge", bridge))
		c := site.BeginChange(site.Description{"bridge/b/": {Value: "brtheirs"}}, site.Entry{Host: "b", Revision: 1})
		must.OK(t, c.Give("b", p))
		entry, _, err := h.Join(c.Description, "h", site.Joiner{Self: p.NodeOf("a"), Primary: "b"})
		if (err != nil) != (want == "") || err == nil && entry.Network.Bridge != want {
			t.Errorf("%s: %v, %+v", bridge, err, entry)
		}
	}
}

// The host has lost its state_dir, and the VM's bridge is not up yet.
func TestServedVMIsNotLeftOutSilently(t *testing.T) {
	r, s := openHost(t)
	h, own := r.site.Look()
	p := describeOther(t, r, filepath.Join(s.Dir, "h.raw"))
	must.OK(t, p.SetValue("network.bridge", "brmissing"))
	c := site.BeginChange(own.Description, site.Entry{Host: "a", Revision: 1})
	must.OK(t, h.Serve(c, p, nil))
	if h.Resolve(c.Description).Problems["h"] == nil {
		t.Error("the host does not say why it lacks the VM")
	}
}
