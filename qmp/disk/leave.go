package disk

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// This file ends the replication of a primary's disks, so that the VM writes only to this host's
// images. The quorum is the block node that sends each write to both hosts (replica.go), and the
// gate is a group of nodes above it (gate.go). The stream carries the writes to the other host
// (stream.go).

// Leave removes everything that concerns the other host from a primary's block graph: copies and
// comparisons under way, the quorum's second child, the gate, the NBD block nodes, and the block
// nodes that the other host wrote to while this QEMU was the secondary. The stream must have been
// cut before if the other host may be dead: a request that hangs on the stream hangs the monitor
// too. Nothing to do is no error.
func (l *Layout) Leave(ctx context.Context, q QMP) error {
	if !l.Replicates() {
		return nil
	}
	ns, err := nodes(ctx, q)
	if err != nil {
		return fmt.Errorf("leave replication: %w", err)
	}
	var errs []error
	for _, i := range l.replicated() {
		if _, there := ns[nodeDelta(i)]; there {
			delta{l, q}.divertJob(ctx, i)
			ns[nodeSink(i)] = blockNode{}
		}
		if _, there := ns[nodeRemote(i)]; there {
			errs = append(errs, l.detach(ctx, q, i))
		}
		errs = append(errs, l.removeGate(ctx, q, ns, i))
	}
	errs = append(errs, l.endCompare(ctx, q, ns), unlend(ctx, q, flushPrefix))
	list, err := jobs(ctx, q)
	errs = append(errs, err)
	for _, name := range []func(int) string{jobDelta, jobCopy} {
		for _, i := range l.replicated() {
			if slices.ContainsFunc(list, func(j job) bool { return j.ID == name(i) }) {
				errs = append(errs, endJob(ctx, q, name(i), true))
			}
		}
	}
	for _, i := range l.replicated() {
		for _, n := range []string{nodeTruce(i), nodeDelta(i), nodeSink(i), nodeMirror(i), nodeOffer(i)} {
			if _, there := ns[n]; there {
				errs = append(errs, deleteNode(ctx, q, n))
			}
		}
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("leave replication: %w", err)
	}
	return nil
}
