package netfilter

import (
	"time"

	"github.com/vishvananda/netlink/nl"

	"colod/netfilter/firewall"
)

// This file checks two things of the host that can keep clients from a VM on a bridge: the
// firewall, whose rules package firewall follows, and the wait that the spanning tree protocol
// (STP) imposes on a new port.

// Firewall says what the host's firewall does to a VM on a bridge, in the calling thread's network
// namespace. An empty name stands for a bridge that has no rules of its own.
func Firewall(bridge string) ([]firewall.Finding, error) {
	of := firewall.Global()
	if bridge == "" {
		return firewall.Look("BRIDGE", of)
	}
	l, err := openLinks()
	if err != nil {
		return nil, err
	}
	defer l.close()
	br, err := l.bridge(bridge)
	if err != nil {
		return nil, err
	}
	d, err := l.details(br.Attrs().Index, nl.IFLA_INFO_DATA)
	if err != nil {
		return nil, set("read settings of", bridge, err)
	}
	on := func(n uint16) bool { return len(d[n]) == 1 && d[n][0] != 0 }
	of.IPv4 = of.IPv4 || on(nl.IFLA_BR_NF_CALL_IPTABLES)
	of.IPv6 = of.IPv6 || on(nl.IFLA_BR_NF_CALL_IP6TABLES)
	return firewall.Look(bridge, of)
}

// Firewall says what the host's firewall does to the path's VM.
func (p *Path) Firewall() (found []firewall.Finding, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, &Error{Op: "look at the firewall for", Device: p.cfg.Tap, Err: errClosed}
	}
	err = p.inside(func() (err error) { found, err = Firewall(p.cfg.Bridge); return err })
	return found, err
}

// PortDelay is how long a bridge of the calling thread's network namespace makes a new port wait,
// which it does with STP.
func PortDelay(bridge string) (time.Duration, error) {
	l, err := openLinks()
	if err != nil {
		return 0, err
	}
	defer l.close()
	br, err := l.bridge(bridge)
	if err != nil {
		return 0, err
	}
	return l.portDelay(br)
}
