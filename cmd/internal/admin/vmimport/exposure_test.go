package vmimport

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
)

func TestExposedVMIsRefused(t *testing.T) {
	dir := makeReaderDir(t)
	const model = "<model type='virtio'/>"
	for e, want := range map[edit]string{
		{"xml", model, model}:                                                          "",
		{"xml", model, "<link state='up'/>"}:                                           "",
		{"xml", model, "<filterref filter='only-port-443'/>"}:                          "only-port-443",
		{"xml", model, "<link state='down'/>"}:                                         "is pulled",
		{"conf", "link_down=1", "link_down=0"}:                                         "",
		{"conf", "link_down=1", "link_down=on"}:                                        "is pulled",
		addVMX(`ethernet0.startConnected = "TRUE"`):                                    "",
		addVMX(`ethernet0.startConnected = "FALSE"`):                                   "is pulled",
		addOVF(cardItem, "<rasd:AutomaticAllocation>false</rasd:AutomaticAllocation>"): "is pulled",
	} {
		m, err := e.read(t, dir)
		must.OK(t, err)
		if err := (&Options{Bridge: "br0"}).rejectExposure(m); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v, want %q", e, err, want)
		}
		must.OK(t, (&Options{Bridge: "br0", AllowExposure: true}).rejectExposure(m))
	}
}

// TestPrivateCardNeedsABridge: only the user may put a card of a private network on a bridge.
func TestPrivateCardNeedsABridge(t *testing.T) {
	const domain = `<domain type='kvm'><name>g</name><memory unit='MiB'>64</memory><os><type>hvm</type></os><devices>
		<disk type='file' device='disk'><source file='/g.img'/><target dev='vda'/></disk>%s</devices></domain>`
	libvirt := func(card string) *Machine {
		m, err := FromDomain(fmt.Appendf(nil, domain, card))
		must.OK(t, err)
		return m
	}
	proxmox := func(card string) *Machine {
		m, err := FromProxmox([]byte("memory: 64\nvirtio0: /g.img\nnet0: "+card+"\n"), nil, "100")
		must.OK(t, err)
		return m
	}
	appliance := func(networks ...string) *Machine {
		m := &Machine{foreign: true}
		for _, name := range networks {
			m.plug("", name)
		}
		return m
	}
	for i, c := range []struct {
		m         *Machine
		isRefused bool
	}{
		{libvirt("<interface type='bridge'><source bridge='br0'/></interface>"), false},
		{libvirt("<interface type='network'><source network='default'/></interface>"), true},
		{libvirt("<interface type='user'/>"), true},
		{proxmox("virtio,bridge=vmbr0"), false}, {proxmox("virtio"), true},
		{appliance("VM Network"), false}, {appliance("WAN", "LAN"), true},
		{ForImage("g", "/g.img", ""), false},
	} {
		err := (&Options{AllowExposure: true}).rejectExposure(c.m)
		if (err != nil) != c.isRefused || c.isRefused && !strings.Contains(err.Error(), "--bridge") {
			t.Errorf("case %d: %v", i, err)
		}
		must.OK(t, (&Options{Bridge: "br0"}).rejectExposure(c.m))
	}
	for _, network := range []string{"NAT", "hostonly"} {
		if err := new(Options).rejectExposure(appliance(network)); err == nil || !strings.Contains(err.Error(), "leaves the private network") {
			t.Errorf("%s: %v", network, err)
		}
	}
}

func TestProxmoxFirewall(t *testing.T) {
	const on, off = "[OPTIONS]\n\nenable: 1 # since May\n\n[RULES]\nIN ACCEPT -p tcp -dport 443\n", "[OPTIONS]\nenable: 0\n"
	for _, c := range []struct {
		name, card, id, file, text string
		isExposed                  bool
	}{
		{"enabled", "firewall=1", "100", "100.fw", on, true},
		{"disabled", "firewall=1", "100", "100.fw", off, false},
		{"only rules", "firewall=1", "100", "100.fw", "[RULES]\nIN DROP\n", false},
		{"not for this card", "firewall=0", "100", "100.fw", on, false},
		{"for another VM", "firewall=1", "100", "101.fw", on, false},
		{"unknown number", "firewall=1", "", "101.fw", on, true},
		{"unknown number, and only the hosts have one", "firewall=1", "", "cluster.fw", on, false},
		{"on another host", "firewall=1", "100", "", "", true},
	} {
		dir := filepath.Join(t.TempDir(), "pve")
		if c.file != "" {
			must.OK(t, os.MkdirAll(dir+"/firewall", 0o700))
			must.OK(t, os.WriteFile(dir+"/firewall/"+c.file, []byte(c.text), 0o600))
		}
		m, err := FromProxmox([]byte("name: a\nscsi0: /d/a.raw\nnet0: virtio,bridge=vmbr0,"+c.card), nil, c.id)
		must.OK(t, err)
		if m.readFirewall(dir, c.id); (len(m.exposures) > 0) != c.isExposed {
			t.Errorf("%s: %q", c.name, m.exposures)
		}
	}
	for text, isExposed := range map[string]bool{on: true, off: false} {
		path := filepath.Join(t.TempDir(), "backup.vma")
		config := "name: a\nscsi0: store:vm-100-disk-0\nnet0: virtio,bridge=vmbr0,firewall=1\n"
		must.OK(t, os.WriteFile(path, writeVMAWithFirewall(config, text, []string{"drive-scsi0"}, make([]byte, vmaCluster)), 0o600))
		m, err := fromBackup(t.Context(), path)
		must.OK(t, err)
		if (len(m.exposures) > 0) != isExposed {
			t.Errorf("a backup with %q: %q", text, m.exposures)
		}
	}
}
