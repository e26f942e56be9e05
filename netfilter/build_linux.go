package netfilter

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// This file does the work of Open: it creates or adopts the devices and filters of a Path, which
// joins a VM's tap to the bridge. The uplink is one end of a veth pair, and the port is the other
// end, on the bridge. A device's alias marks its owner. Each change is first written to the journal
// (journal_linux.go), so that it can be undone.

// build looks at what is there, refuses what must not be touched, and makes the rest.
func (p *Path) build() error {
	c := &p.cfg
	br, err := p.links.bridgeToJoin(c.Bridge)
	if err != nil {
		return err
	}
	if err := p.links.checkVLANs(br, c.VLANs); err != nil {
		return err
	}
	portMTU, err := p.portMTU(br)
	if err != nil {
		return err
	}
	c.MTU, p.followsMTU = cmp.Or(c.MTU, min(portMTU, maxMTU)), c.MTU == 0
	h := header{Owner: c.Owner, Tap: c.Tap, Uplink: c.Uplink}
	if p.record.head != (header{}) && p.record.head != h {
		return &Error{Op: "open path of", Device: c.Tap,
			Err:  fmt.Errorf("it %w: %s has it with uplink %s", ErrForeign, p.record.head.Owner, p.record.head.Uplink),
			Cure: "stop that VM, or remove what it left behind first"}
	}
	tap, err := p.links.find(c.Tap)
	if err != nil {
		return err
	}
	mine := tap != nil && (tap.Attrs().Alias == madeAlias(c.Owner) || tap.Attrs().Alias == adoptedAlias(c.Owner))
	if tap != nil && !mine && !p.halfMade(tap) {
		from := 0
		if c.Running && c.FromBridge {
			from = br.Attrs().Index
		}
		if err := p.links.checkTap(tap, c.Running, from); err != nil {
			return err
		}
	}
	uplink, err := p.ownVeth(c.Uplink)
	if err != nil {
		return err
	}
	port, err := p.ownVeth(c.PortName())
	if err != nil {
		return err
	}
	if tap != nil {
		if err := p.rules.foreign(hook{device: c.Tap, index: uint32(tap.Attrs().Index)}); err != nil {
			return err
		}
	}
	if err := p.record.begin(h); err != nil {
		return &Error{Op: "open path of", Device: c.Tap, Err: err}
	}
	if err := p.record.record(step{Undo: undoDelete, Link: c.Uplink}); err != nil {
		return &Error{Op: "open path of", Device: c.Tap, Err: err}
	}
	marked := func(l netlink.Link) bool { return l != nil && l.Attrs().Alias != "" }
	made := !marked(uplink) || !marked(port) || port.Attrs().MasterIndex != br.Attrs().Index
	if made {
		if uplink, port, err = p.makeUplink(br, portMTU); err != nil {
			return err
		}
	}
	if err := errors.Join(p.links.setMTU(port, portMTU), p.links.setMTU(uplink, c.MTU)); err != nil {
		return err
	}
	onBridge := tap != nil && tap.Attrs().MasterIndex == br.Attrs().Index
	switch was := p.before(); {
	case onBridge && !mine:
		err = p.succeed(br, port, tap)
	case made && was != nil && was.Port != nil:
		err = p.links.takeSettings(port, was.Port.forUplink(br))
	}
	if err != nil {
		return err
	}
	if err := p.configure(port); err != nil {
		return err
	}
	if onBridge {
		if err := p.openPort(br, port, uplink); err != nil {
			return err
		}
	}
	if tap, err = p.takeTap(tap); err != nil {
		return err
	}
	p.vm = hook{c.Tap, uint32(tap.Attrs().Index), uint32(uplink.Attrs().Index)}
	p.client = hook{c.Uplink, uint32(uplink.Attrs().Index), uint32(tap.Attrs().Index)}
	first := Mute
	if !mine && onBridge {
		first = Pass // the VM already uses the bridge directly, and must keep its network
	}
	if err := p.adoptRules(tap, first); err != nil {
		return err
	}
	for _, l := range []netlink.Link{port, uplink, tap} {
		if err := set("set up", l.Attrs().Name, p.links.nl.LinkSetUp(l)); err != nil {
			return err
		}
	}
	p.links.awaitUp(port, uplink)
	if tap.Attrs().MasterIndex != 0 {
		if err := p.links.moveAddresses(br, tap, port); err != nil {
			return err
		}
		return set("take out of its bridge", c.Tap, p.links.nl.LinkSetNoMaster(tap))
	}
	return nil
}

// succeed gives the uplink's port what the bridge keeps for the tap, whose place it takes.
func (p *Path) succeed(br, port, tap netlink.Link) error {
	was, err := p.links.port(tap)
	if err != nil {
		return err
	}
	return p.links.takeSettings(port, was.forUplink(br))
}

