package proxy

import (
	"context"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"colod/internal/frame"
	"colod/internal/frame/frametest"
	"colod/internal/test/must"
	"colod/proxy/afpacket"
)

// TestLateInput: the VM is given again the segments that reached its tap while QEMU was stopping
// it, once, and nothing else.
func TestLateInput(t *testing.T) {
	p := bareProxy(rolePrimary)
	tap := p.tapTX.tx.(*sink)
	client, vm := frametest.A("192.0.2.1:40000"), frametest.A("192.0.2.10:7")
	keep := func(ktime int64, buf []byte) {
		var pd frame.Parsed
		frame.Parse(buf, &pd)
		p.pri.late.keepSegment(ktime, buf, &pd)
	}
	input := func() {
		for at := range int64(5) {
			s := frametest.TCP{Src: client, Dst: vm, Seq: uint32(at), Ack: 1, Flags: frame.ACK}
			keep(at, s.Bytes()) // says nothing that the client would have to repeat
			s.Payload = []byte("hello")
			keep(at, s.Bytes())
			keep(at, frametest.UDP(frametest.Link{}, client, vm, []byte("hello"), false))
		}
	}
	again := func() (at []uint32) {
		tap.frames = nil
		p.pri.late.replayMissed(p)
		for _, b := range tap.frames {
			var pd frame.Parsed
			frame.Parse(b, &pd)
			if pd.Kind != frame.KindTCP || pd.Len() != 5 {
				t.Errorf("given again: %x", b)
			}
			at = append(at, uint32(pd.Seq))
		}
		return at
	}
	input()
	if at := again(); len(at) != 0 {
		t.Errorf("without a stop, segments of %v were given again", at)
	}
	p.Deaf(time.Unix(0, 2), time.Unix(0, 3))
	if at := again(); len(at) != 2 || at[0] != 2 || at[1] != 3 {
		t.Errorf("segments of %v were given again, want those of 2 and 3", at)
	}
	input()
	if at := again(); len(at) != 0 {
		t.Errorf("after the checkpoint of the stop, segments of %v were given again", at)
	}
	for _, ack := range []frametest.TCP{
		{Src: vm, Dst: client, Ack: 7, Flags: frame.ACK},
		{Src: vm, Dst: frametest.A("192.0.2.2:40000"), Ack: 100, Flags: frame.ACK},
	} {
		var pd frame.Parsed
		frame.Parse(ack.Bytes(), &pd)
		p.pri.late.dropAcknowledged(&pd)
	}
	p.Deaf(time.Unix(0, 1), time.Unix(0, 4))
	if at := again(); len(at) != 2 || at[0] != 3 || at[1] != 4 {
		t.Errorf("segments of %v were given again, want those of 3 and 4, which the guest has not acknowledged", at)
	}
}

// TestInputWhileStopping: input that QEMU discards while it pauses the primary still reaches both
// copies. The input is a client's SYN here, because the stand-ins are not copies of each other, so
// a connection of theirs does not outlive a checkpoint.
func TestInputWhileStopping(t *testing.T) {
	p := newPair(t)
	p.serve(7, echo)
	p.echoDatagrams()
	p.protect(0, 1)
	say, got, _ := p.talk(frame.KindUDP)
	say()
	must.Come(t, "an answer: client and guests know each other's addresses", func() bool { return got() == 1 })

	a, b := p.proxy[0], p.proxy[1]
	had := a.Stats()
	p.epoch++
	p.must(a.BeginCheckpoint(p.ctx(), p.epoch))
	p.vm[0].Freeze()
	thaw := sync.OnceFunc(p.vm[0].Thaw)
	defer thaw()
	from := time.Now()
	type dialled struct {
		c   net.Conn
		err error
	}
	done := make(chan dialled, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		c, err := p.client.Dial(ctx, "tcp", net.JoinHostPort(vmIP, "7"))
		done <- dialled{c, err}
	}()
	must.Come(t, "the client's segment", func() (ok bool) {
		p.on(0, func(px *Proxy) { ok = len(px.pri.late.frames) > 0 })
		return ok
	})
	conn, err := p.vm[0].File().SyscallConn()
	p.must(err)
	var thrown int
	p.must(conn.Control(func(fd uintptr) { thrown, err = afpacket.DrainTap(int(fd)) }))
	p.must(err)
	to := time.Now()
	a.Deaf(from, to)
	b.SecondaryStopped(to)
	a.Stopped(p.epoch, to)
	b.SecondaryResumed(time.Now())
	resume := time.Now()
	thaw()
	p.must(a.EndCheckpoint(p.ctx(), p.epoch, resume))

	d := <-done
	p.must(d.err)
	defer d.c.Close()
	d.c.SetDeadline(time.Now().Add(time.Minute))
	var answer [5]byte
	d.c.Write([]byte("hello"))
	if _, err := io.ReadFull(d.c, answer[:]); err != nil || string(answer[:]) != "hello" {
		t.Errorf("%q, %v\nA %+v\nB %+v", answer, err, a.Stats(), b.Stats())
	}
	if s := a.Stats(); thrown == 0 || s.Replayed == had.Replayed || s.Agreed == had.Agreed {
		t.Errorf("%d frames were thrown away, %d given again, and the guests agreed on %d", thrown, s.Replayed-had.Replayed, s.Agreed-had.Agreed)
	}
	p.noDivergence()
}
