package proxy

import (
	"slices"
	"sync"
	"sync/atomic"

	"colod/internal/frame"
	"colod/netfilter"
)

// This file makes the network's switches learn that the VM is on this host, after a start or a
// takeover. A station is one of the VM's MAC addresses in one VLAN (addresses.go).

// announceAddresses announces the VM's new location to switches, and schedules the repetitions.
//
// Neighbours need nothing, because no MAC address has changed. A claim of an IP address in the VM's
// name could be out of date, or contradict the VM, as in the router flag of RFC 4861.
func (p *Proxy) announceAddresses() {
	if len(p.opt.MAC) != 6 {
		return
	}
	p.scheduleAnnouncements()
	p.announceMACs()
}

// announceAgain lists when (ns) the announcement is repeated, counted from a takeover or from the
// return of the other host. A late frame of the former primary may have made a switch learn the old
// port again.
var announceAgain = [...]int64{200e6, 500e6, 1e9, 2e9, 5e9, 10e9}

// Announce announces the VM's MAC addresses now and several times in the next seconds, as long as
// the VM is unprotected. Call it when the other host becomes reachable again.
func (p *Proxy) Announce() {
	entries := p.readBridge()
	p.postCall(func() {
		p.nowMono = p.dev.Monotonic()
		// A container may have moved to another host while the kernel forwarded the traffic.
		if p.role == roleUnprotected && p.mode == netfilter.Pass {
			p.learnFromBridge(entries)
		}
		p.scheduleAnnouncements()
		if p.role == roleUnprotected {
			p.announceMACs()
		}
	})
}

// scheduleAnnouncements restarts the schedule of announceAgain.
func (p *Proxy) scheduleAnnouncements() { p.announceFrom, p.announced = p.nowMono, 0 }

// repeatAnnouncement sends the next repetition if it is due, and else the ARPs that had to wait.
func (p *Proxy) repeatAnnouncement() {
	if p.role != roleUnprotected || p.announceFrom == 0 {
		return
	}
	if p.announced == len(announceAgain) {
		p.announceFrom = 0
		return
	}
	if p.nowMono-p.announceFrom < announceAgain[p.announced] {
		if hostARPs.Load() != nil && len(p.opt.MAC) == 6 {
			p.sendAnnouncements(&p.upTX, p.openUplinkTX, p.appendARPs(nil, p.listStations(), false))
		}
		return
	}
	p.announced++
	p.announceMACs()
}

// announceMACs works in any mode of the path. Switches learn the port of each of the VM's MAC
// addresses, and of the card's address in each VLAN.
//
// It also queries the VM for its multicast groups, so that the VM's reports open the new port for
// them. Otherwise switches keep it closed until the next query, for up to two minutes (RFC 4541).
func (p *Proxy) announceMACs() {
	if len(p.opt.MAC) != 6 {
		return
	}
	var toSwitches, toVM [][]byte
	stations := p.listStations()
	for _, s := range stations {
		// Any frame moves a MAC address in a switch. A reverse ARP has an EtherType of its own, so ARP
		// inspection does not count it, and it never has to wait.
		toSwitches = append(toSwitches, s.vlan.insertInto(frame.ReverseARP(s.mac[:])))
		if s.mac == [6]byte(p.opt.MAC) {
			toVM = append(toVM, s.vlan.insertInto(frame.GroupQuery()), s.vlan.insertInto(frame.GroupQuery6()))
		}
	}
	p.sendAnnouncements(&p.upTX, p.openUplinkTX, p.appendARPs(toSwitches, stations, true))
	p.sendAnnouncements(&p.tapTX, p.openTapTX, toVM)
}

// listStations returns the card's address in each VLAN, followed by the VM's other addresses.
func (p *Proxy) listStations() []station {
	card := [6]byte(p.opt.MAC)
	own, vlans := []station{{mac: card}}, map[tags]bool{{}: true}
	var others []station
	p.addrs.stations.each(func(s station, _ struct{}) {
		if !vlans[s.vlan] {
			own, vlans[s.vlan] = append(own, station{card, s.vlan}), true
		}
		if s.mac != card {
			others = append(others, s)
		}
	})
	return append(own, others...)
}

// appendARPs adds a gratuitous ARP that claims no address for each station that the host's pacer
// admits. Only such a frame moves a MAC address away from a local port of Open vSwitch behind a
// balance-slb bond. Without repeat, a station that has had its ARP gets none.
func (p *Proxy) appendARPs(frames [][]byte, stations []station, repeat bool) [][]byte {
	pacer := hostARPs.Load()
	for _, s := range stations {
		if pacer == nil || pacer.admit(s, p.announceFrom, p.nowMono, repeat) {
			frames = append(frames, s.vlan.insertInto(frame.GratuitousARP(s.mac[:], [4]byte{})))
		}
	}
	return frames
}

// ARP inspection shuts an untrusted port of a Cisco switch down above 15 ARPs per second. These
// limits leave 5 to the host and its VMs, and at least 5 to addresses that have had no ARP yet.
const (
	mostARPs         = 10 // per second
	mostRepeatedARPs = 5  // a repetition is left out if the last second had this many ARPs
)

// hostARPs is nil until PaceARPs is called.
var hostARPs atomic.Pointer[arpPacer]

// PaceARPs declares that all proxies of this process share a switch port, and so one limit for the
// ARPs that announce their VMs.
func PaceARPs() { hostARPs.CompareAndSwap(nil, new(arpPacer)) }

// arpPacer limits the announcing ARPs of all VMs of a host. It is safe for concurrent use.
type arpPacer struct {
	mu   sync.Mutex
	sent []sentARP // for as long as announcements are repeated
}

type sentARP struct {
	station station
	at      int64
}

// admit reports whether an ARP for s may be sent now, and counts it if so. The announcements of s
// began at from. If s has had an ARP since then, another one is only admitted with repeat.
func (a *arpPacer) admit(s station, from, now int64, repeat bool) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.sent = slices.DeleteFunc(a.sent, func(e sentARP) bool { return now-e.at > 2*announceAgain[len(announceAgain)-1] })
	recent, isFirst := 0, true
	for _, e := range a.sent {
		if now-e.at <= 1e9 {
			recent++
		}
		isFirst = isFirst && (e.station != s || e.at < from)
	}
	admitted := isFirst && recent < mostARPs || repeat && recent < mostRepeatedARPs
	if admitted {
		a.sent = append(a.sent, sentARP{s, now})
	}
	return admitted
}

// sendAnnouncements sends frames out of a device. If its socket is closed, it is opened just for
// these frames.
func (p *Proxy) sendAnnouncements(q **outq, open func() error, frames [][]byte) {
	if len(frames) == 0 {
		return
	}
	had := *q != nil
	if err := open(); err != nil {
		p.few.Warn().Err(err).Msg("cannot announce the VM's address")
		return
	}
	for _, f := range frames {
		(*q).add(nil, f, nil)
	}
	(*q).flush(p)
	if !had && !(*q).hasUnsent() {
		(*q).tx.Close()
		*q = nil
	}
}
