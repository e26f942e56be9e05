package disk

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"colod/qmp/disk/diskflow"
)

// While both images take every write, the VM's writes pass these block nodes on their way to the
// quorum, which sends each write to both images:
//
//	device -> bounce -> [zeros ->] gate -> [trap ->] [snapshot ->] quorum
//
// bounce copies the data out of the VM's memory. The quorum reads a write's buffer once for each
// image, and a VM may change the buffer meanwhile, as Linux does with a page under write-out. The
// only node of QEMU that makes such a copy is the filter of a write-blocking mirror
// (bdrv_mirror_top_pwritev in block/mirror.c), so a mirror runs here whose target drops everything.
// A write goes to that target after the images have it, so that is also where package diskflow
// holds completions.
//
// Since QEMU 9.1 that filter forgets that zeros may become holes. Where holes are wanted, the block
// node zeros turns them into data, as in [Layout.offer], and the gate detects them again.
//
// gate is a raw node, because blockdev-reopen can replace what is below a raw node. The trap holds
// a write until the activity log names its region (activity.go). The snapshot keeps overwritten
// data for a backup (snapshot.go).

func nodeBounce(i int) string { return fmt.Sprintf("colod-bounce%d", i) }
func nodeNull(i int) string   { return fmt.Sprintf("colod-null%d", i) } // the target of the bounce's mirror
func nodeZeros(i int) string  { return fmt.Sprintf("colod-zeros%d", i) }
func nodeGate(i int) string   { return fmt.Sprintf("colod-gate%d", i) }
func nodeLog(i int) string    { return fmt.Sprintf("colod-log%d", i) } // the traps' target
func jobBounce(i int) string  { return fmt.Sprintf("colod-bouncing%d", i) }

// nodeOpener is the block node through which colod opens the present trap for the regions in the
// log.
func nodeOpener(i int) string { return fmt.Sprintf("colod-opener%d", i) }

// nodeTraps are the names that the traps of a disk have in turn.
func nodeTraps(i int) [2]string {
	return [2]string{fmt.Sprintf("colod-trap%d-a", i), fmt.Sprintf("colod-trap%d-b", i)}
}

// belowGate is the block node that the VM's writes go to next.
func belowGate(ns map[string]blockNode, i int) string {
	if _, snapshot := ns[nodeFront(i)]; snapshot {
		return nodeFront(i)
	}
	return nodeDisk(i)
}

func (l *Layout) gate(i int, below string) obj {
	gate := obj{"driver": Raw, "node-name": nodeGate(i), "file": below}
	if l.holes(i) {
		gate["discard"], gate["detect-zeroes"] = "unmap", "unmap"
	}
	return gate
}

// replaceMirror ends the mirror of a copy and adds the gate. The mirror has a bounce of its own, so
// the gate comes first. But a gate that is opened above the mirror never passes holes on.
func (l *Layout) replaceMirror(ctx context.Context, q QMP, i int) error {
	if !l.holes(i) {
		if err := l.addGate(ctx, q, i, nodeCopied(i)); err != nil {
			return err
		}
		return endJob(ctx, q, jobCopy(i), false)
	}
	ns, err := nodes(ctx, q)
	if err != nil {
		return err
	}
	if err := endJob(ctx, q, jobCopy(i), false); err != nil {
		return err
	}
	return l.addGate(ctx, q, i, belowGate(ns, i))
}

// addGate puts the bounce and the gate between the VM's device and the block node that it is on.
func (l *Layout) addGate(ctx context.Context, q QMP, i int, below string) error {
	top := nodeGate(i)
	if err := diskflow.AddHold(ctx, q); err != nil {
		return err
	}
	null := obj{"driver": "null-co", "size": l.size(i)}
	add := []obj{l.gate(i, below), {"driver": "throttle", "node-name": nodeNull(i), "throttle-group": diskflow.HoldGroup, "file": null}}
	if l.holes(i) {
		top = nodeZeros(i)
		add = append(add, obj{"driver": "blkdebug", "node-name": top, "image": nodeGate(i), "discard": "unmap", "opt-write-zero": zerosAlign})
	}
	for _, n := range add {
		if err := q.Run(ctx, "blockdev-add", n, nil); err != nil {
			return err
		}
	}
	if err := setDrive(ctx, q, i, top); err != nil {
		return err
	}
	return q.Run(ctx, "blockdev-mirror", obj{
		"job-id": jobBounce(i), "device": top, "target": nodeNull(i), "sync": "none", "buf-size": granularity,
		"copy-mode": "write-blocking", "auto-dismiss": false, "filter-node-name": nodeBounce(i),
	}, nil)
}

