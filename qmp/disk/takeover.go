package disk

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"colod/internal/sys/procstat"
	"colod/internal/util/atomicfile"
	"colod/qmp"
)

// This file keeps the disks consistent if the host fails during a takeover. The ledger is this
// host's file on the state of its images (ledger.go). Each disk has two overlays: active for the
// secondary's own writes, and hidden for what the primary has overwritten since the last
// checkpoint.
//
// A secondary's overlays are never flushed, so after a power cut only its images count. They hold
// all that the primary has flushed. At a takeover QEMU commits the overlays into the images while
// the VM runs, and the images alone are then a mixture. So a takeover has this order:
//
//  1. The overlays are written to the disk, while the VM's further writes are held.
//  2. The ledger says so. From here on, the overlays count after a power cut.
//  3. The VM's output is released, and QEMU begins the commit.
//  4. QEMU flushes an image, moves the VM to it, and closes its active overlay. That leaves a mark
//     in the overlay, which no longer counts. Each disk gets there in its own time.

// ErrUnsynced says that the VM may take over, but that a power cut before the end of the commit
// would leave disks that colod does not start from.
var ErrUnsynced = errors.New("the overlays cannot be written to the disk")

// closeMark is a persistent bitmap that records nothing. QEMU stores it when it closes the overlay
// (qcow2_inactivate), and not before. The overlay's dirty bit cannot serve: it is clear in an
// active overlay that the VM has not written, while the hidden overlay has yet to be committed.
const closeMark = "colod-closed"

// Promote makes a secondary's disks survive a power cut. It follows [Layout.StopExport], and must
// return before the VM's output is released or COLO is left. After an error other than
// [ErrUnsynced] it has to be called again. ctx should have no deadline, because the time depends on
// the disk. The monitor then limits each command.
func (l *Layout) Promote(ctx context.Context, q QMP) error {
	err := l.saveOverlays(ctx, q)
	if err != nil && !errors.Is(err, ErrUnsynced) {
		return err
	}
	// This also lifts a limit that an earlier colod has set. A QEMU that refuses has no limit.
	if failed := l.limitWrites(ctx, q, noLimit); failed != nil && !isRefusal(failed) {
		return failed
	}
	return err
}

func (l *Layout) saveOverlays(ctx context.Context, q QMP) error {
	if g, err := l.Ledger(); err == nil && g.Promoted { // the commit may have begun
		return nil
	}
	l.isRecommitSlow.Store(false)
	// No client gets the VM's output until the sync ends, so the VM must not add to the overlays.
	if err := l.HoldWrites(ctx, q, true); err != nil && !isRefusal(err) {
		return err
	}
	cause := l.syncOverlays(ctx, q)
	if errors.Is(cause, qmp.ErrNoReply) {
		return cause
	}
	if _, err := l.Secondary(ctx, q); err != nil { // QEMU has not refused: it is slow, or gone
		return errors.Join(cause, err)
	}
	if err := errors.Join(cause, l.notePromoted(cause == nil)); err != nil {
		return fmt.Errorf("%w: %w", ErrUnsynced, err)
	}
	return nil
}

func (l *Layout) syncOverlays(ctx context.Context, q QMP) error {
	var errs []error
	var files []string
	for _, i := range l.replicated() {
		err := q.Run(ctx, "block-dirty-bitmap-add", obj{
			"node": nodeActive(i), "name": closeMark, "persistent": true, "disabled": true, "granularity": 1 << 30,
		}, nil)
		if !qmp.IsRefusedWith(err, "already exists") {
			errs = append(errs, err)
		}
		// QEMU has the overlays' tables in its own memory. It still skips the file's flush here, so
		// the VM does not wait.
		errs = append(errs, flushNode(ctx, q, nodeHidden(i)), flushNode(ctx, q, nodeActive(i)))
		files = append(files, l.hidden(i), l.active(i))
	}
	// QEMU counts a skipped flush as done (flushed_gen in bdrv_co_flush), and would not repeat it.
	return errors.Join(errors.Join(errs...), l.Flush(ctx, q), atomicfile.SyncFiles(files...))
}

// flushNode uses the human monitor, because QMP has no command for it.
func flushNode(ctx context.Context, q QMP, node string) error {
	var out string
	if err := q.Run(ctx, "human-monitor-command", obj{"command-line": "qemu-io " + node + " flush"}, &out); err != nil {
		return err
	}
	if out = strings.TrimSpace(out); out != "" {
		return fmt.Errorf("flush %s: %s", node, out)
	}
	return nil
}

func (l *Layout) notePromoted(synced bool) error {
	return l.note(true, func(g *Ledger) {
		g.Promoted, g.Synced, g.Pending = true, synced, 0
		g.Base, g.Copying, g.Behind, g.Given, g.Aside = "", "", "", "", false
	})
}

