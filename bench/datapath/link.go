package datapath

import (
	"context"
	"crypto/tls"
	"net"

	"colod/bench/rig"
	"colod/internal/test/netnstest"
	"colod/proxy"
)

// linkAddr is where the link's far end listens.
const linkAddr = "198.51.100.2:0"

// connect makes a connection over the devices of the link: from dials 198.51.100.2, which is to's.
func connect(ctx context.Context, t *rig.TB, from, to *netnstest.NS) (near, far net.Conn) {
	ln := to.Listen(linkAddr)
	defer ln.Close()
	near, err := from.Dial(ctx, "tcp", ln.Addr().String())
	t.Must(err)
	far, err = ln.Accept()
	t.Must(err)
	return near, far
}

// shake makes a link of a connection.
func shake(ctx context.Context, raw net.Conn, conf *tls.Config, server bool) (*proxy.Link, error) {
	if server {
		return proxy.Handshake(ctx, raw, conf, true, proxy.Hello{}, func(proxy.Hello) error { return nil })
	}
	return proxy.Handshake(ctx, raw, conf, false, proxy.Hello{Pair: "bench", Session: 1}, nil)
}
