package disk

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"slices"
	"time"

	"colod/internal/util/bounded"
	"colod/qmp/nbd"
)

// While a VM is protected, both images take every write, so they are equal except for writes under
// way. A verification compares the whole images once, slowly. What differs then is compared again
// and again, a moment at a time. A bitmap of QEMU's records the VM's writes of that moment: a block
// that differs and was not written is damaged.

// Verify says how to find out whether the other host's images hold what those here do.
type Verify struct {
	// Dial makes a connection to [Layout.AnswerDigests] on the other host.
	Dial func(context.Context) (io.ReadWriteCloser, error)
	// Secret is known to the two hosts only.
	Secret [sha256.Size]byte
	// Server is the unix socket of QEMU's NBD server here.
	Server string
	// Do runs a short step on QEMU's monitor, while nobody else changes its block graph.
	Do func(context.Context, func(context.Context, QMP) error) error
	// AwaitWrites is [Stream.AwaitWrites] of the session's stream.
	AwaitWrites func(context.Context) error
	// Rate is how many bytes are read in a second on each host; 0: no limit.
	Rate int64
	// GiveWay, if set, is asked before each read. While it returns true, Rate is divided by
	// giveWayFactor.
	GiveWay func() bool
	// Progress, if set, is called from time to time. It must not block.
	Progress func(Progress)
}

// Part is a range of one disk.
type Part struct {
	Disk int
	nbd.Range
}

// Verified is what a verification has found.
type Verified struct {
	Compared int64  // bytes
	Differs  []Part // the first parts that differ, in whole blocks
	Bytes    int64  // bytes that differ, in whole blocks
	Busy     int64  // bytes that differed whenever they were looked at, and were being written each time
	Unread   int64  // bytes that cannot be read here
	Partly   bool   // a disk differs in so many places that the rest of it was not compared
}

func (v *Verified) add(disk int, damaged []nbd.Range) {
	for _, r := range damaged {
		if v.Bytes += r.Len; len(v.Differs) < mostParts {
			v.Differs = append(v.Differs, Part{disk, r})
		}
	}
}

// The bounds of a verification.
const (
	quietRead   = 2 * blockSize // bytes per read; QEMU's answer fits into the socket, so that no checkpoint waits for the reader
	mostParts   = 64            // in [Verified.Differs]
	mostSuspect = 1 << 16       // places in which a disk may differ before the rest of it is left out
	lookAgain   = 20            // how often a suspect part is compared again

	giveWayFactor = 8
)

// writtenBitmap is the name of a disk's bitmap that records what the VM writes during a moment of a
// verification.
const writtenBitmap = "colod-written"

// Verify compares the replicated disks of a VM with the other host's images, while [Layout.Start]
// has both take every write. Nothing is written to either. If it is interrupted, [Layout.Leave]
// removes what it leaves in QEMU.
func (l *Layout) Verify(ctx context.Context, v Verify) (done Verified, err error) {
	for _, i := range l.replicated() {
		if err := l.verifyDisk(ctx, &v, i, &done); err != nil {
			return done, fmt.Errorf("verify disk %d: %w", i, err)
		}
	}
	return done, nil
}

func (l *Layout) verifyDisk(ctx context.Context, v *Verify, i int, done *Verified) error {
	suspect, _, err := l.look(ctx, v, i, nil, done)
	for n := 0; err == nil && len(suspect) > 0 && n < lookAgain; n++ {
		if err := bounded.Sleep(ctx, time.Duration(n)*100*time.Millisecond); err != nil {
			return err
		}
		var damaged []nbd.Range
		suspect, damaged, err = l.look(ctx, v, i, suspect, done)
		done.add(i, damaged)
	}
	done.Busy += total(suspect)
	return err
}

// look compares the parts of a disk, or the whole disk if parts is nil. It returns what has to be
// looked at again, and what is damaged.
func (l *Layout) look(ctx context.Context, v *Verify, i int, parts []nbd.Range, done *Verified) (again, damaged []nbd.Range, err error) {
	var lent string
	err = v.Do(ctx, func(ctx context.Context, q QMP) error {
		if err := l.EndVerify(ctx, q); err != nil { // removes what an interrupted verification has left
			return err
		}
		if parts != nil {
			if err := addBitmap(ctx, q, nodeDisk(i), writtenBitmap, false); err != nil {
				return err
			}
		}
		if err := listen(ctx, q, v.Server); err != nil {
			return err
		}
		lent, err = lend(ctx, q, nodeBase(i), nil)
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	// A write that was confirmed before the bitmap began may still be on its way.
	if err := v.AwaitWrites(ctx); err != nil {
		return nil, nil, err
	}
	differs, err := l.compareParts(ctx, v, i, lent, parts, done)
	var written []nbd.Range
	if err == nil && parts != nil && len(differs) > 0 {
		written, err = readBitmap(ctx, v.Do, v.Server, i, obj{"type": "block-dirty-bitmap-disable", "data": bitmapOf(nodeDisk(i), writtenBitmap)})
	}
	if err != nil {
		return nil, nil, err
	}
	if err := v.Do(ctx, l.EndVerify); err != nil {
		return nil, nil, err
	}
	if parts == nil {
		return differs, nil, nil
	}
	again, damaged = divide(differs, written)
	return again, damaged, nil
}

// EndVerify removes the exports and bitmaps of a verification. It is no error if there are none.
func (l *Layout) EndVerify(ctx context.Context, q QMP) error {
	ns, err := nodes(ctx, q)
	if err != nil {
		return err
	}
	return l.endCompare(ctx, q, ns)
}

// compareParts returns what differs, in order. Both hosts look up where their images have data
// after the bitmap has begun.
func (l *Layout) compareParts(ctx context.Context, v *Verify, i int, lent string, parts []nbd.Range, done *Verified) (differs []nbd.Range, err error) {
	mine, err := newImage(l.size(i), func() (source, error) { return dial(ctx, v.Server, lent) })
	if err != nil {
		return nil, err
	}
	conn, err := v.Dial(ctx)
	if err != nil {
		mine.close()
		return nil, err
	}
	c, err := newComparison(conn, v.Secret)
	if err != nil {
		mine.close()
		conn.Close()
		return nil, err
	}
	defer c.mine.end()
	defer mine.close()
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close(); mine.close() })()

	w := walk{all: true, wait: pacer(ctx, v.Rate, v.GiveWay)}
	first := parts == nil
	if first {
		parts = []nbd.Range{{Len: mine.size}}
		w.lost = func(r nbd.Range) { done.Unread += r.Len }
	} else {
		w.lost = func(nbd.Range) {}
	}
	next := mine.inOrder(parts)
	w.next = func() (nbd.Range, bool) {
		if len(differs) >= mostSuspect {
			done.Partly = true
			return nbd.Range{}, false
		}
		return next()
	}
	_, err = c.disk(i, mine, w, func(parts []nbd.Range) error {
		for _, r := range parts {
			differs = join(differs, r)
		}
		return nil
	}, func(n int64) {
		if first && v.Progress != nil {
			v.Progress(Progress{Disk: i, Done: n, Total: mine.size, Compared: true})
		}
	})
	if first {
		done.Compared += mine.size
	}
	return differs, err
}