// Quitting notes that QEMU is about to end in order. It then cancels the commits that are under way
// and closes their overlays, whose marks say nothing.
func (l *Layout) Quitting() error {
	busy := l.overlaid.Load()
	if busy == 0 {
		return nil
	}
	return l.note(true, func(g *Ledger) {
		if g.Promoted {
			g.Pending = busy
		}
	})
}

// FinishTakeover commits what the QEMU that took over here has left in its overlays, and reports
// whether there was any. It may be interrupted and called again. The overlays of images that were
// replaced since belong to other data, and are only kept.
func (l *Layout) FinishTakeover(ctx context.Context, replaced []bool) (repaired bool, err error) {
	g, err := l.Ledger()
	if err != nil || !g.Promoted {
		return false, err
	}
	if err := l.checkCertain(g); err != nil {
		return false, err
	}
	var pending uint32
	for _, i := range l.replicated() {
		yes, err := l.isPending(g, i)
		if yes && i < len(replaced) && replaced[i] {
			err = l.ignoreOverlays(i)
		} else if yes {
			pending |= 1 << i
		}
		if err != nil {
			return false, fmt.Errorf("disk %d: it is not known what was written after the takeover: %w", i, err)
		}
	}
	if pending != 0 { // qemu-img changes the overlays' marks
		if err := l.update(true, func(g *Ledger) { g.Committing, g.Pending = true, pending }); err != nil {
			return false, err
		}
	}
	for _, i := range l.replicated() {
		if pending&(1<<i) == 0 {
			continue
		}
		if err := l.commitOverlays(ctx, i); err != nil {
			return false, fmt.Errorf("disk %d: commit what was written after the takeover: %w", i, err)
		}
	}
	return pending != 0, l.Committed()
}

// commitOverlays leaves the overlays' content as it is, so it may be repeated.
func (l *Layout) commitOverlays(ctx context.Context, i int) error {
	image := l.Disks[i].Path
	layers := "json:" + text(obj{"file": file(l.active(i)), "backing": obj{"driver": QCOW2, "file": file(l.hidden(i))}})
	if _, err := l.img(ctx, []string{l.active(i), l.hidden(i), image}, "commit", "-q", "-d", "-f", QCOW2, "-b", image, layers); err != nil {
		return err
	}
	return atomicfile.SyncFiles(image)
}

// isPending reports whether the VM still used a disk's overlays when its QEMU ended. If not, the
// image has newer data than they have.
func (l *Layout) isPending(g Ledger, i int) (bool, error) {
	switch {
	case !exists(l.hidden(i)) && exists(l.hidden(i)+ignoredSuffix):
		return false, nil
	case g.Pending&(1<<i) != 0:
		return true, nil
	case g.Committing: // a ledger without Pending stands for all disks
		return g.Pending == 0, nil
	case g.Synced:
		h, err := readHeader(l.active(i))
		return err == nil && !h.hasBitmaps(), err
	}
	if yes, err := dirty(l.active(i)); yes || err != nil {
		return yes, err
	}
	return dirty(l.hidden(i))
}

// checkCertain refuses the images after a power cut that followed a takeover with unsynced
// overlays.
func (l *Layout) checkCertain(g Ledger) error {
	if !g.Promoted || g.Synced || g.Committing {
		return nil
	}
	boot, err := procstat.Boot()
	if err != nil || boot == g.Boot {
		return err
	}
	if busy, err := l.Uncommitted(); err == nil && !busy {
		return nil
	}
	return fmt.Errorf("the disks here may mix two states, and %w: the host went down right after the takeover, before the overlays in %s "+
		"were on its disk; the other host has what was saved before the takeover", ErrUncertain, l.Dir)
}

const ignoredSuffix = ".ignored"

// ignoreOverlays keeps a disk's overlays under other names.
func (l *Layout) ignoreOverlays(i int) error {
	for _, path := range []string{l.hidden(i), l.active(i)} {
		if err := os.Rename(path, path+ignoredSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("keep an overlay: %w", err)
		}
	}
	return atomicfile.SyncDir(l.Dir)
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// header is the beginning of a qcow2 image of version 3 (QEMU docs/interop/qcow2.txt).
type header [96]byte

// hasBitmaps is bit 0 of the autoclear features, bytes 88 to 95.
func (h *header) hasBitmaps() bool { return h[95]&1 != 0 }

func readHeader(path string) (*header, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	h := new(header)
	if _, err := f.ReadAt(h[:], 0); err != nil {
		return nil, fmt.Errorf("read header of %s: %w", path, err)
	}
	if string(h[:4]) != qcow2Magic || h[7] != 3 {
		return nil, fmt.Errorf("read header of %s: it is no qcow2 image of version 3", path)
	}
	return h, nil
}

const qcow2Magic = "QFI\xfb"
