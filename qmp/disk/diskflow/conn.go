package diskflow

import (
	"net"

	"colod/internal/sys/netconn"
	"colod/qmp/nbd"
)

// This file wraps the connections that carry the primary's disk writes, so that a [Meter]
// (meter.go) can count each request, and delay it while too much data waits for the disk. A
// write-out is a sync of this host's images that the Meter starts.

// watchedConn is one NBD connection between the hosts. It leads to one image.
type watchedConn struct {
	net.Conn
	meter    *Meter
	requests nbd.Follower

	// Guarded by meter.mu.
	unwritten int64              // bytes that have passed since the last flush or write-out
	writing   int64              // the part of them that the write-out under way covers
	next      int64              // offset behind the last write
	blocks    map[int64]struct{} // written since the last checkpoint
	tables    map[int64]struct{} // the overlay's tables that lead to those blocks
}

func (m *Meter) watch(conn net.Conn) *watchedConn {
	c := &watchedConn{
		Conn: netconn.Batch(conn), meter: m,
		blocks: map[int64]struct{}{}, tables: map[int64]struct{}{},
	}
	c.requests.Asked = func(r nbd.Request) { m.countRequest(c, r) }
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.conns == nil {
		m.conns = map[*watchedConn]struct{}{}
	}
	m.conns[c] = struct{}{}
	return c
}

func (c *watchedConn) NetConn() net.Conn { return c.Conn }
func (c *watchedConn) CloseWrite() error { return netconn.CloseWrite(c.Conn) }

// WatchWrites returns the connection of a primary's host, to which QEMU's requests are written.
func (m *Meter) WatchWrites(conn net.Conn) net.Conn { return sendingConn{m.watch(conn)} }

type sendingConn struct{ *watchedConn }

func (c sendingConn) Write(b []byte) (int, error) {
	c.meter.awaitRoom()
	c.requests.Follow(b)
	return c.Conn.Write(b)
}

// WatchReads returns the connection of a secondary's host, from which the requests are read.
func (m *Meter) WatchReads(conn net.Conn) net.Conn { return receivingConn{m.watch(conn)} }

type receivingConn struct{ *watchedConn }

func (c receivingConn) Read(b []byte) (int, error) {
	c.meter.awaitRoom()
	n, err := c.Conn.Read(b)
	c.requests.Follow(b[:n])
	return n, err
}
