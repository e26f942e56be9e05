package coordinator

import (
	"context"
	"fmt"
	"net"

	"colod/coordinator/driver/supervise"
	"colod/internal/sys/netconn"
)

// checkListen returns an error if other hosts cannot connect to this host: colod cannot listen on
// its address, or the host does not have that address.
func (n *Node) checkListen(context.Context) error {
	if err := n.listener.Err(); err != nil {
		return supervise.Certain(fmt.Errorf("other hosts cannot connect to this one: %w: end the program that has the address (ss -ltnp shows it), or correct listen in colod.yaml", err))
	}
	if a, ok := n.listener.Addr().(*net.TCPAddr); ok && !netconn.IsHere(a.IP) {
		return supervise.Certain(fmt.Errorf("this host does not have the address %s, so no other host reaches it: configure the network, or correct listen in colod.yaml", a.IP))
	}
	return nil
}
