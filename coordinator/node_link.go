package coordinator

import (
	"net"
	"runtime"

	"colod/internal/site/bulk"
	"colod/internal/site/copyqueue"
)

// sharedLink is the way to the other hosts, as far as copies and backups use it.
type sharedLink struct {
	bulk   bulk.Link
	copies copyqueue.Queue
}

func (l *sharedLink) open(n *Node) {
	l.bulk.Limit = func() int64 { return int64(n.roster.Applied().CopyRate) }
	l.copies.Link, l.copies.Width = &l.bulk, min(max(runtime.NumCPU()/2, 2), 4)
}

// JoinCopies gives a VM's copy its place.
func (n driverNetwork) JoinCopies(r copyqueue.Request) *copyqueue.Ticket {
	return n.link.copies.Join(r)
}

// AdmitBulk keeps a connection behind what clients wait for.
func (n driverNetwork) AdmitBulk(c net.Conn) (release func()) { return n.link.bulk.Admit(c) }
