package disk

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"

	"colod/internal/sys/activity"
	"colod/internal/sys/nbd"
	"colod/internal/sys/netconn"
)

// The activity log names the regions in which the two images may differ after the loss of the
// primary. docs/dev/resync.md has the argument.
//
// QEMU reports the writes through a trap: a copy-before-write filter above the quorum. Before the
// first write to a block of 64 KiB passes, the filter sends the block's old content to its target,
// and waits. That target is an NBD export of colod, which drops the content and replies when the
// block's region is in the log. Without a reply the write fails, and QEMU pauses the guest. A trap
// reports each block once, so the log can only shrink after the trap was replaced.

// Activity is the activity log of a session on the primary's node.
type Activity struct {
	layout  *Layout
	session string
	log     *activity.Log
	server  *netconn.Group
}

func (l *Layout) activityPath() string { return filepath.Join(l.Dir, "activity.log") }

// ReadActivity returns the file of the last activity log of this node, for [Changes].
func (l *Layout) ReadActivity() ([]byte, error) { return os.ReadFile(l.activityPath()) }

// LogActivity logs the guest's writes from now until [Layout.Leave]; [Layout.Start] comes before.
// QEMU reports them on the unix socket sock. If the log cannot be written, failed is called before
// the write goes on without it.
//
// The guest cannot write after the result is closed, so call Leave first. The result may be non-nil
// with an error.
func (l *Layout) LogActivity(ctx context.Context, q QMP, session, sock string, failed func(error)) (*Activity, error) {
	if err := os.MkdirAll(l.Dir, 0o700); err != nil {
		return nil, err
	}
	log, err := activity.Create(l.activityPath(), session, l.Sizes())
	if err != nil {
		return nil, err
	}
	a := &Activity{layout: l, session: session, log: log, server: netconn.NewGroup()}
	listener, err := a.server.Listen(sock)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("listen for QEMU's writes: %w", err), log.Close())
	}
	sinks := map[string]nbd.Sink{}
	for _, i := range l.replicated() {
		sinks[exportName(i)] = nbd.Sink{Size: l.size(i), Written: func(r nbd.Range) error {
			if err := log.Mark(i, r); err != nil {
				failed(err)
			}
			return nil
		}}
	}
	a.server.Start(func() { a.accept(listener, sinks) })
	for _, i := range l.replicated() {
		if err := q.Run(ctx, "blockdev-add", remote(nodeLog(i), sock, exportName(i)), nil); err != nil {
			return a, fmt.Errorf("log the writes to disk %d: %w", i, err)
		}
	}
	return a, a.replaceTraps(ctx, q)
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
				// After an error QEMU connects again, or pauses the guest.
				_ = nbd.ServeSink(conn, func(name string) (nbd.Sink, bool) { s, ok := sinks[name]; return s, ok })
			})
		}
	}
}

// Close ends the log and leaves its file. a may be nil.
func (a *Activity) Close() {
	if a != nil {
		a.server.Cut()
		_ = a.log.Close() // all that counts was synced
	}
}

// Size is that of the regions in the log, in bytes.
func (a *Activity) Size() int64 { return a.log.Size() }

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

// BeginRound starts a round, whose number is above all earlier ones and above 1. When it returns,
// every write is either complete or recorded anew, in the log and in a bitmap with that number.
func (a *Activity) BeginRound(ctx context.Context, q QMP, round uint64) error {
	for _, i := range a.layout.replicated() {
		if err := addBitmap(ctx, q, nodeDisk(i), bitmapName(a.session, round), false); err != nil {
			return err
		}
	}
	a.log.Rotate()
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

// Directly is the Do of a caller who has the monitor for itself.
func Directly(q QMP) Do {
	return func(ctx context.Context, step func(context.Context, QMP) error) error { return step(ctx, q) }
}

const flushPrefix = "colod-flushed-"

// FlushPrimary returns when the completed writes to a primary's own images are durable. It uses
// QEMU's NBD server on the unix socket server, because a flush by the monitor would stall the guest,
// and one through the quorum would hide an error.
func (l *Layout) FlushPrimary(ctx context.Context, do Do, server string) error {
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

// Logged reports whether the guest of this QEMU needs an activity log to write.
func (l *Layout) Logged(ctx context.Context, q QMP) (bool, error) {
	ns, err := nodes(ctx, q)
	return slices.ContainsFunc(l.replicated(), func(i int) bool { _, there := ns[nodeLog(i)]; return there }), err
}
