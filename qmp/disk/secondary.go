package disk

import (
	"context"
	"errors"
	"fmt"
	"time"

	"colod/internal/util/bounded"
)

// This file has the disk procedures of a secondary's QEMU. That QEMU exports its images by NBD, so
// that the primary can write to them. After a takeover it commits its overlays: it writes their
// content into the images. takeover.go has the order of a takeover's steps.

// Export offers the images of a secondary, launched with a secondary's block graph, on the unix
// socket sock, which must not exist. It has to be done before COLO starts.
func (l *Layout) Export(ctx context.Context, q QMP, sock string) error {
	if !l.Replicates() {
		return nil
	}
	if err := q.Run(ctx, "nbd-server-start", obj{"addr": obj{"type": "unix", "data": obj{"path": sock}}, "max-connections": 0}, nil); err != nil {
		return fmt.Errorf("offer disks: %w", err)
	}
	for _, i := range l.replicated() {
		if err := l.offer(ctx, q, i); err != nil {
			return fmt.Errorf("offer disk %d: %w", i, err)
		}
	}
	return nil
}

// offer exports an image. What is written to it while COLO runs passes QEMU's filter for what is
// overwritten. QEMU opens that filter without discard, so that since 9.1 it drops the flag that
// zeros may become holes; a primary that has taken over before does not even send the flag.
//
// So where holes are wanted, zeros pass the filter as data, and the image, which looks for them,
// makes holes: the primary's writes go through a block node that takes zeros only in blocks of
// zerosAlign, and QEMU writes the others out. It is QEMU's blkdebug, as no other block node can be
// given such a limit. The first copy, which may write a whole disk of zeros, goes to the image
// itself.
func (l *Layout) offer(ctx context.Context, q QMP, i int) error {
	export := func(node, name string) error {
		return q.Run(ctx, "block-export-add", obj{"type": "nbd", "id": "colod-" + name, "node-name": node, "name": name, "writable": true}, nil)
	}
	if !l.holes(i) {
		return export(nodeBase(i), exportName(i))
	}
	if err := q.Run(ctx, "blockdev-add", obj{"driver": "blkdebug", "node-name": nodeOffer(i), "image": nodeBase(i), "discard": "unmap", "opt-write-zero": zerosAlign}, nil); err != nil {
		return err
	}
	if err := export(nodeOffer(i), exportName(i)); err != nil {
		return err
	}
	return export(nodeBase(i), exportBase(i)) // QEMU replicates only to an image that is exported itself
}

// zerosAlign is more than a VM writes or trims at once.
const zerosAlign = 2 * maxIO

// StopExport ends the export: the first step of a takeover, before COLO is left. A QEMU that
// exports nothing is no error.
func (l *Layout) StopExport(ctx context.Context, q QMP) error {
	if !l.Replicates() {
		return nil
	}
	if err := q.Run(ctx, "nbd-server-stop", nil, nil); err != nil && !absent(err) {
		return fmt.Errorf("stop offering disks: %w", err)
	}
	return nil
}

// Flush lets the overlays of a secondary be written out to the disk again when the VM asks for it.
// It does not write out what they hold already: see [Layout.Promote].
func (l *Layout) Flush(ctx context.Context, q QMP) error {
	var all []obj
	for _, i := range l.replicated() {
		all = append(all, overlayFile(nodeHidden(i), l.hidden(i), true), overlayFile(nodeActive(i), l.active(i), true))
	}
	if len(all) == 0 {
		return nil
	}
	// Only the files are opened again: QEMU 10 hangs later if the images are, too. An adopted
	// QEMU may lack these block nodes, and then always flushes.
	if err := q.Run(ctx, "blockdev-reopen", obj{"options": all}, nil); err != nil && !absent(err) {
		return fmt.Errorf("let the overlays be written out: %w", err)
	}
	return nil
}

// Secondary reports whether this QEMU has the graph of a secondary whose overlays are in use: it
// runs as one, or has taken over and has not committed them yet.
func (l *Layout) Secondary(ctx context.Context, q QMP) (bool, error) {
	ns, err := nodes(ctx, q)
	if err != nil {
		return false, fmt.Errorf("look at disks: %w", err)
	}
	return l.noteOverlays(ns), nil
}

// noteOverlays keeps which disks have overlays in use, for [Layout.Quitting], and reports whether
// any has.
func (l *Layout) noteOverlays(ns map[string]blockNode) bool {
	var overlaid uint32
	for _, i := range l.replicated() {
		if _, there := ns[nodeActive(i)]; there {
			overlaid |= 1 << i
		}
	}
	l.overlaid.Store(overlaid)
	return overlaid != 0
}

// AwaitCommit returns when QEMU has committed the overlays of a former secondary into its images
// and has closed them, which it does by itself after a takeover. Call it before the VM is paused: a
// commit that ends in that instant freezes the disk in QEMU 7.2, like the jobs in delta.go. If the
// commit has failed, the error is [ErrCommitFailed].
func (l *Layout) AwaitCommit(ctx context.Context, q QMP) error {
	const mostIdle = 10 // polls in a row that find no job
	for began, idle := time.Now(), 0; ; {
		wait := min(pollInterval/2+time.Since(began)/100, 25*pollInterval) // Quitting relies on the last look
		ns, err := nodes(ctx, q)
		if err != nil {
			return fmt.Errorf("look at disks: %w", err)
		}
		if !l.noteOverlays(ns) {
			return nil
		}
		if idle++; hasInternalJob(ns) {
			idle = 0
		} else if idle == mostIdle {
			return errors.Join(ErrCommitFailed, l.retireOverlays(ns)) // retires the overlays of the other disks
		}
		if err := bounded.Sleep(ctx, wait); err != nil {
			return fmt.Errorf("wait until what was written before the takeover is in the image: %w", err)
		}
	}
}
