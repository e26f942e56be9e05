package witness

import (
	"context"
	"net"
	"net/netip"
	"net/url"
	"slices"
)

// This file finds out whether the witness runs on one of the hosts.

// DependsOn reports whether the witness fails together with the machine that has these addresses.
// That is so if the machine has at least half of etcd's members, because etcd needs a majority.
// A name that cannot be resolved counts as another machine.
func DependsOn(ctx context.Context, endpoints []string, machine []netip.Addr) bool {
	count := 0
	for _, endpoint := range endpoints {
		u, err := url.Parse(endpoint)
		if err != nil {
			continue
		}
		addresses, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", u.Hostname())
		if slices.ContainsFunc(addresses, func(a netip.Addr) bool { return slices.Contains(machine, a.Unmap()) }) {
			count++
		}
	}
	return count > 0 && 2*count >= len(endpoints)
}

// ownName is the address to which Debian's /etc/hosts resolves the machine's own name.
var ownName = netip.MustParseAddr("127.0.1.1")

// ListOwnAddresses returns the addresses of this network namespace, for [DependsOn]. It leaves out
// localhost: no other host can reach a witness there, so such an endpoint is a tunnel or a proxy.
func ListOwnAddresses() ([]netip.Addr, error) {
	all, err := net.InterfaceAddrs()
	own := []netip.Addr{ownName}
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil && !p.Addr().IsLoopback() {
			own = append(own, p.Addr())
		}
	}
	return own, err
}
