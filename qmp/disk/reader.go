package disk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"colod/qmp/nbd"
)

// This file serves a snapshot of a running VM's disks (snapshot.go) to a reader, such as the
// qemu-img of a backup. It buffers QEMU's answers, so that a slow reader cannot block QEMU.

// maxBacklog bounds the bytes that one reader of a snapshot has asked for and not taken. qemu-img
// asks for 16 MiB at a time.
const maxBacklog = 64 << 20

// errBacklog ends a reader that asks for more than it takes.
var errBacklog = errors.New("the reader has asked for much and takes nothing")

// ServeSnapshot joins client, a reader of a snapshot, with QEMU's NBD server on the socket sock,
// until either closes or ctx ends. It owns client.
//
// What QEMU sends is taken at once, however slow the reader: while an answer is under way QEMU can
// neither take a checkpoint nor let the VM continue unprotected.
func ServeSnapshot(ctx context.Context, client io.ReadWriteCloser, sock string) error {
	defer client.Close()
	defer context.AfterFunc(ctx, func() { client.Close() })()
	server, err := nbd.ConnectFor(ctx, sock, client)
	if errors.Is(err, io.EOF) { // a reader may also leave during the handshake
		return nil
	} else if err != nil {
		return fmt.Errorf("reach the snapshot: %w", err)
	}
	defer server.Close()
	var b backlog
	b.more = sync.NewCond(&b.mu)
	end := sync.OnceFunc(func() { server.Close(); client.Close() })
	defer context.AfterFunc(ctx, end)()
	var wg sync.WaitGroup
	wg.Go(func() {
		defer end()
		_, _ = io.Copy(server, client) // requests; either side may end the connection
	})
	wg.Go(func() {
		defer end()
		_ = b.writeTo(client)
	})
	err = b.readFrom(server)
	if !errors.Is(err, errBacklog) {
		err = nil
	}
	b.close(err != nil)
	if err != nil {
		end()
	}
	wg.Wait()
	return err
}

// backlog holds what was read from QEMU and not yet written to the reader.
type backlog struct {
	mu     sync.Mutex
	more   *sync.Cond
	parts  [][]byte
	size   int
	closed bool
}

// readFrom reads until r ends, or until the backlog exceeds maxBacklog.
func (b *backlog) readFrom(r io.Reader) error {
	buf := make([]byte, streamBuffer)
	for {
		n, err := r.Read(buf)
		if n > 0 {
			part := append([]byte(nil), buf[:n]...)
			b.mu.Lock()
			b.parts = append(b.parts, part)
			b.size += n
			full := b.size > maxBacklog
			b.more.Signal()
			b.mu.Unlock()
			if full {
				return errBacklog
			}
		}
		if err != nil {
			return err
		}
	}
}

// writeTo passes everything on until the backlog is closed and empty.
func (b *backlog) writeTo(w io.Writer) error {
	for {
		b.mu.Lock()
		for len(b.parts) == 0 && !b.closed {
			b.more.Wait()
		}
		if len(b.parts) == 0 {
			b.mu.Unlock()
			return nil
		}
		part := b.parts[0]
		b.parts[0] = nil
		b.parts = b.parts[1:]
		b.mu.Unlock()
		if _, err := w.Write(part); err != nil {
			return err
		}
		b.mu.Lock()
		b.size -= len(part)
		b.mu.Unlock()
	}
}

// close lets writeTo end; with drop, it also discards what the backlog still has.
func (b *backlog) close(drop bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	if drop {
		b.parts = nil
	}
	b.more.Broadcast()
}
