package proxy

import (
	"io"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"colod/compare"
	"colod/internal/test/must"
	"colod/netfilter"
)

// patientClient is a connection to an echo server, whose client retransmits nothing during a test.
type patientClient struct {
	*pair
	conn     *conn
	received atomic.Int32 // bytes that side 1's copy has read
}

func newPatientClient(t *testing.T) *patientClient {
	p := newPair(t)
	c := &patientClient{pair: p}
	p.client.Must(func() error { return os.WriteFile("/proc/sys/net/ipv4/tcp_early_retrans", []byte("0"), 0) })
	p.must(p.client.Netlink().RouteAdd(&netlink.Route{LinkIndex: p.client.Device("eth0").Attrs().Index,
		Dst: &net.IPNet{IP: net.ParseIP(vmIP), Mask: net.CIDRMask(32, 32)}, RtoMin: 100_000, RtoMinLock: true}))
	p.serve(7, func(side int, conn net.Conn) {
		for b := make([]byte, 1); ; conn.Write(b) {
			if _, err := conn.Read(b); err != nil {
				return
			}
			c.received.Add(int32(side))
		}
	})
	p.protect(0, 1)
	p.on(1, func(px *Proxy) { px.sec.dropFlooded(px) }) // as behind a switch that does not flood
	c.conn = p.dial(vmIP, 7)
	c.send()
	_, err := io.ReadFull(c.conn, make([]byte, 1))
	p.must(err)
	return c
}

func (c *patientClient) send() {
	if _, err := c.conn.Write([]byte{1}); err != nil {
		c.t.Error(err)
	}
}

func (c *patientClient) expectSecondByte() {
	c.t.Helper()
	must.Come(c.t, "the segment in the secondary", func() bool { return c.received.Load() == 2 })
}

// switchingPath calls around with the function that changes the path's mode.
type switchingPath struct {
	Path
	around func(change func())
}

func (s switchingPath) SetMode(m netfilter.Mode) (err error) {
	s.around(func() { err = s.Path.SetMode(m) })
	return err
}

// TestInputWhileMuting: when the primary's QEMU has died, its host mirrors a segment that arrives
// just as the kernel stops forwarding input. It mirrors no datagram twice.
func TestInputWhileMuting(t *testing.T) {
	c := newPatientClient(t)
	in := newInbox(c.pair)
	reached, proceed := make(chan struct{}), make(chan struct{})
	c.on(0, func(px *Proxy) {
		pause := func() { reached <- struct{}{}; <-proceed }
		px.opt.Path = switchingPath{c.path[0], func(change func()) {
			px.opt.Path = c.path[0]
			pause()
			change()
			pause()
		}}
	})
	muted := make(chan error, 1)
	go func() { muted <- c.proxy[0].Mute(c.ctx()) }()
	<-reached
	in.send(vmIP, "before", 10)
	proceed <- struct{}{}
	<-reached
	c.send()
	proceed <- struct{}{}
	c.must(<-muted)
	c.expectSecondByte()
	in.send(vmIP, "after", 10)
	in.expect(1, "before", "after")
}

// TestSegmentsFollowThePromotion: a segment that the former primary's host mirrors after the
// promotion reaches the new primary.
func TestSegmentsFollowThePromotion(t *testing.T) {
	for name, inheritedOff := range map[string]uint32{"first takeover": 0, "second takeover": 1 << 30} {
		t.Run(name, func(t *testing.T) {
			c := newPatientClient(t)
			c.must(c.proxy[0].Mute(c.ctx()))
			c.on(0, func(*Proxy) { // side 0 mirrors nothing meanwhile
				c.send()
				c.on(1, func(px *Proxy) {
					for _, key := range px.sec.keys {
						px.sec.inherited[key] = compare.Adjusted{Key: key, SeqOff: inheritedOff}
					}
					if err := px.promoteSecondary(); err != nil {
						t.Error(err)
					}
					px.formerUntil += int64(time.Minute) // for a busy machine
					// What the VM sends must not provoke a retransmission.
					px.upTX.tx.Close()
					px.upTX.tx = &sink{}
				})
			})
			c.expectSecondByte()
		})
	}
}
