package disk

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"colod/internal/test/conntest"
	"colod/internal/test/must"
)

// Numbers of NBD that only the tests' client needs.
const (
	nbdOptAbort   = 2
	nbdRequest    = 0x25609513
	nbdWrite      = 1
	nbdDisconnect = 2
)

func isErr(err, want error) bool { return errors.Is(err, want) }

// streams is a stream with a server behind it that answers as serve says.
func streams(t *testing.T, serve func(net.Conn)) (p, s *Stream, sock string, refused chan error) {
	t.Helper()
	dir := t.TempDir()
	server := filepath.Join(dir, "server")
	l, err := net.Listen("unix", server)
	must.OK(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				serve(c)
			}()
		}
	}()
	refused = make(chan error, 8)
	s = NewSecondaryStream(func(err error) { refused <- err })
	t.Cleanup(s.Cut)
	sock = filepath.Join(dir, "client")
	p, err = NewPrimaryStream(sock, func(ctx context.Context) (net.Conn, error) {
		a, b := conntest.Loopback(t)
		return a, s.Join(ctx, b, server)
	}, nil)
	must.OK(t, err)
	t.Cleanup(p.Cut)
	return p, s, sock, refused
}

func ended(t *testing.T, s *Stream) error {
	t.Helper()
	select {
	case <-s.Done():
		return s.Err()
	case <-time.After(60 * time.Second):
		t.Fatal("the stream goes on")
		return nil
	}
}

// TestStreamOrderly: QEMU may open and close connections as it likes; bytes are counted.
func TestStreamOrderly(t *testing.T) {
	p, _, sock, _ := streams(t, func(c net.Conn) { io.Copy(c, c) })
	for range 5 {
		c, err := net.Dial("unix", sock)
		must.OK(t, err)
		if _, err := c.Write([]byte("hello")); err != nil {
			t.Fatal(err)
		}
		var b [5]byte
		if _, err := io.ReadFull(c, b[:]); err != nil || string(b[:]) != "hello" {
			t.Fatalf("%q, %v", b, err)
		}
		c.Close()
	}
	if st := p.Stats(); st.Out != 25 || st.In != 25 {
		t.Errorf("stats %+v", st)
	}
	select {
	case <-p.Done():
		t.Fatalf("it ended: %v", p.Err())
	case <-time.After(2 * orderlyWait):
	}
	p.Cut()
	if err := p.Err(); !errors.Is(err, ErrCut) {
		t.Error(err)
	}
	if _, err := net.Dial("unix", sock); err == nil {
		t.Error("it still listens")
	}
}

// TestBreakIsHiddenUntilTheCut: QEMU must not complete a write alone before the stream's owner
// knows of the break. An owner that does nothing does not block it for ever.
func TestBreakIsHiddenUntilTheCut(t *testing.T) {
	for _, isCut := range []bool{true, false} {
		p, _, sock, _ := streams(t, func(net.Conn) {})
		if p.HideBreak(time.Millisecond); isCut {
			p.HideBreak(time.Hour)
		}
		qemu, err := net.Dial("unix", sock)
		must.OK(t, err)
		defer qemu.Close()
		if ended(t, p); isCut {
			if _, err := qemu.Write([]byte{0}); err != nil {
				t.Errorf("QEMU sees the break before the cut: %v", err)
			}
			p.Cut()
		}
		must.OK(t, qemu.SetDeadline(time.Now().Add(time.Minute)))
		if _, err := qemu.Read([]byte{0}); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("cut %t: QEMU's connection has not ended: %v", isCut, err)
		}
	}
}

