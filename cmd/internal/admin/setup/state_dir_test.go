package setup

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// TestCleanStateDir: what somebody else has put into the state directory stays.
func TestCleanStateDir(t *testing.T) {
	dir := t.TempDir()
	for _, path := range []string{"events/1.jsonl", "guests/", "disks/web1/disk0.qcow2", "web2.img", "arbiter.id", "pairs/deleted/newest-record", "site", "site-files/api.tokens"} {
		isDir := strings.HasSuffix(path, "/")
		path = filepath.Join(dir, path)
		must.OK(t, os.MkdirAll(filepath.Dir(path), 0o700))
		if isDir {
			must.OK(t, os.Mkdir(path, 0o700))
		} else if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	left, err := CleanStateDir(dir)
	if want := []string{filepath.Join(dir, "disks"), filepath.Join(dir, "web2.img")}; err != nil || !slices.Equal(left, want) {
		t.Errorf("%v, %v is left, want %v", left, err, want)
	}
	if _, err := os.Stat(filepath.Join(dir, "disks/web1/disk0.qcow2")); err != nil {
		t.Error(err)
	}
}
