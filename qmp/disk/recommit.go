package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/util/atomicfile"
)

// This file repeats a failed commit. After a takeover, QEMU commits the secondary's two overlays:
// it writes their content into the image. QEMU tries that only once. If that fails, as on a full
// disk, the VM keeps running with all three layers, but QEMU begins no COLO any more
// (replication_done in block/replication.c).

// ErrCommitFailed says that the overlays are in use, and nothing commits them.
var ErrCommitFailed = errors.New("the writes from before the takeover could not be moved into the images, because their disk was full or has failed")

// longestRecommit limits the pause for each disk.
const longestRecommit = 10 * time.Second

func jobRecommit(i int) string { return fmt.Sprintf("colod-recommit%d", i) }

// hasInternalJob reports whether QEMU still replicates or commits. No query lists these jobs, but
// their filters are block nodes with generated names.
func hasInternalJob(ns map[string]blockNode) bool {
	for name, n := range ns {
		if strings.HasPrefix(name, "#") && (n.Driver == "mirror_top" || n.Driver == "copy-before-write") {
			return true
		}
	}
	return false
}

// Recommit is [Layout.AwaitCommit], but repeats a commit that has failed. QEMU commits only what no
// other block node is on, so the VM is paused for that, as in [Layout.Enlarge]. pausing is called
// before the pause.
func (l *Layout) Recommit(ctx context.Context, q QMP, pausing func()) error {
	if err := l.AwaitCommit(ctx, q); !errors.Is(err, ErrCommitFailed) {
		return err
	}
	ns, err := nodes(ctx, q)
	if err != nil {
		return err
	}
	for _, i := range l.replicated() {
		if _, overlaid := ns[nodeActive(i)]; !overlaid {
			continue
		}
		if belowGate(ns, i) != nodeDisk(i) {
			return fmt.Errorf("%w; that is repeated after the present backup", ErrCommitFailed)
		}
		if err := l.checkRecommit(i); err != nil {
			return fmt.Errorf("%w: %w", ErrCommitFailed, err)
		}
		limited, cancel := context.WithTimeout(ctx, longestRecommit)
		err := l.recommitDisk(limited, q, i, pausing)
		l.isRecommitSlow.Store(err != nil && limited.Err() != nil && ctx.Err() == nil)
		if cancel(); err != nil {
			return fmt.Errorf("%w: %w", ErrCommitFailed, err)
		}
	}
	return nil
}

// checkRecommit spares the VM a pause that would be in vain.
func (l *Layout) checkRecommit(i int) error {
	if l.isRecommitSlow.Load() {
		return fmt.Errorf("that needs a pause of over %v; shut the VM down and start it again", longestRecommit)
	}
	var image, active, hidden unix.Stat_t
	path := l.Disks[i].Path
	if err := errors.Join(unix.Stat(path, &image), unix.Stat(l.active(i), &active), unix.Stat(l.hidden(i), &hidden)); err != nil {
		return err
	}
	need := min((active.Blocks+hidden.Blocks)*512, l.size(i)-image.Blocks*512)
	if free, err := freeSpace(path); err == nil && image.Mode&unix.S_IFMT == unix.S_IFREG && free < need {
		return fmt.Errorf("%s needs up to %d MiB of free space", path, need>>20+1)
	}
	return nil
}

// retireOverlays makes sure that the overlays which the VM has left are never committed again. On a
// full disk, QEMU may have closed them without their mark.
func (l *Layout) retireOverlays(ns map[string]blockNode) (failures error) {
	g, unread := l.Ledger()
	for _, i := range l.replicated() {
		if _, overlaid := ns[nodeActive(i)]; overlaid || unread == nil && !g.Promoted {
			continue
		}
		if isPending, err := l.isPending(g, i); isPending || cmp.Or(unread, err, atomicfile.SyncFiles(l.active(i))) != nil {
			failures = errors.Join(failures, l.ignoreOverlays(i))
		}
	}
	return failures
}

// recommitDisk may end at any step: [Layout.Settle] gives the VM whichever layers are left.
func (l *Layout) recommitDisk(ctx context.Context, q QMP, i int, pausing func()) (err error) {
	var st struct{ Status string }
	if err := q.Run(ctx, "query-status", nil, &st); err != nil || st.Status != running {
		return errors.Join(err, errors.New("the VM does not run"))
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleTimeout)
		defer cancel()
		if unsettled := l.Settle(ctx, q); unsettled != nil {
			err = errors.Join(err, ErrPaused, unsettled)
		}
	}()
	if err := q.Run(ctx, "blockdev-add", held(i, l.size(i)), nil); err != nil {
		return err
	}
	pausing()
	if err := q.Run(ctx, "stop", nil, nil); err != nil {
		return err
	}
	if err := setDrive(ctx, q, i, nodeHeld(i)); err != nil {
		return err
	}
	if err := deleteNode(ctx, q, nodeDisk(i)); err != nil {
		return err
	}
	commit := obj{"job-id": jobRecommit(i), "device": nodeTop(i), "top-node": nodeActive(i), "base-node": nodeBase(i), "auto-dismiss": false}
	if err := q.Run(ctx, "block-commit", commit, nil); err != nil {
		return err
	}
	quiet := &Sync{load: vmLoad{q: q}}
	if err := l.await(ctx, q, quiet, i, jobRecommit(i), "ready"); err != nil {
		return err
	}
	if err := q.Run(ctx, "job-complete", obj{"id": jobRecommit(i)}, nil); err != nil {
		return err
	}
	return l.await(ctx, q, quiet, i, jobRecommit(i), "concluded")
}

// restoreQuorum makes a disk's quorum again: on the image, or on the overlays if they are still in
// use.
func (l *Layout) restoreQuorum(ctx context.Context, q QMP, i int) error {
	if err := endJob(ctx, q, jobRecommit(i), true); err != nil {
		return err
	}
	ns, err := nodes(ctx, q)
	if err != nil {
		return err
	}
	l.noteOverlays(ns) // before the VM writes again
	_, overlaid := ns[nodeActive(i)]
	if !overlaid {
		if err := errors.Join(l.retireOverlays(ns), l.bare(ctx, q, i)); err != nil {
			return err
		}
	}
	g := l.graph(i, overlaid)
	return q.Run(ctx, "blockdev-add", g[len(g)-1], nil)
}
