package storage

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"colod/coordinator/config"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/coordinator/witness"
	"colod/internal/fallback"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/qmp/disk"
)

// TestImageChangedWhileOff: whatever happens to an image while its host is off, the VM does not
// start from it, or the other host is asked to keep its own.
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
		lost         string // why the VM is not started; "": it is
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
				// a first table that is in use
				copy(data[36:], "\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x10\x00")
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

// TestRequestedImagesAreNoWarning: a rollback and a new VM of a deleted one's name bring other
// files on purpose.
func TestRequestedImagesAreNoWarning(t *testing.T) {
	for name, c := range map[string]struct {
		request func(*testing.T, *trailHost)
		warns   bool
		keeps   bool // the other host is asked to keep its image
	}{
		"nobody asks": {func(t *testing.T, n *trailHost) { n.replaceImage(t) }, true, true},
		"restore": {func(t *testing.T, n *trailHost) {
			need.Programs(t, "qemu-img")
			kept := disk.Saved{Format: 1, ID: "id", Name: "before"}
			back, err := n.layout.PrepareRestore(t.Context(), "a backup", []disk.SavedDisk{{Size: 1 << 20, Bytes: 1}}, nil, kept,
				func(d disk.SavedDisk, f *os.File) error { return f.Truncate(d.Size) }, func(int, int64, int64) {})
			must.OK(t, err)
			r := &Requests{Disks: n.Disks}
			r.Where = func() (pair.State, pair.Role, string) { return pair.Stopped, pair.NoRole, "" }
			r.Record = func() witness.Record { return witness.Record{Primary: "a", Ended: true, Generation: 3} }
			r.Released = func() error { return nil }
			must.OK(t, r.exchange(t.Context(), back))
		}, false, false},
		"new VM": {func(t *testing.T, n *trailHost) {
			n.replaceImage(t)
			m := pair.New(pair.Config{VM: "g", Self: "a"})
			m.Step(pair.Start{Boot: 1, Last: pair.Newest{Record: witness.Record{VM: "g", Generation: 3, Primary: "a", Ended: true, Reason: "deleted by an operator: ended"}}})
			n.Moved(m, pair.Stopped)
		}, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			n, fallbacks := newTrailHost(t), fallback.NewSet(zerolog.Nop())
			var said []string
			n.Ctx, n.Say = fallbacks.Attach(n.Ctx), func(text string) { said = append(said, text) }
			n.Left()
			c.request(t, n)
			must.OK(t, n.BeforeLaunch(platform.Turn{}, false, false, c.keeps))
			if listed := fallbacks.List(); len(listed) > 0 != c.warns || len(said) > 0 != c.warns {
				t.Errorf("the status has %v, and the events %q", listed, said)
			}
			if keeps, _ := n.Keeps("b"); keeps != c.keeps || n.trail.Load() != nil {
				t.Errorf("the other host keeps its image: %t; the trail is %v", keeps, n.trail.Load())
			}
		})
	}
}

func (n *trailHost) replaceImage(t *testing.T) {
	must.OK(t, os.WriteFile(n.image+".new", bytes.Repeat([]byte("n"), 1<<20), 0o600))
	must.OK(t, os.Rename(n.image+".new", n.image))
}
