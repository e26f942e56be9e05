package disk

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"colod/internal/test/must"
)

const (
	nbdRead, nbdTrim, nbdZero = 0, 4, 6
	nbdFUA                    = 1
)

// modelRequest is a request of QEMU, with what has become of it.
type modelRequest struct {
	command, flags uint16
	cookie         uint64
	off, length    int

	after      []*modelRequest // the writes that were confirmed and missing when QEMU made this request
	end        int             // of the request, in all that QEMU has sent
	wireCookie uint64
	isAnswered bool // by the server, with all replies
	isRefused  bool
	data       int  // bytes that QEMU has got for a read
	isComplete bool // for QEMU
	isGood     bool // QEMU has got no error
}

func (r *modelRequest) header(isLong bool, cookie uint64) []byte {
	if isLong {
		return be(uint32(nbdLongRequest), r.flags, r.command, cookie, uint64(r.off), uint64(r.length))
	}
	return be(uint32(nbdRequest), r.flags, r.command, cookie, uint64(r.off), uint32(r.length))
}

func (r *modelRequest) hasArrived() bool { return r.isAnswered && !r.isRefused }

// lookAlikes is data that a parser which has lost its place would take for requests.
var lookAlikes = bytes.Repeat((&modelRequest{command: nbdWrite}).header(false, 1), 3<<20/28+1)

// earlyModel plays QEMU and a server that answers in any order. Bytes move in any pieces.
type earlyModel struct {
	*testing.T
	random *rand.Rand
	isLong bool
	rules  *earlyWrites

	all             []*modelRequest
	unsent, replies bytes.Buffer
	admitted        int             // bytes
	arrived         int             // requests whose header the server has
	working         []*modelRequest // those of them that it has not answered
	toQEMU          []byte          // an incomplete reply
	early           int
}

func (m *earlyModel) issue() {
	r := &modelRequest{command: nbdWrite, cookie: 1}
	for slices.ContainsFunc(m.all, func(o *modelRequest) bool { return !o.isComplete && o.cookie == r.cookie }) {
		r.cookie++
	}
	if r.cookie > 16 {
		return
	}
	r.off, r.length = m.random.IntN(64)<<9, (1+m.random.IntN(3))<<9
	switch kind := m.random.IntN(60); {
	case kind < 2:
		r.command, r.off, r.length = nbdFlush, 0, 0
	case kind < 8:
		r.command = []uint16{nbdRead, nbdTrim, nbdZero}[kind%3]
	case kind < 11:
		r.flags = nbdFUA
	case kind < 14:
		r.off, r.length = m.random.IntN(32)<<20, (1+m.random.IntN(10))<<18
	case kind < 45:
		r.off = m.random.IntN(1<<16) << 9
	}
	for _, o := range m.all {
		if o.isComplete && o.isGood && !o.hasArrived() {
			r.after = append(r.after, o)
		}
	}
	if m.unsent.Write(r.header(m.isLong, r.cookie)); r.command == nbdWrite {
		m.unsent.Write(lookAlikes[:r.length])
	}
	r.end, m.all = m.admitted+m.unsent.Len(), append(m.all, r)
}

func (m *earlyModel) choosePiece(of int) int {
	if m.random.IntN(4) > 0 {
		return of
	}
	return min(of, 1+m.random.IntN(1<<m.random.IntN(20)))
}

