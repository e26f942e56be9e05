package proxy

import (
	"bytes"
	"net"
	"net/netip"
	"slices"

	"colod/internal/frame"
)

// tags are the VLAN tags of a frame as they lie in it, without priority; all 0 for none.
type tags [8]byte

func readTags(buf []byte, p *frame.Parsed) (t tags) {
	if p.VLAN != 0 {
		copy(t[:], buf[tagsAt:p.L3-2])
		t[2], t[6] = t[2]&0x0f, t[6]&0x0f
	}
	return t
}

// Where a frame has its source address and its tags, behind the virtio-net header.
const (
	sourceAt = frame.VnetLen + 6
	tagsAt   = frame.VnetLen + 12
)

// insertInto is the untagged frame f with the tags.
func (t tags) insertInto(f []byte) []byte {
	n := 0
	for n < len(t) && t[n] != 0 {
		n += 4
	}
	return slices.Insert(f, tagsAt, t[:n]...)
}

// station is what a switch learns from a frame.
type station struct {
	mac  [6]byte
	vlan tags
}

type address struct {
	ip   [16]byte
	vlan tags
}

// addresses are what a takeover has to announce.
//
// Every MAC address that the guest sends from is behind its port: those of containers, of nested
// VMs, of VRRP. An IP address counts only if the guest claims it by ARP or a neighbour
// advertisement: a server behind a balancer answers from the balancer's, and a router forwards.
//
// The primary sends each change to the secondary. The guest there may be paused, and has not seen
// what happened before it was copied.
type addresses struct {
	stations recent[station, struct{}]
	own      recent[address, [6]byte] // MAC address
	changes  []addressChange          // that the secondary has not been sent yet
	// follows: the primary sends its changes. A claim of the guest here may differ from that, and the
	// next checkpoint would undo it.
	follows bool

	// The sources of the last frames out and in: most frames need no look-up.
	lastOut, lastIn source
}

type source struct {
	mac  [6]byte
	vlan uint32
}

// addressChange is a station or, with claimed, an IP address of it, that has come or gone.
type addressChange struct {
	station
	ip            [16]byte
	claimed, gone bool
}

func (a *addresses) init() {
	*a = addresses{stations: newRecent[station, struct{}](), own: newRecent[address, [6]byte]()}
}

// learnFromOutput takes a frame of the guest.
func (a *addresses) learnFromOutput(buf []byte, p *frame.Parsed) {
	if len(buf) < tagsAt {
		return
	}
	if from := (source{[6]byte(buf[sourceAt:]), p.VLAN}); from != a.lastOut {
		if from.mac[0]&1 == 0 && from.mac != [6]byte{} { // switches learn no other
			a.recordChange(addressChange{station: station{from.mac, readTags(buf, p)}})
		}
		a.lastOut = from
	}
	if (p.Kind == frame.KindARP || p.Kind == frame.KindND) && !a.follows {
		if ip, mac, ok := parseClaim(buf, p); ok {
			a.recordChange(addressChange{station: station{mac, readTags(buf, p)}, ip: ip, claimed: true})
		}
	}
}

// learnFromInput takes a frame for the guest: an address that another host uses is the guest's no more. That
// of its card always is: the other node may still send a late frame from it.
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

// listIPs returns the lowest IP addresses of the guest, in order.
func (a *addresses) listIPs() (ips []netip.Addr) {
	a.own.each(func(at address, _ [6]byte) {
		ip := netip.AddrFrom16(at.ip).Unmap()
		if i, known := slices.BinarySearchFunc(ips, ip, netip.Addr.Compare); !known && i < maxListed {
			ips = slices.Insert(ips[:min(len(ips), maxListed-1)], i, ip)
		}
	})
	return ips
}

// recordChange applies a change, and keeps it for the secondary if it is one.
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
		return a.own.put(address{c.ip, c.vlan}, c.mac)
	case c.gone:
		if _, changed = a.stations.get(c.station); changed {
			a.stations.remove(c.station)
			// Their announcements would draw the station back.
			a.own.removeFunc(func(at address, mac [6]byte) bool { return station{mac, at.vlan} == c.station })
		}
	default:
		changed = a.stations.put(c.station, struct{}{})
	}
	if changed {
		a.lastOut, a.lastIn = source{}, source{}
	}
	return changed
}

// parseClaim is the address that the sender of an ARP packet or a neighbour advertisement calls its own, if any. An
// advertisement without the override flag is one for somebody else, or of an address that several have (RFC 4861 section 7.2.4).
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
	MAC    [6]byte
	VLAN   uint16 // as the guest's frames are tagged; 0: not at all
	Behind bool   // the guest's port; else another one
}

// readBridge asks the bridge. It is not called on the proxy's thread, where frames would wait.
func (p *Proxy) readBridge() []BridgeEntry {
	if p.opt.Bridge == nil {
		return nil
	}
	entries, err := p.opt.Bridge()
	if err != nil {
		p.log.Warn().Err(err).Msg("cannot read the guest's MAC addresses from the bridge; they are learned from its next frames")
	}
	return entries
}

// learnFromBridge catches up on the time in which the proxy saw no frames: while the kernel carried
// them, and before colod was started.
func (p *Proxy) learnFromBridge(entries []BridgeEntry) {
	for _, e := range entries {
		c := addressChange{station: station{mac: e.MAC}, gone: !e.Behind}
		if e.VLAN != 0 {
			c.vlan = tags{frame.EtherVLAN >> 8, frame.EtherVLAN & 0xff, byte(e.VLAN >> 8), byte(e.VLAN)}
		}
		if e.Behind || !bytes.Equal(e.MAC[:], p.opt.MAC) {
			p.addrs.recordChange(c)
		}
	}
	p.shareAddresses()
}

// shareAddresses sends the secondary what has changed.
func (p *Proxy) shareAddresses() {
	if len(p.addrs.changes) == 0 {
		return
	}
	if p.role == rolePrimary && p.link != nil && p.link.takesAddresses && p.link.countUnsent() < softBacklog {
		for i := range p.addrs.changes {
			p.link.sendAddress(&p.addrs.changes[i])
		}
	}
	p.addrs.changes = p.addrs.changes[:0]
}

// shareAllAddresses sends a new secondary all that is known. That is at least the card's own address,
// so the secondary knows that this primary sends them.
func (p *Proxy) shareAllAddresses() {
	a := &p.addrs
	if len(p.opt.MAC) == 6 {
		a.applyChange(addressChange{station: station{mac: [6]byte(p.opt.MAC)}})
	}
	a.stations.each(func(s station, _ struct{}) { a.changes = append(a.changes, addressChange{station: s}) })
	a.own.each(func(at address, mac [6]byte) {
		a.changes = append(a.changes, addressChange{station: station{mac, at.vlan}, ip: at.ip, claimed: true})
	})
	p.shareAddresses()
}
