package trial

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// This file checks whether a VM or a host answers on the network of a bridge, as a client there
// would see it.
//
// The bridge needs no configured address. Connections go out from its link-local IPv6 address, and
// an ARP request may have the sender address 0.0.0.0 (RFC 5227).

// repeatEvery is how often a request is repeated, because a frame may be lost.
const repeatEvery = 500 * time.Millisecond

// errNoIPv6 says that a bridge has no link-local address.
var errNoIPv6 = errors.New("IPv6 is switched off")

// findLinkLocal returns the bridge's own address on its network.
func findLinkLocal(bridge string) (netip.Addr, error) {
	dev, err := net.InterfaceByName(bridge)
	if err != nil {
		return netip.Addr{}, fmt.Errorf("bridge %s: %w", bridge, err)
	}
	addrs, err := dev.Addrs()
	if err != nil {
		return netip.Addr{}, fmt.Errorf("bridge %s: %w", bridge, err)
	}
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().Is6() && p.Addr().IsLinkLocalUnicast() {
			return p.Addr().WithZone(bridge), nil
		}
	}
	return netip.Addr{}, fmt.Errorf("bridge %s has no link-local address: %w", bridge, errNoIPv6)
}

// Echo connects to the echo service at an address and returns how long it took until its answer was
// there.
func Echo(ctx context.Context, addr netip.Addr) (time.Duration, error) {
	began := time.Now()
	c, err := (&net.Dialer{}).DialContext(ctx, "tcp", netip.AddrPortFrom(addr, 7).String())
	if err != nil {
		return 0, err
	}
	defer c.Close()
	if end, ok := ctx.Deadline(); ok {
		_ = c.SetDeadline(end)
	}
	word := []byte("colod")
	if _, err := c.Write(word); err != nil {
		return 0, err
	}
	if _, err := io.ReadFull(c, word); err != nil {
		return 0, err
	}
	return time.Since(began), nil
}

// broadcastMAC is the destination for [askByARP] that reaches all machines on the network.
var broadcastMAC = net.HardwareAddr{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}

// askByARP sends a request for the IPv4 address addr to the MAC address to, on the bridge's
// network. It returns how long the answer took.
func askByARP(ctx context.Context, bridge string, to net.HardwareAddr, addr netip.Addr) (time.Duration, error) {
	dev, err := net.InterfaceByName(bridge)
	if err != nil {
		return 0, fmt.Errorf("bridge %s: %w", bridge, err)
	}
	proto := binary.NativeEndian.Uint16([]byte{unix.ETH_P_ARP >> 8, unix.ETH_P_ARP & 0xff})
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, int(proto))
	if err != nil {
		return 0, fmt.Errorf("ask by ARP: %w", err)
	}
	f := os.NewFile(uintptr(fd), "arp")
	defer f.Close()
	at := &unix.SockaddrLinklayer{Protocol: proto, Ifindex: dev.Index}
	if err := unix.Bind(fd, at); err != nil {
		return 0, fmt.Errorf("ask by ARP: %w", err)
	}
	at.Halen = uint8(copy(at.Addr[:], to))
	began, buf := time.Now(), make([]byte, 1500)
	for ctx.Err() == nil {
		if err := unix.Sendto(fd, makeARPRequest(dev.HardwareAddr, addr), 0, at); err != nil {
			return 0, fmt.Errorf("ask by ARP: %w", err)
		}
		_ = f.SetReadDeadline(time.Now().Add(repeatEvery))
		for {
			n, err := f.Read(buf)
			if errors.Is(err, os.ErrDeadlineExceeded) {
				break
			}
			if err != nil {
				return 0, fmt.Errorf("ask by ARP: %w", err)
			}
			if isARPReply(buf[:n], addr) {
				return time.Since(began), nil
			}
		}
	}
	return 0, fmt.Errorf("nobody answers for %s: %w", addr, ctx.Err())
}

// makeARPRequest returns an ARP request (RFC 826) for addr. Its sender address is 0.0.0.0, as RFC
// 5227 allows.
func makeARPRequest(from net.HardwareAddr, addr netip.Addr) []byte {
	b := []byte{0, 1, 8, 0, 6, 4, 0, 1}
	b = append(b, from...)
	b = append(b, make([]byte, 4+6)...)
	return append(b, addr.AsSlice()...)
}

// isARPReply reports whether an ARP packet is a reply from the owner of addr.
func isARPReply(b []byte, addr netip.Addr) bool {
	return len(b) >= 28 && b[6] == 0 && b[7] == 2 && netip.AddrFrom4([4]byte(b[14:18])) == addr
}

// findNeighbour reports whether a host with this link-local IPv6 address is on the bridge's
// network. A firewall on that host does not matter, because its kernel answers neighbour discovery
// before any rule applies.
func findNeighbour(ctx context.Context, bridge string, addr netip.Addr) (bool, error) {
	dev, err := net.InterfaceByName(bridge)
	if err != nil {
		return false, fmt.Errorf("bridge %s: %w", bridge, err)
	}
	addr = addr.WithZone("")
	// An old entry in the neighbour table does not prove that the host is there now.
	_ = netlink.NeighDel(&netlink.Neigh{LinkIndex: dev.Index, Family: netlink.FAMILY_V6, IP: addr.AsSlice()})
	c, err := net.Dial("udp", netip.AddrPortFrom(addr.WithZone(bridge), 9).String()) // discard
	if err != nil {
		return false, err
	}
	defer c.Close()
	t := time.NewTicker(repeatEvery / 10)
	defer t.Stop()
	for {
		// makes the kernel look for the neighbour; a refusal by its port is an answer too
		_, _ = c.Write(nil)
		known, err := netlink.NeighList(dev.Index, netlink.FAMILY_V6)
		if err != nil {
			return false, fmt.Errorf("look for neighbours: %w", err)
		}
		for _, n := range known {
			ip, _ := netip.AddrFromSlice(n.IP)
			if ip == addr && n.State&netlink.NUD_REACHABLE != 0 {
				return true, nil
			}
		}
		select {
		case <-ctx.Done():
			return false, nil
		case <-t.C:
		}
	}
}