// send offers a piece to the rules, and gives the server what they admit.
func (m *earlyModel) send() {
	piece := m.unsent.Bytes()[:m.choosePiece(m.unsent.Len())]
	from, sent := m.admitted, m.unsent.Next(m.rules.admit(piece, true))
	m.admitted += len(sent)
	for ; m.arrived < len(m.all); m.arrived++ {
		r, begin := m.all[m.arrived], 0
		if m.arrived > 0 {
			begin = m.all[m.arrived-1].end
		}
		size := len(r.header(m.isLong, 0))
		if begin+size > m.admitted {
			break
		}
		if r.wireCookie = r.cookie; begin >= from {
			r.wireCookie = binary.BigEndian.Uint64(sent[begin-from+8:])
		}
		if want := r.header(m.isLong, r.wireCookie)[max(from-begin, 0):]; !bytes.HasPrefix(sent[max(begin-from, 0):], want) {
			m.Fatalf("the header of request %d was changed", m.arrived)
		}
		for _, w := range r.after {
			if !w.hasArrived() && (r.command == nbdFlush || max(r.off, w.off) < min(r.off+r.length, w.off+w.length)) {
				m.Fatalf("request %d (command %d) overtakes a confirmed write", m.arrived, r.command)
			}
		}
		if slices.ContainsFunc(m.working, func(o *modelRequest) bool { return o.wireCookie == r.wireCookie }) {
			m.Fatalf("the server has cookie %x twice", r.wireCookie)
		}
		m.working = append(m.working, r)
	}
}

func (m *earlyModel) chunk(flags, kind uint16, cookie uint64, data []byte) {
	if m.isLong {
		m.replies.Write(be(uint32(nbdExtended), flags, kind, cookie, uint64(0), uint64(len(data)), data))
	} else {
		m.replies.Write(be(uint32(nbdStructured), flags, kind, cookie, uint32(len(data)), data))
	}
}

func (m *earlyModel) answer(mayRefuse bool) {
	if len(m.working) == 0 {
		return
	}
	i := m.random.IntN(len(m.working))
	r, code := m.working[i], uint32(0)
	if r.end > m.admitted {
		return
	}
	m.working, r.isAnswered = slices.Delete(m.working, i, i+1), true
	if mayRefuse && m.random.IntN(50) == 0 {
		r.isRefused, code = true, uint32(syscall.ENOSPC)
	} else if r.command == nbdRead {
		m.chunk(0, 1, r.wireCookie, lookAlikes[:r.length])
	}
	switch {
	case !m.isLong && m.random.IntN(2) == 0:
		m.replies.Write(be(uint32(nbdSimple), code, r.wireCookie))
	case r.isRefused:
		m.chunk(nbdDone, nbdErrorBit|1, r.wireCookie, be(code, uint16(0)))
	default:
		m.chunk(nbdDone, 0, r.wireCookie, nil)
	}
}

// deliver lets QEMU read the replies that are ready.
func (m *earlyModel) deliver() {
	order := binary.BigEndian
	m.toQEMU, m.rules.toQEMU = append(m.toQEMU, m.rules.toQEMU...), nil
	for b := m.toQEMU; len(b) >= nbdSimpleLen; b = m.toQEMU {
		header, data, isLast, isGood := nbdSimpleLen, 0, b[5]&nbdDone != 0, b[6]&0x80 == 0
		switch magic := order.Uint32(b); {
		case magic == nbdSimple && !m.isLong:
			isLast, isGood = true, order.Uint32(b[4:]) == 0
		case magic == nbdStructured && !m.isLong:
			header, data = nbdChunkLen, int(order.Uint32(b[16:]))
		case magic == nbdExtended && m.isLong:
			header, data = nbdExtendedLen, int(order.Uint64(b[24:]))
		default:
			m.Fatalf("QEMU gets %x", b[:nbdSimpleLen])
		}
		if len(b) < header+data {
			return
		}
		i := slices.IndexFunc(m.all, func(r *modelRequest) bool { return !r.isComplete && r.cookie == order.Uint64(b[8:]) })
		if i < 0 {
			m.Fatalf("QEMU gets a reply that it does not wait for: %x", b[:header])
		}
		r := m.all[i]
		if m.toQEMU, r.isComplete = b[header+data:], isLast; !isLast && bytes.Equal(b[header:header+data], lookAlikes[:data]) {
			r.data += data
		}
		r.isGood = isGood
		isOwn := r.wireCookie != r.cookie
		switch {
		case r.end > m.admitted:
			m.Fatalf("request %d is confirmed before QEMU has sent all of it", i)
		case isOwn && (r.command != nbdWrite || r.flags != 0):
			m.Fatalf("request %d (command %d, flags %d) is confirmed early", i, r.command, r.flags)
		case !isOwn && (!r.isAnswered || isLast && isGood == r.isRefused):
			m.Fatalf("the reply to request %d is not the server's", i)
		case isLast && isGood && r.command == nbdRead && r.data != r.length:
			m.Fatalf("read %d has got %d of %d bytes", i, r.data, r.length)
		case !r.isAnswered:
			m.early++
		}
	}
}

