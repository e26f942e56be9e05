package netfilter_test

import (
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"colod/internal/frame"
	"colod/internal/frame/frametest"
	"colod/internal/test/must"
	"colod/netfilter"
	"colod/proxy/afpacket"
)

// TestDetour: only whole TCP segments and marked frames reach the tap, and the others reach the
// detour's device. After the death of the detour's owner, the next Open lets all reach the tap.
func TestDetour(t *testing.T) {
	s := newSite(t)
	p := s.open(t)
	tap, err := openTap(s)
	must.OK(t, err)
	defer tap.Close()
	var direct, diverted *afpacket.RX
	var plain, marked *afpacket.TX
	s.host.Must(func() (err error) { direct, err = afpacket.OpenRX(p.Tap(), afpacket.Options{}); return err })
	defer direct.Close()
	for _, tx := range []**afpacket.TX{&plain, &marked} {
		s.host.Must(func() (err error) { *tx, err = afpacket.OpenTX(p.Tap()); return err })
		defer (*tx).Close()
	}
	d, err := p.OpenDetour(func(device string, mark uint32) (err error) {
		if diverted, err = afpacket.OpenRX(device, afpacket.Options{IgnoreOutgoing: true}); err != nil {
			return err
		}
		return unix.SetsockoptInt(marked.FD(), unix.SOL_SOCKET, unix.SO_MARK, int(mark))
	})
	must.OK(t, err)
	defer diverted.Close()
	must.OK(t, p.Verify())

	check := func(name string, tx *afpacket.TX, sent []byte, want *afpacket.RX) {
		t.Helper()
		_, err := tx.Send([]afpacket.Msg{{A: sent}})
		must.OK(t, err)
		buf, meta := [][]byte{make([]byte, 2048)}, make([]afpacket.Meta, 1)
		must.Come(t, name, func() bool { n, _ := want.Recv(buf, meta); return n > 0 })
		if got := buf[0][frame.VnetLen:meta[0].Len]; !slices.Equal(got, sent[frame.VnetLen:]) {
			t.Errorf("%s: sent %x, received %x", name, sent[frame.VnetLen:], got)
		}
	}
	a, b, a6, b6 := frametest.A("192.0.2.1:9"), frametest.A("192.0.2.10:7"), frametest.A("[2001:db8::1]:9"), frametest.A("[2001:db8::10]:7")
	segment, segment6 := frametest.TCP{Src: a, Dst: b}, frametest.TCP{Src: a6, Dst: b6}
	udp := frametest.UDP(frametest.Link{}, a, b, []byte("hello"), false)
	fragment, arp := segment.Bytes(), segment.Bytes()
	fragment[frame.VnetLen+14+6] = 0x20
	arp[frame.VnetLen+13] = 0x06
	check("UDP", plain, udp, diverted)
	check("UDP over IPv6", plain, frametest.UDP(frametest.Link{}, a6, b6, []byte("hello"), false), diverted)
	check("a fragment of TCP", plain, fragment, diverted)
	check("ARP", plain, arp, diverted)
	check("TCP", plain, segment.Bytes(), direct)
	check("TCP over IPv6", plain, segment6.Bytes(), direct)
	check("marked UDP", marked, udp, direct)

	must.OK(t, d.Close())
	must.OK(t, p.Detach())
	p = s.open(t)
	setMode(t, p, netfilter.Mute)
	check("UDP after a restart", plain, udp, direct)
}
