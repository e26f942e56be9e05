package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"colod/qmp/disk/activitylog"
	"colod/qmp/nbd"
)

// This file limits the comparison of two hosts' images to the places that may differ after a
// failure. A session is one period of protection with one secondary. Its activity log (activity.go)
// names the regions that the primary was writing, and QEMU's bitmaps have the later writes. A round
// is a numbered moment in a session at which both images were flushed. A bitmap with givenSuffix
// (given.go) has the writes since the end of a session.

// Changes says where two hosts' images, which were last equal in a session, may differ: in the
// regions of the session's activity log, and in what this QEMU has recorded since.
type Changes struct {
	// Strict makes a difference elsewhere an [ErrUnexplained] of [Layout.Start], which then leaves
	// the other host's images as they are. Without Strict, the whole disks are compared then.
	Strict bool

	session string
	logged  [][]nbd.Range // for each disk; nil: this QEMU was the primary, and its bitmaps have it all
}

// Trail is a host's place in the last session in which its images were equal to another host's. A
// host that offers a trail vouches that only the session's primary has written its images since.
type Trail struct {
	Session string `json:"session"`
	// Round is the last round at which both images were flushed, as far as the host knows.
	Round   uint64 `json:"round"`
	Primary bool   `json:"primary,omitempty"` // the host has the session's activity log
}

// Record begins bitmaps of what is written to the images here after they have left a trail. Nothing
// may have been written since.
func (l *Layout) Record(ctx context.Context, q QMP, t Trail) error {
	for _, i := range l.replicated() {
		if err := addBitmap(ctx, q, nodeBase(i), bitmapName(t.Session+givenSuffix, t.Round), false); err != nil {
			return fmt.Errorf("record changes of disk %d: %w", i, err)
		}
	}
	return nil
}

// RecordBoot is Record for a VM that was just started. It records nothing if the VM has written
// already.
func (l *Layout) RecordBoot(ctx context.Context, q QMP, t Trail) error {
	// The bitmaps get their real name only when it is known that they began before the first write.
	const early = "colod-boot"
	var errs []error
	var rename []obj
	for _, i := range l.replicated() {
		errs = append(errs, addBitmap(ctx, q, nodeBase(i), early, false))
		name := bitmapName(t.Session+givenSuffix, t.Round)
		rename = append(rename,
			obj{"type": "block-dirty-bitmap-add", "data": obj{"node": nodeBase(i), "name": name, "granularity": granularity}},
			obj{"type": "block-dirty-bitmap-merge", "data": obj{"node": nodeBase(i), "target": name, "bitmaps": []string{early}}})
	}
	var all []struct {
		Node  string `json:"node-name"`
		Stats struct {
			Highest int64 `json:"wr_highest_offset"`
		} `json:"stats"`
	}
	errs = append(errs, q.Run(ctx, "query-blockstats", obj{"query-nodes": true}, &all))
	for _, n := range all {
		if index(n.Node, "colod-base") >= 0 && n.Stats.Highest > 0 {
			errs = append(errs, errors.New("the VM has written to its disks already"))
		}
	}
	if errors.Join(errs...) == nil {
		errs = append(errs, q.Run(ctx, "transaction", obj{"actions": rename}, nil))
	}
	for _, i := range l.replicated() {
		errs = append(errs, removeBitmap(ctx, q, nodeBase(i), early))
	}
	return errors.Join(errs...)
}

// ChangesSince returns where the images of a host with that trail may differ from those here, or
// why that is not known. log is that host's [Layout.ReadActivity], if it was the primary.
func (l *Layout) ChangesSince(ctx context.Context, q QMP, other Trail, log []byte) (*Changes, error) {
	ns, err := nodes(ctx, q)
	if err != nil {
		return nil, err
	}
	needsLog := false
	for _, i := range l.replicated() {
		asPrimary, _ := bitmapsOf(ns[nodeDisk(i)], other.Session)
		since, _ := bitmapsOf(ns[nodeBase(i)], other.Session+givenSuffix)
		var fits bool
		// The secondary notes a round first, so it is at most one round ahead. Any other distance
		// means that a host was set back to an earlier state.
		switch {
		case len(asPrimary) > 0:
			fits = !other.Primary && asPrimary[0] <= other.Round
		case len(since) == 0:
			return nil, errors.New("this host has no record of the VM's writes since the disks were equal")
		case other.Primary:
			fits, needsLog = since[0]-other.Round <= 1, true
		default:
			fits, needsLog = other.Round-since[0] <= 1, true
		}
		if !fits {
			return nil, errors.New("the hosts disagree on when their disks were equal")
		}
	}
	c := &Changes{session: other.Session}
	if !needsLog {
		return c, nil
	}
	if !other.Primary {
		if log, err = l.ReadActivity(); err != nil {
			return nil, err
		}
	}
	if c.logged, err = activitylog.Parse(log, other.Session, l.Sizes()); err != nil {
		return nil, err
	}
	return c, nil
}