// findMissing returns the writes that QEMU takes for complete, and the server lacks.
func (m *earlyModel) findMissing() (missing []*modelRequest, size int) {
	for _, r := range m.all {
		if r.isComplete && r.isGood && !r.hasArrived() {
			missing, size = append(missing, r), size+r.length
		}
	}
	return missing, size
}

func (m *earlyModel) run(mayRefuse bool) {
	var awaited []*modelRequest // as by AwaitWrites
	var newest uint64
	isOpen := func(r *modelRequest) bool { return !r.isComplete || !r.isAnswered }
	slowness := 1 + m.random.IntN(12) // of the server
	for step := 0; m.rules.err == nil && (len(m.all) < 120 || slices.ContainsFunc(m.all, isOpen) || m.replies.Len() > 0); step++ {
		switch choice := m.random.IntN(4); {
		case step > 100_000:
			m.Fatal("requests wait for ever")
		case choice == 0 && len(m.all) < 120:
			m.issue()
		case choice == 1:
			m.send()
		case choice == 2 && m.random.IntN(slowness) == 0:
			m.answer(mayRefuse)
		case choice == 3:
			m.rules.receive(m.replies.Next(m.choosePiece(m.replies.Len())))
		}
		m.deliver()
		missing, size := m.findMissing()
		if len(missing) > mostEarlyWrites || size > mostEarlyBytes {
			m.Fatalf("the server lacks %d confirmed writes with %d bytes", len(missing), size)
		}
		if m.rules.hasArrived(newest) {
			if slices.ContainsFunc(awaited, func(r *modelRequest) bool { return !r.hasArrived() }) {
				m.Fatal("a write counts as arrived that the server lacks")
			}
			awaited, newest = missing, m.rules.numbered
		}
	}
	hasFailed := slices.ContainsFunc(m.all, func(r *modelRequest) bool { return r.isRefused && r.wireCookie != r.cookie })
	if hasFailed != (m.rules.err != nil) || hasFailed == m.rules.hasArrived(m.rules.numbered) {
		m.Fatalf("an early write has failed: %t; the error is %v", hasFailed, m.rules.err)
	}
	if hasFailed {
		m.rules.receive(m.replies.Bytes())
		if m.issue(); m.rules.admit(m.unsent.Bytes(), true) > 0 || len(m.rules.toQEMU) > 0 {
			m.Fatal("bytes pass after the failure")
		}
	}
}

// openEarlyWrites returns the rules of a connection after its handshake.
func openEarlyWrites() *earlyWrites {
	e := newEarlyWrites()
	e.admit(be(uint32(3)), true)
	e.receive(conversation())
	e.toQEMU = e.toQEMU[:0]
	return e
}

func TestEarlyWritesAgainstModel(t *testing.T) {
	var seed uint64
	defer func() { t.Logf("last seed: %d", seed) }()
	early, failures := 0, 0
	for seed = range 300 {
		m := earlyModel{T: t, random: rand.New(rand.NewPCG(seed, 2)), isLong: seed%2 == 0, rules: openEarlyWrites()}
		if m.run(seed%3 == 0); m.rules.err != nil {
			failures++
		}
		early += m.early
	}
	if t.Logf("%d early writes, %d failures", early, failures); early < 3000 || failures < 20 {
		t.Error("these are too few")
	}
}

func writeRequest(off, length int) []byte {
	return append((&modelRequest{command: nbdWrite, off: off, length: length}).header(false, 1), make([]byte, length)...)
}

