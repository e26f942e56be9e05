package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"colod/internal/util/bounded"
	"colod/qmp/disk/activitylog"
)

// This file brings the other host's images up to date while the VM runs, and then replicates each
// write to them. A session is one such copy, with the protection that follows. A mirror is QEMU's
// job that copies a disk and passes new writes on. At the end the quorum replaces it, a block node
// that sends each write to both images (replica.go).

// Progress of a synchronisation.
type Progress struct {
	Disk        int   // index of the disk
	Done, Total int64 // bytes of that disk; Total grows while the VM writes
	Changed     bool  // only what has changed is copied
	Compared    bool  // nothing is copied yet, because the images are being compared
}

// Copied is what a synchronisation has copied.
type Copied struct {
	Changed  bool  // only what was written since the images were equal, or what differed, was copied
	Compared bool  // the images were compared
	Read     int64 // bytes that this host has read for the comparison
	Partly   bool  // only the [Changes] were compared
	// Whole says why the images could not be compared, and were copied whole.
	Whole error
}

// Sync says how to bring the other host's images up to date.
type Sync struct {
	// Sock is the unix socket of the stream to the other host's NBD server.
	Sock string
	// Session names the bitmaps that record what is written from the end of the copy on. It is
	// unique, of letters, digits, "-" and "_".
	Session string
	// Since is the session since which the bitmaps here know what the other host's images lack; ""
	// copies everything, or what differs. See [Layout.Knows].
	Since string
	// Compare, if set, lets only what differs be copied where Since is "".
	Compare *Compare
	// Changes, if set, limits the comparison to where the images may differ.
	Changes *Changes
	// Given is the session by which the VM came to this host, if the other images were equal to
	// those here then, and have not been written by others since. Start returns a [*DamageError] if
	// more differs than what was written here.
	Given string
	// Crosscheck, if set, has to pass before anything is copied. It needs Compare, and neither
	// Since nor Changes.
	Crosscheck *activitylog.Crosscheck
	// Attach, if set, is called before the first of the other host's images takes part in every
	// write.
	Attach func()
	// WriteOut, if set, returns when the disks of both hosts have what was written so far. It is
	// called before a job ends, because the VM waits for the flushes with which QEMU ends one.
	WriteOut func()
	// Progress, if set, is called from time to time. It must not block.
	Progress func(Progress)

	all  map[int]bool // disks that are copied whole, because nearly everything differs
	load vmLoad
	read int64 // bytes that the comparison has read
}

func (s *Sync) tell(p Progress) {
	if s.Progress != nil {
		s.Progress(p)
	}
}

func (s *Sync) writeOut() {
	if s.WriteOut != nil {
		s.WriteOut()
	}
}

// since is the session since which the bitmaps of a disk know what the other image lacks; "" copies
// everything.
func (s *Sync) since(i int) string {
	if s.all[i] {
		return ""
	}
	return s.Since
}

// Start copies the replicated disks of a running VM to the other host's images and makes these take
// every write. When it returns, the images are equal, and stay so until [Layout.Leave] or a fault
// that QEMU reports (see [FaultOf]); COLO may be started, now or later.
//
// The other host's image is below the quorum (see replica.go) without QEMU's replication driver
// before it, which would do nothing on this side but hide errors: it reports a failed write to
// nobody (QEMU 7.2 to 11.1, block/replication.c, replication_return_value), and a takeover would
// find the image without that write.
//
// After an error the VM keeps running unprotected; call [Layout.Leave] after the stream was cut.
func (l *Layout) Start(ctx context.Context, q QMP, s Sync) (Copied, error) {
	if !l.Replicates() {
		return Copied{}, nil
	}
	// Remove what an earlier attempt or session has left.
	if err := l.Leave(ctx, q); err != nil {
		return Copied{}, err
	}
	if err := l.AwaitCommit(ctx, q); err != nil {
		return Copied{}, err
	}
	var done Copied
	s.all, s.load = map[int]bool{}, vmLoad{q: q}
	if s.Since == "" && s.Compare != nil {
		s.Since, done.Whole = l.compare(ctx, q, &s)
		done.Compared, done.Read = done.Whole == nil, s.read
		done.Partly = done.Compared && s.Changes != nil
		if err := ctx.Err(); err != nil {
			return Copied{}, fmt.Errorf("compare the images: %w", err)
		}
		if damage := (*DamageError)(nil); errors.As(done.Whole, &damage) {
			return done, damage
		}
		if errors.Is(done.Whole, ErrUnexplained) {
			return done, done.Whole
		}
	}
	if s.Crosscheck != nil {
		if !done.Compared {
			return Copied{}, cmp.Or(done.Whole, errors.New("the images were not compared"))
		}
		if err := s.Crosscheck.Passed(); err != nil {
			return done, err
		}
	}
	done.Changed = s.Since != "" && len(s.all) == 0
	if err := l.copy(ctx, q, &s); err != nil {
		return Copied{}, err
	}
	return done, nil
}

