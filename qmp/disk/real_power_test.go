package disk

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/deploy/lab/volume"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/internal/util/bounded"
)

// poweredHost has its images and its state on a file system that can lose power.
type poweredHost struct {
	*host
	volume volume.Volume
}

func newPoweredHost(t *testing.T, name, kind string, formats ...string) *poweredHost {
	t.Helper()
	need.Root(t)
	h := newHost(t, name, formats...)
	v := volume.Volume{File: filepath.Join(h.dir, "volume"), Dir: filepath.Join(h.dir, "fs")}
	t.Cleanup(func() { must.OK(t, v.Unmount(context.Background())) })
	must.OK(t, v.Make(t.Context(), kind, 2<<30))
	h.layout.Bus, h.layout.Dir = SCSI, filepath.Join(v.Dir, "state", "disks") // with virtio, each write would be flushed
	for i := range h.layout.Disks {
		d := &h.layout.Disks[i]
		d.Path = filepath.Join(v.Dir, filepath.Base(d.Path))
	}
	return &poweredHost{h, v}
}

// reboot follows a cut.
func (h *poweredHost) reboot() {
	h.t.Helper()
	if h.qemu != nil {
		h.end()
	}
	must.OK(h.t, h.volume.Remount(h.t.Context()))
	h.layout = &Layout{Disks: h.layout.Disks, Dir: h.layout.Dir, Bus: h.layout.Bus}
	if _, err := h.layout.Ledger(); err != nil {
		h.t.Fatal(err)
	}
	must.OK(h.t, h.layout.update(true, func(g *Ledger) { g.Boot = "an earlier boot" }))
}

// TestRealPowerCutInTakeOver cuts the survivor's power at each step of a takeover. The VM that
// starts there next has all that was flushed, and nothing of what only the lost primary wrote.
func TestRealPowerCutInTakeOver(t *testing.T) {
	for step, kinds := range map[string][]string{"before": {"xfs"}, "promoted": volume.Kinds, "half committed": {"ext4"}, "committed": volume.Kinds} {
		for _, kind := range kinds {
			t.Run(step+" on "+kind, func(t *testing.T) {
				ctx := testContext(t, 2*time.Minute)
				a, b := newHost(t, "a", QCOW2, Raw), newPoweredHost(t, "b", kind, QCOW2, Raw)
				a.layout.Bus = SCSI
				a.makeImages()
				a.launch(false)
				both := func(do func(disk int)) { do(0); do(1) }
				both(func(i int) { a.write(i, 1, "0", "4M") })
				x := protect(t, a, b.host)
				b.write(0, 9, "3M", "64k") // the checkpoint drops it
				b.io(0, "flush")
				x.checkpoint()
				for _, h := range []*host{a, b.host} { // confirmed while protected
					h.write(0, 2, "0", "64k")
					h.io(0, "flush")
				}
				b.write(0, 3, "1M", "64k") // confirmed by the takeover
				b.io(0, "flush")
				both(func(i int) { a.write(i, 4, "2M", "64k"); a.io(i, "flush") }) // the survivor never writes disk 1
				a.end()
				x.cut()
				q := b.qemu.Monitor()
				switch step {
				case "promoted", "half committed":
					must.OK(t, errors.Join(b.layout.StopExport(ctx, q), b.layout.Promote(ctx, q)))
				case "committed":
					x.takeOver()
					must.OK(t, b.layout.AwaitCommit(ctx, q))
					both(func(i int) { b.write(i, 5, "2M", "4k"); b.io(i, "flush") })
				}
				must.OK(t, b.volume.Cut())
				b.reboot()
				if step == "half committed" { // disk 0 is ahead, and the VM has continued there
					must.OK(t, b.layout.commitOverlays(ctx, 0))
					_, err := b.layout.img(ctx, []string{b.layout.active(0), b.layout.hidden(0), b.layout.Disks[0].Path}, "bitmap", "--add", b.layout.active(0), closeMark)
					must.OK(t, err)
					runQEMUIO(t, &b.layout.Disks[0], "write -P 5 2M 4k")
				}
				b.launch(false)
				b.reads(0, 2, "0", "64k")
				b.reads(0, 1, "3M", "64k")
				if step == "before" { // the primary's disk
					b.reads(0, 1, "1M", "64k")
					both(func(i int) { b.reads(i, 4, "2M", "64k") })
					return
				}
				b.reads(0, 3, "1M", "64k")
				both(func(i int) {
					b.reads(i, 1, "2052k", "60k")
					if step == "committed" || step == "half committed" && i == 0 {
						b.reads(i, 5, "2M", "4k")
					} else {
						b.reads(i, 1, "2M", "4k")
					}
				})
			})
		}
	}
}

