package proxy

import (
	"bytes"
	"net"
	"net/netip"
	"slices"

	"colod/internal/frame"
)

// This file learns the VM's MAC and IP addresses from its frames and from the host's bridge, and
// shares them with the secondary's host. announce.go announces the MAC addresses after a takeover.

// tags holds a frame's VLAN tags in wire format, without the priority bits. It is all zeros for an
// untagged frame.
type tags [8]byte

func readTags(buf []byte, p *frame.Parsed) (t tags) {
	if p.VLAN != 0 {
		copy(t[:], buf[tagsAt:p.L3-2])
		t[2], t[6] = t[2]&0x0f, t[6]&0x0f
	}
	return t
}

// Offsets of a frame's source address and VLAN tags, including the virtio-net header.
const (
	sourceAt = frame.VnetLen + 6
	tagsAt   = frame.VnetLen + 12
)

// insertInto returns the untagged frame f with the tags added.
func (t tags) insertInto(f []byte) []byte {
	n := 0
	for n < len(t) && t[n] != 0 {
		n += 4
	}
	return slices.Insert(f, tagsAt, t[:n]...)
}

// station is what a switch learns from a frame: a MAC address in a VLAN.
type station struct {
	mac  [6]byte
	vlan tags
}

// address is an IP address in a VLAN. An IPv4 address is stored in its IPv6-mapped form.
type address struct {
	ip   [16]byte
	vlan tags
}

// addresses holds the VM's MAC addresses, which a takeover must announce, and its IP addresses,
// which are only shown to people.
//
// Every MAC address that the VM sends from is behind its port, including those of containers,
// nested VMs and VRRP. An IP address counts only if the VM claims it by ARP or a neighbour
// advertisement. A source address proves nothing: a server behind a load balancer responds from the
// balancer's address, and a router forwards other hosts' packets.
//
// The primary sends each change to the secondary. The secondary may get no input, and its proxy has
// not seen the traffic from before the VM was copied.
type addresses struct {
	// stations holds the MAC addresses behind the VM's port.
	stations recent[station, struct{}]
	// own maps each IP address that the VM has claimed to its MAC address.
	own recent[address, [6]byte]
	// inUse holds the addresses in own that the VM has claimed or sent from lately.
	inUse recent[address, struct{}]
	// expiresAt is when (ns) the next generation of inUse begins.
	expiresAt int64
	// changes holds the changes that shareAddresses has not handled yet.
	changes []addressChange
	// stationsChanged is set when stations changes, and reset by secondary.followAddresses.
	stationsChanged bool
	// follows is set on a secondary whose primary sends its changes. This copy's claims are ignored
	// then: they may differ from the primary's, and the next checkpoint would undo them.
	follows bool

	// lastOut is the source of the last frame from the VM. Most frames repeat it and need no
	// lookup. It is reset when stations changes.
	lastOut source
	// lastIn is the source of the last frame to the VM.
	lastIn source
	// lastIP is the IP source of the last frame from the VM.
	lastIP [16]byte
}

// source is a frame's source address and VLAN, in the form that is cheapest to compare.
type source struct {
	mac  [6]byte
	vlan uint32
}

// addressChange adds or removes a station, or one of its IP addresses.
type addressChange struct {
	station
	ip      [16]byte // valid if claimed is set
	claimed bool     // the change concerns ip, not the station
	gone    bool     // it removes the address instead of adding it
}

func (a *addresses) init() {
	*a = addresses{stations: newRecent[station, struct{}](), own: newRecent[address, [6]byte](), inUse: newRecent[address, struct{}]()}
}

// addressLife is how long (ns) an unused IP address is shown at least, and half as long as at most.
const addressLife = int64(300e9)

// expireUnused hides IP addresses that the VM no longer sends from. Quiet MAC addresses stay,
// because a switch may remember their port for any time.
func (a *addresses) expireUnused(now int64) {
	if now >= a.expiresAt {
		a.expiresAt, a.lastIP = now+addressLife, [16]byte{}
		a.inUse.age()
	}
}

// learnFromOutput records the addresses that a frame of the VM uses or claims.
func (a *addresses) learnFromOutput(buf []byte, p *frame.Parsed) {
	if len(buf) < tagsAt {
		return
	}
	if from := (source{[6]byte(buf[sourceAt:]), p.VLAN}); from != a.lastOut {
		if from.mac[0]&1 == 0 && from.mac != [6]byte{} { // switches learn only these
			a.recordChange(addressChange{station: station{from.mac, readTags(buf, p)}})
		}
		a.lastOut = from
	}
	if p.Src != a.lastIP {
		at := address{p.Src, readTags(buf, p)}
		if mac, isOwn := a.own.get(at); isOwn {
			a.recordChange(addressChange{station: station{mac, at.vlan}, ip: at.ip, claimed: true})
		}
		a.lastIP = p.Src
	}
	if (p.Kind == frame.KindARP || p.Kind == frame.KindND) && !a.follows {
		if ip, mac, ok := parseClaim(buf, p); ok {
			a.recordChange(addressChange{station: station{mac, readTags(buf, p)}, ip: ip, claimed: true})
		}
	}
}

// learnFromInput forgets an address of the VM if a frame shows that another machine uses it. The
// card's own MAC address is never forgotten, because the other host may still send a late frame
// from it.
func (a *addresses) learnFromInput(buf []byte, p *frame.Parsed, card net.HardwareAddr) {
	if len(buf) < tagsAt {
		return
	}
	if from := (source{[6]byte(buf[sourceAt:]), p.VLAN}); from != a.lastIn {
		if !bytes.Equal(from.mac[:], card) {
			a.recordChange(addressChange{station: station{from.mac, readTags(buf, p)}, gone: true})
		}
		a.lastIn = from
	}
	if p.Kind == frame.KindARP || p.Kind == frame.KindND {
		ip, mac, ok := parseClaim(buf, p)
		at := address{ip, readTags(buf, p)}
		if ours, known := a.own.get(at); ok && known && ours != mac {
			a.recordChange(addressChange{station: station{ours, at.vlan}, ip: ip, claimed: true, gone: true})
		}
	}
}