// readBitmap returns what writtenBitmap of a disk has once the actions are done, which leave it
// disabled. The transaction waits for writes under way, which are in a bitmap only when all images
// have them.
func readBitmap(ctx context.Context, do func(context.Context, func(context.Context, QMP) error) error, server string, i int, actions ...obj) (all []nbd.Range, err error) {
	var lent string
	err = do(ctx, func(ctx context.Context, q QMP) error {
		if err := q.Run(ctx, "transaction", obj{"actions": actions}, nil); err != nil {
			return err
		}
		lent, err = lend(ctx, q, nodeDisk(i), obj{"bitmaps": []string{writtenBitmap}})
		return err
	})
	if err != nil {
		return nil, err
	}
	c, err := nbd.DialBitmap(ctx, server, lent, writtenBitmap)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	return all, c.Data(func(r nbd.Range) { all = join(all, r) })
}

// inOrder returns a function that yields the parts of a disk in their order. Where this host has
// data, it yields quietRead bytes at a time.
func (m *image) inOrder(parts []nbd.Range) func() (nbd.Range, bool) {
	parts = slices.Clone(parts)
	return func() (part nbd.Range, ok bool) {
		for len(parts) > 0 && parts[0].Len == 0 {
			parts = parts[1:]
		}
		if len(parts) == 0 {
			return part, false
		}
		p := &parts[0]
		end := min(p.Off+p.Len, p.Off+chunkSize)
		if from, _ := m.next(p.Off/blockSize, p.Off/blockSize+int64(blocks(int(end-p.Off)))); from*blockSize > p.Off {
			end = min(end, from*blockSize)
		} else {
			end = min(end, p.Off+quietRead)
		}
		part = nbd.Range{Off: p.Off, Len: end - p.Off}
		p.Off, p.Len = end, p.Len-part.Len
		return part, true
	}
}

// pacer returns a function that waits before n bytes are read, so that the reads keep to rate. Time
// that was left unused is not saved up.
func pacer(ctx context.Context, rate int64, giveWay func() bool) func(int) error {
	var next time.Time
	return func(n int) error {
		if rate <= 0 {
			return ctx.Err()
		}
		if giveWay != nil && giveWay() {
			n *= giveWayFactor
		}
		now := time.Now()
		if next.Before(now) {
			next = now
		}
		wait := next.Sub(now)
		next = next.Add(time.Duration(float64(n) / float64(rate) * float64(time.Second)))
		return bounded.Sleep(ctx, wait)
	}
}

// join appends a range that lies after all others, and merges it with the last one if they touch.
func join(all []nbd.Range, r nbd.Range) []nbd.Range {
	if n := len(all); n > 0 && all[n-1].Off+all[n-1].Len == r.Off {
		all[n-1].Len += r.Len
		return all
	}
	return append(all, r)
}

// divide splits the ranges of all into what is also in some, and what is not. Both lists are in
// order, and in whole blocks.
func divide(all, some []nbd.Range) (in, out []nbd.Range) {
	for _, r := range all {
		for r.Len > 0 {
			for len(some) > 0 && some[0].Off+some[0].Len <= r.Off {
				some = some[1:]
			}
			n, to := r.Len, &out
			if len(some) > 0 && some[0].Off < r.Off+r.Len {
				if some[0].Off > r.Off {
					n = some[0].Off - r.Off
				} else {
					n, to = min(r.Len, some[0].Off+some[0].Len-r.Off), &in
				}
			}
			*to = join(*to, nbd.Range{Off: r.Off, Len: n})
			r.Off, r.Len = r.Off+n, r.Len-n
		}
	}
	return in, out
}

func total(all []nbd.Range) (n int64) {
	for _, r := range all {
		n += r.Len
	}
	return n
}
