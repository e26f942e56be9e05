package coordinator

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestImagesOfOtherVMsStay: what another VM needs in any way survives vm delete --disks, on both
// hosts, although one was off and that VM is only in the files.
func TestImagesOfOtherVMsStay(t *testing.T) {
	need.Programs(t, "qemu-img")
	t.Parallel()
	p := newProtectedPair(t)
	a := p.hosts["a"]
	_, err := a.client.Do(t.Context(), "g", pair.OpDelete, api.OpRequest{})
	must.OK(t, err)
	want := map[string]string{
		"base.raw": "backing file", "base.raw.snapshots/disk.qcow2": "VM web uses", "base.raw.snapshots/cd.raw": "VM web uses",
		"base.raw.snapshots/kernel.raw": "VM web uses", "own.raw.undamaged": "set aside", "own.raw.former": "kept image",
	}
	gone := []string{"own.raw", "own.raw.snapshots", "base.raw.snapshots/other.qcow2"}
	for _, host := range []string{"a", "b"} {
		p.reload(host, `    disks: [{path: "{dir}/base.raw", format: raw, size: 1M}, {path: "{dir}/own.raw", format: raw, size: 1M}, {path: "{dir}/open.raw", format: raw, size: 1M}]`+"\n")
		dir := filepath.Join(p.Dir, host)
		for name := range strings.FieldsSeq("base.raw own.raw open.raw own.raw.undamaged own.raw.former own.raw.snapshots/x.qcow2 " +
			"base.raw.snapshots/disk.qcow2 base.raw.snapshots/cd.raw base.raw.snapshots/kernel.raw base.raw.snapshots/other.qcow2") {
			must.OK(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
			must.OK(t, os.WriteFile(filepath.Join(dir, name), make([]byte, 1024), 0o600))
		}
		must.OK(t, os.Symlink("base.raw.snapshots/cd.raw", dir+"/link.iso"))
		for _, layer := range [][]string{{"raw", "base.raw", "middle.qcow2"}, {"qcow2", "middle.qcow2", "web.qcow2"}} {
			out, err := exec.Command("qemu-img", "create", "-q", "-f", "qcow2", "-F", layer[0], "-b", layer[1], filepath.Join(dir, layer[2])).CombinedOutput()
			if err != nil {
				t.Fatal(err, string(out))
			}
		}
	}
	p.hosts["b"].stop(t)
	p.EntryYAML += fmt.Sprintf(`  - name: web
    nodes: [{name: a, address: "%s"}, {name: b, address: "%s"}]
    network: {bridge: br0, tap: web0, mac: "52:54:00:00:00:77"}
    vm: {memory: 64M, kernel: "{dir}/base.raw.snapshots/kernel.raw"}
    cdroms: ["{dir}/link.iso"]
    disks: [{path: "{dir}/web.qcow2", size: 1M}, {path: "{dir}/base.raw.snapshots/disk.qcow2", size: 1M}]
`, a.cfg.Listen, p.hosts["b"].cfg.Listen)
	p.Config("a") // and no reload
	open, err := os.Open(filepath.Join(p.Dir, "a", "open.raw"))
	must.OK(t, err)
	defer open.Close()
	// as on a backing file
	must.OK(t, unix.FcntlFlock(open.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: 201, Len: 1}))

	answer, err := a.client.ChangeSite(t.Context(), api.SiteChange{Pair: "g", Remove: true, Images: true})
	must.OK(t, err)
	if why := answer.Hosts[0].Kept[open.Name()]; !strings.Contains(why, "another program") {
		t.Errorf("an image that is open stays because %q", why)
	}
	for name, want := range want {
		if why := answer.Hosts[0].Kept[filepath.Join(p.Dir, "a", name)]; !strings.Contains(why, want) {
			t.Errorf("%s stays because %q, want %q", name, why, want)
		}
	}
	p.start("b")
	for _, host := range []string{"a", "b"} {
		must.Come(t, "the deletion on "+host, func() bool {
			return !slices.ContainsFunc(gone, func(name string) bool {
				_, err := os.Stat(filepath.Join(p.Dir, host, name))
				return err == nil
			})
		})
		for name := range want {
			if _, err := os.Stat(filepath.Join(p.Dir, host, name)); err != nil {
				t.Error(err)
			}
		}
	}
}

// TestEachHostNamesItsImages: without --disks the images stay, and their paths differ between the
// hosts.
func TestEachHostNamesItsImages(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	_, err := p.do("a", pair.OpDelete)
	must.OK(t, err)
	for _, host := range []string{"a", "b"} {
		p.reload(host, `    disks: [{path: "{dir}/own.raw", format: raw, size: 1M}, {path: "{dir}/absent.raw", format: raw, size: 1M}]`+"\n")
		must.OK(t, os.WriteFile(filepath.Join(p.Dir, host, "own.raw"), make([]byte, 1024), 0o600))
	}
	answer, err := p.hosts["a"].client.ChangeSite(t.Context(), api.SiteChange{Pair: "g", Remove: true})
	must.OK(t, err)
	for i, host := range []string{"a", "b"} {
		path := filepath.Join(p.Dir, host, "own.raw")
		if _, err := os.Stat(path); err != nil || len(answer.Hosts[i].Kept) != 1 || answer.Hosts[i].Kept[path] == "" {
			t.Errorf("host %s keeps %v: %v", host, answer.Hosts[i].Kept, err)
		}
	}
}
