package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"colod/internal/sys/netconn"
	"colod/internal/util/bounded"
	"colod/qmp/disk/activitylog"
	"colod/qmp/nbd"
)

// The activity log names the regions in which the two images may differ after the loss of the
// primary. docs/dev/resync.md has the argument. A session is one period of protection with one
// secondary. In a round, both hosts flush their images, so that the log can forget older writes.
// The quorum is QEMU's block node that sends each write to both images.
//
// QEMU reports the writes through a trap: a copy-before-write filter above the quorum. Before the
// first write to a block of 64 KiB passes, the filter sends the block's old content to its target,
// and waits. That target is an NBD export of colod, which drops the content and replies when the
// block's region is in the log. Without a reply the write fails, and QEMU pauses the VM.
//
// After the reply colod opens the trap for the regions that the log has around the block, so that
// writes there pass at no cost. A trap never closes again, so the log can only shrink after the
// trap was replaced.

// Activity is the activity log of a session on the primary's host.
type Activity struct {
	layout  *Layout
	session string
	log     *activitylog.Log
	server  *netconn.Group
	toll    activitylog.Toll
	failure atomic.Pointer[error] // the log's error; the log is not used after that
	marking atomic.Int32          // writes that wait for the log

	// opening is held from the choice of ranges until QEMU has opened them, and for a rotation of
	// the log. Otherwise a range of the retired generation could be opened in the trap of the next
	// generation.
	opening chan struct{}
}

func (l *Layout) activityPath() string { return filepath.Join(l.Dir, "activity.log") }

// ReadActivity returns the file of the last activity log of this host, for [Changes].
func (l *Layout) ReadActivity() ([]byte, error) { return os.ReadFile(l.activityPath()) }

// LogActivity logs the VM's writes from now until [Layout.Leave]; [Layout.Start] comes before. QEMU
// reports them on the unix socket sock. If the log cannot be written, failed is called before the
// write proceeds without the log.
//
// Call [Layout.FlushPrimary] first. The VM would otherwise wait while QEMU writes the images out,
// and without the NBD server that FlushPrimary names, each block of 64 KiB has to be reported.
//
// The VM cannot write after the result is closed, so call Leave first. The result may be non-nil
// with an error.
func (l *Layout) LogActivity(ctx context.Context, q QMP, session, sock string, failed func(error)) (*Activity, error) {
	if err := os.MkdirAll(l.Dir, 0o700); err != nil {
		return nil, err
	}
	log, err := activitylog.Create(l.activityPath(), session, l.Sizes())
	if err != nil {
		return nil, err
	}
	log.SetData(l.measureData())
	a := &Activity{layout: l, session: session, log: log, server: netconn.NewGroup(), opening: make(chan struct{}, 1)}
	listener, err := a.server.Listen(sock)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("listen for QEMU's writes: %w", err), log.Close())
	}
	sinks := map[string]nbd.Sink{}
	for _, i := range l.replicated() {
		sinks[exportName(i)] = nbd.Sink{Size: l.size(i), Written: func(r nbd.Range) error {
			a.marking.Add(1)
			defer a.marking.Add(-1)
			if err := a.markWrite(i, r); err != nil {
				failed(err)
			}
			return nil
		}}
	}
	a.server.Start(func() { a.accept(listener, sinks) })
	if server := l.server.Load(); server != nil {
		a.server.Go(func() { a.openTraps(*server) })
	}
	for _, i := range l.replicated() {
		if err := q.Run(ctx, "blockdev-add", remote(nodeLog(i), sock, exportName(i)), nil); err != nil {
			return a, fmt.Errorf("log the writes to disk %d: %w", i, err)
		}
	}
	return a, a.replaceTraps(ctx, q)
}

// HoldsWrite reports whether a write of the VM waits for the log. A nil Activity holds none.
func (a *Activity) HoldsWrite() bool { return a != nil && a.marking.Load() > 0 }

// markWait is how long a write waits for the log. It is shorter than the time for which a QEMU may
// hang.
const markWait = 3 * time.Second

func (a *Activity) markWrite(disk int, r nbd.Range) error {
	if err := a.failure.Load(); err != nil {
		return *err
	}
	began := time.Now()
	err := bounded.Limit(markWait, func() error { return a.log.Mark(disk, r) })
	if err = cmp.Or(err, a.toll.AddWait(began, time.Now())); err != nil {
		err = fmt.Errorf("state_dir: %w", err)
		a.failure.Store(&err)
	}
	return err
}

func (a *Activity) accept(listener net.Listener, sinks map[string]nbd.Sink) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			a.server.End(err)
			return
		}
		if a.server.Own(conn) {
			a.server.Go(func() {
				defer a.server.Drop(conn)
				// After an error QEMU connects again, or pauses the VM.
				_ = nbd.ServeSink(conn, func(name string) (nbd.Sink, bool) { s, ok := sinks[name]; return s, ok })
			})
		}
	}
}

