package coordinator

import (
	"net"
	"runtime"

	"colod/coordinator/peer/copies"
)

// sharedLink shares the network to the other hosts among the copies and backups of all VMs. bulk
// limits their rate, and copies decides which VMs are copied at the same time.
type sharedLink struct {
	bulk   copies.Pacer
	copies copies.Queue
}

func (l *sharedLink) open(n *Node) {
	l.bulk.Limit = func() int64 { return int64(n.roster.Applied().CopyRate) }
	l.copies.Link, l.copies.Width = &l.bulk, min(max(runtime.NumCPU()/2, 2), 4)
}

// JoinCopies puts the copy of a VM into the host's queue of copies.
func (n driverNetwork) JoinCopies(r copies.Request) *copies.Ticket {
	return n.link.copies.Join(r)
}

// AdmitBulk paces a connection, so that it does not delay the traffic that clients wait for.
func (n driverNetwork) AdmitBulk(c net.Conn) (release func()) { return n.link.bulk.Admit(c) }