// copy brings the other images up to date, and makes them take every write.
func (l *Layout) copy(ctx context.Context, q QMP, s *Sync) error {
	for _, i := range l.replicated() {
		if err := l.startCopy(ctx, q, s, i); err != nil {
			return fmt.Errorf("copy disk %d: %w", i, err)
		}
	}
	if err := (delta{l, q}).copyChanges(ctx, s); err != nil {
		return err
	}
	if err := l.awaitEqual(ctx, q, s); err != nil {
		return err
	}
	s.writeOut()
	if s.Attach != nil {
		s.Attach()
	}
	// A write that reaches only one image from here on is in a bitmap.
	for _, i := range l.replicated() {
		if err := l.replaceBitmaps(ctx, q, i, s.Session); err != nil {
			return fmt.Errorf("record changes of disk %d: %w", i, err)
		}
		if err := l.attach(ctx, q, s, i); err != nil {
			return fmt.Errorf("replicate disk %d: %w", i, err)
		}
	}
	// The mirror and the quorum at once do no harm: the mirror writes what the quorum has just
	// written. From here on the quorum is enough. A mirror that failed meanwhile may have missed a
	// write of the time before.
	for _, i := range l.replicated() {
		if err := l.replaceMirror(ctx, q, i); err != nil {
			return fmt.Errorf("copy disk %d: %w", i, err)
		}
		if err := deleteNode(ctx, q, nodeMirror(i)); err != nil {
			return fmt.Errorf("copy disk %d: %w", i, err)
		}
	}
	return nil
}

func (l *Layout) startCopy(ctx context.Context, q QMP, s *Sync, i int) error {
	if err := l.reach(ctx, q, s, i, nodeMirror(i)); err != nil {
		return err
	}
	what := "full"
	if s.since(i) != "" {
		what = "none" // new writes only; copyChanges does the rest
	}
	// QEMU mirrors only what no other block node is on.
	ns, err := nodes(ctx, q)
	if err != nil {
		return err
	}
	return q.Run(ctx, "blockdev-mirror", obj{
		"job-id": jobCopy(i), "device": belowGate(ns, i), "target": nodeMirror(i), "sync": what, "buf-size": copyUnderWay,
		"copy-mode": "write-blocking", "auto-dismiss": false, "filter-node-name": nodeCopied(i),
	}, nil)
}

// reach adds the other host's image as the target of a copy. It prefers the export of the image
// itself, without the detour that zeros take later (see offer), if the other host offers it.
func (l *Layout) reach(ctx context.Context, q QMP, s *Sync, i int, node string) error {
	add := func(export string) error {
		target := remote(node, s.Sock, export)
		if node == nodeDelta(i) {
			target = wrapDelta(i, target)
		}
		return q.Run(ctx, "blockdev-add", target, nil)
	}
	if l.holes(i) && add(exportBase(i)) == nil {
		return nil
	}
	if err := add(exportName(i)); err != nil {
		return fmt.Errorf("reach the other host's image: %w", err)
	}
	return nil
}

// awaitEqual returns when all copies have caught up with the VM.
func (l *Layout) awaitEqual(ctx context.Context, q QMP, s *Sync) error {
	for _, i := range l.replicated() {
		if err := l.await(ctx, q, s, i, jobCopy(i), "ready"); err != nil {
			return err
		}
	}
	// A copy that was ready first may have failed while another copy was waited for.
	for _, i := range l.replicated() {
		if err := l.await(ctx, q, s, i, jobCopy(i), "ready"); err != nil {
			return err
		}
	}
	return nil
}

func (l *Layout) await(ctx context.Context, q QMP, s *Sync, i int, id, status string) error {
	for {
		j, ok, err := findJob(ctx, q, id)
		if j.Status == "paused" {
			j.Error, err = readPauseCause(ctx, q, id)
		}
		switch {
		case err != nil:
			return fmt.Errorf("copy disk %d: %w", i, err)
		case !ok:
			return fmt.Errorf("copy disk %d: its job is gone", i)
		case j.Error != "":
			return fmt.Errorf("copy disk %d after %d of %d bytes: %s", i, j.Done, j.Total, j.Error)
		}
		s.tell(Progress{Disk: i, Done: j.Done, Total: j.Total, Changed: s.since(i) != ""})
		if j.Status == status {
			return nil
		}
		if j.Status == "concluded" {
			return fmt.Errorf("copy disk %d: its job ended before the images were equal", i)
		}
		if err := cmp.Or(bounded.Sleep(ctx, pollInterval), s.load.restCopies(ctx)); err != nil {
			return fmt.Errorf("copy disk %d: %d of %d bytes copied: %w", i, j.Done, j.Total, err)
		}
	}
}
