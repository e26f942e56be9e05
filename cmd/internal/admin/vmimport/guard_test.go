package vmimport

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// TestDomainChoosesNoFileOfTheHost: neither as a kernel, nor as an image that is copied.
func TestDomainChoosesNoFileOfTheHost(t *testing.T) {
	dir := t.TempDir()
	must.OK(t, os.WriteFile(filepath.Join(dir, "key"), []byte("secret"), 0o600))
	must.OK(t, os.Symlink("key", filepath.Join(dir, "link.iso")))
	o := &Options{Config: filepath.Join(dir, "none.yaml"), To: dir, Hosts: []string{"a=192.0.2.1", "b=192.0.2.2"}, Bridge: "br0", Check: true}
	for want, change := range map[string][2]string{
		`vm.initrd: "` + dir + `/key"`: {"<boot dev='hd'/>", "<kernel>/boot/vmlinuz</kernel><initrd>DIR/key</initrd>"},
		`link.iso" is no image`:        {"seed.iso", "link.iso"},
		`key" is no image`:             {"data.raw", "key"},
		`vm.args: "-uuid /x"`:          {"4dea22b3-1d52-d8f3-2516-782e98ab3fa0", "/x"},
	} {
		m, err := FromDomain([]byte(strings.ReplaceAll(strings.Replace(domain, change[0], change[1], 1), "DIR", dir)))
		must.OK(t, err)
		if _, err := o.MakeEntry(t.Context(), m); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
}

// TestEntryIsTried: the import says before the copy what this host could not run.
func TestEntryIsTried(t *testing.T) {
	dir := t.TempDir()
	o := &Options{Config: filepath.Join(dir, "colod.yaml")}
	must.OK(t, os.WriteFile(o.Config, []byte(strings.Replace(node, "pairs:", "state_dir: "+dir+"\nspare: {bridge: br0}\npairs: []", 1)), 0o600))
	m := ForImage("web", "/none", "raw")
	m.Disks[0].Path, m.Disks[0].Size = filepath.Join(dir, "web.qcow2"), 1<<20
	for memory, refused := range map[int64]bool{64 << 20: false, 60 << 40: true} {
		m.Memory = memory
		entry, err := m.Describe(place)
		must.OK(t, err)
		if notes := strings.Join(o.TryEntry(t.Context(), entry), "\n"); strings.Contains(notes, "like this: vm.memory") != refused {
			t.Errorf("%d bytes of memory: %q", memory, notes)
		}
	}
}
