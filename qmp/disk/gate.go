package disk

import (
	"context"
	"errors"
	"fmt"
)

// While both images take every write, the guest's writes pass these nodes on their way to the quorum:
//
//	device -> bounce -> [zeros ->] gate -> [trap ->] [snapshot ->] quorum
//
// bounce copies the data out of the guest's memory. The quorum reads a write's buffer once for each
// image, and a guest may change the buffer meanwhile, as Linux does with a page under write-out. The
// only node of QEMU that makes such a copy is the filter of a write-blocking mirror
// (bdrv_mirror_top_pwritev in block/mirror.c), so a mirror runs here whose target drops everything.
//
// Since QEMU 9.1 that filter forgets that zeros may become holes. Where holes are wanted, zeros turns
// them into data, as in [Layout.offer], and the gate detects them again.
//
// gate is a raw node, because blockdev-reopen can replace what is below one. trap: see activity.go.

func nodeBounce(i int) string { return fmt.Sprintf("colod-bounce%d", i) }
func nodeNull(i int) string   { return fmt.Sprintf("colod-null%d", i) } // the target of the bounce's mirror
func nodeZeros(i int) string  { return fmt.Sprintf("colod-zeros%d", i) }
func nodeGate(i int) string   { return fmt.Sprintf("colod-gate%d", i) }
func nodeLog(i int) string    { return fmt.Sprintf("colod-log%d", i) } // the traps' target
func jobBounce(i int) string  { return fmt.Sprintf("colod-bouncing%d", i) }

// nodeTraps are the names that the traps of a disk have in turn.
func nodeTraps(i int) [2]string {
	return [2]string{fmt.Sprintf("colod-trap%d-a", i), fmt.Sprintf("colod-trap%d-b", i)}
}

// belowGate is the node that the guest's writes go to next.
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

// addGate puts the bounce and the gate between the guest's device and the node that it is on.
func (l *Layout) addGate(ctx context.Context, q QMP, i int, below string) error {
	top := nodeGate(i)
	add := []obj{l.gate(i, below), {"driver": "null-co", "node-name": nodeNull(i), "size": l.size(i)}}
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

// removeGate undoes addGate and takes the traps out. Nothing there is no error.
func (l *Layout) removeGate(ctx context.Context, q QMP, ns map[string]blockNode, i int) error {
	if _, there := ns[nodeGate(i)]; there {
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

// route sends the guest's writes to a node: through the gate if there is one, and through a new trap
// if writes are logged. It returns when the writes that took the former way are complete.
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
	next, former := nodeTraps(i)[0], nodeTraps(i)[1]
	// Both are there after an interrupted call. QEMU refuses to delete the one that is in use.
	if _, there := ns[next]; there && deleteNode(ctx, q, next) != nil {
		next, former = former, next
		if err := deleteNode(ctx, q, next); err != nil {
			return err
		}
	}
	trap := obj{"driver": "copy-before-write", "node-name": next, "file": node, "target": nodeLog(i), "discard": "unmap"}
	if err := q.Run(ctx, "blockdev-add", trap, nil); err != nil {
		return err
	}
	if err := q.Run(ctx, "blockdev-reopen", obj{"options": []obj{l.gate(i, next)}}, nil); err != nil {
		return err
	}
	return deleteNode(ctx, q, former)
}
