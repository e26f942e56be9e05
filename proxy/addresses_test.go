package proxy

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"colod/internal/frame"
	"colod/internal/frame/frametest"
	"colod/internal/test/must"
	"colod/netfilter"
)

var testCard = net.HardwareAddr{0x52, 0x54, 0, 0x12, 0x34, 0x56}

func containerLink(n int, vlan ...uint16) frametest.Link {
	return frametest.Link{SrcMAC: [6]byte{2, 0x42, 0, 0, byte(n >> 8), byte(n)}, VLAN: vlan}
}

// containerData is a frame that claims no IP address.
func containerData(n int, vlan ...uint16) []byte {
	return frametest.TCP{Link: containerLink(n, vlan...), Src: frametest.A("192.0.2.20:80"), Dst: frametest.A("192.0.2.1:40000"), Flags: frame.ACK}.Bytes()
}

func containerARP(n int, ip string) []byte {
	return frametest.ARP(containerLink(n), 2, netip.MustParseAddr(ip), netip.MustParseAddr("192.0.2.1"))
}

// addressPair is a primary and its secondary, as far as addresses go.
type addressPair struct {
	t    *testing.T
	a, b *Proxy
}

func newAddressPair(t *testing.T) *addressPair {
	x := &addressPair{t, bareProxy(rolePrimary), bareProxy(roleSecondary)}
	x.a.opt.MAC, x.b.opt.MAC = testCard, testCard
	x.a.link = nil
	return x
}

// connect begins a session.
func (x *addressPair) connect() {
	x.a.link = bareProxy(rolePrimary).link
	x.a.shareAllAddresses()
}

func vmSends(p *Proxy, frames ...[]byte) {
	var pd frame.Parsed
	for _, f := range frames {
		frame.Parse(f, &pd)
		p.addrs.learnFromOutput(f, &pd)
		p.shareAddresses()
	}
}

func vmGets(p *Proxy, f []byte) {
	var pd frame.Parsed
	frame.Parse(f, &pd)
	p.addrs.learnFromInput(f, &pd, p.opt.MAC)
	p.shareAddresses()
}

// deliver gives the secondary what the primary has written.
func (x *addressPair) deliver() {
	x.b.link.in, x.b.link.inOff, x.a.link.plain = x.a.link.plain, 0, nil
	for {
		m, err := x.b.link.nextMessage()
		must.OK(x.t, err)
		if m == nil {
			return
		}
		must.OK(x.t, x.b.handleMessage(m))
	}
}