// TestStreamGoodbye: a connection that QEMU gives up does not end the stream, whatever the other
// host does before QEMU's close is seen.
func TestStreamGoodbye(t *testing.T) {
	flags := be(uint32(3))
	for _, c := range []struct {
		name         string
		last, answer []byte
		deaf         bool // QEMU reads no more
	}{
		{"export refused", slices.Concat(flags, be(uint64(nbdOptMagic), uint32(nbdOptAbort), uint32(0))), nil, false},
		{"disconnect", slices.Concat(flags, be(uint32(nbdRequest), uint16(0), uint16(nbdDisconnect), make([]byte, 20))), nil, false},
		{"late answer", slices.Concat(flags, be(uint64(nbdOptMagic), uint32(nbdOptAbort), uint32(0))),
			be(uint64(nbdOptReply), uint32(nbdOptAbort), uint32(nbdRepAck), uint32(0)), true},
	} {
		t.Run(c.name, func(t *testing.T) {
			p, _, sock, _ := streams(t, func(conn net.Conn) {
				io.ReadFull(conn, make([]byte, len(c.last)))
				conn.Write(c.answer)
			})
			qemu, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: sock})
			must.OK(t, err)
			defer qemu.Close()
			if c.deaf {
				must.OK(t, qemu.CloseRead())
			}
			_, err = qemu.Write(c.last)
			must.OK(t, err)
			for limit := time.Now().Add(time.Minute); p.Stats().Out == 0 || p.Stats().Conns > 0; time.Sleep(time.Millisecond) {
				if time.Now().After(limit) {
					t.Fatalf("the connection stays: %+v", p.Stats())
				}
			}
			if err := p.Err(); err != nil {
				t.Errorf("the stream ended: %v", err)
			}
		})
	}
}

// TestStreamLost: a connection that the other side ends, alone, ends the whole stream, and all
// connections of QEMU with it.
func TestStreamLost(t *testing.T) {
	for _, how := range []string{"server closes", "other node cut"} {
		t.Run(how, func(t *testing.T) {
			p, s, sock, _ := streams(t, func(c net.Conn) {
				var b [1]byte
				io.ReadFull(c, b[:])
				if how == "other node cut" {
					io.ReadFull(c, b[:])
				}
			})
			idle, err := net.Dial("unix", sock)
			must.OK(t, err)
			defer idle.Close()
			c, err := net.Dial("unix", sock)
			must.OK(t, err)
			defer c.Close()
			if _, err := c.Write([]byte("x")); err != nil {
				t.Fatal(err)
			}
			if how == "other node cut" {
				for p.Stats().Out == 0 || s.Stats().Conns < 2 { // one that is cut while it is joined ends by this cut here
					time.Sleep(time.Millisecond)
				}
				s.Cut()
			}
			if err := ended(t, p); err == nil || errors.Is(err, ErrCut) {
				t.Errorf("ended with %v", err)
			}
			idle.SetReadDeadline(time.Now().Add(60 * time.Second))
			if _, err := idle.Read(make([]byte, 1)); err == nil || errors.Is(err, syscall.ETIMEDOUT) {
				t.Errorf("an idle connection is left: %v", err)
			}
		})
	}
}

// TestStreamCutStuck: a client that does not read and a server that does not either do not hold Cut
// up.
func TestStreamCutStuck(t *testing.T) {
	stop := make(chan struct{})
	p, s, sock, _ := streams(t, func(net.Conn) { <-stop })
	defer close(stop)
	c, err := net.Dial("unix", sock)
	must.OK(t, err)
	defer c.Close()
	c.SetWriteDeadline(time.Now().Add(2 * time.Second))
	for err == nil {
		_, err = c.Write(make([]byte, 1<<20))
	}
	p.Cut()
	s.Cut()
}

func be(v ...any) (b []byte) {
	for _, x := range v {
		b, _ = binary.Append(b, binary.BigEndian, x)
	}
	return b
}

// conversation is what a server says that agrees on chunks, then answers.
func conversation(answers ...[]byte) []byte {
	return slices.Concat(
		be(uint64(nbdMagic), uint64(nbdOptMagic), uint16(3)),
		be(uint64(nbdOptReply), uint32(8), uint32(1), uint32(0)),                           // chunks agreed
		be(uint64(nbdOptReply), uint32(nbdOptGo), uint32(3), uint32(12), make([]byte, 12)), // information
		be(uint64(nbdOptReply), uint32(nbdOptGo), uint32(nbdRepAck), uint32(0)),            // begin
		slices.Concat(answers...))
}

