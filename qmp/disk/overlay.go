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

// MakeOverlays makes the directory and the empty overlays of a new secondary, in place of older ones.
func (l *Layout) MakeOverlays(ctx context.Context) error {
	if !l.Replicates() {
		return nil
	}
	if err := os.MkdirAll(l.Dir, 0o700); err != nil {
		return fmt.Errorf("make directory of overlays: %w", err)
	}
	for _, i := range l.replicated() {
		d := &l.Disks[i]
		for _, o := range []struct{ path, backing, format string }{
			{l.hidden(i), d.Path, d.Format}, {l.active(i), l.hidden(i), QCOW2},
		} {
			if err := os.Remove(o.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("make overlay: %w", err)
			}
			// With lazy reference counts QEMU marks an overlay as soon as it writes into it, and clears the mark
			// when it closes it: so a dead QEMU's overlay says whether it may hold anything.
			cluster, keeps := clusters(d.Size)
			if err := l.create(ctx, o.path, d.Size, "-u", "-f", QCOW2, "-o", fmt.Sprintf("compat=1.1,lazy_refcounts=on,cluster_size=%d", cluster),
				"-b", o.backing, "-F", o.format); err != nil {
				return fmt.Errorf("make overlay: %w", err)
			}
			if keeps {
				if _, err := l.img(ctx, []string{o.path, o.backing, d.Path}, "snapshot", "-q", "-c", "empty", o.path); err != nil {
					return fmt.Errorf("make overlay: %w", err)
				}
			}
		}
	}
	return nil
}

// clusters is the size of an overlay's clusters, and whether it keeps its file's blocks when it is emptied.
//
// QEMU empties an overlay by cutting its file off, while the guest stands still. The kernel then drops what it has of the file in memory:
// after large writes that takes ten times as long as the rest of a checkpoint. It does not cut off a file with an internal snapshot, but
// marks all clusters as free, and uses them again. For that it looks at an entry of eight bytes for each cluster of the disk, so that a
// large disk would take longer than cutting off. Larger clusters are no way out: of each that the guest writes to, all has to be copied.
func clusters(size int64) (bytes int64, keeps bool) {
	const least, most, entries = 64 << 10, 128 << 10, 1 << 20
	switch {
	case size <= least*entries:
		return least, true
	case size <= most*entries:
		return most, true
	}
	return least, false
}

// RemoveOverlays deletes the overlays. None there is no error.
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

// Uncommitted reports whether overlays of a dead VM hold anything that counts. Overlays whose marks are clear
// do not: they are empty, or QEMU has committed and closed them, and the guest has gone on in the image.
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

// dirty reports QEMU's mark in an image: bit 0 of the incompatible features, bytes 72 to 79 of the header.
func dirty(path string) (bool, error) {
	h, err := readHeader(path)
	return err == nil && h[79]&1 != 0, err
}

// create makes an image. qemu-img may make no files, but write into this one.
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
	if err == nil && out.Len() == 0 && args[0] == "info" { // that of Proxmox VE ends with status 0 then
		err = errors.New("no answer")
	}
	if err != nil {
		said := strings.TrimSpace(strings.ReplaceAll(msg.String(), "\n", "; "))
		return nil, fmt.Errorf("qemu-img %s: %w: %s", args[0], err, strings.TrimPrefix(said, "qemu-img: "))
	}
	return []byte(out.String()), nil
}
