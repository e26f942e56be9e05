package proxy

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/test/must"
	"colod/proxy/afpacket"
)

// makeSession returns the session of a primary, with all that the daemon gives it.
func (p *pair) makeSession(side int, key [16]byte) Session {
	s := Session{Key: key, OpenDetour: func(listen func(string, uint32) error) (Detour, error) {
		return p.path[side].OpenDetour(listen)
	}}
	p.useTap(side, func(fd int) (err error) {
		s.TapFD, err = unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
		return err
	})
	return s
}

// useTap calls use with the descriptor by which a stand-in reads its tap.
func (p *pair) useTap(side int, use func(fd int) error) {
	p.t.Helper()
	conn, err := p.vm[side].File().SyscallConn()
	p.must(err)
	p.must(conn.Control(func(fd uintptr) { err = use(int(fd)) }))
	p.must(err)
}

// inbox records the first word of each datagram that the copies receive on port 514.
type inbox struct {
	p     *pair
	conns map[string]net.Conn
	mu    sync.Mutex
	words [2][]string
}

func newInbox(p *pair) *inbox {
	in := &inbox{p: p, conns: map[string]net.Conn{}}
	p.knows(p.client, "eth0", p.mac, vmIP, vmIP6)
	for _, ip := range []string{vmIP, vmIP6} {
		addr := net.JoinHostPort(ip, "514")
		c, err := p.client.Dial(p.ctx(), "udp", addr)
		p.must(err)
		p.t.Cleanup(func() { c.Close() })
		in.conns[ip] = c
		for side, g := range p.vmNS {
			pc := g.ListenPacket(addr)
			go func() {
				for buf := make([]byte, 8192); ; {
					n, _, err := pc.ReadFrom(buf)
					if err != nil {
						return
					}
					in.mu.Lock()
					in.words[side] = append(in.words[side], strings.TrimSpace(string(buf[:n])))
					in.mu.Unlock()
				}
			}()
		}
	}
	return in
}

func (in *inbox) send(ip, word string, size int) {
	in.p.t.Helper()
	_, err := fmt.Fprintf(in.conns[ip], "%-*s", size, word)
	in.p.must(err)
}

// expect waits until a copy has received as many datagrams as want has, and compares them.
func (in *inbox) expect(side int, want ...string) {
	in.p.t.Helper()
	var got []string
	must.Come(in.p.t, fmt.Sprintf("%v in guest %d", want, side), func() bool {
		in.mu.Lock()
		defer in.mu.Unlock()
		got = slices.Clone(in.words[side])
		return len(got) >= len(want)
	})
	slices.Sort(got)
	if !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		in.p.t.Fatalf("guest %d has received %v, want %v", side, got, want)
	}
}

// TestDatagramsWhileStopping: what comes while QEMU pauses the primary reaches both copies, once.
func TestDatagramsWhileStopping(t *testing.T) {
	p := newPair(t)
	in := newInbox(p)
	p.protect(0, 1)
	a, b := p.proxy[0], p.proxy[1]

	p.epoch++
	p.must(a.BeginCheckpoint(p.ctx(), p.epoch))
	p.vm[0].Freeze()
	thaw := sync.OnceFunc(p.vm[0].Thaw)
	defer thaw()
	in.send(vmIP, "plain", 10)
	in.send(vmIP, "fragments", 4000)
	in.send(vmIP6, "plain6", 10)
	in.send(vmIP6, "fragments6", 4000)
	must.Come(t, "the datagrams in the detour's socket", func() (ok bool) {
		p.on(0, func(px *Proxy) {
			n, _ := unix.Poll([]unix.PollFd{{Fd: int32(px.detour.rx.FD()), Events: unix.POLLIN}}, 0)
			ok = n > 0
		})
		return ok
	})
	p.useTap(0, func(fd int) error { _, err := afpacket.DrainTap(fd); return err })
	now := time.Now()
	b.SecondaryStopped(now)
	a.Stopped(p.epoch, now)
	b.SecondaryResumed(time.Now())
	thaw()
	want := []string{"plain", "fragments", "plain6", "fragments6"}
	in.expect(0, want...) // the end of the checkpoint is not needed for that
	p.must(a.EndCheckpoint(p.ctx(), p.epoch, time.Now()))
	in.send(vmIP, "last", 10)
	in.expect(0, append(want, "last")...)
	in.expect(1, append(want, "last")...)
}