func simpleReply(code uint32) []byte { return be(uint32(nbdSimple), code, uint64(1)) }

func chunkReply(kind uint16, payload []byte) []byte {
	return be(uint32(nbdStructured), uint16(1), kind, uint64(1), uint32(len(payload)), payload)
}

func extendedReply(kind uint16, payload []byte) []byte {
	return be(uint32(nbdExtended), uint16(1), kind, uint64(1), uint64(0), uint64(len(payload)), payload)
}

// TestReplies: refusals are seen however the bytes come, and nothing else is taken for one.
func TestReplies(t *testing.T) {
	text := func(code uint32) []byte { return be(code, uint16(5), []byte("sorry")) }
	good := conversation(simpleReply(0), chunkReply(1, make([]byte, 1000)), chunkReply(0, nil), extendedReply(1, make([]byte, 70000)),
		chunkReply(nbdErrorBit|1, text(uint32(syscall.ENOTSUP))), simpleReply(uint32(syscall.ENOTSUP)), simpleReply(0))
	for _, c := range []struct {
		name string
		data []byte
		want error
	}{
		{"none", good, nil},
		{"simple", slices.Concat(good, simpleReply(28)), syscall.ENOSPC},
		{"chunk", slices.Concat(good, chunkReply(nbdErrorBit|1, text(5))), syscall.EIO},
		{"chunk with offset", slices.Concat(good, chunkReply(nbdErrorBit|2, slices.Concat(text(5), make([]byte, 8)))), syscall.EIO},
		{"extended", slices.Concat(good, extendedReply(nbdErrorBit|1, text(1)), simpleReply(0)), syscall.EPERM},
		{"no NBD", []byte("SSH-2.0-OpenSSH_9.2 and more than that"), nil},
		{"unknown answer", slices.Concat(good, be(uint32(7)), simpleReply(28)), nil},
	} {
		for _, size := range []int{1, 3, 16, 1 << 20} {
			var r replies
			var got error
			for p := range slices.Chunk(c.data, size) {
				if err := r.saw(p); err != nil && got == nil {
					got = err
				}
			}
			if !errors.Is(got, c.want) {
				t.Errorf("%s in pieces of %d: %v, want %v", c.name, size, got, c.want)
			}
		}
	}
}

func FuzzReplies(f *testing.F) {
	f.Add(conversation(simpleReply(0), chunkReply(1, make([]byte, 100)), simpleReply(28)), 7)
	f.Fuzz(func(t *testing.T, data []byte, size int) {
		if size <= 0 {
			size = 1
		}
		var whole, pieces replies
		a := whole.saw(data) != nil
		b := false
		for p := range slices.Chunk(data, size) {
			b = pieces.saw(p) != nil || b
		}
		if a != b || whole.stage != pieces.stage || whole.skip != pieces.skip {
			t.Errorf("as a whole %v, in pieces %v", a, b)
		}
		if len(whole.buf) > nbdExtendedLen {
			t.Errorf("%d bytes are kept", len(whole.buf))
		}
	})
}

// TestRefusalOfReadOnly: NBD has one number for "not permitted" and "read-only file system".
func TestRefusalOfReadOnly(t *testing.T) {
	if err := refusal(uint32(syscall.EPERM)); !errors.Is(err, syscall.EPERM) || !strings.Contains(err.Error(), "read-only file system") {
		t.Errorf("%v", err)
	}
}

