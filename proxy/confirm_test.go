package proxy

import (
	"encoding/binary"
	"slices"
	"testing"

	"colod/compare"
	"colod/internal/frame"
	"colod/internal/frame/frametest"
	"colod/internal/test/must"
)

// answer is a msgLogged.
type answer struct {
	n    uint64
	void bool
}

// toldOf takes the answers that a secondary has written.
func toldOf(t *testing.T, p *Proxy) (got []answer) {
	t.Helper()
	p.link.in, p.link.inOff, p.link.plain, p.link.urgent = p.link.plain, 0, nil, false
	for {
		m, err := p.link.nextMessage()
		must.OK(t, err)
		if m == nil {
			return got
		}
		if m[0] == msgLogged {
			got = append(got, answer{binary.BigEndian.Uint64(m[1:]), m[9] != 0})
		}
	}
}

// TestLoggedWaitsForTheAnswer: that a small request is logged needs no record of its own, unless
// its answer is late or a checkpoint begins.
func TestLoggedWaitsForTheAnswer(t *testing.T) {
	client, vm := frametest.A("198.51.100.1:40000"), frametest.A("192.0.2.10:80")
	for _, c := range []struct {
		name string
		size int
		then func(p *Proxy)
		told bool
	}{
		{"no answer yet", 1, func(p *Proxy) { p.nowMono = p.findDeadline() - 1 }, false},
		{"no answer in time", 1, func(p *Proxy) { p.nowMono = p.findDeadline() }, true},
		{"an upload", confirmBytes, func(*Proxy) {}, true},
		{"the answer", 1, func(p *Proxy) {
			f := &compare.Frame{Buf: frametest.TCP{Src: vm, Dst: client, Seq: 1, Ack: 2, Flags: frame.ACK, Payload: []byte("a")}.Bytes()}
			frame.Parse(f.Buf, &f.P)
			p.sec.handleOutput(p, f)
		}, true},
		{"a checkpoint", 1, func(p *Proxy) { p.sec.beginCheckpoint(p, 1) }, true},
	} {
		p := bareProxy(roleSecondary)
		p.nowMono, p.houseKeep = 1e12, 1e12+housekeepingEvery
		request := frametest.TCP{Src: client, Dst: vm, Seq: 1, Ack: 1, Flags: frame.ACK, Payload: make([]byte, c.size)}.Bytes()
		must.OK(t, p.handleMessage(append([]byte{msgInputTracked, 0, 0, 0, 0, 0, 0, 0, 1}, request...)))
		p.sec.sendDescriptions(p)
		c.then(p)
		p.sec.sendDescriptions(p)
		if got := toldOf(t, p); slices.Equal(got, []answer{{1, false}}) != c.told || !c.told && got != nil {
			t.Errorf("%s: answers %v", c.name, got)
		}
		if waits := p.findDeadline() == 1e12+confirmDelay; waits == c.told {
			t.Errorf("%s: the next turn is due after %d ns", c.name, p.findDeadline()-1e12)
		}
	}
}

// TestFullLogIsTold: of input that finds no room in the log the primary hears that it is not there,
// and of the input before and behind it that it is: a flood of segments of ever new clients costs
// other clients nothing, and nobody is told that bytes arrived which did not.
func TestFullLogIsTold(t *testing.T) {
	p := bareProxy(roleSecondary)
	client := func(i int, flags uint8, payload []byte) {
		t.Helper()
		b := frametest.TCP{Src: frametest.A("198.51.100.1:40000"), Dst: frametest.A("192.0.2.10:80"), Seq: 1, Ack: 1, Flags: flags, Payload: payload}.Bytes()
		binary.BigEndian.PutUint32(b[frame.VnetLen+14+12:], 0x0a000000+uint32(i)) // the client's address
		must.OK(t, p.handleMessage(append([]byte{msgInputTracked, 0, 0, 0, 0, 0, 0, 0, 1}, b...)))
		p.tapTX.flush(p)
	}
	client(0, frame.ACK, []byte("known"))
	sent := 1
	for ; p.sec.log.Refused() == 0; sent++ {
		if client(sent, frame.ACK, []byte("unasked")); sent > 1<<20 {
			t.Fatal("the log takes every connection")
		}
	}
	client(0, frame.ACK, []byte("known"))
	client(sent, frame.ACK, []byte("unasked"))
	p.sec.sendDescriptions(p)

	got := toldOf(t, p)
	n := uint64(sent)
	if want := []answer{{n - 1, false}, {n, true}, {n + 1, false}, {n + 2, true}}; !slices.Equal(got, want) {
		t.Errorf("answers %v, want %v", got, want)
	}
}
