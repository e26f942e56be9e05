package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/internal/test/must"
)

// TestListOfKeptImages checks the text, and has a shell run the commands in it.
func TestListOfKeptImages(t *testing.T) {
	dir := t.TempDir()
	kept := api.KeptImage{
		Host: "b", Path: dir + "/my disk.undamaged", Image: dir + "/my disk",
		Reason: "colod has no record of it", Written: time.Date(2026, 3, 4, 5, 6, 7, 0, time.Local),
	}
	vm := api.OverviewGuest{Machine: &api.GuestMachine{Disks: []api.MachineDisk{{Path: kept.Image, Size: 1 << 30, Kind: "replicated"}}}, Kept: []api.KeptImage{kept}}
	vm.Status.Pair = "g"
	vm.OnOneHost = []api.KeptImage{{Kind: api.KeptBackups, Host: "a", Path: "/backup/g", Reason: "they are local"}}
	socket := serveAnswer(t, api.Overview{Hosts: make([]api.OverviewHost, 1), Guests: []api.OverviewGuest{vm}})
	code, out, errs := runLine(t, socket, "disk list g")
	const want = `DISK  SIZE  KIND        IMAGE
0     1G    replicated  /my disk

Host b keeps an image of disk 0, last written on 2026-03-04 05:06:07, because colod has no record of it.
  To delete it, run there:  rm '/my disk.undamaged'
  To use it, run there:     colod shutdown g && mv --backup=numbered '/my disk.undamaged' '/my disk' && colod start g --force

colod never deletes a kept image. If you use one, the other host keeps the VM's present disks in the same way.
The image that it replaces stays as IMAGE.~1~, or with a higher number, until you delete it.

Data that only one host may have:
  /backup/g on host a: they are local
`
	if code != exitOK || strings.ReplaceAll(out, dir, "") != want {
		t.Fatalf("exit status %d:\n%s%s", code, out, errs)
	}
	for verb, want := range map[string]string{"delete": "my disk:present\n", "use": "my disk:kept\nmy disk.~1~:present\n"} {
		must.OK(t, os.RemoveAll(filepath.Join(dir, "my disk.~1~")))
		must.OK(t, os.WriteFile(kept.Image, []byte("present"), 0o600))
		must.OK(t, os.WriteFile(kept.Path, []byte("kept"), 0o600))
		_, rest, _ := strings.Cut(out, verb+" it, run there:")
		line, _, _ := strings.Cut(rest, "\n")
		cmd := exec.Command("sh", "-c", "colod() { :; }; "+line+" && grep -H . *")
		cmd.Dir = dir
		if got, err := cmd.CombinedOutput(); err != nil || string(got) != want {
			t.Errorf("%s leaves %q: %v", line, got, err)
		}
	}
}