// TestStreamUnanswered: it is known which request the other host owes an answer, whatever else is
// answered meanwhile.
func TestStreamUnanswered(t *testing.T) {
	greet := func(c net.Conn) { // as QEMU's server and client do, without what does not count
		b := binary.BigEndian.AppendUint64(nil, nbdMagic)
		b = binary.BigEndian.AppendUint64(b, nbdOptMagic)
		b = append(b, 0, 3)
		b = binary.BigEndian.AppendUint64(b, nbdOptReply)
		b = binary.BigEndian.AppendUint32(b, nbdOptGo)
		b = binary.BigEndian.AppendUint32(b, nbdRepAck)
		c.Write(append(b, 0, 0, 0, 0))
	}
	answer := make(chan []byte)
	defer close(answer)
	p, _, sock, _ := streams(t, func(c net.Conn) {
		greet(c)
		go io.Copy(io.Discard, c)
		for b := range answer {
			c.Write(b)
		}
	})
	c, err := net.Dial("unix", sock)
	must.OK(t, err)
	defer c.Close()
	go io.Copy(io.Discard, c)
	hello := binary.BigEndian.AppendUint64([]byte{0, 0, 0, 3}, nbdOptMagic)
	hello = binary.BigEndian.AppendUint32(hello, nbdOptGo)
	c.Write(append(binary.BigEndian.AppendUint32(hello, 6), "export"...))
	ask := func(kind uint16, cookie uint64, length int) {
		b := binary.BigEndian.AppendUint32(nil, nbdRequest)
		b = binary.BigEndian.AppendUint16(append(b, 0, 0), kind)
		b = binary.BigEndian.AppendUint64(b, cookie)
		b = binary.BigEndian.AppendUint32(append(b, make([]byte, 8)...), uint32(length))
		if kind == nbdWrite {
			b = append(b, make([]byte, length)...)
		}
		c.Write(b)
	}
	is := func(want uint64) {
		t.Helper()
		for limit := time.Now().Add(time.Minute); p.Unanswered() != want; time.Sleep(time.Millisecond) {
			if time.Now().After(limit) {
				t.Fatalf("request %d is the oldest without an answer, want %d", p.Unanswered(), want)
			}
		}
	}
	is(0)
	ask(nbdWrite, 70, 100<<10)
	is(1)
	ask(3, 71, 0) // flush
	ask(0, 72, 4096)
	simple := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, nbdSimple), 0), 70)
	answer <- simple
	is(2)
	chunk := func(flags byte, cookie uint64, data int) []byte {
		b := append(binary.BigEndian.AppendUint32(nil, nbdStructured), 0, flags, 0, 1)
		b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, cookie), uint32(data))
		return append(b, make([]byte, data)...)
	}
	answer <- chunk(0, 72, 2056)
	answer <- chunk(nbdDone, 72, 2056)
	time.Sleep(50 * time.Millisecond)
	is(2)
	answer <- chunk(nbdDone, 71, 0)
	is(0)
	ask(3, 73, 0)
	is(4)
	p.Cut()
	is(0)
}

// TestHeldRequests: they pass when the hold ends, and never if the stream ends first.
func TestHeldRequests(t *testing.T) {
	for _, opens := range []bool{true, false} {
		p, _, sock, _ := streams(t, func(c net.Conn) { io.Copy(c, c) })
		c, err := net.Dial("unix", sock)
		must.OK(t, err)
		defer c.Close()
		echo := func(patience time.Duration) error {
			must.OK(t, c.SetReadDeadline(time.Now().Add(patience)))
			_, err := c.Read(make([]byte, 1))
			return err
		}
		c.Write([]byte{0})
		must.OK(t, echo(time.Minute)) // so the stream waits in its next read
		open := make(chan struct{})
		p.HoldUntil(open)
		if c.Write([]byte{0}); echo(200*time.Millisecond) == nil {
			t.Fatal("a request has passed the hold")
		}
		if opens {
			close(open)
			must.OK(t, echo(time.Minute))
		} else if p.Cut(); p.Stats().Out != 1 || !errors.Is(p.Err(), ErrCut) {
			t.Errorf("after the cut: %+v, %v", p.Stats(), p.Err())
		}
	}
}
