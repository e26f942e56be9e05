package proxy

import (
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"colod/internal/frame"
	"colod/internal/frame/frametest"
	"colod/internal/test/conntest"
	"colod/internal/test/must"
	"colod/proxy/afpacket"
	"colod/proxy/netnstest"
)

// newSwitchedPair gives each side a bridge of its own, with a cable to a switch.
func newSwitchedPair(t *testing.T) (p *pair, sw *netnstest.NS) {
	p = &pair{t: t, client: netnstest.New(t, "client"), host: netnstest.New(t, "host")}
	sw = netnstest.New(t, "switch")
	netnstest.Veth(p.client, "eth0", sw, "client")
	for _, side := range []string{"a", "b"} {
		netnstest.Veth(p.host, "lan"+side, sw, "host"+side)
		p.host.Bridge("br"+side, "lan"+side)
	}
	sw.Bridge("br0", "client", "hosta", "hostb")
	p.addVMs("bra", "brb")
	p.knows(p.client, "eth0", p.mac, vmIP, vmIP6)
	return p, sw
}

func expectEcho(t *testing.T, c net.Conn, want string) {
	t.Helper()
	must.OK(t, c.SetReadDeadline(time.Now().Add(time.Minute)))
	got := make([]byte, len(want))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != want {
		t.Fatalf("the answer to %q is %q: %v", want, got, err)
	}
}

// TestFloodedSegments: what clients send between a host's loss and the takeover is answered without
// a retransmission. The open connections are rewritten, and the log has earlier bytes of one.
func TestFloodedSegments(t *testing.T) {
	p, sw := newSwitchedPair(t)
	p.serve(7, echo)
	p.protect(0, 1)
	send := func(c net.Conn, text string) {
		t.Helper()
		_, err := io.WriteString(c, text)
		p.must(err)
	}
	open4, open6 := p.dial(vmIP, 7), p.dial(vmIP6, 7)
	for _, c := range []net.Conn{open4, open6} {
		send(c, "before")
		expectEcho(t, c, "before")
	}
	p.vm[1].Freeze()
	send(open4, "logged, ")
	must.Come(t, "the logged input", func() (isLogged bool) {
		p.on(1, func(px *Proxy) { isLogged = px.sec.log.Bytes() > 0 })
		return isLogged && unacknowledged(t, open4) == 0
	})

	sw.Delete("hosta")
	// Input that is mirrored later would make the flooded segments count as old.
	p.on(0, func(px *Proxy) { px.drainTap() })
	p.rest()
	send(open4, "flooded")
	send(open6, "flooded")
	var fresh *net.TCPConn
	p.client.Must(func() (err error) {
		fresh, err = conntest.BeginConnect(netip.MustParseAddrPort(vmIP + ":7"))
		return err
	})
	defer fresh.Close()
	// From now on nothing of the client reaches the VM, so no timer can help.
	p.knows(p.client, "eth0", net.HardwareAddr{2, 0, 0, 0, 0, 1}, vmIP, vmIP6)
	p.vm[1].Thaw()
	if s := p.proxy[1].Stats(); s.ReleasedFrames != 0 || conntest.IsConnected(fresh) {
		t.Fatalf("the secondary has answered before the takeover: %+v", s)
	}

	p.must(p.proxy[1].Promote(p.ctx()))
	expectEcho(t, open4, "logged, flooded")
	expectEcho(t, open6, "flooded")
	must.Come(t, "the answer to the only SYN", func() bool { return conntest.IsConnected(fresh) })
	if n := p.proxy[1].Stats().Rewritten; n != 2 {
		t.Errorf("%d connections are rewritten", n)
	}

	p.knows(p.client, "eth0", p.mac, vmIP, vmIP6)
	for _, c := range []net.Conn{open4, open6, fresh} {
		send(c, "after")
		expectEcho(t, c, "after")
	}
}

