package peer

import (
	"net"

	"colod/coordinator/peer/copies"
)

// This file shares the network to the other hosts among the copies and backups of all VMs.
//
// A "copy" is the transfer of a VM's memory and disks to a new secondary. Package copies orders
// these transfers, and limits their rate.

// CopyRate returns the present limit for copies and backups, in bytes per second.
func (s *Set) CopyRate() int64 { return int64(s.own.Applied().CopyRate) }

// JoinCopies puts the copy of a VM into the host's queue of copies.
func (s *Set) JoinCopies(r copies.Request) *copies.Ticket {
	return s.copies.Join(r)
}

// AdmitBulk paces a connection, so that it does not delay the traffic that clients wait for.
func (s *Set) AdmitBulk(c net.Conn) (release func()) { return s.bulk.Admit(c) }
