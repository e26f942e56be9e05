package cli

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"colod/coordinator/witness"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/internal/util/statefile"
)

// writeExportedHost makes the files of host a, whose VM guest1 has one disk.
func writeExportedHost(t *testing.T) (dir string, store witness.Witness) {
	dir = t.TempDir()
	must.OK(t, os.WriteFile(dir+"/disk.raw", make([]byte, 1<<20), 0o600))
	text := strings.Replace(rightConfig, `{etcd: {endpoints: ["https://198.51.100.11:2379"]}}`, "{file: {shared: true, path: "+dir+"/records}}", 1)
	must.OK(t, os.WriteFile(dir+"/colod.yaml", fmt.Appendf(nil, "%s    disks: [{path: %s/disk.raw, format: raw, size: 1M}]\nstate_dir: %[2]s\n", text, dir), 0o600))
	records, err := witness.OpenFile(dir + "/records")
	must.OK(t, err)
	must.OK(t, records.Keep(witness.Kept(dir+"/arbiter.id")))
	return dir, records
}

// TestExportAsksWitness has host a, which was off while the VM continued on host b.
func TestExportAsksWitness(t *testing.T) {
	need.QEMU(t)
	dir, store := writeExportedHost(t)
	var last witness.Record
	var err error
	for _, c := range []struct {
		ranOn, flag, says string
		exit              int
	}{
		{"b", "--yes", "names host b", exitFailed},
		{"b", "--force", "names host b", exitOK},
		{"a", "--yes", "colod delete", exitOK},
	} {
		last, err = store.Swap(t.Context(), last, witness.Record{VM: "guest1", Generation: last.Generation + 1, Primary: c.ranOn, Ended: true})
		must.OK(t, err)
		var said bytes.Buffer
		to := t.TempDir()
		exit := execute(t.Context(), "", []string{"export", "guest1", c.flag, "--config", dir + "/colod.yaml", "--to", to}, &said, &said)
		written, _ := os.ReadDir(to)
		advisesDelete := strings.Contains(said.String(), "colod delete")
		if exit != c.exit || !strings.Contains(said.String(), c.says) || (len(written) > 0) != (exit == exitOK) || advisesDelete != (c.ranOn == "a") {
			t.Errorf("%v: exit status %d, wrote %v, said %s", c, exit, written, &said)
		}
	}
}

// TestInventoryWithoutADaemon has a host with a kept image, and then also with an image that differs
// from the other host's.
func TestInventoryWithoutADaemon(t *testing.T) {
	need.QEMU(t)
	dir, store := writeExportedHost(t)
	_, err := store.Swap(t.Context(), witness.Record{}, witness.Record{VM: "guest1", Generation: 1, Primary: "a", Ended: true})
	must.OK(t, err)
	expect := func(exit int, says string, args ...string) {
		t.Helper()
		var said bytes.Buffer
		if got := execute(t.Context(), "", append(args, "--config", dir+"/colod.yaml"), &said, &said); got != exit || !strings.Contains(said.String(), says) {
			t.Errorf("%v: exit status %d, said %s", args, got, &said)
		}
	}
	expect(exitOK, "[]", "disk", "list", "--here", "--json")

	info, err := os.Stat(dir + "/disk.raw")
	must.OK(t, err)
	stat := info.Sys().(*syscall.Stat_t)
	record := map[string]any{"path": dir + "/disk.raw", "device": stat.Dev, "inode": stat.Ino}
	must.OK(t, errors.Join(os.MkdirAll(dir+"/disks/guest1", 0o700), os.WriteFile(dir+"/disk.raw.undamaged", []byte("data"), 0o600),
		statefile.Write(dir+"/disks/guest1/files.json", "colod-images-1", map[string]any{"files": []any{record}})))
	expect(exitOK, "Only this host may have "+dir+"/disk.raw.undamaged", "disk", "list", "--here")
	expect(exitOK, dir+"/disk.raw.undamaged is not exported", "export", "guest1", "--to", t.TempDir())

	must.OK(t, statefile.Write(dir+"/disks/guest1/verified.json", "colod-verified-1", map[string]string{"node": "b", "with": "a"}))
	expect(exitFailed, dir+"/disk.raw may be damaged", "export", "guest1", "--to", t.TempDir())
	expect(exitOK, "keep the other host's images", "export", "guest1", "--force", "--to", t.TempDir())
}
