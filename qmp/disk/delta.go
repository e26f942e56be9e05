package disk

import (
	"context"
	"fmt"
	"slices"
)

// This file copies only the changed blocks of a disk to the other host, with a backup job of QEMU.
// A mirror job (sync.go) runs at the same time, and passes the VM's new writes on. A quorum is a
// block node that sends each write to all its children.

// delta copies what was written since the images were equal, as it was when its backup job starts.
// What the VM writes meanwhile waits until its old content was copied, and is then mirrored over
// it. If that cannot be copied, the write fails, and QEMU stops the VM (block/copy-before-write.c).
// The VM must be resumed when the job is gone.
//
// No job may end while QEMU drains all disks, as it does in that stop, and when the job of the next
// disk starts (bdrv_drain_all). In QEMU 7.2 the disk would stay drained, so that the VM's requests
// hang for good, or the mirror's filter would stay and prevent each later copy. So the jobs never
// end by themselves. They are ended when no write can fail any more: when all are complete, or by
// [Layout.Leave].
type delta struct {
	layout *Layout
	q      QMP
}

func nodeSink(i int) string   { return fmt.Sprintf("colod-sink%d", i) }
func nodeBehind(i int) string { return fmt.Sprintf("colod-behind%d", i) }

// wrapDelta makes the job's target a quorum of one child, so that divertJob can add another. Its
// child is deleted with it.
func wrapDelta(i int, image obj) obj {
	image["node-name"] = nodeBehind(i)
	return obj{"driver": "quorum", "node-name": nodeDelta(i), "discard": "unmap", "vote-threshold": 1, "children": []obj{image}}
}

// copyChanges needs the mirrors of all disks. They are paused meanwhile: they still pass the VM's
// writes on, and report an error afterwards. A mirror's own on-target-error=stop makes QEMU 7.2
// spin.
func (d delta) copyChanges(ctx context.Context, s *Sync) error {
	disks := slices.DeleteFunc(d.layout.replicated(), func(i int) bool { return s.since(i) == "" })
	if len(disks) == 0 {
		return nil
	}
	if err := d.commandMirrors(ctx, "job-pause"); err != nil {
		return err
	}
	for _, i := range disks {
		if err := d.startJob(ctx, s, i); err != nil {
			return fmt.Errorf("copy disk %d: %w", i, err)
		}
	}
	for _, i := range disks {
		if err := d.layout.await(ctx, d.q, s, i, jobDelta(i), "pending"); err != nil {
			return err
		}
	}
	s.writeOut()
	for _, i := range disks {
		if err := d.q.Run(ctx, "job-finalize", obj{"id": jobDelta(i)}, nil); err != nil {
			return fmt.Errorf("copy disk %d: %w", i, err)
		}
		if err := endJob(ctx, d.q, jobDelta(i), false); err != nil {
			return err
		}
		// QEMU would flush the target in its main loop (bdrv_close), with all that the VM has
		// written meanwhile. The mirror's end flushes the target anyway. A failure only costs time.
		_ = d.q.Run(ctx, "yank", obj{"instances": []obj{{"type": "block-node", "node-name": nodeBehind(i)}}}, nil)
		if err := deleteNode(ctx, d.q, nodeDelta(i)); err != nil {
			return err
		}
	}
	return d.commandMirrors(ctx, "job-resume")
}

func (d delta) commandMirrors(ctx context.Context, command string) error {
	for _, i := range d.layout.replicated() {
		if err := d.q.Run(ctx, command, obj{"id": jobCopy(i)}, nil); err != nil {
			return fmt.Errorf("copy disk %d: %w", i, err)
		}
	}
	return nil
}

func (d delta) startJob(ctx context.Context, s *Sync, i int) error {
	name, err := d.layout.mergeBitmaps(ctx, d.q, i, s.since(i))
	if err != nil {
		return err
	}
	if err := d.layout.reach(ctx, d.q, s, i, nodeDelta(i)); err != nil {
		return err
	}
	return d.q.Run(ctx, "blockdev-backup", obj{
		"job-id": jobDelta(i), "device": nodeBase(i), "target": nodeDelta(i), "sync": "bitmap", "bitmap": name, "bitmap-mode": "never",
		"auto-dismiss": false, "filter-node-name": nodeSaved(i), "x-perf": obj{"max-workers": copyUnderWay / copyChunk, "max-chunk": copyChunk},
		"on-source-error": "stop", "on-target-error": "stop", "auto-finalize": false,
	}, nil)
}

// readPauseCause returns the error that has paused a job, or "".
func readPauseCause(ctx context.Context, q QMP, id string) (string, error) {
	var all []struct {
		ID     string `json:"device"`
		Status string `json:"io-status"`
	}
	err := q.Run(ctx, "query-block-jobs", nil, &all)
	for _, j := range all {
		if j.ID == id {
			return map[string]string{"failed": "Input/output error", "nospace": "No space left on device"}[j.Status], nil
		}
	}
	return "", err
}

// divertJob gives an abandoned copy of changes a target that takes everything. If a step fails, the
// job has to end anyway. The job may be paused already, or gone. In an adopted QEMU, its target may
// be no quorum.
func (d delta) divertJob(ctx context.Context, i int) {
	_ = d.q.Run(ctx, "job-pause", obj{"id": jobDelta(i)}, nil)
	_ = d.q.Run(ctx, "blockdev-add", obj{"driver": "null-co", "node-name": nodeSink(i), "size": d.layout.size(i)}, nil)
	_ = d.q.Run(ctx, "x-blockdev-change", obj{"parent": nodeDelta(i), "node": nodeSink(i)}, nil)
}
