package datapath

import (
	"context"
	"crypto/tls"
	"net"

	"colod/proxy"
)

// linkAddr is where the secondary's data path listens for the link, which is the TLS connection
// between the benchmark's two data paths.
const linkAddr = "198.51.100.2:0"

// shake runs the link's handshake on a TCP connection.
func shake(ctx context.Context, raw net.Conn, conf *tls.Config, server bool) (*proxy.Link, error) {
	if server {
		return proxy.Handshake(ctx, raw, conf, true, proxy.Hello{}, func(proxy.Hello) error { return nil })
	}
	return proxy.Handshake(ctx, raw, conf, false, proxy.Hello{VM: "bench", Session: 1}, nil)
}