// configure gives the uplink's port its offloads, and what the configuration says of it.
func (p *Path) configure(port netlink.Link) error {
	if err := p.links.splitTunnelFrames(port); err != nil {
		return err
	}
	if len(p.cfg.VLANs) > 0 {
		var list []vlan
		for _, v := range p.cfg.VLANs {
			w := vlan{First: uint16(v.First), Last: uint16(v.Last)}
			if v.Untagged {
				w.Flags = nl.BRIDGE_VLAN_INFO_PVID | nl.BRIDGE_VLAN_INFO_UNTAGGED
			}
			list = append(list, w)
		}
		if err := p.links.setVLANs(port, list); err != nil {
			return err
		}
	}
	if !p.cfg.Isolated {
		return nil
	}
	want := map[uint16][]byte{nl.IFLA_BRPORT_ISOLATED: {1}}
	if err := p.links.setPort(port, want); err != nil {
		return err
	}
	// A kernel that does not know a setting takes it and says nothing.
	if have, err := p.links.port(port); err != nil || !bytes.Equal(have.Settings[nl.IFLA_BRPORT_ISOLATED], want[nl.IFLA_BRPORT_ISOLATED]) {
		return errors.Join(err, &Error{Op: "isolate", Device: port.Attrs().Name, Err: ErrUnsupported, Cure: "use Linux 4.18 or newer, or remove network.isolated"})
	}
	return nil
}

// openPort waits until the bridge forwards frames through the uplink's port. That port drops the
// frames meanwhile, and the VM uses the tap's own port until then.
func (p *Path) openPort(br, port, uplink netlink.Link) error {
	h := hook{device: p.cfg.Uplink, index: uint32(uplink.Attrs().Index)}
	if _, err := p.rules.clsact(h); err != nil {
		return err
	}
	s, err := p.rules.look(h)
	if err != nil {
		return err
	}
	if !s.rule[drop] && !s.rule[redirect] {
		if err := p.rules.setClosed(h); err != nil {
			return err
		}
	}
	for _, l := range []netlink.Link{port, uplink} {
		if err := set("set up", l.Attrs().Name, p.links.nl.LinkSetUp(l)); err != nil {
			return err
		}
	}
	return p.links.awaitForwarding(br, port)
}

// portMTU is what the bridge's port needs for the bridge to keep its MTU: a bridge whose MTU nobody
// has set takes the least of its ports'. Ports of colod's own do not count, since they follow; one
// that a tap has left to us does.
func (p *Path) portMTU(br netlink.Link) (int, error) {
	list, err := p.links.list()
	if err != nil {
		return 0, err
	}
	least := 0
	count := func(mtu int) {
		if least == 0 || mtu < least {
			least = mtu
		}
	}
	for _, l := range list {
		if a := l.Attrs(); a.MasterIndex == br.Attrs().Index && !strings.HasPrefix(a.Alias, mark+":") {
			count(a.MTU)
		}
	}
	if was := p.before(); was != nil && was.Bridge == p.cfg.Bridge {
		count(was.MTU)
	}
	return max(least, br.Attrs().MTU, p.cfg.MTU), nil
}

// halfMade says whether an unmarked device is one that an earlier process made for this path and
// died before it could mark it: the journal announces it (a port by its uplink), and it is down.
func (p *Path) halfMade(link netlink.Link) bool {
	a := link.Attrs()
	name := a.Name
	if name == p.cfg.PortName() {
		name = p.cfg.Uplink
	}
	kind := "veth"
	if name == p.cfg.Tap {
		kind = "tuntap"
	}
	announced := slices.ContainsFunc(p.record.steps, func(s step) bool { return s.Undo == undoDelete && s.Link == name })
	return announced && link.Type() == kind && a.Alias == "" && a.RawFlags&unix.IFF_UP == 0
}

// ownVeth returns a device of the path's veth pair, or nil if there is none of that name. A device
// of another owner is refused.
func (p *Path) ownVeth(name string) (netlink.Link, error) {
	link, err := p.links.find(name)
	if link == nil || err != nil {
		return nil, err
	}
	if link.Type() == "veth" && link.Attrs().Alias == madeAlias(p.cfg.Owner) {
		return link, nil
	}
	if p.halfMade(link) {
		return link, nil
	}
	e := &Error{Op: "create", Device: name, Err: fmt.Errorf("the name is taken by a %s that %w", link.Type(), ErrForeign),
		Cure: "choose another name in network.uplink, or delete the device"}
	if a := link.Attrs().Alias; a != "" {
		e.Err = fmt.Errorf("the name is taken by a %s that %w: its alias is %q", link.Type(), ErrForeign, a)
	}
	return nil, e
}

