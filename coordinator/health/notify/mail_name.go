package notify

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"

	"colod/coordinator/config"
)

// This file finds the name with which this host greets a mail server.

// hostname returns the kernel's host name. Tests replace it.
var hostname = os.Hostname

// fullName returns the host's name with its domain, or "" if it has none. It reads /etc/hosts as
// hostname -f does, but asks no name server, because that may be the VM which is down.
func fullName(ctx context.Context, host string) string {
	hostname, _ := hostname() // without it, the host's name in the configuration may do
	files := net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) { return nil, errors.ErrUnsupported }}
	canonical, _ := files.LookupCNAME(ctx, hostname) // most hosts have none
	for _, name := range []string{host, hostname, strings.TrimSuffix(canonical, ".")} {
		if strings.Contains(name, ".") && config.ValidNodeName(name) && net.ParseIP(name) == nil && !strings.HasPrefix(name, "localhost.") {
			return name
		}
	}
	return ""
}

// addressLiteral returns the name with which a client greets if it has no full name (RFC 5321,
// 4.1.3 and 4.1.4).
func addressLiteral(local net.Addr) string {
	ip := local.(*net.TCPAddr).IP
	if ip.To4() == nil {
		return "[IPv6:" + ip.String() + "]"
	}
	return "[" + ip.String() + "]"
}
