package netfilter

import (
	"errors"
	"io"
	"net"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// OpenInlet returns a writer whose frames arrive at an outer port, a port of the bridge that leads
// out of the host, as if from its wire. After a takeover, the proxy replays the clients' flooded
// segments through it. So the bridge decides who gets them, by its VLANs, its ports' settings and
// the host's firewall. Each Write takes one frame with its virtio-net header. See
// [Path.WatchOuterPorts] for the index.
//
// The writer is a tap with a redirect. It is not persistent, so it needs no entry in the journal:
// the kernel removes it at Close, or when the process dies.
func (p *Path) OpenInlet(index int) (io.WriteCloser, error) {
	var inlet *os.File
	err := p.useDevices(func() error {
		ports, err := p.findOuterPorts()
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(ports, func(port net.Interface) bool { return port.Index == index }) {
			return &Error{Op: "repeat frames at a port of", Device: p.cfg.Bridge, Err: errors.New("the port has left the bridge")}
		}
		fd, h, err := p.openTemporaryTap(arrive, uint32(index))
		if err != nil {
			return err
		}
		inlet = os.NewFile(uintptr(fd), h.device)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return inlet, nil
}

// openTemporaryTap makes a tap that lasts until fd is closed, with one rule on its ingress.
func (p *Path) openTemporaryTap(v verdict, target uint32) (fd int, h hook, err error) {
	fd, tap, err := p.links.openNewTap(newTap)
	if err != nil {
		return -1, h, err
	}
	h = hook{device: tap.Attrs().Name, index: uint32(tap.Attrs().Index), target: target}
	_ = p.links.nl.LinkSetIP6AddrGenMode(tap, addrGenNone) // it fails without IPv6
	if _, err = p.rules.clsact(h); err == nil {
		err = p.rules.add(h, v)
	}
	if err == nil {
		err = set("set up", h.device, p.links.nl.LinkSetUp(tap))
	}
	if err != nil {
		unix.Close(fd)
		return -1, h, err
	}
	return fd, h, nil
}
