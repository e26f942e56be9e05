package copies

import (
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/proxy/netnstest"
)

func TestMain(m *testing.M) { netnstest.Main(m) }

// openRoute returns a way to connect through a router with 50 Mbit/s, and a queue of 20 ms.
func openRoute(t *testing.T) (dial func() *net.TCPConn) {
	need.Programs(t, "tc", "ip")
	a, router, b := netnstest.New(t, "a"), netnstest.New(t, "r"), netnstest.New(t, "b")
	netnstest.Veth(a, "eth0", router, "a0")
	netnstest.Veth(b, "eth0", router, "b0")
	run := func(ns *netnstest.NS, lines ...string) {
		_, err := ns.Run("sh", "-ec", strings.Join(lines, "\n"))
		must.OK(t, err)
	}
	run(router, "ip addr add 192.0.2.2/30 dev a0", "ip addr add 192.0.2.6/30 dev b0", "echo 1 >/proc/sys/net/ipv4/ip_forward",
		"tc qdisc add dev b0 root tbf rate 50mbit burst 16kb latency 20ms")
	run(a, "ip addr add 192.0.2.1/30 dev eth0", "ip link set eth0 gso_max_segs 4", "ip route add default via 192.0.2.2 congctl reno")
	run(b, "ip addr add 192.0.2.5/30 dev eth0", "ip route add default via 192.0.2.6")
	ln := b.Listen("192.0.2.5:7420")
	return func() *net.TCPConn {
		c, err := a.Dial(t.Context(), "tcp", ln.Addr().String())
		must.OK(t, err)
		far, err := ln.Accept()
		must.OK(t, err)
		t.Cleanup(func() { c.Close(); far.Close() })
		go io.Copy(io.Discard, far)
		return c.(*net.TCPConn)
	}
}

func readInfo(t *testing.T, c *net.TCPConn) (info *unix.TCPInfo) {
	raw, err := c.SyscallConn()
	must.OK(t, err)
	must.OK(t, raw.Control(func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) }))
	must.OK(t, err)
	return info
}

// countLosses sends some MiB. A segment that was repeated and did arrive twice was only late.
func countLosses(t *testing.T, c *net.TCPConn) int {
	_, err := c.Write(make([]byte, 4<<20))
	must.OK(t, err)
	must.Come(t, "the last byte", func() bool { i := readInfo(t, c); return i.Unacked+i.Notsent_bytes == 0 })
	info := readInfo(t, c)
	return int(info.Total_retrans) - int(info.Dsack_dups)
}

func TestBulkLeavesRoomInTheQueue(t *testing.T) {
	l, c := Pacer{Limit: func() int64 { return 0 }}, openRoute(t)()
	release := l.Admit(c)
	if lost := countLosses(t, c); lost > 1 || l.Rate() == 0 {
		t.Errorf("%d segments are lost, at %.0f bytes per second", lost, l.Rate())
	}
	release()
	if countLosses(t, c) == 0 {
		t.Error("an ordinary stream does not fill the queue, so it is still restricted")
	}
}

func TestStreamsShareTheLimit(t *testing.T) {
	var limit atomic.Int64
	l, dial := Pacer{Limit: limit.Load}, openRoute(t)
	first, second := dial(), dial()
	release := l.Admit(first)
	l.Admit(second)
	go first.Write(make([]byte, 256<<20))
	go second.Write(make([]byte, 256<<20))
	limit.Store(2 << 20)
	must.Come(t, "half of the limit", func() bool {
		wasFull, _ := l.JudgeLoad()
		return wasFull && readInfo(t, first).Max_pacing_rate == 1<<20
	})
	release()
	must.Come(t, "the whole limit, and none", func() bool {
		return readInfo(t, second).Max_pacing_rate == 2<<20 && readInfo(t, first).Max_pacing_rate > 1<<40
	})
}
