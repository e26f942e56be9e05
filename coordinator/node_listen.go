package coordinator

import (
	"context"
	"fmt"
	"net"

	"colod/coordinator/supervise"
	"colod/internal/sys/netconn"
)

// checkListen says that no other node can reach this one, because the host does not have the address on which colod listens.
func (n *Node) checkListen(context.Context) error {
	if err := n.listener.Err(); err != nil {
		return supervise.Certain(fmt.Errorf("other hosts cannot connect to this one: %w: end the program that has the address (ss -ltnp shows it), or correct listen in colod.yaml", err))
	}
	if a, ok := n.listener.Addr().(*net.TCPAddr); ok && !netconn.IsHere(a.IP) {
		return supervise.Certain(fmt.Errorf("this host does not have the address %s, so no other host reaches it: configure the network, or correct listen in colod.yaml", a.IP))
	}
	return nil
}
