package relay

import (
	"cmp"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/sys/netconn"
	"colod/qmp/relay/differ"
)

// encode moves the forward stream to the other node's relay as differences to what was sent before (see package differ), or as it
// is while that makes checkpoints shorter.
func (r *Relay) encode(to, from net.Conn) error {
	if t, ok := to.(*tls.Conn); ok {
		if err := t.Handshake(); err != nil { // done already as a rule
			return err
		}
	}
	p := r.pipeOf(to, from)
	defer p.close()
	s := sender{
		Relay: r, to: to, from: from, out: netconn.RecordsOf(to), pipe: p,
		e:     differ.NewEncoder(r.opt.Pages),
		pages: room{most: r.opt.Pages, now: r.opt.Pages, short: MemoryIsShort},
		buf:   make([]byte, differ.BlockHead+copySize),
		began: time.Now(),
	}
	defer s.e.Close()
	if m := r.opt.Memory; m != nil && r.opt.ReadsAhead() {
		s.ahead.memory = differ.NewMemory(m.Name(), m)
	}
	if r.answers != nil {
		s.rounds = rounds{offerer: differ.NewOfferer(s.e, r.opt.Memory.Name(), *r.opt.Key), direct: directLeast}
		defer s.rounds.offerer.Close()
	}
	r.repliesEarly.Store(r.opt.ReadsEarly != nil && r.opt.ReadsEarly())
	if r.opt.Short != nil {
		s.pages.short = r.opt.Short
	}
	if err := s.pass(differ.Header(r.opt.Pages)); err != nil {
		return err
	}
	for {
		if err := s.piece(); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// sender is the primary's end of a coded stream.
type sender struct {
	*Relay
	to, from net.Conn
	out      *netconn.Records
	pipe     *pipe // nil: what is sent whole is copied
	e        *differ.Encoder
	pages    room
	began    time.Time
	first    firstCopy
	ahead    foresight
	rounds   rounds
	backlog  backlog
	choice   choice
	seen     uint64 // transfers that the choice was told of
	buf      []byte
	coded    []byte
}

// decide sets how the next piece is sent.
func (s *sender) decide() {
	t := s.track.transfer()
	if t.ready && s.ahead.memory != nil {
		s.e.Watch()
	}
	switch m := s.opt.manners; {
	case m != nil:
		s.choice.now = m[t.n%uint64(len(m))]
	case t.n != s.seen:
		s.seen = t.n
		s.chooseNext(t.bytes, t.took)
	case t.ready:
	case s.first.next(s.forward.Load(), time.Since(s.began)):
		s.choice.now = whole
	default:
		s.choice.now = coded
	}
}

// chooseNext takes a finished transfer, and sets the manner of the next one.
func (s *sender) chooseNext(bytes uint64, took time.Duration) {
	if s.rounds.isFinding() {
		s.choice.keepCoded(bytes, took)
		return
	}
	wasWhole := s.choice.now.whole() // else their cost would never be measured again
	s.choice.done(bytes, took)
	if wasWhole && s.rounds.isProbeDue(s.wire.Load()) { // whole pages have no rounds
		s.choice.leaveSlowWhole()
	}
}

// piece moves what QEMU has written.
func (s *sender) piece() error {
	if err := s.limitBacklog(); err != nil {
		return err
	}
	s.decide()
	most, changed := s.pages.look(time.Now())
	if changed {
		s.e.Bound(most) // the next piece tells the other side, too
	}
	plain := s.choice.now.whole() && !changed
	if plain && s.choice.now == whole && s.pipe != nil {
		return s.splice()
	}
	s.spliced.Store(false)
	if s.isRoundDue() {
		return s.sendRound()
	}
	room := s.buf[differ.BlockHead:]
	if s.rounds.isFinding() && !plain && !s.rounds.offerer.InMemory() {
		room = room[:openingSize]
	}
	n, err := s.await(room)
	if n == 0 {
		return err
	}
	early, earlyErr := s.announceEarly(n)
	if earlyErr != nil {
		return earlyErr
	}
	b, now := s.buf[:differ.BlockHead+n], time.Now()
	s.ahead.heard(now)
	s.forward.Add(uint64(n))
	s.track.sawForward(now)
	s.track.countZeros(b[differ.BlockHead:])
	if plain {
		differ.AsIs(b, n)
		if s.choice.now == guarded {
			s.e.Follow(b[differ.BlockHead:]) // so that it can go on in the middle
		} else {
			s.e.Lose()
		}
	} else {
		s.coded = s.e.Encode(s.coded[:0], b[differ.BlockHead:])
		b = s.coded
	}
	if err := s.pass(b); err != nil {
		return err
	}
	if early {
		return cmp.Or(err, s.reply())
	}
	if t := s.track.transfer(); s.choice.now == guarded && !t.begin.IsZero() {
		gone := s.forward.Load() - t.base
		s.choice.hopeless(gone-min(gone, unsent(s.to)), time.Since(t.begin))
	}
	return err
}

// pass writes b to the other relay.
func (s *sender) pass(b []byte) error {
	s.wire.Add(uint64(len(b)))
	s.writing.Store(true)
	defer s.writing.Store(false)
	return pass(s.to, s.out, b)
}

// splice lets the kernel move a piece as it is.
func (s *sender) splice() error {
	n, err := s.pipe.take(differ.MaxRaw)
	switch {
	case errors.Is(err, unix.EINVAL): // these sockets cannot do it
		s.pipe = nil
		return nil
	case err != nil:
		return err
	case n == 0:
		return io.EOF
	}
	early, err := s.announceEarly(n)
	if err != nil {
		return err
	}
	s.spliced.Store(true)
	s.e.Lose()
	s.forward.Add(uint64(n))
	s.wire.Add(uint64(differ.BlockHead + n))
	s.track.sawForward(time.Now())
	s.writing.Store(true)
	defer s.writing.Store(false)
	differ.AsIs(s.buf, n)
	if err := s.pipe.announce(s.buf[:differ.BlockHead]); err != nil {
		return err
	}
	if err := s.pipe.give(n); err != nil || !early {
		return err
	}
	return s.reply()
}

// decode moves the forward stream to QEMU: as it comes, or made whole again when the primary's relay sends differences. That shows
// in its first bytes.
func (r *Relay) decode(to, from net.Conn) error {
	var head [differ.HeaderLen]byte
	have := 0
	for have < len(head) {
		n, err := from.Read(head[have : have+1]) // QEMU's own stream must not wait for more
		have += n
		ours := have <= len(differ.Magic) && string(head[:have]) == string(differ.Magic[:have]) || have > len(differ.Magic)
		if have > 0 && (!ours || err != nil) {
			r.forward.Add(uint64(have))
			r.track.sawForward(time.Now())
			if werr := r.deliver(to, head[:have]); werr != nil {
				return werr
			}
		}
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case !ours:
			return r.plain(to, from)
		}
	}
	d, err := differ.NewDecoder(head[:])
	if err != nil {
		return err
	}
	defer d.Close()
	p := r.pipeOf(to, from)
	defer p.close()
	in := receiver{mover: mover{Relay: r, to: to, from: from, in: netconn.RecordsOf(from), pipe: p}, decoder: d}
	if r.answerer != nil {
		in.finder = differ.NewFinder(d, r.opt.CopyMemory, *r.opt.Key)
		defer in.finder.Close()
	}
	r.wire.Add(differ.HeaderLen)
	for {
		if err := in.moveBlock(); errors.Is(err, errLastBlock) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// receiver is the secondary's end of a coded stream.
type receiver struct {
	mover
	decoder   *differ.Decoder
	finder    *differ.Finder // nil: it takes no offers
	head      [differ.BlockHead]byte
	body, raw []byte
	inRequest bool // of an early checkpoint
}

// errLastBlock says that the stream has ended between two blocks.
var errLastBlock = errors.New("the stream has ended")

// moveBlock takes the next block.
func (r *receiver) moveBlock() error {
	head := r.head[:]
	if _, err := io.ReadFull(r.from, head); errors.Is(err, io.EOF) {
		return errLastBlock
	} else if err != nil {
		return err
	}
	n, plain, err := differ.Body(head)
	if err != nil {
		return err
	}
	r.wire.Add(uint64(differ.BlockHead + n))
	if plain {
		return r.move(n)
	}
	r.body = slices.Grow(r.body[:0], n)[:n]
	if _, err := io.ReadFull(r.from, r.body); err != nil {
		return err
	}
	switch {
	case differ.IsEarly(head):
		return r.passEarlyRequest()
	case differ.IsOffers(head):
		return r.answerOffers(r.finder, head, r.body)
	}
	if r.raw, err = r.decoder.Decode(r.raw[:0], head, r.body); err != nil || differ.IsAhead(head) {
		return err
	}
	r.spliced.Store(false)
	r.forward.Add(uint64(len(r.raw)))
	r.track.sawForward(time.Now())
	return r.deliver(r.to, r.raw)
}

// mover passes on what comes as it is in a coded stream.
type mover struct {
	*Relay
	to, from net.Conn
	in       *netconn.Records
	pipe     *pipe // nil: it is copied
	buf      []byte
}

// move passes on n bytes, each as soon as it is there.
func (m *mover) move(n int) error {
	for n > 0 {
		k, err := m.some(n)
		if errors.Is(err, io.EOF) {
			return io.ErrUnexpectedEOF
		}
		if err != nil {
			return err
		}
		n -= k
	}
	return nil
}

// some moves at most so many bytes.
func (m *mover) some(most int) (n int, err error) {
	splicing := m.pipe != nil && !m.filtering()
	if splicing {
		n, err = m.pipe.take(most)
		if errors.Is(err, unix.EINVAL) { // these sockets cannot do it
			m.pipe = nil
			return 0, nil
		}
	} else {
		if m.buf == nil {
			m.buf = make([]byte, copySize)
		}
		n, err = read(m.from, m.in, m.buf[:min(most, len(m.buf))])
	}
	if n == 0 {
		return 0, cmp.Or(err, io.EOF)
	}
	m.spliced.Store(splicing)
	m.forward.Add(uint64(n))
	m.track.sawForward(time.Now())
	if !splicing {
		return n, cmp.Or(m.deliver(m.to, m.buf[:n]), err)
	}
	m.writing.Store(true)
	defer m.writing.Store(false)
	return n, m.pipe.give(n)
}