// maxListed bounds the addresses in the statistics.
const maxListed = 16

// listIPs returns the lowest IP addresses of the VM, in order.
func (a *addresses) listIPs() (ips []netip.Addr) {
	a.eachInUse(func(at address, _ [6]byte) {
		ip := netip.AddrFrom16(at.ip).Unmap()
		if i, known := slices.BinarySearchFunc(ips, ip, netip.Addr.Compare); !known && i < maxListed {
			ips = slices.Insert(ips[:min(len(ips), maxListed-1)], i, ip)
		}
	})
	return ips
}

func (a *addresses) eachInUse(visit func(address, [6]byte)) {
	a.inUse.each(func(at address, _ struct{}) {
		if mac, isOwn := a.own.get(at); isOwn {
			visit(at, mac)
		}
	})
}

// recordChange applies c. If that changed anything, it queues c for the secondary.
func (a *addresses) recordChange(c addressChange) {
	if a.applyChange(c) {
		a.changes = append(a.changes, c)
	}
}

func (a *addresses) applyChange(c addressChange) (changed bool) {
	switch {
	case c.claimed && c.gone:
		a.own.remove(address{c.ip, c.vlan})
		return true
	case c.claimed:
		changed = a.inUse.put(address{c.ip, c.vlan}, struct{}{})
		return a.own.put(address{c.ip, c.vlan}, c.mac) || changed
	case c.gone:
		if _, changed = a.stations.get(c.station); changed {
			a.stations.remove(c.station)
			a.own.removeFunc(func(at address, mac [6]byte) bool { return station{mac, at.vlan} == c.station })
		}
	default:
		changed = a.stations.put(c.station, struct{}{})
	}
	if changed {
		a.lastOut, a.lastIn, a.stationsChanged = source{}, source{}, true
	}
	return changed
}

// parseClaim returns the address that the sender of an ARP packet or a neighbour advertisement
// claims, if any. An advertisement without the override flag claims nothing: it comes from a proxy,
// or is for an anycast address (RFC 4861 section 7.2.4).
func parseClaim(buf []byte, p *frame.Parsed) (ip [16]byte, mac [6]byte, ok bool) {
	if p.Kind == frame.KindARP {
		copy(mac[:], buf[p.L3+8:])
		return p.Src, mac, [4]byte(p.Src[12:]) != [4]byte{}
	}
	if m := buf[p.L4:p.End]; p.ICMPType == 136 && len(m) >= 24 && m[4]&0x20 != 0 {
		copy(mac[:], buf[sourceAt:])
		return [16]byte(m[8:24]), mac, true
	}
	return ip, mac, false
}

// BridgeEntry is a MAC address that the host's bridge has learned.
type BridgeEntry struct {
	MAC    [6]byte // the address
	VLAN   uint16  // the tag of the VM's frames; 0 if they are untagged
	Behind bool    // it was learned on the VM's port, not on another
}

// readBridge returns the bridge's entries. It must not run on the proxy's thread, where it would
// delay frames.
func (p *Proxy) readBridge() []BridgeEntry {
	if p.opt.Bridge == nil {
		return nil
	}
	entries, err := p.opt.Bridge()
	if err != nil {
		p.log.Warn().Err(err).Msg("cannot read the VM's MAC addresses from the bridge; they are learned from its next frames")
	}
	return entries
}

// learnFromBridge catches up on the addresses that the proxy could not see: while the kernel
// forwarded the traffic, and before colod was started.
func (p *Proxy) learnFromBridge(entries []BridgeEntry) {
	for _, e := range entries {
		c := addressChange{mac: e.MAC, gone: !e.Behind}
		if e.VLAN != 0 {
			c.vlan = tags{frame.EtherVLAN >> 8, frame.EtherVLAN & 0xff, byte(e.VLAN >> 8), byte(e.VLAN)}
		}
		if e.Behind || !bytes.Equal(e.MAC[:], p.opt.MAC) {
			p.addrs.recordChange(c)
		}
	}
	p.shareAddresses()
}

// shareAddresses sends the queued changes to the secondary, if the link has room. It empties the
// queue in any case.
func (p *Proxy) shareAddresses() {
	if len(p.addrs.changes) == 0 {
		return
	}
	if p.role == rolePrimary && p.link != nil && p.link.countUnsent() < softBacklog {
		for i := range p.addrs.changes {
			p.link.sendAddress(&p.addrs.changes[i])
		}
	}
	p.addrs.changes = p.addrs.changes[:0]
}

// shareAllAddresses sends all known addresses to a new secondary. They include at least the card's
// own, so the secondary learns that this primary sends changes.
func (p *Proxy) shareAllAddresses() {
	a := &p.addrs
	if len(p.opt.MAC) == 6 {
		a.applyChange(addressChange{mac: [6]byte(p.opt.MAC)})
	}
	a.stations.each(func(s station, _ struct{}) { a.changes = append(a.changes, addressChange{station: s}) })
	a.eachInUse(func(at address, mac [6]byte) {
		a.changes = append(a.changes, addressChange{station: station{mac, at.vlan}, ip: at.ip, claimed: true})
	})
	p.shareAddresses()
}