// takeOver returns the addresses that the secondary announces besides that of the VM's card, and
// the IP addresses that it shows.
func (x *addressPair) takeOver() (all []string) {
	x.deliver()
	x.b.announceAddresses()
	var pd frame.Parsed
	for _, f := range x.b.upTX.tx.(*sink).frames {
		frame.Parse(f, &pd)
		s := fmt.Sprintf("%x vlan %x", f[sourceAt+4:tagsAt], pd.VLAN&0xfff0fff)
		if !bytes.Equal(f[sourceAt:tagsAt], testCard) {
			all = append(all, s)
		}
	}
	for _, ip := range x.b.addrs.listIPs() {
		all = append(all, ip.String())
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// TestSecondaryKnowsAllAddresses: it announces what only the primary has seen.
func TestSecondaryKnowsAllAddresses(t *testing.T) {
	for name, c := range map[string]struct {
		story func(x *addressPair)
		want  []string
	}{
		"before the session": {func(x *addressPair) {
			vmSends(x.a, containerData(1), containerARP(2, "192.0.2.22"))
			x.connect()
		}, []string{"0001 vlan 0", "0002 vlan 0", "192.0.2.22"}},
		"while the secondary is paused, in VLANs": {func(x *addressPair) {
			x.connect()
			vmSends(x.a, containerData(1, 0x30), containerData(1, 0xa031), containerData(2, 7, 8))
		}, []string{"0001 vlan 30", "0001 vlan 31", "0002 vlan 70008"}},
		"a container that has moved to another host": {func(x *addressPair) {
			x.connect()
			vmGets(x.a, containerData(1))
			vmSends(x.a, containerARP(1, "192.0.2.21"), containerData(1, 0x30))
			vmGets(x.a, containerData(1))
		}, []string{"0001 vlan 30"}},
		"and back": {func(x *addressPair) {
			x.connect()
			vmSends(x.a, containerData(1))
			vmGets(x.a, containerData(1))
			vmSends(x.a, containerData(1))
		}, []string{"0001 vlan 0"}},
		"an IP address that has moved": {func(x *addressPair) {
			x.connect()
			vmSends(x.a, containerARP(1, "192.0.2.21"))
			vmGets(x.a, containerARP(9, "192.0.2.21"))
		}, []string{"0001 vlan 0"}},
		"the secondary's guest has drawn another MAC address": {func(x *addressPair) {
			x.connect()
			vmSends(x.a, containerARP(1, "192.0.2.21"))
			x.deliver()
			vmSends(x.b, containerARP(2, "192.0.2.21"))
		}, []string{"0001 vlan 0", "0002 vlan 0", "192.0.2.21"}},
		"addresses that are no longer used": {func(x *addressPair) {
			x.connect()
			vmSends(x.a, containerARP(2, "192.0.2.22"), containerARP(1, "192.0.2.21"), containerARP(1, "192.0.2.20"))
			for i := range int64(3) {
				x.a.addrs.expireUnused(i * addressLife)
				vmSends(x.a, containerData(1))
				x.deliver()
				x.b.addrs.expireUnused(i * addressLife)
			}
		}, []string{"0001 vlan 0", "0002 vlan 0", "192.0.2.20"}},
		"known to the bridge only": {func(x *addressPair) {
			vmSends(x.a, containerData(3))
			x.connect()
			x.a.learnFromBridge([]BridgeEntry{{containerLink(1).SrcMAC, 0, true}, {containerLink(2).SrcMAC, 0x130, true}, {containerLink(3).SrcMAC, 0, false}})
		}, []string{"0001 vlan 0", "0002 vlan 130"}},
	} {
		x := newAddressPair(t)
		c.story(x)
		if got := x.takeOver(); !slices.Equal(got, c.want) {
			t.Errorf("%s: announced %q, want %q", name, got, c.want)
		}
	}
}

// TestContainersComeAndGo: thousands of short-lived addresses displace neither a busy one nor the
// newest.
func TestContainersComeAndGo(t *testing.T) {
	x := newAddressPair(t)
	x.connect()
	for n := 2; n <= 0x2000; n++ {
		vmSends(x.a, containerData(1), containerData(n))
	}
	got := x.takeOver()
	if len(got) > 2*recentLimit || !slices.Contains(got, "0001 vlan 0") || !slices.Contains(got, "2000 vlan 0") {
		t.Errorf("%d addresses are announced, from %s to %s", len(got), got[0], got[len(got)-1])
	}
}

// TestReplyOffersAddresses: a primary that waits for the offer would otherwise send no address.
func TestReplyOffersAddresses(t *testing.T) {
	var reply bytes.Buffer
	if err := writeHelloReply(&reply, nil); err != nil || reply.String() != "\x00\x1baddresses-1 same-envelope-1" {
		t.Errorf("the reply is %q, %v", &reply, err)
	}
}

func TestLearningAllocatesNothing(t *testing.T) {
	x := newAddressPair(t)
	x.connect()
	frames := [][]byte{containerData(1), containerData(2, 30), containerARP(3, "192.0.2.23"), containerData(8), containerData(9)}
	parsed := make([]frame.Parsed, len(frames))
	for i, f := range frames {
		frame.Parse(f, &parsed[i])
	}
	allocs := testing.AllocsPerRun(100, func() {
		x.a.link.plain = x.a.link.plain[:0]
		for i, f := range frames {
			if i < 3 {
				x.a.addrs.learnFromOutput(f, &parsed[i])
			} else {
				x.a.addrs.learnFromInput(f, &parsed[i], testCard)
			}
			x.a.shareAddresses()
		}
	})
	if allocs != 0 || x.a.link.hasUnflushed() {
		t.Errorf("known addresses cost %v allocations and %d bytes on the link", allocs, len(x.a.link.plain))
	}
}

// TestAddressOutlastsNewCopy: the address of a quiet VM is still shown when protection begins
// again.
func TestAddressOutlastsNewCopy(t *testing.T) {
	dev := &torrent{t: t, now: int64(time.Hour), frame: containerData(2)}
	p := OpenDirect(Options{Tap: "tap", Uplink: "up", MAC: testCard, Path: dev, Events: func(Event) {}}, dev)
	p.Do(func(err error) { must.OK(t, err) }, func(ctx context.Context, p *Proxy) error { return p.RunUnprotected(ctx) })
	vmSends(p.Proxy, containerARP(1, "192.0.2.21"))
	if p.mode != netfilter.Pass {
		t.Fatalf("the mode without protection is %v", p.mode)
	}
	must.OK(t, p.takeOutputFromKernel())
	if got := p.addrs.listIPs(); !slices.Equal(got, []netip.Addr{netip.MustParseAddr("192.0.2.21")}) {
		t.Errorf("%v is shown", got)
	}
}
