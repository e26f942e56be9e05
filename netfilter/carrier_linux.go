package netfilter

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// This file checks whether clients can reach a VM's bridge: at least one port that leads out of the
// host must have a carrier, that is, a working link. A Path (path_linux.go) joins one tap to that
// bridge.

// ErrNoCarrier says that no client can reach a bridge: all its ways out of the host are without a
// carrier.
var ErrNoCarrier = errors.New("no carrier to the clients")

// Carrier says why no client can reach a VM on the bridge of that name, in the calling thread's
// network namespace. It returns nil if a client can, and for a bridge without a way out of the
// host, which has no carrier to lose.
func Carrier(bridge string) error {
	l, err := openLinks()
	if err != nil {
		return err
	}
	defer l.close()
	br, err := l.bridge(bridge)
	if err != nil {
		return err
	}
	return l.carrier(br)
}

// Carrier says why no client can reach the VM by this path; nil if a client can, as far as this
// host knows.
func (p *Path) Carrier() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || p.joined != nil {
		return nil
	}
	tap, err := p.links.find(p.cfg.Tap)
	if err != nil {
		return err
	}
	if tap == nil || tap.Attrs().Index != int(p.vm.index) {
		return &Error{Op: "use tap", Device: p.cfg.Tap, Err: fmt.Errorf("it %w", ErrGone), Cure: "the VM has no network until it is started again"}
	}
	port, err := p.links.find(p.cfg.PortName())
	if err != nil {
		return err
	}
	if port == nil || p.links.masterOf(port) == "" {
		if _, err := p.links.bridge(p.cfg.Bridge); err != nil {
			return err
		}
		return &Error{Op: "use", Device: p.cfg.PortName(), Err: fmt.Errorf("it is no port of %s", p.cfg.Bridge)}
	}
	br, err := p.links.nl.LinkByIndex(port.Attrs().MasterIndex)
	if err != nil {
		return set("find the bridge of", p.cfg.PortName(), err)
	}
	if err := p.links.carrier(br); err != nil {
		return err
	}
	if ok, err := p.links.isForwarding(port); ok || err != nil {
		return err
	}
	return &Error{Op: "use", Device: p.cfg.PortName(), Err: fmt.Errorf("%s does not let it carry frames", br.Attrs().Name),
		Cure: "wait if the bridge was just made and runs STP; `bridge link show` has its state"}
}

// rank says how surely a port leads out of the host.
type rank int

const (
	inside  rank = iota // VMs, colod's own ports, and devices that end on this host
	perhaps             // a veth into another namespace: to a container, or out of a host that is a container
	outside             // a network card, or any other device that is taken to lead out
)

// carrier looks at the ports of a bridge that lead out of the host.
func (l *links) carrier(br netlink.Link) error {
	name := br.Attrs().Name
	if br.Attrs().RawFlags&unix.IFF_UP == 0 {
		return &Error{Op: "use bridge", Device: name, Err: fmt.Errorf("%w: it is down", ErrNoCarrier), Cure: "ip link set " + name + " up"}
	}
	all, err := l.list()
	if err != nil {
		return err
	}
	best, why := inside, []string(nil)
	for _, port := range all {
		if port.Attrs().MasterIndex != br.Attrs().Index {
			continue
		}
		r, up := way(all, port, 0)
		if r == inside || r < best {
			continue
		}
		if r > best {
			best, why = r, nil
		}
		if up {
			if up, err = l.isForwarding(port); err != nil {
				return err
			}
			if up {
				why = append(why, "")
				continue
			}
			why = append(why, port.Attrs().Name+" is blocked by STP")
			continue
		}
		what := " has no carrier"
		if port.Attrs().RawFlags&unix.IFF_UP == 0 {
			what = " is down"
		}
		why = append(why, port.Attrs().Name+what)
	}
	if len(why) == 0 || slices.Contains(why, "") {
		return nil
	}
	return &Error{Op: "use bridge", Device: name, Err: fmt.Errorf("%w: %s", ErrNoCarrier, strings.Join(why, ", "))}
}

// way says whether a device leads out of the host, and whether it has a carrier. A device that
// stands on another one, such as a VLAN, is what that one is.
func way(all []netlink.Link, link netlink.Link, depth int) (r rank, up bool) {
	a := link.Attrs()
	up = a.RawFlags&(unix.IFF_UP|unix.IFF_LOWER_UP) == unix.IFF_UP|unix.IFF_LOWER_UP
	below := func() netlink.Link {
		i := slices.IndexFunc(all, func(o netlink.Link) bool { return o.Attrs().Index == a.ParentIndex })
		if a.NetNsID >= 0 || i < 0 || depth > 4 {
			return nil
		}
		return all[i]
	}
	through := func(br int) (rank, bool) { // the ports of a bridge beneath
		best, any := inside, false
		for _, o := range all {
			if o.Attrs().MasterIndex != br || o.Attrs().Index == a.Index || o.Attrs().Index == a.ParentIndex {
				continue
			}
			switch r, ok := way(all, o, depth+1); {
			case r > best:
				best, any = r, ok
			case r == best:
				any = any || ok
			}
		}
		return best, any && up
	}
	if strings.HasPrefix(a.Alias, mark+":") || depth > 4 {
		return inside, up
	}
	switch link.Type() {
	case "tuntap", "tun", "dummy", "ifb":
		return inside, up
	case "bridge":
		return through(a.Index)
	case "veth":
		peer := below()
		if peer == nil {
			return perhaps, up
		}
		master := slices.IndexFunc(all, func(o netlink.Link) bool { return o.Attrs().Index == peer.Attrs().MasterIndex })
		switch {
		case peer.Attrs().MasterIndex == 0 || master < 0:
			return inside, up
		case all[master].Type() == "bridge":
			return through(all[master].Attrs().Index)
		}
		return outside, up // Open vSwitch, whose ways out are not known here
	case "vlan", "macvlan", "macvtap", "macsec":
		if on := below(); on != nil {
			r, ok := way(all, on, depth+1)
			return r, ok && up
		}
	}
	return outside, up
}
