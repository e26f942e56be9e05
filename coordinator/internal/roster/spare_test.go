package roster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/coordinator/config"
	"colod/internal/test/must"
)

// TestVacant: a spare does not overwrite its own file at the path of another host's disk.
func TestVacant(t *testing.T) {
	dir := t.TempDir()
	image := filepath.Join(dir, "guest.img")
	p := &config.Pair{Name: "g", Disks: []config.Disk{{Path: image, Format: "raw", Size: 1 << 20, Kind: "replicated"}}}
	write := func(text string) {
		t.Helper()
		must.OK(t, os.WriteFile(image, []byte(text), 0o600))
	}
	vacant := func(want bool, what string) {
		t.Helper()
		if err := checkVacant(p, filepath.Join(dir, "state")); (err == nil) != want || err != nil && !strings.Contains(err.Error(), image+" is not empty on this host") {
			t.Errorf("%s: %v", what, err)
		}
	}
	vacant(true, "no image")
	write(strings.Repeat("\x00", 1<<20))
	vacant(true, "an empty image")
	write("another guest's only disk")
	vacant(false, "another image")
	must.OK(t, os.MkdirAll(filepath.Join(dir, "state", "disks", "g"), 0o700))
	vacant(true, "the image of a guest that was here before")
}
