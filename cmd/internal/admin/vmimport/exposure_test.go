package vmimport

import (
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
		if err := new(Options).rejectExposure(m); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v, want %q", e, err, want)
		}
		must.OK(t, (&Options{AllowExposure: true}).rejectExposure(m))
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
