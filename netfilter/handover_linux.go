package netfilter

import (
	"errors"
	"fmt"
	"maps"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
)

// This file gives a running VM's network back to the bridge, for a VM that leaves colod. While the
// Path (path_linux.go) exists, the tap is not on the bridge: filters join it to the uplink, a veth
// whose other end is the bridge's port.

// HandOver ends the path and leaves the VM its network: the tap becomes a port of the bridge
// itself, with the settings of the uplink's port, and the filters and the uplink are removed. It is
// for a VM that is to keep running without colod, and the kernel must carry its frames (mode Pass).
// A frame has a way at every instant. For about a millisecond, a multicast frame can reach the VM
// twice. The tap stays, even if Open has made it: whoever manages the VM decides when the tap is
// removed.
//
// On a bridge with STP, HandOver takes as long as the bridge makes the tap wait, half a minute by
// default. The path keeps working meanwhile. Join lets the tap wait beforehand.
//
// A failure leaves the path as it is as far as it was not handed over, and HandOver can be called
// again.
func (p *Path) HandOver() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	br, tap, port, err := p.join()
	if err != nil {
		return err
	}
	if err := p.links.awaitForwarding(br, tap); err != nil {
		return err
	}
	now := p.joined
	if port != nil { // else an earlier HandOver has come further
		if now, err = p.successor(port); err != nil {
			return err
		}
		if err := p.links.moveAddresses(br, port, tap); err != nil {
			return err
		}
	}
	// The filters on the tap still take the VM's frames before the bridge sees them. Frames to the
	// VM have two ways, of which the bridge uses the one that it has learned.
	if err := p.links.setPort(tap, now.Settings); err != nil {
		return err
	}
	if err := p.rules.dropClsact(p.vm); err != nil {
		return err
	}
	if port != nil { // the VM's frames have moved its addresses back to the port, and they would end with it
		if err := p.links.moveAddresses(br, port, tap); err != nil {
			return err
		}
	}
	if _, err := p.links.delete(p.cfg.Uplink, p.cfg.Owner); err != nil {
		return err
	}
	var errs []error
	if p.before() != nil {
		for _, s := range p.record.steps {
			if s.Undo == undoRestore {
				s.Was.Port = now
				errs = append(errs, p.undoStep(s))
			}
		}
	} else {
		errs = append(errs, set("unmark", p.cfg.Tap, p.links.nl.LinkSetAlias(tap, "")))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	err = p.record.remove()
	p.release()
	return err
}

// Join lets the tap wait on the bridge for HandOver, and says whether it has waited long enough.
// The path keeps working. A change to another mode than Pass takes the tap out again.
func (p *Path) Join() (ready bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, tap, _, err := p.join()
	if err != nil {
		return false, err
	}
	return p.links.isForwarding(tap)
}

// join makes the tap a port of the bridge that gets only the frames addressed to it alone, so that
// the VM sees no frame twice.
func (p *Path) join() (br, tap, port netlink.Link, err error) {
	fail := func(err error) (netlink.Link, netlink.Link, netlink.Link, error) {
		return nil, nil, nil, &Error{Op: "hand over path of", Device: p.cfg.Tap, Err: err}
	}
	if p.closed {
		return fail(errClosed)
	}
	if p.mode != Pass {
		return fail(fmt.Errorf("its mode is %v: only the kernel's own path can be handed over", p.mode))
	}
	if br, err = p.links.bridgeToJoin(p.cfg.Bridge); err != nil {
		return nil, nil, nil, err
	}
	if tap, err = p.links.find(p.cfg.Tap); err != nil {
		return fail(err)
	}
	if port, err = p.links.find(p.cfg.PortName()); err != nil {
		return fail(err)
	}
	there := tap != nil && tap.Attrs().Index == int(p.vm.index)
	if there && p.joined != nil && tap.Attrs().MasterIndex == br.Attrs().Index {
		return br, tap, port, nil
	}
	if !there || port == nil {
		return fail(ErrGone)
	}
	now, err := p.successor(port)
	if err != nil {
		return nil, nil, nil, err
	}
	mtu := port.Attrs().MTU // with another one it could change the bridge's
	if was := p.before(); was != nil {
		mtu = was.MTU
	}
	if err := p.links.setMTU(tap, mtu); err != nil {
		return nil, nil, nil, err
	}
	p.joined = now
	if err := p.links.enslave(tap, p.cfg.Bridge); err != nil {
		return nil, nil, nil, err
	}
	still := *now
	still.Settings = maps.Clone(now.Settings)
	for _, n := range floods {
		if _, known := now.Settings[n]; known {
			still.Settings[n] = []byte{0}
		}
	}
	if err := p.links.takeSettings(tap, &still); err != nil {
		return nil, nil, nil, errors.Join(err, p.part())
	}
	tap, err = p.links.find(p.cfg.Tap)
	return br, tap, port, err
}

// part undoes join.
func (p *Path) part() error {
	tap, err := p.links.find(p.cfg.Tap)
	if tap != nil && err == nil {
		err = set("take out of its bridge", p.cfg.Tap, p.links.nl.LinkSetNoMaster(tap))
	}
	if err == nil {
		p.joined = nil
	}
	return err
}

// successor is what the tap takes over from the uplink's port.
func (p *Path) successor(port netlink.Link) (*port, error) {
	now, err := p.links.port(port)
	if err != nil {
		return nil, err
	}
	tap, err := p.links.find(p.cfg.Tap)
	if tap == nil || err != nil {
		return nil, errors.Join(err, set("find", p.cfg.Tap, ErrGone))
	}
	now.MAC = tap.Attrs().HardwareAddr.String()
	now.Settings[nl.IFLA_BRPORT_MULTICAST_ROUTER] = []byte{routerByQuery}
	switch was := p.before(); {
	case was == nil && now.MAC < portPrefix:
		now.MAC = portAddress().String()
	case was != nil && was.Port != nil:
		now.Settings[nl.IFLA_BRPORT_MULTICAST_ROUTER] = was.Port.Settings[nl.IFLA_BRPORT_MULTICAST_ROUTER]
	}
	return now, nil
}

// masterOf is the name of the bridge that a device is a port of, or empty.
func (l *links) masterOf(link netlink.Link) string {
	if link.Attrs().MasterIndex == 0 {
		return ""
	}
	m, err := l.nl.LinkByIndex(link.Attrs().MasterIndex)
	if err != nil || m.Type() != "bridge" {
		return ""
	}
	return m.Attrs().Name
}

// enslave makes a device a port of a bridge.
func (l *links) enslave(link netlink.Link, bridge string) error {
	br, err := l.bridge(bridge)
	if err != nil {
		return err
	}
	return set("make a port of "+bridge, link.Attrs().Name, l.nl.LinkSetMasterByIndex(link, br.Attrs().Index))
}
