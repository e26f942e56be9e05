package cli

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"colod/coordinator/config"
	"colod/internal/test/must"
	"colod/qmp/qemutest"
)

// TestRestoreBringsTheCD: the CD for cloud-init comes back without the hosts that had it.
func TestRestoreBringsTheCD(t *testing.T) {
	nas, lost, hosts := t.TempDir(), newSeriesSite(t, "lostsite"), newProtectSite(t)
	seed := qemutest.MakeCD("a seed. ")
	lost.backedUp.CDROMs = map[string][]byte{"/nowhere/seed.iso": seed, filepath.Join(hosts.dir, "unlisted"): seed}
	lost.expect(exitOK, "", "backup", "web1", nas)

	hosts.write("b-images", "web1.qcow2\n") // so the files get their second name
	in := func(name string) string { return filepath.Join(hosts.dir, name) }
	restore := "restore web1 " + nas + " --config " + in("a.yaml") + " --to " + in("images")
	if code, out, said := runLine(t, in("api.sock"), restore+" --check"); code != exitOK || !strings.Contains(out+said, "are not restored") {
		t.Errorf("into a directory that is not for CD images: exit status %d, %s%s", code, out, said)
	}
	hosts.write("a.yaml", "accept: {files: ["+in("images")+"]}\n"+hosts.read("a.yaml"))
	code, out, said := runLine(t, in("api.sock"), restore+" --yes")
	if code != exitOK || strings.Contains(out+said, "gets no CD") {
		t.Fatalf("exit status %d, %s%s", code, out, said)
	}
	cfg, err := config.Load(in("b.yaml"))
	must.OK(t, err)
	const cd = "images/web1-2-own-cd0.iso"
	if got := cfg.Pairs[0].CDROMs; !slices.Equal(got, []string{in(cd)}) || hosts.read(cd) != string(seed) {
		t.Errorf("the VM has the CD images %q", got)
	}
	if st, err := os.Stat(in(cd)); err != nil || st.Mode().Perm() != 0o600 {
		t.Errorf("others can read the passwords on the CD: %v", err)
	}
	if _, err := os.Stat(in("unlisted")); err == nil {
		t.Error("the backup has chosen a path")
	}
}

// TestRestoreWritesLostCD: hosts that were set up from their old files have the VM, but not its CD.
func TestRestoreWritesLostCD(t *testing.T) {
	nas, images, s := t.TempDir(), t.TempDir(), newSeriesSite(t, "onlysite")
	lost, kept, outside := filepath.Join(images, "lost.iso"), filepath.Join(images, "kept.iso"), filepath.Join(t.TempDir(), "outside.iso")
	must.OK(t, os.WriteFile(kept, []byte("new"), 0o600))
	s.backedUp.CDROMs = map[string][]byte{lost: []byte("old"), kept: []byte("old"), outside: []byte("old")}
	s.present.Config = strings.Replace(lostVM, "/nowhere/seed.iso", lost+`", "`+kept+`", "`+outside, 1)
	s.present.NoImages = true
	s.expect(exitOK, "", "backup", "web1", nas)
	s.expect(exitOK, "the disks are those of the backup", "restore", "web1", nas, "--yes", "--to", images)
	for path, want := range map[string]string{lost: "old", kept: "new", outside: ""} {
		if got, _ := os.ReadFile(path); string(got) != want {
			t.Errorf("%s has %q, want %q", path, got, want)
		}
	}
}

// TestRestoreWritesLostCDBesideTheDisk: the VM was created in another directory than the usual one.
func TestRestoreWritesLostCDBesideTheDisk(t *testing.T) {
	nas, images, s := t.TempDir(), t.TempDir(), newSeriesSite(t, "onlysite")
	seed, outside := filepath.Join(images, "seed.iso"), filepath.Join(t.TempDir(), "outside.iso")
	describe := strings.NewReplacer("/nowhere/seed.iso", seed+`", "`+outside, "/old/a", filepath.Join(images, "web1.qcow2"))
	s.backedUp.CDROMs = map[string][]byte{seed: []byte("old"), outside: []byte("old")}
	s.backedUp.Config, s.present.Config = describe.Replace(lostVM), describe.Replace(lostVM)
	s.present.NoImages = true
	s.expect(exitOK, "", "backup", "web1", nas)
	s.expect(exitOK, "the CD image "+outside+" is missing", "restore", "web1", nas, "--yes")
	if got, err := os.ReadFile(seed); string(got) != "old" {
		t.Errorf("the seed has %q: %v", got, err)
	}
}