// openTraps opens the traps for the regions that the log has recorded, until the log is closed. It
// cannot be a part of the reply to a trap: while QEMU waits for all writes to end, its NBD server
// takes no request.
func (a *Activity) openTraps(server string) {
	ctx := a.server.Context()
	var openers [MaxDisks]*nbd.Client
	var stops [MaxDisks]func() bool
	drop := func(i int) {
		if openers[i] != nil {
			stops[i]()
			openers[i].Close()
			openers[i] = nil
		}
	}
	for a.log.AwaitOpenable(ctx) && a.lockOpening(ctx) == nil {
		for _, o := range a.log.TakeOpenable() {
			// The connection ends with its trap. If the next connection fails too, the trap reports
			// the range again.
			if c := openers[o.Disk]; c != nil && c.Trim(o.Range) == nil {
				continue
			}
			drop(o.Disk)
			if c, err := nbd.Dial(ctx, server, nodeOpener(o.Disk)); err == nil {
				openers[o.Disk], stops[o.Disk] = c, context.AfterFunc(ctx, func() { c.Close() })
				_ = c.Trim(o.Range)
			}
		}
		<-a.opening
	}
	for i := range openers {
		drop(i)
	}
}

func (a *Activity) lockOpening(ctx context.Context) error {
	select {
	case a.opening <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// measureData is the most that a comparison of the disks would read, in bytes. It skips holes.
func (l *Layout) measureData() (bytes int64) {
	for _, i := range l.replicated() {
		d := &l.Disks[i]
		used, _, err := allocated(d.Path)
		if err != nil || d.Device || len(d.basedOn()) > 0 {
			used = l.size(i)
		}
		bytes += used
	}
	return bytes
}

// Close ends the log and leaves its file. a may be nil.
func (a *Activity) Close() {
	if a != nil {
		a.server.Cut()
		_ = a.log.Close() // all that counts was synced
	}
}

// Size is the size of the regions in the log, in bytes. Beyond 8 GiB it is no more than the disks
// hold.
func (a *Activity) Size() int64 {
	data := a.layout.measureData()
	a.log.SetData(data)
	return min(a.log.Size(), max(data, activitylog.MostData))
}

func (a *Activity) replaceTraps(ctx context.Context, q QMP) error {
	ns, err := nodes(ctx, q)
	if err != nil {
		return err
	}
	for _, i := range a.layout.replicated() {
		if err := a.layout.route(ctx, q, i, belowGate(ns, i)); err != nil {
			return fmt.Errorf("log the writes to disk %d: %w", i, err)
		}
	}
	return nil
}

// BeginRound starts a round, whose number is above all earlier rounds' and above 1. When it
// returns, every write is either complete or recorded again, in the log and in a bitmap with that
// number.
func (a *Activity) BeginRound(ctx context.Context, q QMP, round uint64) error {
	for _, i := range a.layout.replicated() {
		if err := addBitmap(ctx, q, nodeDisk(i), bitmapName(a.session, round), false); err != nil {
			return err
		}
	}
	if err := a.lockOpening(ctx); err != nil {
		return err
	}
	a.log.Rotate()
	<-a.opening
	return a.replaceTraps(ctx, q)
}

// EndRound forgets the writes from before the round. Call it only if both images were flushed after
// BeginRound, and if neither has failed a write.
func (a *Activity) EndRound(ctx context.Context, do Do, round uint64) error {
	if err := a.log.DropRetired(); err != nil {
		return err
	}
	return do(ctx, func(ctx context.Context, q QMP) error {
		ns, err := nodes(ctx, q)
		if err != nil {
			return err
		}
		for _, i := range a.layout.replicated() {
			numbers, _ := bitmapsOf(ns[nodeDisk(i)], a.session)
			for _, n := range numbers {
				if n >= round {
					break
				}
				if err := removeBitmap(ctx, q, nodeDisk(i), bitmapName(a.session, n)); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// Do runs a short step on QEMU's monitor, while nobody else changes the block graph.
type Do func(context.Context, func(context.Context, QMP) error) error

// Directly is the Do of a caller that has the monitor for itself.
func Directly(q QMP) Do {
	return func(ctx context.Context, step func(context.Context, QMP) error) error { return step(ctx, q) }
}

const flushPrefix = "colod-flushed-"

// FlushPrimary returns when the completed writes to a primary's own images are durable. It uses
// QEMU's NBD server on the unix socket server, because a flush by the monitor would stall the VM,
// and a flush through the quorum would hide an error.
func (l *Layout) FlushPrimary(ctx context.Context, do Do, server string) error {
	l.server.Store(&server)
	err := do(ctx, func(ctx context.Context, q QMP) error {
		if err := unlend(ctx, q, flushPrefix); err != nil {
			return err
		}
		if err := listen(ctx, q, server); err != nil {
			return err
		}
		for _, i := range l.replicated() {
			name := flushPrefix + exportName(i)
			if err := q.Run(ctx, "block-export-add", obj{"type": "nbd", "id": name, "node-name": nodeBase(i), "name": name}, nil); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		err = l.flushExports(ctx, server, flushPrefix)
	}
	return errors.Join(err, do(ctx, func(ctx context.Context, q QMP) error { return unlend(ctx, q, flushPrefix) }))
}

func (l *Layout) flushExports(ctx context.Context, sock, prefix string) error {
	for _, i := range l.replicated() {
		c, err := nbd.Dial(ctx, sock, prefix+exportName(i))
		if err != nil {
			return err
		}
		stop := context.AfterFunc(ctx, func() { c.Close() })
		err = c.Flush()
		stop()
		c.Close()
		if err != nil {
			return fmt.Errorf("disk %d: write the image out: %w", i, err)
		}
	}
	return nil
}

// Logged reports whether the VM in this QEMU needs an activity log to write.
func (l *Layout) Logged(ctx context.Context, q QMP) (bool, error) {
	ns, err := nodes(ctx, q)
	return slices.ContainsFunc(l.replicated(), func(i int) bool { _, there := ns[nodeLog(i)]; return there }), err
}