func flushRequest() []byte { return (&modelRequest{command: nbdFlush}).header(false, 1) }

func TestWritesAreEarlyOnlyWhileFlushesAreRare(t *testing.T) {
	for _, c := range []struct {
		name                 string
		writes, length, want int // between two flushes
	}{
		{"eight synced writers", 8, 16 << 10, 0},
		{"a VM without a write cache", 1, 1 << 20, 0},
		{"large direct writes", 10, 1 << 20, 9},
		{"small direct writes", 100, 4 << 10, 68},
	} {
		e := openEarlyWrites()
		ask := func(request []byte) {
			if e.admit(request, true) != len(request) {
				t.Fatalf("%s: a request waits", c.name)
			}
			e.receive(be(uint32(nbdSimple), uint32(0), request[8:16]))
		}
		for range 5 {
			for range c.writes {
				ask(writeRequest(0, c.length))
			}
			ask(flushRequest())
		}
		if e.confirmed != uint64(5*c.want) {
			t.Errorf("%s: %d writes were confirmed early, want %d", c.name, e.confirmed, 5*c.want)
		}
	}
}

func TestEarlyWriteAllocatesNothing(t *testing.T) {
	var isAllowed atomic.Bool
	var confirmed atomic.Uint64
	isAllowed.Store(true)
	c := newEarlyConn(struct {
		io.Reader
		io.Writer
	}{nil, io.Discard}, &isAllowed, &confirmed)
	c.rules = openEarlyWrites()
	request, reply := writeRequest(0, leastUnflushedBytes), simpleReply(0)
	allocations := testing.AllocsPerRun(100, func() {
		_ = c.send(io.Discard, request, func([]byte) {})
		copy(reply[8:], request[8:16])
		_, _ = c.Write(reply)
	})
	if allocations > 0 || confirmed.Load() != 100 {
		t.Errorf("%v allocations for each of %d early writes", allocations, confirmed.Load())
	}
}

// FuzzEarlyWrites: whatever the server sends, the pieces make no difference, and a flush passes only
// after a reply with the early write's cookie.
func FuzzEarlyWrites(f *testing.F) {
	own := be(uint64(earlyCookie + 1))
	f.Add(writeRequest(0, 3), slices.Concat(chunkReply(1, own), be(uint32(nbdSimple), uint32(0), own)), uint8(3))
	f.Add(flushRequest(), be(uint32(nbdExtended), uint16(nbdDone), uint16(nbdErrorBit|1), own, uint64(0), uint64(4), uint32(5)), uint8(0))
	f.Fuzz(func(t *testing.T, requests, answers []byte, piece uint8) {
		play := func(size int) *earlyWrites {
			e := openEarlyWrites()
			e.unflushedWrites = leastUnflushedWrites
			e.admit(writeRequest(0, 1), true)
			for b := range slices.Chunk(answers, size) {
				e.receive(b)
			}
			return e
		}
		whole, pieces := play(len(answers)+1), play(int(piece)+1)
		if !bytes.Equal(whole.toQEMU, pieces.toQEMU) || (whole.err == nil) != (pieces.err == nil) || len(whole.open) != len(pieces.open) {
			t.Errorf("at once %x, %v; in pieces %x, %v", whole.toQEMU, whole.err, pieces.toQEMU, pieces.err)
		}
		if whole.admit(flushRequest(), true) > 0 && !bytes.Contains(answers, own) {
			t.Error("a flush overtakes the write")
		}
		for b := range slices.Chunk(slices.Clone(requests), 4*int(piece)+1) {
			if pieces.admit(b, true) < len(b) {
				break
			}
		}
		if len(pieces.open) > mostEarlyWrites || len(pieces.header) > nbdExtendedLen {
			t.Errorf("%d writes and %d bytes are kept", len(pieces.open), len(pieces.header))
		}
	})
}

// earlyStream is a stream at both of whose ends the test plays QEMU.
type earlyStream struct {
	*Stream
	t            *testing.T
	qemu, server net.Conn
}