// recorded returns the bitmaps that have the writes to a disk since a session.
func recorded(ns map[string]blockNode, i int, session string) (bitmaps []obj) {
	for node, session := range map[string]string{nodeDisk(i): session, nodeBase(i): session + givenSuffix} {
		numbers, _ := bitmapsOf(ns[node], session)
		for _, n := range numbers {
			bitmaps = append(bitmaps, bitmapOf(node, bitmapName(session, n)))
		}
	}
	return bitmaps
}

// ErrUnexplained ends a comparison of changes that has found a difference elsewhere.
var ErrUnexplained = errors.New("the disks differ in a place that the VM has not written")

// A comparison of changes also reads this many samples of a disk's data. They cannot prove that the
// rest is equal, but they find an image that was emptied or exchanged.
const (
	samples      = 32
	sampleBlocks = 4
)

func (c *Changes) regions(i int) []nbd.Range {
	if c.logged == nil {
		return nil
	}
	return c.logged[i]
}

// walk visits the logged regions of a disk, and samples of the rest.
func (c *Changes) walk(i int, m *image) (w walk, size int64) {
	var sampled []nbd.Range
	all := int64(blocks(int(m.size)))
	for k := range int64(samples) {
		end := (k + 1) * all / samples
		if from, to := m.next(k*all/samples, end); from < end {
			to = min(to, from+sampleBlocks)
			sampled = append(sampled, nbd.Range{Off: from * blockSize, Len: min(to*blockSize, m.size) - from*blockSize})
		}
	}
	var parts []nbd.Range
	for _, r := range c.regions(i) {
		parts = join(parts, r)
	}
	_, sampled = divide(sampled, parts)
	parts = append(parts, sampled...)
	return walk{all: true, next: func() (part nbd.Range, ok bool) {
		if len(parts) == 0 {
			return part, false
		}
		part = nbd.Range{Off: parts[0].Off, Len: min(parts[0].Len, chunkSize)}
		if parts[0].Off, parts[0].Len = part.Off+part.Len, parts[0].Len-part.Len; parts[0].Len == 0 {
			parts = parts[1:]
		}
		return part, true
	}}, total(parts)
}

// explain checks that the changes account for the parts of a disk that differ. It returns the
// bitmaps of what has to be copied besides.
func (l *Layout) explain(ctx context.Context, q QMP, s *Sync, i int, differs []nbd.Range) ([]obj, error) {
	ns, err := nodes(ctx, q)
	if err != nil {
		return nil, err
	}
	written := recorded(ns, i, s.Changes.session)
	if len(written) == 0 {
		return nil, ErrUnexplained
	}
	differs = sorted(differs)
	if s.Given == "" { // after a planned move no write was under way, so the log excuses nothing
		_, differs = divide(differs, s.Changes.regions(i))
	}
	if differs, err = unwritten(ctx, q, s, i, differs, written); err == nil && len(differs) > 0 {
		err = ErrUnexplained
	}
	return written, err
}

// sorted returns disjoint parts in ascending order, with neighbours joined.
func sorted(parts []nbd.Range) (all []nbd.Range) {
	slices.SortFunc(parts, func(a, b nbd.Range) int { return cmp.Compare(a.Off, b.Off) })
	for _, r := range parts {
		all = join(all, r)
	}
	return all
}

// unwritten returns what of the sorted parts of a disk is in none of the bitmaps.
func unwritten(ctx context.Context, q QMP, s *Sync, i int, parts []nbd.Range, bitmaps []obj) ([]nbd.Range, error) {
	if len(parts) == 0 {
		return nil, nil
	}
	written, err := readBitmap(ctx, Directly(q), s.Compare.Server, i,
		obj{"type": "block-dirty-bitmap-add", "data": obj{"node": nodeDisk(i), "name": writtenBitmap, "granularity": granularity, "disabled": true}},
		obj{"type": "block-dirty-bitmap-merge", "data": obj{"node": nodeDisk(i), "target": writtenBitmap, "bitmaps": bitmaps}})
	_, parts = divide(parts, written)
	return parts, err
}
