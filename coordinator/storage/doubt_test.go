package storage

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/coordinator/config"
	"colod/coordinator/platform"
	"colod/internal/test/must"
)

// TestImageChangedWhileOff: whatever happens to an image while its host is off, the guest does not
// start from it, or the other node is asked to keep its own.
func TestImageChangedWhileOff(t *testing.T) {
	const size = 1 << 20
	content := func(fill string) []byte { return append([]byte("QFI\xfb"), bytes.Repeat([]byte(fill), size-4)...) }
	patch := func(at int64, data []byte) func(string) error {
		return func(path string) error {
			st, _ := os.Stat(path)
			f, err := os.OpenFile(path, os.O_WRONLY, 0)
			if err != nil {
				return err
			}
			_, err = f.WriteAt(data, at)
			return errors.Join(err, f.Close(), os.Chtimes(path, st.ModTime(), st.ModTime().Add(1e9)))
		}
	}
	for _, c := range []struct {
		name, format string
		change       func(path string) error
		lost         string // why the guest is not started; "": it is
	}{
		{"missing", "raw", os.Remove, "does not exist"},
		{"new", "raw", func(p string) error {
			return errors.Join(os.WriteFile(p+".new", make([]byte, size), 0o600), os.Rename(p+".new", p))
		}, "is empty"},
		{"truncated", "raw", func(p string) error { return os.Truncate(p, 0) }, "is empty"},
		{"truncated", "qcow2", func(p string) error { return os.Truncate(p, 0) }, "no longer a qcow2 image"},
		{"zeroed", "raw", patch(0, make([]byte, size)), "is empty"},
		{"without header", "qcow2", patch(0, make([]byte, 512)), "no longer a qcow2 image"},
		{"shortened", "raw", func(p string) error { return os.Truncate(p, size-512) }, "and had 1048576"},
		{"zeroed in part", "raw", patch(size/2, make([]byte, 512)), ""},
		{"an older copy, or another guest's", "raw", patch(0, content("o")), ""},
	} {
		for _, end := range []string{"power cut", "shutdown"} {
			t.Run(c.name+" "+c.format+" after a "+end, func(t *testing.T) {
				dir := t.TempDir()
				path := filepath.Join(dir, "image")
				p := &config.Pair{Name: "g", Disks: []config.Disk{{Path: path, Format: c.format, Size: size, Kind: "replicated"}}}
				colod := func() *Disks { return New(newTestPair().options(t, p, filepath.Join(dir, "state"))) }
				data := content("x")
				copy(data[36:], "\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x10\x00") // a first table that is in use
				must.OK(t, os.WriteFile(path, data, 0o600))
				k := colod()
				start := func() (kept bool) {
					must.OK(t, k.BeforeLaunch(platform.Turn{}, false, false, false))
					k.Opened()
					kept, _ = colod().Keeps("b")
					return kept
				}
				if start() {
					t.Error("a new guest's disks are in doubt")
				}
				if k.Left(); start() {
					t.Error("disks that are as the VM left them are in doubt")
				}
				if end == "shutdown" {
					k.Left()
				}
				must.OK(t, c.change(path))
				k = colod()
				if got := k.Worth(true).Lost; !strings.Contains(got, c.lost) || c.lost == "" && got != "" {
					t.Fatalf("not started because %q, want %q", got, c.lost)
				}
				if c.lost == "" {
					if !start() {
						t.Error("the other node's image would be overwritten")
					}
					if k.Left(); !start() {
						t.Error("an orderly restart ends the doubt")
					}
				}
				if !k.InDoubt() {
					t.Error("the image is not in doubt")
				}
				if must.OK(t, k.layout.Copied()); c.lost == "" && k.InDoubt() {
					t.Error("the doubt outlives the copy")
				}
			})
		}
	}
}