func newEarlyStream(t *testing.T) *earlyStream {
	servers := make(chan net.Conn)
	p, _, sock, _ := streams(t, func(c net.Conn) { servers <- c; <-t.Context().Done() })
	qemu, err := net.Dial("unix", sock)
	must.OK(t, err)
	t.Cleanup(func() { qemu.Close() })
	x := &earlyStream{p, t, qemu, <-servers}
	x.pass(x.server, x.qemu, conversation())
	x.pass(x.qemu, x.server, be(uint32(3)))
	return x
}

func (x *earlyStream) read(from net.Conn, size int) []byte {
	x.t.Helper()
	b := make([]byte, size)
	must.OK(x.t, from.SetReadDeadline(time.Now().Add(time.Minute)))
	_, err := io.ReadFull(from, b)
	must.OK(x.t, err)
	return b
}

// pass sends bytes, and returns as many from the other end.
func (x *earlyStream) pass(from, to net.Conn, b []byte) []byte {
	x.t.Helper()
	go from.Write(b)
	return x.read(to, len(b))
}

func (x *earlyStream) wantSilence(c net.Conn, why string) {
	x.t.Helper()
	must.OK(x.t, c.SetReadDeadline(time.Now().Add(100*time.Millisecond)))
	if _, err := c.Read([]byte{0}); !errors.Is(err, os.ErrDeadlineExceeded) {
		x.t.Fatalf("%s: %v", why, err)
	}
}

func TestStreamConfirmsEarly(t *testing.T) {
	for _, code := range []syscall.Errno{0, syscall.ENOSPC} {
		x := newEarlyStream(t)
		for range 2 {
			x.pass(x.qemu, x.server, writeRequest(0, leastUnflushedBytes))
			x.wantSilence(x.qemu, "a write is confirmed although that is not allowed yet")
			x.pass(x.server, x.qemu, simpleReply(0))
		}
		x.HideBreak(time.Hour)
		x.ConfirmEarly()
		cookie := x.pass(x.qemu, x.server, writeRequest(0, 512))[8:16]
		if got := x.read(x.qemu, nbdSimpleLen); !bytes.Equal(got, simpleReply(0)) || x.Stats().Early != 1 || x.Backlog().OldestWrite != 3 {
			t.Fatalf("QEMU gets %x: %+v, %+v", got, x.Stats(), x.Backlog())
		}
		if err := x.AwaitWrites(testContext(t, 10*time.Millisecond)); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("the wait for an unanswered write ends with %v", err)
		}
		awaited := make(chan error, 1)
		go func() { awaited <- x.AwaitWrites(t.Context()) }()
		x.qemu.Write(flushRequest())
		x.wantSilence(x.server, "the flush overtakes the write")
		x.server.Write(be(uint32(nbdSimple), uint32(code), cookie))
		if code == 0 {
			must.OK(t, <-awaited)
			x.read(x.server, len(flushRequest()))
			x.wantSilence(x.qemu, "the flush is confirmed early")
			x.pass(x.server, x.qemu, simpleReply(0))
			continue
		}
		if err := ended(t, x.Stream); !errors.Is(err, code) || <-awaited == nil || x.AwaitWrites(t.Context()) == nil {
			t.Errorf("the stream has ended with %v, and all waits for the write must fail", err)
		}
		x.wantSilence(x.qemu, "the flush ends before the cut")
	}
}

func TestVerifyAwaitsWrites(t *testing.T) {
	hasBitmap := false
	v := &Verify{
		Do: func(context.Context, func(context.Context, QMP) error) error { hasBitmap = true; return nil },
		AwaitWrites: func(context.Context) error {
			if hasBitmap {
				return errNeverArrived
			}
			return nil
		},
	}
	l := &Layout{Disks: []Disk{{Size: testSize, Kind: Replicated}}}
	if _, _, err := l.look(t.Context(), v, 0, nil, new(Verified)); !errors.Is(err, errNeverArrived) {
		t.Errorf("the images are compared without the writes that are on their way: %v", err)
	}
}