// TestFloodedWhileThePrimaryLives: a SYN that has reached both hosts is not replayed. A SYN that
// only the secondary's host got is replayed, even if it is for a container in the VM.
func TestFloodedWhileThePrimaryLives(t *testing.T) {
	p, sw := newSwitchedPair(t)
	p.protect(0, 1)
	send := func(ns *netnstest.NS, device string, buf []byte) {
		ns.Must(func() error {
			tx, err := afpacket.OpenTX(device)
			if err == nil {
				defer tx.Close()
				_, err = tx.Send([]afpacket.Msg{{A: buf}})
			}
			return err
		})
	}
	makeSYN := func(to [6]byte, seq uint32) []byte {
		return frametest.TCP{Link: frametest.Link{SrcMAC: [6]byte{2, 0, 0, 0, 0, 9}, DstMAC: to}, Src: frametest.Addr{IP: netip.MustParseAddr("192.0.2.1"), Port: uint16(seq)},
			Dst: frametest.A(vmIP + ":9"), Seq: seq, Flags: frame.SYN}.Bytes()
	}
	const old, fresh = 40001, 40002
	container := [6]byte{2, 0, 0, 0, 0, 7}
	send(p.vmNS[0], netnstest.VMDevice, frame.ReverseARP(container[:]))
	send(p.vmNS[1], netnstest.VMDevice, frame.ReverseARP(container[:]))
	send(sw, "hostb", makeSYN([6]byte(p.mac), old))
	send(sw, "hosta", makeSYN([6]byte(p.mac), old))
	must.Come(t, "the mirrored SYN and the container's address", func() (have bool) {
		p.on(1, func(px *Proxy) {
			_, have = px.addrs.stations.get(station{mac: container})
			have = have && !px.addrs.stationsChanged && px.stats.Mirrored > 0
		})
		return have
	})
	sw.Delete("hosta")
	send(sw, "hostb", makeSYN(container, fresh))

	var rx *afpacket.RX
	p.host.Must(func() (err error) {
		rx, err = afpacket.OpenRX("upb", afpacket.Options{IgnoreOutgoing: true})
		return err
	})
	defer rx.Close()
	p.must(p.proxy[1].Promote(p.ctx()))
	bufs, meta := [][]byte{make([]byte, afpacket.BufSize)}, make([]afpacket.Meta, 1)
	var pd frame.Parsed
	must.Come(t, "a replayed SYN", func() bool {
		n, err := rx.Recv(bufs, meta)
		p.must(err)
		frame.Parse(bufs[0][:n*meta[0].Len], &pd)
		return pd.Flags == frame.SYN
	})
	if pd.Seq != fresh {
		t.Errorf("the first SYN that is replayed is %d", pd.Seq)
	}
}

// TestFloodedDuringCheckpoint: the primary's host dies while the secondary holds input for a
// checkpoint. The takeover delivers that input, and what was flooded since must still follow.
func TestFloodedDuringCheckpoint(t *testing.T) {
	for name, isLoaded := range map[string]bool{"that is lost": false, "that is reported late": true} {
		t.Run(name, func(t *testing.T) {
			p, sw := newSwitchedPair(t)
			p.serve(7, echo)
			p.protect(0, 1)
			p.epoch++
			p.must(p.proxy[0].BeginCheckpoint(p.ctx(), p.epoch))
			connect := func() (c *net.TCPConn) {
				p.client.Must(func() (err error) {
					c, err = conntest.BeginConnect(netip.MustParseAddrPort(vmIP + ":7"))
					return err
				})
				t.Cleanup(func() { c.Close() })
				return c
			}
			held := connect()
			must.Come(t, "the held SYN", func() (isHeld bool) {
				p.on(1, func(px *Proxy) { isHeld = px.sec.tracked > 0 && len(px.sec.held) > 0 })
				return isHeld
			})

			sw.Delete("hosta")
			resumed := time.Now()
			fresh := connect()
			// From now on nothing of the client reaches the VM, so no timer can help.
			p.knows(p.client, "eth0", net.HardwareAddr{2, 0, 0, 0, 0, 1}, vmIP, vmIP6)
			if isLoaded {
				p.proxy[1].SecondaryStopped(resumed)
				p.proxy[1].SecondaryResumed(resumed)
			}
			p.must(p.proxy[1].Promote(p.ctx()))
			must.Come(t, "the answer to the held SYN", func() bool { return conntest.IsConnected(held) })
			must.Come(t, "the answer to the flooded SYN", func() bool { return conntest.IsConnected(fresh) })
		})
	}
}