// TestRealEndDuringCommit: the survivor loses power, or its QEMU quits, while QEMU commits.
func TestRealEndDuringCommit(t *testing.T) {
	for _, end := range []string{"ext4", "xfs", "quit"} {
		t.Run(end, func(t *testing.T) {
			ctx := testContext(t, 2*time.Minute)
			a, b := newHost(t, "a", Raw), newPoweredHost(t, "b", strings.Replace(end, "quit", "ext4", 1), Raw)
			a.layout.Bus = SCSI
			a.layout.Disks[0].Size, b.layout.Disks[0].Size = 256<<20, 256<<20
			a.makeImages()
			a.launch(false)
			x := protect(t, a, b.host)
			for i := range 7 {
				b.write(0, 2, fmt.Sprintf("%dM", 32*i), "32M")
			}
			b.io(0, "flush")
			a.write(0, 3, "250M", "64k")
			a.io(0, "flush")
			a.end()
			x.takeOver()
			busy, err := b.layout.Secondary(ctx, b.qemu.Monitor())
			must.OK(t, err)
			if end == "quit" {
				_ = b.qemu.Monitor().Run(ctx, "quit", nil, nil) // it may end before it answers
				must.OK(t, b.layout.Quitting())
				for b.layout.InUse() {
					must.OK(t, bounded.Sleep(ctx, pollInterval))
				}
				b.end()
			} else {
				must.OK(t, b.volume.Cut())
				b.reboot()
			}
			repaired, err := b.layout.Recover(ctx)
			t.Logf("the commit was under way: %v; colod completed it: %v", busy, repaired)
			must.OK(t, err)
			b.launch(false)
			for i := range 7 {
				b.reads(0, 2, fmt.Sprintf("%dM", 32*i), "32M")
			}
			b.reads(0, 0, "250M", "64k")
		})
	}
}

// TestUncertainOverlays: after a takeover that could not sync its overlays, and a power cut, only
// an operator starts the VM. The overlays are kept, and not committed.
func TestUncertainOverlays(t *testing.T) {
	need.Programs(t, "qemu-img")
	l, d := imageLayout(t, Raw)
	must.OK(t, errors.Join(l.MakeOverlays(t.Context()), l.Promoting(), os.Truncate(l.active(0), 0)))
	if err := l.Usable(); !errors.Is(err, ErrUncertain) || strings.Contains(err.Error(), "qemu-img") {
		t.Errorf("usable: %v", err)
	}
	must.OK(t, l.Choose())
	if repaired, err := l.Recover(t.Context()); repaired || err != nil || !exists(l.hidden(0)+ignoredSuffix) {
		t.Errorf("start from %s: repaired %v, %v", d.Path, repaired, err)
	}
}

// TestStoredFilesSurviveCut cuts the power after each step that stores something beside a takeover.
func TestStoredFilesSurviveCut(t *testing.T) {
	for _, kind := range volume.Kinds {
		t.Run(kind, func(t *testing.T) {
			ctx := t.Context()
			h := newPoweredHost(t, "a", kind, QCOW2)
			d := h.layout.Disks[0]
			step := func(err error) {
				t.Helper()
				must.OK(t, errors.Join(err, h.volume.Cut()))
				h.reboot()
			}
			has := func(path string, pattern int) {
				t.Helper()
				runQEMUIO(t, &Disk{Path: path, Format: QCOW2}, fmt.Sprintf("read -P %d 0 64k", pattern))
			}
			step(h.layout.Check(ctx, true))
			has(d.Path, 0)
			step(h.layout.Promoting())
			if g, _ := h.layout.Ledger(); !g.Promoted {
				t.Error("the takeover is forgotten")
			}
			step(h.layout.BeginCopy("s", "b"))
			step(h.layout.EndCopy("s"))

			runQEMUIO(t, &d, "write -P 1 0 64k") // never flushed, as by a QEMU that was killed
			step(h.layout.SetAside([]bool{false}, true))
			has(d.aside(), 1)
			step(errors.Join(h.layout.Check(ctx, true), h.layout.BeginCopy("t", "b")))
			kept, err := h.layout.KeepAside()
			step(err)
			has(kept[0], 1)
			step(h.layout.EndCopy("t"))

			s := &Saved{Format: 1, ID: "first", Name: "first", Disks: []SavedDisk{{Format: QCOW2, Size: d.Size}}}
			must.OK(t, h.layout.MayReceive(s))
			f, err := h.layout.Receiving(s, &s.Disks[0])
			must.OK(t, err)
			data, err := os.ReadFile(kept[0])
			must.OK(t, err)
			_, err = f.Write(data)
			step(errors.Join(err, f.Sync(), f.Close(), h.layout.Keep(s)))
			back, err := h.layout.PrepareRollback(ctx, s, Saved{Format: 1, ID: "second", Name: "second"}, func(int, int64, int64) {})
			step(err)
			runQEMUIO(t, &d, "write -P 2 0 64k")
			step(h.layout.Exchange(ctx, back))
			has(d.Path, 1)
			has(back.Moves[0].Saved, 2)
		})
	}
}

// runQEMUIO has qemu-io do something to an image that no QEMU has open, without a flush.
func runQEMUIO(t *testing.T, d *Disk, command string) {
	t.Helper()
	out, err := exec.Command("qemu-io", "-t", "unsafe", "-f", d.Format, "-c", command, d.Path).CombinedOutput()
	if err != nil || strings.Contains(string(out), "failed") {
		t.Fatalf("%s in %s: %v: %s", command, d.Path, err, out)
	}
}