// TestHoldWaitsForTheVM: a checkpoint does not begin while a datagram is in the tap. A VM that
// takes no input delays only one checkpoint.
func TestHoldWaitsForTheVM(t *testing.T) {
	p := newPair(t)
	in := newInbox(p)
	p.protect(0, 1)
	p.vm[0].Freeze()
	thaw := sync.OnceFunc(p.vm[0].Thaw)
	defer thaw()
	sendAndWait := func(word string) {
		had := p.proxy[0].Stats().Mirrored
		in.send(vmIP, word, 10)
		must.Come(t, "the datagram in the tap", func() bool { return p.proxy[0].Stats().Mirrored > had })
	}
	isStalled := func() (is bool) {
		p.on(0, func(px *Proxy) { is = px.detour.isStalled })
		return is
	}
	sendAndWait("one") // the stand-in may have been waiting for this one when it froze
	sendAndWait("two")
	began := time.Now()
	p.checkpoint(0, 1)
	if took := time.Since(began); took < time.Duration(tapPatience) || !isStalled() {
		t.Errorf("the checkpoint has waited %v for a guest that reads nothing", took)
	}
	p.on(0, func(px *Proxy) {
		px.holdDatagrams(nil)
		if px.detour.waitUntil != 0 {
			t.Error("the next checkpoint waits again")
		}
		px.releaseDatagrams()
	})
	thaw()
	in.expect(0, "one", "two")
	must.Come(t, "a checkpoint that finds the tap empty", func() bool { p.checkpoint(0, 1); return !isStalled() })
}

// TestHeldDatagramsFlowAgain: each way in which a checkpoint can fail lets the datagrams flow.
func TestHeldDatagramsFlowAgain(t *testing.T) {
	for name, end := range map[string]func(*pair) error{
		"abort":       func(p *pair) error { return p.proxy[0].AbortCheckpoint(p.ctx(), p.epoch+1) },
		"hold":        func(p *pair) error { return p.proxy[0].BeginCheckpoint(p.ctx(), 0) },
		"unprotected": func(p *pair) error { return p.proxy[0].BecomeUnprotected(p.ctx()) },
		"close":       func(p *pair) error { return p.proxy[0].Close() },
	} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t)
			in := newInbox(p)
			p.protect(0, 1)
			p.must(p.proxy[0].BeginCheckpoint(p.ctx(), p.epoch+1))
			in.send(vmIP, "held", 10)
			p.must(end(p))
			in.send(vmIP, "later", 10)
			in.expect(0, "held", "later")
		})
	}
}

// TestDetourIsReplaced: the VM still gets datagrams after somebody has deleted the detour's device.
func TestDetourIsReplaced(t *testing.T) {
	p := newPair(t)
	in := newInbox(p)
	p.protect(0, 1)
	var first *detour
	p.on(0, func(px *Proxy) { first = px.detour })
	links, err := p.host.Netlink().LinkList()
	p.must(err)
	for _, l := range links {
		if strings.HasPrefix(l.Attrs().Name, "colodtmp") {
			p.host.Delete(l.Attrs().Name)
		}
	}
	must.Come(t, "another detour", func() (ok bool) {
		p.on(0, func(px *Proxy) { ok = px.detour != nil && px.detour != first })
		return ok
	})
	in.send(vmIP, "after", 10)
	in.expect(0, "after")
}

// TestDatagramsFollowThePromotion: a datagram that goes to the former primary's host after the
// promotion reaches the new primary.
func TestDatagramsFollowThePromotion(t *testing.T) {
	p := newPair(t)
	in := newInbox(p)
	p.protect(0, 1)
	p.must(p.proxy[0].BeginCheckpoint(p.ctx(), 0))
	p.on(0, func(px *Proxy) { px.detour.isHeld = true }) // as a switch that delays the datagram
	in.send(vmIP, "late", 10)
	p.on(1, func(px *Proxy) {
		if err := px.promoteSecondary(); err != nil {
			t.Error(err)
		}
		px.formerUntil += int64(time.Minute) // for a busy machine
	})
	p.on(0, (*Proxy).releaseDatagrams)
	in.expect(1, "late")
}
