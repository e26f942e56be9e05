package setup

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"colod/internal/test/must"
	"colod/internal/util/statefile"
)

// TestCleanStateDir: no note stays for the host's next site. Images stay, with their records, and so
// does what somebody else has put into the state directory.
func TestCleanStateDir(t *testing.T) {
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	notes := []string{
		"events/1.jsonl", "arbiter.id", "site", "site-files/api.tokens", "agent-port-b", "drain", "reports/web1/1.reports",
		"pairs/web1/newest-record", "pairs/web1/maintenance", "pairs/web1/guest", "pairs/web1/crashes/1.png",
		"guests/web1", "backups/web1", "backup-ages/web1",
	}
	for _, name := range append(notes, "disks/web1/files.json") {
		must.OK(t, statefile.Write(in(name), "colod-note-1", nil))
	}
	images := []string{"disks/web1/disk0.qcow2", "web2.img", "guests/web3.img", "backups/web1-disk0.qcow2"}
	for _, name := range images {
		must.OK(t, os.WriteFile(in(name), make([]byte, 512), 0o600))
	}
	must.OK(t, os.Mkdir(in("empty"), 0o700))

	left, err := CleanStateDir(dir)
	if want := []string{in("backups"), in("disks"), in("guests"), in("web2.img")}; err != nil || !slices.Equal(left, want) {
		t.Errorf("%v, %v is left, want %v", left, err, want)
	}
	for _, name := range notes {
		if _, err := os.Stat(in(name)); err == nil {
			t.Errorf("%s is left", name)
		}
	}
	for _, name := range append(images, "disks/web1/files.json") {
		_, err := os.Stat(in(name))
		must.OK(t, err)
	}
}
