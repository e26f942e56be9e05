package proxy

import "colod/internal/frame"

// announceAddresses tells switches and neighbours where the guest is now.
func (p *Proxy) announceAddresses() {
	if len(p.opt.MAC) != 6 {
		return
	}
	p.scheduleAnnouncements()
	p.addrs.own.each(func(a address, mac [6]byte) {
		if v4 := [12]byte(a.ip[:12]); v4 == [12]byte{10: 0xff, 11: 0xff} {
			ip := [4]byte(a.ip[12:])
			p.upTX.add(nil, a.vlan.insertInto(frame.GratuitousARP(mac[:], ip)), nil)
			p.upTX.add(nil, a.vlan.insertInto(frame.GratuitousARPReply(mac[:], ip)), nil)
		} else {
			p.upTX.add(nil, a.vlan.insertInto(frame.UnsolicitedNA(mac[:], a.ip)), nil)
		}
	})
	p.announceMACs()
}

// announceAgain are the times (ns) after a takeover, or after the other node is heard again, at which the guest's address is
// announced again: a last repetition of the former speaker may have drawn it back to its port of a switch.
var announceAgain = [...]int64{200e6, 500e6, 1e9, 2e9, 5e9, 10e9}

// Announce announces the guest's address now and several times in the next seconds, while this node speaks alone. It
// belongs where the other node is heard again.
func (p *Proxy) Announce() {
	entries := p.readBridge()
	p.postCall(func() {
		p.nowMono = p.dev.Monotonic()
		if p.role == roleSolo && p.mode == Pass { // a container may have moved to another host unseen
			p.learnFromBridge(entries)
		}
		p.scheduleAnnouncements()
		if p.role == roleSolo {
			p.announceMACs()
		}
	})
}

// scheduleAnnouncements begins the repetitions anew.
func (p *Proxy) scheduleAnnouncements() { p.announceFrom, p.announced = p.nowMono, 0 }

// repeatAnnouncement sends a repetition that is due.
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

// announceMACs sends what needs no IP address of the guest, in any mode of the path: it may have been silent. Switches learn the
// port of each of its MAC addresses, and of its card's in each VLAN. The guest is asked for its multicast groups: its reports open the new port for them, which switches keep
// closed until the next querier asks, for two minutes at worst (RFC 4541).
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
			toSwitches = append(toSwitches, s.vlan.insertInto(frame.ReverseARP(s.mac[:])))
		}
	})
	for vlan := range vlans {
		toSwitches = append(toSwitches, vlan.insertInto(frame.ReverseARP(card[:])))
		toGuest = append(toGuest, vlan.insertInto(frame.GroupQuery()), vlan.insertInto(frame.GroupQuery6()))
	}
	p.sendAnnouncements(&p.upTX, p.openUplinkTX, toSwitches)
	p.sendAnnouncements(&p.tapTX, p.openTapTX, toGuest)
}

// sendAnnouncements sends frames out of a device, whose socket is opened for that if there is none.
func (p *Proxy) sendAnnouncements(q **outq, open func() error, frames [][]byte) {
	had := *q != nil
	if err := open(); err != nil {
		p.few.Warn().Err(err).Msg("announce the guest's address")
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
