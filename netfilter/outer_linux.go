package netfilter

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/vishvananda/netlink"

	"colod/internal/util/bounded"
)

// This file finds the outer ports of the VM's bridge, which are those that lead out of the host. A
// secondary's host listens on them for the segments that switches flood (proxy/internal/flooded).
// The function way in carrier_linux.go ranks how surely a port leads out.

// outerPortsDelay is how long WatchOuterPorts waits after a change. Changes come in crowds, and a
// list of all devices competes with other VMs' takeovers for the kernel's lock.
const outerPortsDelay = time.Second

// WatchOuterPorts calls found with the bridge ports by which other machines' frames for the VM
// enter this host. It does so once before it returns, and again after the host's devices have
// changed. Of each port, only Index and Name are set. After stop has returned, no call follows.
func (p *Path) WatchOuterPorts(found func([]net.Interface, error)) (stop func(), err error) {
	changed := make(chan struct{}, 1)
	var unsubscribe func()
	err = p.useDevices(func() (err error) {
		unsubscribe, err = Watch(func() {
			select {
			case changed <- struct{}{}:
			default:
			}
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	found(p.listOuterPorts())
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case <-ctx.Done():
			case <-changed:
			}
			if ctx.Err() != nil || bounded.Sleep(ctx, outerPortsDelay) != nil {
				return
			}
			found(p.listOuterPorts())
		}
	}()
	return func() { cancel(); unsubscribe(); <-done }, nil
}

// useDevices runs f with the path's lock, in its network namespace.
func (p *Path) useDevices(f func() error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return &Error{Op: "use path of", Device: p.cfg.Tap, Err: errClosed}
	}
	return p.inside(f)
}

func (p *Path) listOuterPorts() (ports []net.Interface, err error) {
	err = p.useDevices(func() (err error) { ports, err = p.findOuterPorts(); return err })
	return ports, err
}

// findOuterPorts begins at the path's own port, because the bridge may have been renamed.
func (p *Path) findOuterPorts() ([]net.Interface, error) {
	all, err := p.links.list()
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(all, func(l netlink.Link) bool { return l.Attrs().Name == p.cfg.PortName() })
	if i < 0 || all[i].Attrs().MasterIndex == 0 {
		return nil, nil
	}
	return collectOuterPorts(all, all[i], map[int]bool{}), nil
}

// collectOuterPorts returns those ports beside from that most surely lead out of the host. A
// second bridge behind a veth pair would drop the frames first, so its outer ports count instead.
func collectOuterPorts(all []netlink.Link, from netlink.Link, visited map[int]bool) (ports []net.Interface) {
	bridge := from.Attrs().MasterIndex
	if visited[bridge] {
		return nil
	}
	visited[bridge] = true
	byRank := map[rank][]netlink.Link{}
	best := perhaps
	for _, l := range all {
		if l.Attrs().MasterIndex == bridge && l != from {
			r, _ := way(all, l, 0)
			byRank[r], best = append(byRank[r], l), max(best, r)
		}
	}
	for _, l := range byRank[best] {
		if peer := findBridgedPeer(all, l); peer != nil {
			ports = append(ports, collectOuterPorts(all, peer, visited)...)
		} else {
			ports = append(ports, net.Interface{Index: l.Attrs().Index, Name: l.Attrs().Name})
		}
	}
	return ports
}

// findBridgedPeer returns the other end of a veth pair if that is a port of a bridge on this host.
func findBridgedPeer(all []netlink.Link, link netlink.Link) netlink.Link {
	find := func(index int) int {
		return slices.IndexFunc(all, func(l netlink.Link) bool { return l.Attrs().Index == index })
	}
	peer := find(link.Attrs().ParentIndex)
	if link.Type() != "veth" || link.Attrs().NetNsID >= 0 || peer < 0 {
		return nil
	}
	if master := find(all[peer].Attrs().MasterIndex); master < 0 || all[master].Type() != "bridge" {
		return nil
	}
	return all[peer]
}
