package disk

import (
	"context"
	"fmt"
	"syscall"
)

// This file adds the other host's image to a disk's quorum, the block node that sends each write to
// all its children, and removes it again.
//
// A write must fail if the image here has not taken it, because the VM reads from that image. But a
// disk's quorum is content with either child, and its threshold cannot be changed while the VM
// runs. So the other host's image gets each write and flush, and never votes for their success:
//
//	quorum (needs 1) -> the image here
//	                 -> remote (needs 2) -> replica: the other host's image
//	                                     -> veto: fails them
//
// A quorum waits for all its children, and reports the error of each (block/quorum.c). A read that
// fails here still goes to the replica.

func nodeReplica(i int) string { return fmt.Sprintf("colod-replica%d", i) }
func nodeVeto(i int) string    { return fmt.Sprintf("colod-veto%d", i) }

// nodeTruce lifts the veto until the next write. When QEMU has stopped a VM, it flushes each block
// node that blockdev-add has made, in the order of their making (bdrv_flush_all), and a failure of
// the remote would end the migration. Nothing else flushes this block node, and its flush sends the
// veto an event that a quorum's flush does not.
func nodeTruce(i int) string { return fmt.Sprintf("colod-truce%d", i) }

// attach adds the other host's image to the quorum.
func (l *Layout) attach(ctx context.Context, q QMP, s *Sync, i int) error {
	// A quorum passes holes on only if all its children can, so the veto has the same export below
	// it.
	unused := remote("", s.Sock, exportName(i))
	delete(unused, "node-name")
	veto := obj{
		"driver": "blkdebug", "node-name": nodeVeto(i), "image": unused, "discard": "unmap",
		"inject-error": []obj{ // the rule of the last event holds
			{"event": "none", "errno": syscall.EIO, "immediately": true, "iotype": "flush"},
			{"event": "pwritev", "errno": syscall.EIO, "immediately": true},
			{"event": "pwritev_zero", "errno": syscall.EIO, "immediately": true},
			{"event": "flush_to_os", "errno": 0},
		},
	}
	if err := q.Run(ctx, "blockdev-add", obj{"driver": "blkdebug", "node-name": nodeTruce(i), "image": veto}, nil); err != nil {
		return err
	}
	// QEMU skips the flush of a block node that has seen no change (flushed_gen), so the veto gets
	// a change of no bytes.
	if err := q.Run(ctx, "human-monitor-command", obj{"command-line": "qemu-io " + nodeVeto(i) + ` "discard -q 0 0"`}, nil); err != nil {
		return err
	}
	voteless := obj{
		"driver": "quorum", "node-name": nodeRemote(i), "read-pattern": "fifo", "vote-threshold": 2, "discard": "unmap",
		"children": []any{remote(nodeReplica(i), s.Sock, exportName(i)), nodeVeto(i)},
	}
	if err := q.Run(ctx, "blockdev-add", voteless, nil); err != nil {
		return err
	}
	return q.Run(ctx, "x-blockdev-change", obj{"parent": nodeDisk(i), "node": nodeRemote(i)}, nil)
}

// detach removes the remote. In an adopted QEMU, the remote may be the other host's image itself.
func (l *Layout) detach(ctx context.Context, q QMP, i int) error {
	// QEMU numbers a quorum's children and gives a freed number again: the second child is always
	// children.1.
	err := q.Run(ctx, "x-blockdev-change", obj{"parent": nodeDisk(i), "child": "children.1"}, nil)
	if err != nil && !absent(err) {
		return fmt.Errorf("take the other image out of disk %d: %w", i, err)
	}
	return deleteNode(ctx, q, nodeRemote(i))
}
