package proxy

import (
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"colod/internal/frame"
	"colod/internal/frame/frametest"
	"colod/internal/test/must"
	"colod/proxy/afpacket"
)

// TestFlood: SYNs from ever new clients to a VM that answers none of them, as behind a firewall, do
// not disturb a client that is connected: each of its requests is answered, and the copies stay in
// lockstep. There are more SYNs than the tables have places for, and COLOD_SYNS sets another
// number.
func TestFlood(t *testing.T) {
	total := 80_000
	if s := os.Getenv("COLOD_SYNS"); s != "" {
		n, err := strconv.Atoi(s)
		must.OK(t, err)
		total = n
	}
	p := newPair(t)
	p.serve(7, echo)
	for _, g := range p.vmNS {
		p.must(g.Netlink().RouteAdd(&netlink.Route{Type: unix.RTN_BLACKHOLE, Dst: &net.IPNet{IP: net.IPv4(10, 0, 0, 0), Mask: net.CIDRMask(8, 32)}}))
	}
	p.protect(0, 1)
	c := p.dial(vmIP, 7)
	ask := func() time.Duration {
		began, buf := time.Now(), []byte("an ordinary request")
		want := string(buf)
		if _, err := c.Write(buf); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(c, buf); err != nil || string(buf) != want {
			t.Fatalf("%q, %v\nA %+v\nB %+v", buf, err, p.proxy[0].Stats(), p.proxy[1].Stats())
		}
		return time.Since(began)
	}
	var tx *afpacket.TX
	p.client.Must(func() (err error) { tx, err = afpacket.OpenTX("eth0"); return err })
	defer tx.Close()
	link := frametest.Link{TTL: 64, DstMAC: [6]byte(p.mac), SrcMAC: [6]byte(p.client.Device("eth0").Attrs().HardwareAddr)}

	var quiet, flooded []time.Duration
	for range 500 {
		quiet = append(quiet, ask())
	}
	base, began := p.proxy[1].Stats().Mirrored, time.Now()
	const burst = 20
	for sent := 0; sent < total; {
		for range burst {
			sent++
			src := netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, byte(sent >> 16), byte(sent >> 8), byte(sent)}), 40000)
			b := frametest.TCP{Link: link, Src: frametest.A(src.String()), Dst: frametest.A(vmIP + ":80"), Seq: uint32(sent), Flags: frame.SYN,
				Options: frametest.SYNOptions(1460, 7, 1, 0)}.Bytes()
			if _, err := tx.Send([]afpacket.Msg{{A: b}}); err != nil {
				t.Fatal(err)
			}
		}
		flooded = append(flooded, ask())
		for int(p.proxy[1].Stats().Mirrored-base) < sent { // no faster than the path carries: what it lost would show nothing
			flooded = append(flooded, ask())
		}
	}
	took := time.Since(began)
	p.noDivergence()
	if n := p.vm[0].ToVM.Load(); n < uint64(total) {
		t.Errorf("%d frames have reached the guest", n)
	}
	of := func(all []time.Duration) (median, p99, longest time.Duration) {
		slices.Sort(all)
		return all[len(all)/2], all[len(all)*99/100], all[len(all)-1]
	}
	qm, q9, ql := of(quiet)
	fm, f9, fl := of(flooded)
	t.Logf("%d SYNs in %v (%.0f a second); a request takes %v, 99%% at most %v, longest %v; before the flood %v, %v, %v",
		total, took.Round(time.Millisecond), float64(total)/took.Seconds(), fm, f9, fl, qm, q9, ql)
}
