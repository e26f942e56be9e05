package netfilter_test

import (
	"errors"
	"net"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"colod/internal/frame"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/proxy/afpacket"
)

// TestTunnelFramesArriveSplit sends ten packets of a tunnel as one frame, as a card that merges
// segments passes them on. colod must read them one by one, or it could not write them to the tap.
func TestTunnelFramesArriveSplit(t *testing.T) { expectSplit(t, true) }

// TestDatagramsArriveSplit does the same without a tunnel, as a QUIC client on the host sends.
func TestDatagramsArriveSplit(t *testing.T) { expectSplit(t, false) }

func expectSplit(t *testing.T, inTunnel bool) {
	const packets, size, vxlanPort = 10, 1000, 4789
	s := newSite(t)
	s.open(t)
	var rx *afpacket.RX
	s.host.Must(func() (err error) { rx, err = afpacket.OpenRX(s.config.Uplink, afpacket.Options{}); return err })
	defer rx.Close()

	vm, inside := net.IPv4(192, 0, 2, 2), net.IPv4(198, 51, 100, 2)
	target := map[bool]net.IP{true: inside, false: vm}[inTunnel]
	var unsupported error
	s.client.Must(func() error {
		err := netlink.LinkAdd(&netlink.Vxlan{LinkAttrs: netlink.LinkAttrs{Name: "vx0", Flags: net.FlagUp}, VxlanId: 1, Group: vm, Port: vxlanPort})
		if errors.Is(err, unix.EOPNOTSUPP) {
			unsupported, err = err, nil
		}
		return err
	})
	need.That(t, unsupported == nil, "a kernel with VXLAN: sudo modprobe vxlan")
	s.client.Addr("vx0", "198.51.100.1/24")
	s.client.Must(func() error {
		mac, _ := net.ParseMAC(vmMAC)
		for device, ip := range map[string]net.IP{"eth0": vm, "vx0": inside} {
			link, err := netlink.LinkByName(device)
			if err == nil {
				err = netlink.NeighSet(&netlink.Neigh{LinkIndex: link.Attrs().Index, State: netlink.NUD_PERMANENT, IP: ip, HardwareAddr: mac})
			}
			if err != nil {
				return err
			}
		}
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		return errors.Join(unix.SetsockoptInt(fd, unix.IPPROTO_UDP, unix.UDP_SEGMENT, size),
			unix.Sendto(fd, make([]byte, packets*size), 0, &unix.SockaddrInet4{Addr: [4]byte(target.To4()), Port: vxlanPort}))
	})

	bufs, meta := [][]byte{make([]byte, 1<<17)}, make([]afpacket.Meta, 1)
	for got, end := 0, time.Now().Add(patience); got < packets; {
		if time.Now().After(end) {
			t.Fatalf("%d of %d packets have arrived", got, packets)
		}
		n, err := rx.Recv(bufs, meta)
		must.OK(t, err)
		if n == 0 {
			time.Sleep(time.Millisecond)
			continue
		}
		var p frame.Parsed
		frame.Parse(bufs[0][:meta[0].Len], &p)
		if p.DstPort != vxlanPort || p.Len() < size {
			continue
		}
		if got++; p.GSOType != frame.GSONone {
			t.Fatalf("a merged frame of %d bytes has arrived", p.Len())
		}
	}
}
