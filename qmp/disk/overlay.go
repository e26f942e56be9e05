package disk

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"

	"colod/internal/sys/sandbox"
	"colod/qmp"
)

// This file makes, measures and removes a secondary's overlays, and runs qemu-img for the package.
// Each disk has two overlays. The active one holds the secondary's own writes, and the hidden one
// what the primary has overwritten since the last checkpoint. After a takeover, QEMU commits them:
// it writes their content into the image.

// MakeOverlays makes the directory and the empty overlays of a new secondary, in place of older
// overlays.
func (l *Layout) MakeOverlays(ctx context.Context) error {
	if !l.Replicates() {
		return nil
	}
	if err := os.MkdirAll(l.Dir, 0o700); err != nil {
		return fmt.Errorf("make directory of overlays: %w", err)
	}
	for _, i := range l.replicated() {
		d := &l.Disks[i]
		for _, o := range []struct {
			path string
			more []string
		}{
			{l.hidden(i), []string{"-u", "-b", d.Path, "-F", d.Format}},
			// With subclusters, a small write of the VM does not copy the rest of its cluster. The
			// header names no backing file: QEMU would refuse the hidden overlay's block nodes
			// beside that name.
			{l.active(i), []string{"-o", "extended_l2=on"}},
		} {
			if err := os.Remove(o.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("make overlay: %w", err)
			}
			if err := l.create(ctx, o.path, d.Size, append(o.more, "-f", QCOW2, "-o", overlayOptions)...); err != nil {
				return fmt.Errorf("make overlay: %w", err)
			}
		}
	}
	return nil
}

// overlayOptions are qemu-img's options for an overlay.
//
// With lazy reference counts QEMU marks an overlay as soon as it writes into it, and clears the
// mark when it closes it. So a dead QEMU's overlay says whether it may hold anything.
//
// An overlay must have no snapshot and no stored bitmap. QEMU then empties it by cutting its file
// off, which costs what was written. Otherwise it visits every cluster of the disk
// (qcow2_make_empty).
const overlayOptions = "compat=1.1,lazy_refcounts=on,cluster_size=65536"

// MeasureOverlays returns the bytes that a secondary's own writes take in its overlays.
func (l *Layout) MeasureOverlays() (bytes int64) {
	for _, i := range l.replicated() {
		if st, err := os.Stat(l.active(i)); err == nil {
			bytes += st.Size()
		}
	}
	return bytes
}

// Limits of a VM's writes, in requests per second.
const (
	heldLimit = 1 // QEMU has no lower limit
	// openLimit ends a hold while the images are exported. noLimit would drain the disk, which is
	// not safe beside NBD clients ("QEMU's faults" in docs/decisions/README.md).
	openLimit = 1e9
	noLimit   = 0
)

// HoldWrites lets a secondary's writes wait in its devices, or ends that. The VM keeps running, and
// QEMU completes these writes when it stops the VM. [Layout.Promote] ends a hold for good.
func (l *Layout) HoldWrites(ctx context.Context, q QMP, isHeld bool) error {
	if isHeld {
		return l.limitWrites(ctx, q, heldLimit)
	}
	return l.limitWrites(ctx, q, openLimit)
}

// EndHold lifts the limit that [Layout.HoldWrites] has left, if there is one.
func (l *Layout) EndHold(ctx context.Context, q QMP) error {
	type device struct {
		Inserted struct {
			Limit int `json:"iops_wr"`
		}
	}
	var all []device
	if err := q.Run(ctx, "query-block", nil, &all); err != nil || !slices.ContainsFunc(all, func(d device) bool { return d.Inserted.Limit == heldLimit }) {
		return err
	}
	return l.limitWrites(ctx, q, openLimit)
}

// limitWrites continues after a refusal, so that no other disk keeps its limit.
func (l *Layout) limitWrites(ctx context.Context, q QMP, perSecond int) (refusal error) {
	for _, i := range l.replicated() {
		id := devicePath(i)
		if l.Bus != SCSI && l.Bus != IDE {
			id += "/virtio-backend"
		}
		limits := obj{"id": id, "iops_wr": perSecond, "iops": 0, "iops_rd": 0, "bps": 0, "bps_rd": 0, "bps_wr": 0}
		if err := q.Run(ctx, "block_set_io_throttle", limits, nil); isRefusal(err) {
			refusal = err
		} else if err != nil {
			return err
		}
	}
	return refusal
}

// RemoveOverlays deletes the overlays. It is no error if there are none.
func (l *Layout) RemoveOverlays() error {
	var errs []error
	for _, i := range l.replicated() {
		for _, path := range []string{l.active(i), l.hidden(i)} {
			if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
				errs = append(errs, fmt.Errorf("remove overlay: %w", err))
			}
		}
	}
	return errors.Join(errs...)
}

// Uncommitted reports whether overlays of a dead QEMU hold anything that counts. Overlays whose
// marks are clear do not: they are empty, or QEMU has committed and closed them, and the VM has
// continued on the image.
func (l *Layout) Uncommitted() (bool, error) {
	any := false
	for _, i := range l.replicated() {
		for _, path := range []string{l.active(i), l.hidden(i)} {
			yes, err := dirty(path)
			if err != nil {
				return false, fmt.Errorf("disk %d: it is not known what was written after the takeover: %w", i, err)
			}
			any = any || yes
		}
	}
	return any, nil
}

// dirty reports QEMU's mark in an image: bit 0 of the incompatible features, bytes 72 to 79 of the
// header.
func dirty(path string) (bool, error) {
	h, err := readHeader(path)
	return err == nil && h[79]&1 != 0, err
}

// create makes an image. qemu-img may make no files, so create makes the file for it.
func (l *Layout) create(ctx context.Context, path string, size int64, args ...string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	f.Close()
	if _, err := l.img(ctx, []string{path}, slices.Concat([]string{"create", "-q"}, args, []string{path, strconv.FormatInt(size, 10)})...); err != nil {
		os.Remove(path)
		return err
	}
	return nil
}

// img runs qemu-img, which reaches these files and what they are based on.
func (l *Layout) img(ctx context.Context, files []string, args ...string) ([]byte, error) {
	cmd, err := qmp.ImageTool(ctx, sandbox.Spec{Write: files, Read: l.backingFiles(files)}, args...)
	if err != nil {
		return nil, fmt.Errorf("find qemu-img: %w: install it (Debian: apt install --no-remove qemu-utils)", err)
	}
	var out, msg strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &msg
	err = cmd.Run()
	if err == nil && out.Len() == 0 && args[0] == "info" { // the qemu-img of Proxmox VE fails with status 0
		err = errors.New("no answer")
	}
	if err != nil {
		said := strings.TrimSpace(strings.ReplaceAll(msg.String(), "\n", "; "))
		return nil, fmt.Errorf("qemu-img %s: %w: %s", args[0], err, strings.TrimPrefix(said, "qemu-img: "))
	}
	return []byte(out.String()), nil
}
