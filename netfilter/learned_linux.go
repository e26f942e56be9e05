package netfilter

import (
	"errors"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// This file reads the bridge's forwarding database. From it, the proxy learns the MAC addresses
// that the VM has used while the proxy did not see its frames.

// Learned is a MAC address in a bridge's forwarding database.
type Learned struct {
	MAC    [6]byte
	VLAN   uint16 // the tag of the VM's frames; 0 if they have none, or the bridge is not VLAN-aware
	Behind bool   // it was learned on the VM's port, not on another
}

// Learned lists the addresses that the bridge knows in the VM's VLANs, without the host's own.
func (p *Path) Learned() ([]Learned, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, errClosed
	}
	port, err := p.links.find(p.cfg.PortName())
	if port == nil || port.Attrs().MasterIndex == 0 {
		return nil, err
	}
	vlans, err := p.links.vlans(port)
	if err != nil {
		return nil, err
	}
	entries, err := p.links.nl.NeighList(0, unix.AF_BRIDGE)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) { // a part is better than nothing
		return nil, set("list addresses of", p.cfg.Bridge, err)
	}
	var all []Learned
	flags := spread(vlans)
	for _, e := range entries {
		f, member := flags[uint16(e.Vlan)]
		if e.MasterIndex != port.Attrs().MasterIndex || e.State&netlink.NUD_PERMANENT != 0 || len(e.HardwareAddr) != 6 || e.Vlan != 0 && !member {
			continue
		}
		l := Learned{MAC: [6]byte(e.HardwareAddr), Behind: e.LinkIndex == port.Attrs().Index}
		if f&nl.BRIDGE_VLAN_INFO_PVID == 0 {
			l.VLAN = uint16(e.Vlan)
		}
		all = append(all, l)
	}
	return all, nil
}
