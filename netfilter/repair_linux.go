package netfilter

import (
	"errors"
	"fmt"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// This file repairs a Path, the devices and filters between a VM's tap and the bridge, after
// another program has changed them. A restart of the host's network is an example.

// Repair puts back what others have taken of the path: its port on the bridge, with the settings
// that it had at the start, the uplink, and the filters. Of a path that is whole it only raises the
// MTU. fresh says that the uplink is a new device, so that sockets on it have to be opened again.
// did says in words what was done, "" if nothing was.
//
// A tap that was deleted cannot come back, as its VM has lost it (ErrGone). Without the bridge
// there is nothing to be a port of (ErrMissing). A bridge that was only renamed keeps serving the
// VM. A tap that is down stays so.
func (p *Path) Repair() (did string, fresh bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || p.joined != nil || p.mode == 0 { // somebody is changing it, or has to try again
		return "", false, nil
	}
	tap, err := p.links.find(p.cfg.Tap)
	if err != nil {
		return "", false, err
	}
	if tap == nil || tap.Attrs().Index != int(p.vm.index) {
		return "", false, &Error{Op: "use tap", Device: p.cfg.Tap, Err: fmt.Errorf("it %w", ErrGone), Cure: "the VM has no network until it is started again"}
	}
	port, err := p.links.find(p.cfg.PortName())
	if err != nil {
		return "", false, err
	}
	uplink, err := p.links.find(p.cfg.Uplink)
	if err != nil {
		return "", false, err
	}
	whole := port != nil && uplink != nil && uplink.Attrs().Index == int(p.client.index)
	br, err := p.links.bridgeToJoin(p.cfg.Bridge)
	if err != nil {
		if whole && errors.Is(err, ErrMissing) && p.links.masterOf(port) != "" {
			return "", false, nil
		}
		return "", false, err
	}
	if !whole || port.Attrs().MasterIndex != br.Attrs().Index {
		did = p.cfg.PortName() + " is a port of " + p.cfg.Bridge + " again"
		if fresh = !whole; fresh {
			did = "the devices " + p.cfg.Uplink + " and " + p.cfg.PortName() + " were made again"
		}
		if uplink, port, err = p.replug(br, uplink, port, fresh); err != nil {
			return "", fresh, err
		}
	}
	for _, l := range []netlink.Link{port, uplink} {
		if l.Attrs().RawFlags&unix.IFF_UP != 0 {
			continue
		}
		if err := set("set up", l.Attrs().Name, p.links.nl.LinkSetUp(l)); err != nil {
			return "", fresh, err
		}
		if did == "" {
			did = l.Attrs().Name + " is up again"
		}
	}
	refilled, err := p.refill()
	if refilled && did == "" {
		did = "the filters of " + p.cfg.Tap + " and " + p.cfg.Uplink + " were made again"
	}
	if err == nil {
		err = p.raiseMTU(br, port, uplink, tap)
	}
	return did, fresh, err
}

// raiseMTU lets the devices follow a bridge whose MTU, or that of its other ports, was raised. They
// never follow it down: a larger MTU does no harm, and a bridge that is being rebuilt has a small
// one.
func (p *Path) raiseMTU(br, port, uplink, tap netlink.Link) error {
	mtu, err := p.portMTU(br)
	if err != nil {
		return err
	}
	if own := min(mtu, maxMTU); p.followsMTU && own > p.cfg.MTU {
		if err := errors.Join(p.links.setMTU(tap, own), p.links.setMTU(uplink, own)); err != nil {
			return err
		}
		p.cfg.MTU = own
	}
	return p.links.setMTU(port, max(mtu, port.Attrs().MTU))
}

// replug makes the uplink's port one of the bridge, as build does it. With fresh both devices are
// made first.
func (p *Path) replug(br, uplink, port netlink.Link, fresh bool) (netlink.Link, netlink.Link, error) {
	mtu, err := p.portMTU(br)
	if err != nil {
		return nil, nil, err
	}
	if fresh {
		if uplink, port, err = p.makeUplink(br, mtu); err != nil {
			return nil, nil, err
		}
		p.vm.target, p.client.index = uint32(uplink.Attrs().Index), uint32(uplink.Attrs().Index)
	} else {
		// The bridge may not have its other ports yet, and would take our smaller MTU.
		if err := p.links.setMTU(port, max(mtu, port.Attrs().MTU)); err != nil {
			return nil, nil, err
		}
		if err := p.plug(br, port); err != nil {
			return nil, nil, err
		}
	}
	if was := p.before(); was != nil && was.Port != nil {
		if err := p.links.takeSettings(port, was.Port.forUplink(br)); err != nil {
			return nil, nil, err
		}
	}
	return uplink, port, p.configure(port)
}

// refill makes the filters those of the present mode, where they are not. It reports whether that
// was necessary.
func (p *Path) refill() (bool, error) {
	from, to := p.mode.open()
	settled := true
	for _, c := range []struct {
		h    hook
		open bool
	}{{p.vm, from}, {p.client, to}} {
		s, err := p.rules.look(c.h)
		if err != nil {
			return false, err
		}
		if !s.settled(c.open) {
			settled = false
		}
	}
	if settled {
		return false, nil
	}
	for _, h := range []hook{p.vm, p.client} {
		if _, err := p.rules.clsact(h); err != nil {
			return false, err
		}
		if err := p.rules.foreign(h); err != nil {
			return false, err
		}
	}
	m := p.mode
	p.mode = 0
	if err := p.setMode(m); err != nil {
		p.mode = m // the next Repair goes on
		return false, err
	}
	return true, p.rules.setDetour(p.vm, p.detour)
}