// makeUplink makes the veth pair and the bridge's port, both down and set up so that the host sends
// nothing on them.
func (p *Path) makeUplink(br netlink.Link, portMTU int) (uplink, port netlink.Link, err error) {
	c := &p.cfg
	if _, err := p.links.delete(c.Uplink, c.Owner); err != nil {
		return nil, nil, err
	}
	if err := p.links.makeUplink(c.Uplink, c.PortName(), c.MTU, portMTU); err != nil {
		return nil, nil, err
	}
	if uplink, err = p.links.find(c.Uplink); err == nil {
		port, err = p.links.find(c.PortName())
	}
	if err == nil && (uplink == nil || port == nil) {
		err = &Error{Op: "create veth", Device: c.Uplink, Err: ErrGone}
	}
	if err != nil {
		return nil, nil, err
	}
	for _, l := range []netlink.Link{uplink, port} {
		if err := set("mark", l.Attrs().Name, p.links.nl.LinkSetAlias(l, madeAlias(c.Owner))); err != nil {
			return nil, nil, err
		}
		if err := p.links.quiet(l); err != nil {
			return nil, nil, err
		}
	}
	return uplink, port, p.plug(br, port)
}

// plug makes the uplink's port one of the bridge.
func (p *Path) plug(br, port netlink.Link) error {
	if err := p.links.nl.LinkSetMasterByIndex(port, br.Attrs().Index); err != nil {
		return &Error{Op: "make " + port.Attrs().Name + " a port of", Device: br.Attrs().Name, Err: err}
	}
	return p.links.floodMulticast(port)
}

// takeTap makes the tap, or adopts the one that is there, and gives it our settings.
func (p *Path) takeTap(tap netlink.Link) (netlink.Link, error) {
	c := &p.cfg
	nl := p.links.nl
	alias := madeAlias(c.Owner)
	switch {
	case tap == nil:
		if err := p.record.record(step{Undo: undoDelete, Link: c.Tap}); err != nil {
			return nil, &Error{Op: "create tap", Device: c.Tap, Err: err}
		}
		if err := p.links.makeTap(c.Tap); err != nil {
			return nil, err
		}
		var err error
		if tap, err = p.links.find(c.Tap); err != nil {
			return nil, err
		}
		if tap == nil {
			return nil, &Error{Op: "create tap", Device: c.Tap, Err: ErrGone}
		}
	case tap.Attrs().Alias == alias || tap.Attrs().Alias == "" && p.halfMade(tap):
	default:
		alias = adoptedAlias(c.Owner)
		if tap.Attrs().Alias != alias {
			was, err := p.links.settings(tap)
			if err != nil {
				return nil, err
			}
			if err := p.record.record(step{Undo: undoRestore, Link: c.Tap, Index: tap.Attrs().Index, Was: was}); err != nil {
				return nil, &Error{Op: "adopt tap", Device: c.Tap, Err: err}
			}
		}
	}
	if err := p.links.quiet(tap); err != nil {
		return nil, err
	}
	a := tap.Attrs()
	if a.Alias != alias {
		if err := set("mark", c.Tap, nl.LinkSetAlias(tap, alias)); err != nil {
			return nil, err
		}
	}
	if err := p.links.setMTU(tap, c.MTU); err != nil {
		return nil, err
	}
	if a.TxQLen != TxQueueLen {
		if err := set(fmt.Sprintf("set queue length %d of", TxQueueLen), c.Tap, nl.LinkSetTxQLen(tap, TxQueueLen)); err != nil {
			return nil, err
		}
	}
	return tap, nil
}

// adoptRules takes over the filters that are there; if they are not those of any mode, it sets the
// mode first.
func (p *Path) adoptRules(tap netlink.Link, first Mode) error {
	if tap.Attrs().Alias == adoptedAlias(p.cfg.Owner) || p.before() != nil {
		if err := p.record.record(step{Undo: undoClsact, Link: p.cfg.Tap, Index: tap.Attrs().Index}); err != nil {
			return &Error{Op: "add clsact to", Device: p.cfg.Tap, Err: err}
		}
	}
	for _, h := range []hook{p.vm, p.client} {
		if _, err := p.rules.clsact(h); err != nil {
			return err
		}
		if err := p.rules.foreign(h); err != nil {
			return err
		}
	}
	if err := p.rules.setDetour(p.vm, 0); err != nil { // its device has ended with the earlier process
		return err
	}
	g, err := p.rules.look(p.vm)
	if err != nil {
		return err
	}
	k, err := p.rules.look(p.client)
	if err != nil {
		return err
	}
	for _, m := range []Mode{Pass, Steal, Mute} {
		fromVM, toVM := m.open()
		if g.settled(fromVM) && k.settled(toVM) {
			p.mode = m
			return nil
		}
	}
	return p.setMode(first)
}

// before returns the settings that the tap had before it was adopted, or nil if colod made the tap.
func (p *Path) before() *setting {
	for _, s := range p.record.steps {
		if s.Undo == undoRestore {
			return s.Was
		}
	}
	return nil
}
