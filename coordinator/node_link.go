package coordinator

import (
	"net"
	"runtime"

	"colod/coordinator/internal/copies"
)

// sharedLink is the way to the other hosts, as far as copies and backups use it.
type sharedLink struct {
	bulk   copies.Pacer
	copies copies.Queue
}

func (l *sharedLink) open(n *Node) {
	l.bulk.Limit = func() int64 { return int64(n.roster.Applied().CopyRate) }
	l.copies.Link, l.copies.Width = &l.bulk, min(max(runtime.NumCPU()/2, 2), 4)
}

// JoinCopies gives a VM's copy its place.
func (n driverNetwork) JoinCopies(r copies.Request) *copies.Ticket {
	return n.link.copies.Join(r)
}

// AdmitBulk keeps a connection behind what clients wait for.
func (n driverNetwork) AdmitBulk(c net.Conn) (release func()) { return n.link.bulk.Admit(c) }
