package proxy

import (
	"io"
	"net"
	"testing"
	"time"

	"colod/compare"
	"colod/internal/frame"
	"colod/netfilter"
	"colod/proxy/seqadj"
)

// survivor is a connection that has survived a takeover by host 1.
type survivor struct {
	*pair
	conn net.Conn
}

func newSurvivor(t *testing.T) survivor {
	p := newPair(t)
	p.serve(7, echo)
	p.protect(0, 1)
	s := survivor{p, p.dial(vmIP, 7)}
	s.exchange()
	p.must(p.proxy[0].Mute(p.ctx()))
	p.must(p.proxy[1].Promote(p.ctx()))
	s.exchange()
	return s
}

func (s survivor) exchange() {
	_, err := s.conn.Write([]byte{1})
	s.must(err)
	_, err = io.ReadFull(s.conn, make([]byte, 1))
	s.must(err)
}

func (s survivor) protectAgain() {
	s.proxy[0].Close()
	s.open(0)
	s.must(s.proxy[0].Mute(s.ctx()))
	s.protect(1, 0)
}

// close ends the connection, and returns when the primary has seen that.
func (s survivor) close(t *testing.T) {
	s.conn.Close()
	awaitProxy(t, s.pair, 1, "the end of the connection", func(px *Proxy) bool {
		all, err := seqadj.Load(px.seqadj.Save())
		return err == nil && len(all) == 1 && all[0].Closed
	})
}

// keepSilent makes the connection look silent for d, and does the housekeeping.
func (s survivor) keepSilent(d time.Duration) {
	s.on(1, func(px *Proxy) {
		px.seqadj.Each(func(key frame.FlowKey, _, _ uint32) {
			px.seqadj.Add(px.nowMono-int64(d), compare.Adjusted{Key: key}) // adds no offset
		})
		px.runHousekeeping()
	})
}

func awaitProxy(t *testing.T, p *pair, host int, what string, holds func(*Proxy) bool) {
	t.Helper()
	for limit := time.Now().Add(20 * time.Second); time.Now().Before(limit); time.Sleep(10 * time.Millisecond) {
		var ok bool
		if p.on(host, func(px *Proxy) { ok = holds(px) }); ok {
			return
		}
	}
	t.Fatalf("waited in vain for %s", what)
}

func TestClosedConnectionExpiresWhileProtected(t *testing.T) {
	s := newSurvivor(t)
	s.close(t)
	s.protectAgain()
	s.keepSilent(time.Hour)
	awaitProxy(t, s.pair, 1, "the kernel to carry the input", func(px *Proxy) bool { return px.seqadj.Len() == 0 && px.mode == netfilter.Steal })
}

// TestClosedConnectionIsNotInherited: the next primary would take it for an open one.
func TestClosedConnectionIsNotInherited(t *testing.T) {
	s := newSurvivor(t)
	s.close(t)
	s.protectAgain()
	s.keepSilent(time.Minute)
	awaitProxy(t, s.pair, 0, "the secondary to forget it", func(px *Proxy) bool { return len(px.sec.inherited) == 0 })
}

// TestClosedConnectionIsSaved: the next colod would take it for an open one.
func TestClosedConnectionIsSaved(t *testing.T) {
	s := newSurvivor(t)
	var saved []byte
	s.on(1, func(px *Proxy) { px.opt.SaveAdjusted = func(b []byte) { saved = b } })
	s.close(t)
	awaitProxy(t, s.pair, 1, "a saved table that has the end", func(px *Proxy) bool {
		px.saveAt = 0
		all, err := seqadj.Load(saved)
		return err == nil && len(all) == 1 && all[0].Closed
	})
}

func TestSilentConnectionKeepsWorking(t *testing.T) {
	s := newSurvivor(t)
	s.keepSilent(21 * 24 * time.Hour)
	s.on(1, func(px *Proxy) { px.seqadj.Expire(px.nowMono) })
	s.exchange()
}
