package lab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"colod/internal/util/atomicfile"
)

// This file is the router of the clients' network for a VM whose network settings are its own: it
// gives an address by DHCP to a VM that asks for one, and takes the addresses that a VM with a
// fixed address looks for, its gateway first of all. The router runs on the lab's client machine,
// which "this host" means below.

// maxTaken bounds the addresses that the router takes because the VM looks for them.
const maxTaken = 8

// probeInterval is how often a VM that has sent nothing yet is looked for at the address that it
// would be given.
const probeInterval = time.Second

// routerOptions say what the router serves.
type routerOptions struct {
	Device string // in this network namespace
	Lease  dhcpLease
	File   string // where the VM's address is written, as JSON of foundAddress
	Log    io.Writer
}

// foundAddress is what is known of the VM.
type foundAddress struct {
	Address netip.Addr `json:"address"`
}

// runRouter serves until ctx ends.
func runRouter(ctx context.Context, o routerOptions) error {
	link, err := netlink.LinkByName(o.Device)
	if err != nil {
		return fmt.Errorf("find device %s: %w", o.Device, err)
	}
	arp, err := openARP(link.Attrs().Index)
	if err != nil {
		return err
	}
	defer unix.Close(arp)
	dhcp, err := listenDHCP(ctx, o.Device)
	if err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { dhcp.Close() })
	defer stop()
	failed := make(chan error, 2)
	go func() { failed <- serveDHCP(dhcp, &o.Lease) }()
	r := &router{routerOptions: o, link: link}
	go func() { failed <- r.listen(ctx, arp) }()
	err = <-failed
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// listenDHCP opens the server's port for the device alone.
func listenDHCP(ctx context.Context, device string) (net.PacketConn, error) {
	lc := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		var serr error
		err := c.Control(func(fd uintptr) {
			serr = errors.Join(unix.BindToDevice(int(fd), device), unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_BROADCAST, 1))
		})
		return errors.Join(err, serr)
	}}
	c, err := lc.ListenPacket(ctx, "udp4", "0.0.0.0:67")
	if err != nil {
		return nil, fmt.Errorf("answer DHCP: %w", err)
	}
	return c, nil
}

func serveDHCP(c net.PacketConn, l *dhcpLease) error {
	buf := make([]byte, 1500)
	everybody := &net.UDPAddr{IP: net.IPv4bcast, Port: 68} // the VM has no address yet
	for {
		n, _, err := c.ReadFrom(buf)
		if err != nil {
			return fmt.Errorf("answer DHCP: %w", err)
		}
		if out := l.Answer(buf[:n]); out != nil {
			if _, err := c.WriteTo(out, everybody); err != nil {
				return fmt.Errorf("answer DHCP: %w", err)
			}
		}
	}
}

// openARP opens a packet socket that sees the device's ARP frames, and waits for none longer than a
// probe's interval.
func openARP(ifindex int) (int, error) {
	const proto = unix.ETH_P_ARP&0xff<<8 | unix.ETH_P_ARP>>8 // network byte order
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, proto)
	if err == nil {
		tv := unix.NsecToTimeval(probeInterval.Nanoseconds())
		err = errors.Join(unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: proto, Ifindex: ifindex}), unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &tv))
	}
	if err != nil {
		return -1, fmt.Errorf("listen to ARP: %w", err)
	}
	return fd, nil
}

// router is what listens to the VM's ARP. One goroutine uses it.
type router struct {
	routerOptions
	link  netlink.Link
	found foundAddress
	taken []netip.Addr
}

func (r *router) listen(ctx context.Context, fd int) error {
	buf := make([]byte, 256)
	for ctx.Err() == nil {
		if !r.found.Address.IsValid() {
			r.probe()
		}
		n, _, err := unix.Recvfrom(fd, buf, 0)
		switch {
		case errors.Is(err, unix.EAGAIN), errors.Is(err, unix.EINTR):
			continue
		case err != nil:
			return fmt.Errorf("listen to ARP: %w", err)
		}
		own, wanted := findAddresses(buf[:n], r.Lease.MAC)
		if own.IsValid() {
			if err := r.learn(own); err != nil {
				return err
			}
		}
		if wanted.IsValid() {
			r.take(wanted)
		}
	}
	return nil
}

// probe makes the kernel ask for the VM's address: a VM that has it as its own may never send a
// frame by itself.
func (r *router) probe() {
	c, err := net.Dial("udp4", net.JoinHostPort(r.Lease.VM.Addr().String(), "9"))
	if err != nil {
		return
	}
	_, _ = c.Write([]byte{0}) // to discard (RFC 863); only the question for the address counts
	c.Close()
}

// learn notes the VM's address, and how it is reached whatever network it is in.
func (r *router) learn(own netip.Addr) error {
	if own == r.found.Address {
		return nil
	}
	r.found.Address = own
	if err := r.reach(own, nil); err != nil {
		return fmt.Errorf("reach the VM's address %s: %w", own, err)
	}
	fmt.Fprintf(r.Log, "the VM has the address %s\n", own)
	text, err := json.Marshal(r.found)
	if err != nil {
		return err
	}
	return atomicfile.ReplaceQuick(r.File, text)
}

// reach makes a route to the VM if its address is of another network than this host's, from an
// address that it can answer to.
func (r *router) reach(own netip.Addr, from net.IP) error {
	if r.Lease.VM.Contains(own) {
		return nil
	}
	dst := &net.IPNet{IP: own.AsSlice(), Mask: net.CIDRMask(32, 32)}
	return netlink.RouteReplace(&netlink.Route{LinkIndex: r.link.Attrs().Index, Dst: dst, Scope: netlink.SCOPE_LINK, Src: from})
}

// take makes an address that the VM looks for one of this host's.
func (r *router) take(a netip.Addr) {
	if a == r.Lease.Router || slices.Contains(r.taken, a) || len(r.taken) == maxTaken {
		return
	}
	r.taken = append(r.taken, a)
	err := netlink.AddrReplace(r.link, &netlink.Addr{IPNet: &net.IPNet{IP: a.AsSlice(), Mask: net.CIDRMask(32, 32)}})
	if err == nil && len(r.taken) == 1 {
		err = r.reach(r.found.Address, a.AsSlice())
	}
	if err != nil {
		fmt.Fprintf(r.Log, "the VM looks for %s, and this host cannot take it: %v\n", a, err)
		return
	}
	fmt.Fprintf(r.Log, "the VM looks for %s: this host takes it\n", a)
}
