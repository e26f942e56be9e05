package peer

import (
	"context"
	"net"

	"colod/coordinator/witness/rollcall"
)

// This file has the interfaces through which the package reports to the daemon. A link is the
// control connection to one other host (link.go), and a connection's class is its purpose
// (preamble.go). A roll call asks the witness whether a silent host is dead or only cut off
// (rollcall.go).

// Handler gets all that a [Set] reports. HandleUp, HandleDown and HandleMessage are called by a
// host's link, and must not block (see [LinkOptions]).
type Handler interface {
	// HandleUp is called for each new control connection to a host.
	HandleUp(host string)
	// HandleDown is called when a host is considered lost.
	HandleDown(host, reason string)
	// HandleRemoval is called when [Set.Forget] has ended the link to a host.
	HandleRemoval(host string)
	// HandleDeadPath is called when a network path to a host stays dead while another path works.
	// isOver recognizes the connections that use the dead path.
	HandleDeadPath(host string, isOver func(local, remote net.Addr) bool)
	// HandleHeartbeatRestart is called when the heartbeat process has ended and was restarted.
	HandleHeartbeatRestart()

	// HandleMessage gets a message about a VM, or about the sender if vm is [HostItself]. body
	// belongs to the link.
	HandleMessage(from, vm, kind string, body []byte)
	// HandleStream takes over a connection of class net, state, disk or trial, like a
	// [ConnHandler]. It returns why it has refused the connection, or nil.
	HandleStream(ctx context.Context, class Class, raw net.Conn, plain bool) error
	// HandleRequests takes over a connection on which an authenticated host sends requests to the API.
	HandleRequests(from string, conn net.Conn)
	// HandleRefusal is called for each refused connection, which may be that of a new host.
	HandleRefusal()

	// ListWaiters returns the VMs that wait for the outcome of a roll call.
	ListWaiters() []Waiter
	// IsMuted reports whether the messages about a VM must be dropped instead of being sent.
	IsMuted(vm string) bool
}

// Waiter is one VM on this host, as a roll call sees it. Each VM gives a silent host up at its own
// time.
type Waiter interface {
	// Stake returns what the VM has on this host.
	Stake() rollcall.Stake
	// Down reports to the VM that a host is lost.
	Down(host, reason string)
}