// removeGate undoes addGate and removes the traps. It is no error if there are none.
func (l *Layout) removeGate(ctx context.Context, q QMP, ns map[string]blockNode, i int) error {
	if _, there := ns[nodeGate(i)]; there {
		_ = diskflow.ReleaseCompletions(ctx, q) // the gate of an adopted QEMU may have no hold
		if err := removeOpener(ctx, q, ns, i); err != nil {
			return err
		}
		if _, logged := ns[nodeLog(i)]; logged { // a trap in use lets nobody else write below it
			if err := q.Run(ctx, "blockdev-reopen", obj{"options": []obj{l.gate(i, belowGate(ns, i))}}, nil); err != nil {
				return err
			}
		}
		if err := endJob(ctx, q, jobBounce(i), true); err != nil {
			return err
		}
		if err := setDrive(ctx, q, i, belowGate(ns, i)); err != nil {
			return err
		}
	}
	var errs []error
	for _, n := range []string{nodeNull(i), nodeZeros(i), nodeGate(i), nodeTraps(i)[0], nodeTraps(i)[1], nodeLog(i)} {
		if _, there := ns[n]; there {
			errs = append(errs, deleteNode(ctx, q, n))
		}
	}
	return errors.Join(errs...)
}

// route sends the VM's writes to a block node: through the gate if there is one, and through a new
// trap if writes are logged. It returns when the writes that took the former way are complete.
func (l *Layout) route(ctx context.Context, q QMP, i int, node string) error {
	ns, err := nodes(ctx, q)
	if err != nil {
		return err
	}
	if _, there := ns[nodeGate(i)]; !there {
		return setDrive(ctx, q, i, node)
	}
	if _, logged := ns[nodeLog(i)]; !logged {
		return q.Run(ctx, "blockdev-reopen", obj{"options": []obj{l.gate(i, node)}}, nil)
	}
	return l.replaceTrap(ctx, q, ns, i, node)
}

// replaceTrap puts a new trap between the gate and a block node.
func (l *Layout) replaceTrap(ctx context.Context, q QMP, ns map[string]blockNode, i int, node string) error {
	if err := removeOpener(ctx, q, ns, i); err != nil {
		return err
	}
	next, former := nodeTraps(i)[0], nodeTraps(i)[1]
	// Both traps are there after an interrupted call. QEMU refuses to delete the one that is in
	// use.
	if _, there := ns[next]; there && deleteNode(ctx, q, next) != nil {
		next, former = former, next
		if err := deleteNode(ctx, q, next); err != nil {
			return err
		}
	}
	trap := obj{"driver": "copy-before-write", "node-name": next, "file": hideHoles(node), "target": nodeLog(i), "discard": "unmap"}
	if err := q.Run(ctx, "blockdev-add", trap, nil); err != nil {
		return err
	}
	if err := q.Run(ctx, "blockdev-reopen", obj{"options": []obj{l.gate(i, next)}}, nil); err != nil {
		return err
	}
	if err := deleteNode(ctx, q, former); err != nil {
		return err
	}
	return l.addOpener(ctx, q, i, next)
}

// hideHoles is a block node that passes everything on, except the question where the holes are. A
// trap asks that question for each block that it reports, in QEMU's main loop. ZFS answers only
// after its next commit.
func hideHoles(node string) obj {
	return obj{
		"driver": "blkdebug", "image": node,
		"inject-error": []obj{{"event": "none", "iotype": "block-status", "errno": int(syscall.ENOTSUP), "immediately": true}},
	}
}

// addOpener exports the trap's view of the old data. Nobody reads that, but a discard there tells
// the trap not to report the range any more (cbw_co_pdiscard_snapshot in
// block/copy-before-write.c).
func (l *Layout) addOpener(ctx context.Context, q QMP, i int, trap string) error {
	server := l.server.Load()
	if server == nil {
		return nil
	}
	name := nodeOpener(i)
	if err := q.Run(ctx, "blockdev-add", obj{"driver": "snapshot-access", "node-name": name, "file": trap, "discard": "unmap"}, nil); err != nil {
		return err
	}
	if err := listen(ctx, q, *server); err != nil {
		return err
	}
	return q.Run(ctx, "block-export-add", obj{"type": "nbd", "id": name + ".", "node-name": name, "name": name, "writable": true}, nil)
}

// removeOpener comes before each change of the trap: with an opener, the trap lets nobody else
// write below it.
func removeOpener(ctx context.Context, q QMP, ns map[string]blockNode, i int) error {
	if _, there := ns[nodeOpener(i)]; !there {
		return nil
	}
	if err := unlend(ctx, q, nodeOpener(i)+"."); err != nil { // the dot tells disk 1 from disk 10
		return err
	}
	return deleteNode(ctx, q, nodeOpener(i))
}
