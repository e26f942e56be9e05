package disk

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
)

// An early write is a disk write that colod confirms to the primary's QEMU before the other host
// has it. early.go has the rules for that. This file adds the I/O and the waiting, for one NBD
// connection.

var errNeverArrived = errors.New("the disk connection has ended before the other host had all writes")

// earlyConn applies [earlyWrites] to a connection of the primary's QEMU. Read returns QEMU's
// requests, which then go through send. Write takes the replies.
type earlyConn struct {
	qemu      io.ReadWriter
	isAllowed *atomic.Bool   // see [Stream.ConfirmEarly]
	confirmed *atomic.Uint64 // counts the early confirmations

	delivering sync.Mutex // keeps the replies in order; it is locked before mu
	delivered  []byte     // the buffer that rules.toQEMU takes turns with

	mu       sync.Mutex
	changed  sync.Cond // after replies, and at the close
	rules    *earlyWrites
	isClosed bool
}

func newEarlyConn(qemu io.ReadWriter, isAllowed *atomic.Bool, confirmed *atomic.Uint64) *earlyConn {
	c := &earlyConn{qemu: qemu, isAllowed: isAllowed, confirmed: confirmed, rules: newEarlyWrites()}
	c.changed.L = &c.mu
	return c
}

func (c *earlyConn) Read(b []byte) (int, error) { return c.qemu.Read(b) }

// send passes QEMU's bytes to the other host, and waits where the rules demand it. It changes b.
// see gets each piece before QEMU gets a confirmation for it.
func (c *earlyConn) send(to io.Writer, b []byte, see func([]byte)) error {
	for len(b) > 0 {
		n, hasReplies := c.awaitAdmission(b)
		if n == 0 {
			return net.ErrClosed
		}
		if see(b[:n]); hasReplies {
			_ = c.deliver() // if QEMU is gone, the next read says so
		}
		if _, err := to.Write(b[:n]); err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}

// awaitAdmission returns how many bytes of b may be sent, or 0 after the close.
func (c *earlyConn) awaitAdmission(b []byte) (n int, hasReplies bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for ; !c.isClosed; c.changed.Wait() {
		if n := c.rules.admit(b, c.isAllowed.Load()); n > 0 {
			return n, c.rules.confirmed > 0
		}
	}
	return 0, false
}

func (c *earlyConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	c.rules.receive(b)
	err := c.rules.err
	c.mu.Unlock()
	c.changed.Broadcast()
	if err != nil {
		return 0, err
	}
	return len(b), c.deliver()
}

// deliver gives QEMU the replies that are ready.
func (c *earlyConn) deliver() error {
	c.delivering.Lock()
	defer c.delivering.Unlock()
	c.mu.Lock()
	c.delivered, c.rules.toQEMU = c.rules.toQEMU, c.delivered[:0]
	c.confirmed.Add(c.rules.confirmed)
	c.rules.confirmed = 0
	c.mu.Unlock()
	if len(c.delivered) == 0 {
		return nil
	}
	_, err := c.qemu.Write(c.delivered)
	return err
}

// failure returns the error of an early write, if one has failed.
func (c *earlyConn) failure() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.rules.err
}

// close ends all waits, because no further reply will come. It reports whether the other host has
// all early writes.
func (c *earlyConn) close() (hasAll bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isClosed = true
	c.changed.Broadcast()
	return c.rules.hasArrived(c.rules.numbered)
}

// lacksWrites reports whether an early write is unanswered.
func (c *earlyConn) lacksWrites() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.rules.hasArrived(c.rules.numbered)
}

// awaitWrites returns when the other host has the early writes that were made before the call.
func (c *earlyConn) awaitWrites(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.changed.Broadcast()
	})()
	c.mu.Lock()
	defer c.mu.Unlock()
	for newest := c.rules.numbered; !c.rules.hasArrived(newest); c.changed.Wait() {
		if c.isClosed {
			return errNeverArrived
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return nil
}
