package proxy

import "colod/internal/frame"

// announceAddresses announces the guest's new location to switches, and schedules the repetitions.
//
// Neighbours need nothing, because no MAC address has changed. A claim of an IP address in the
// guest's name could be out of date, or contradict it, as in the router flag of RFC 4861.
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

// Announce announces the guest's MAC addresses now and several times in the next seconds, as long
// as the VM is unprotected. Call it when the other host becomes reachable again.
func (p *Proxy) Announce() {
	entries := p.readBridge()
	p.postCall(func() {
		p.nowMono = p.dev.Monotonic()
		// A container may have moved to another host while the kernel forwarded the traffic.
		if p.role == roleSolo && p.mode == Pass {
			p.learnFromBridge(entries)
		}
		p.scheduleAnnouncements()
		if p.role == roleSolo {
			p.announceMACs()
		}
	})
}

// scheduleAnnouncements restarts the schedule of announceAgain.
func (p *Proxy) scheduleAnnouncements() { p.announceFrom, p.announced = p.nowMono, 0 }

// repeatAnnouncement sends the next repetition if it is due.
func (p *Proxy) repeatAnnouncement() {
	if p.role != roleSolo || p.announceFrom == 0 {
		return
	}
	if p.announced == len(announceAgain) {
		p.announceFrom = 0
		return
	}
	if p.nowMono-p.announceFrom < announceAgain[p.announced] {
		return
	}
	p.announced++
	p.announceMACs()
}

// announceMACs works in any mode of the path. Switches learn the port of each of the guest's MAC
// addresses, and of the card's address in each VLAN.
//
// It also queries the guest for its multicast groups, so that the guest's reports open the new port
// for them. Otherwise switches keep it closed until the next query, for up to two minutes (RFC
// 4541).
func (p *Proxy) announceMACs() {
	if len(p.opt.MAC) != 6 {
		return
	}
	card := [6]byte(p.opt.MAC)
	var toSwitches, toGuest [][]byte
	vlans := map[tags]bool{{}: true}
	p.addrs.stations.each(func(s station, _ struct{}) {
		vlans[s.vlan] = true
		if s.mac != card {
			toSwitches = s.appendAnnouncements(toSwitches)
		}
	})
	for vlan := range vlans {
		toSwitches = station{card, vlan}.appendAnnouncements(toSwitches)
		toGuest = append(toGuest, vlan.insertInto(frame.GroupQuery()), vlan.insertInto(frame.GroupQuery6()))
	}
	p.sendAnnouncements(&p.upTX, p.openUplinkTX, toSwitches)
	p.sendAnnouncements(&p.tapTX, p.openTapTX, toGuest)
}

// appendAnnouncements adds a reverse ARP, and a gratuitous ARP that claims no address. Only the
// latter moves a MAC address away from a local port of Open vSwitch behind a balance-slb bond.
func (s station) appendAnnouncements(frames [][]byte) [][]byte {
	return append(frames, s.vlan.insertInto(frame.ReverseARP(s.mac[:])), s.vlan.insertInto(frame.GratuitousARP(s.mac[:], [4]byte{})))
}

// sendAnnouncements sends frames out of a device. If its socket is closed, it is opened just for
// these frames.
func (p *Proxy) sendAnnouncements(q **outq, open func() error, frames [][]byte) {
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
