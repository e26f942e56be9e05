package datapath

import (
	"context"
	"crypto/tls"
	"net"

	"colod/proxy"
)

// linkAddr is where the link's far end listens.
const linkAddr = "198.51.100.2:0"

// shake makes a link of a connection.
func shake(ctx context.Context, raw net.Conn, conf *tls.Config, server bool) (*proxy.Link, error) {
	if server {
		return proxy.Handshake(ctx, raw, conf, true, proxy.Hello{}, func(proxy.Hello) error { return nil })
	}
	return proxy.Handshake(ctx, raw, conf, false, proxy.Hello{VM: "bench", Session: 1}, nil)
}
