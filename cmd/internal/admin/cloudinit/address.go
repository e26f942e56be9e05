package cloudinit

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
)

// This file parses and checks the flags --address, --gateway and --dns of colod create.

// fixedAddress is an address of the VM with its router, which may be absent.
type fixedAddress struct {
	netip.Prefix
	gateway netip.Addr
}

// hasRemoteGateway reports whether the router is outside the address's network, as at some hosters.
func (a fixedAddress) hasRemoteGateway() bool {
	isLinkLocal := a.gateway.Is6() && a.gateway.IsLinkLocalUnicast()
	return a.gateway.IsValid() && !a.Contains(a.gateway) && !isLinkLocal
}

func nameFamily(a netip.Addr) string {
	if a.Is4() {
		return "IPv4"
	}
	return "IPv6"
}

// parseAddresses returns the addresses of --address with the routers of --gateway, IPv4 first.
func parseAddresses(addresses, gateways []string) (all []fixedAddress, err error) {
	findFamily := func(of netip.Addr) int {
		return slices.IndexFunc(all, func(a fixedAddress) bool { return a.Addr().Is4() == of.Is4() })
	}
	for _, word := range addresses {
		p, err := netip.ParsePrefix(word)
		if err != nil || p.Bits() == 0 {
			return nil, fmt.Errorf("--address %s: write the address with the length of its prefix, such as 192.0.2.10/24", word)
		}
		if err := checkUnicast(p.Addr(), p); err != nil {
			return nil, fmt.Errorf("--address %s: %w; choose a free address of the network", word, err)
		}
		if at := findFamily(p.Addr()); at >= 0 {
			return nil, fmt.Errorf("--address %s: the VM already gets the %s address %s; for several, use --network-config FILE", word, nameFamily(p.Addr()), all[at].Prefix)
		}
		all = append(all, fixedAddress{Prefix: p})
	}
	for _, word := range gateways {
		gateway, err := netip.ParseAddr(word)
		if err != nil || gateway.Zone() != "" {
			return nil, fmt.Errorf("--gateway %s: write only the router's address, such as 192.0.2.1", word)
		}
		at := findFamily(gateway)
		switch {
		case at < 0:
			return nil, fmt.Errorf("--gateway %s: add an --address of the same kind (%s), or leave this router out", word, nameFamily(gateway))
		case all[at].gateway.IsValid():
			return nil, fmt.Errorf("--gateway %s: the VM already gets the %s router %s; name only one", word, nameFamily(gateway), all[at].gateway)
		case all[at].Addr() == gateway:
			return nil, fmt.Errorf("--address %s: this is the router's own address (--gateway); choose a free address of the network", all[at].Prefix)
		}
		if err := checkUnicast(gateway, all[at].Prefix); err != nil {
			return nil, fmt.Errorf("--gateway %s: %w; write the router's address", word, err)
		}
		all[at].gateway = gateway
	}
	slices.SortFunc(all, func(a, b fixedAddress) int { return a.Addr().Compare(b.Addr()) })
	return all, nil
}

// checkUnicast refuses an address that no machine on the network can have.
func checkUnicast(a netip.Addr, network netip.Prefix) error {
	// A network of one or two addresses reserves none (RFC 3021, RFC 6164).
	hasReserved := network.Contains(a) && network.Bits() < a.BitLen()-1
	switch {
	case a.Is4In6():
		return errors.New("this is an IPv4 address in the form of IPv6")
	case a.IsLoopback():
		return errors.New("this is a loopback address")
	case a.IsMulticast():
		return errors.New("this is a multicast address")
	case a.IsUnspecified(), hasReserved && a == network.Masked().Addr():
		return errors.New("this is the address of the network itself")
	case a.Is4() && (!a.Next().IsValid() || hasReserved && !network.Contains(a.Next())):
		return errors.New("this is the broadcast address")
	}
	return nil
}

// chooseNameServers returns the addresses of --dns, or else the routers.
func chooseNameServers(words []string, addresses []fixedAddress) (servers []netip.Addr, err error) {
	for _, word := range words {
		server, err := netip.ParseAddr(word)
		if err != nil || server.Zone() != "" || server.IsUnspecified() || server.IsMulticast() {
			return nil, fmt.Errorf("--dns %s: write the IP address of a name server", word)
		}
		servers = append(servers, server)
	}
	for _, a := range addresses {
		// A resolver needs the card's name to reach a link-local address of IPv6.
		if len(words) == 0 && (a.gateway.Is4() || a.gateway.IsGlobalUnicast()) {
			servers = append(servers, a.gateway)
		}
	}
	return servers, nil
}
