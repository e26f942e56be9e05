package relay

import (
	"cmp"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/sys/netconn"
	"colod/qmp/relay/differ"
)

// This file has both ends of a coded stream, in which the VM's state crosses the network as blocks
// of package differ. The primary's relay encodes the forward stream, which is what its QEMU writes,
// and the secondary's relay restores the same bytes. choice.go picks the manner of each checkpoint:
// differences or whole pages. In a round (rounds.go), digests replace pages that the secondary has.
// In an early checkpoint (early.go), the primary's relay replies to QEMU's request itself.

// encode moves the forward stream to the other host's relay as differences to what was sent before
// (see package differ), or as it is while that makes checkpoints shorter.
func (r *Relay) encode(to, from net.Conn) error {
	if t, ok := to.(*tls.Conn); ok {
		if err := t.Handshake(); err != nil { // done already as a rule
			return err
		}
	}
	p := r.pipeOf(to, from)
	defer p.close()
	s := sender{
		Relay: r, to: to, from: from, sending: r.startSending(to), pipe: p,
		e:     differ.NewEncoder(r.opt.Pages),
		pages: room{most: r.opt.Pages, now: r.opt.Pages, short: MemoryIsShort},
		began: time.Now(),
	}
	defer s.e.Close()
	defer s.sending.Close()
	if r.answers != nil {
		s.rounds = rounds{offerer: differ.NewOfferer(s.e, r.opt.Memory.Name(), *r.opt.Key), direct: directLeast}
		s.rounds.overlap = differ.NewRounds(s.rounds.offerer)
		defer s.rounds.offerer.Close()
	}
	r.repliesEarly.Store(true)
	if r.opt.Short != nil {
		s.pages.short = r.opt.Short
	}
	if err := s.pass(differ.Header(r.opt.Pages)); err != nil {
		return err
	}
	for {
		if err := s.piece(); errors.Is(err, io.EOF) {
			return s.sending.Drain()
		} else if err != nil {
			return err
		}
	}
}

// sender is the primary's end of a coded stream. It reads and codes. In a large checkpoint, a
// second goroutine encrypts and sends.
type sender struct {
	*Relay
	to, from net.Conn
	sending  *stage
	pipe     *pipe // nil: what is sent whole is copied
	e        *differ.Encoder
	pages    room
	began    time.Time
	first    firstCopy
	rounds   rounds
	backlog  backlog
	choice   choice
	seen     uint64 // transfers that the choice has taken
	buf      []byte
	coded    []byte
}

// decide sets how the next piece is sent.
func (s *sender) decide() {
	t := s.track.transfer()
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
	s.choice.finding = s.rounds.isFinding()
	if s.choice.finding && !s.choice.now.whole() && s.choice.isWireSlow() {
		s.choice.keepCoded(bytes, took)
		return
	}
	wasWhole := s.choice.now.whole() // whole pages get one transfer first, else their cost would never be measured again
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
	s.buf = resize(s.buf, differ.BlockHead+copySize)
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
	n, err := s.from.Read(room)
	if n == 0 {
		return err
	}
	early, earlyErr := s.announceEarly(n)
	if earlyErr != nil {
		return earlyErr
	}
	b := s.buf[:differ.BlockHead+n]
	s.countForward(n, time.Now())
	s.track.countZeros(b[differ.BlockHead:])
	if err := s.sendPiece(b, plain); err != nil {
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

// sendPiece codes and sends b, which is s.buf with room for a head before QEMU's bytes.
func (s *sender) sendPiece(b []byte, plain bool) (err error) {
	raw := b[differ.BlockHead:]
	if !plain {
		s.coded, err = s.send(s.e.Encode(s.coded[:0], raw))
		return err
	}
	differ.AsIs(b, len(raw))
	if s.choice.now == guarded {
		s.e.Follow(raw) // so that differences can take over in the middle
	} else {
		s.e.Lose()
	}
	s.buf, err = s.send(b)
	return err
}

// pass writes b to the other relay.
func (s *sender) pass(b []byte) error {
	s.wire.Add(uint64(len(b)))
	_, err := s.sending.Pass(b, false)
	return err
}

// send is pass for a checkpoint's bytes. It may keep b, and returns a buffer in its place. A trial
// of whole pages is not queued, because a slow wire would have to carry the queue after it was
// given up.
func (s *sender) send(b []byte) (next []byte, err error) {
	s.wire.Add(uint64(len(b)))
	return s.sending.Pass(b, s.choice.now != guarded && s.track.isLarge())
}

// splice lets the kernel move a piece as it is.
func (s *sender) splice() error {
	if err := s.sending.Drain(); err != nil {
		return err
	}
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
	s.wire.Add(uint64(differ.BlockHead + n))
	s.countForward(n, time.Now())
	s.writing.Add(1)
	defer s.writing.Add(-1)
	differ.AsIs(s.buf, n)
	if err := s.pipe.announce(s.buf[:differ.BlockHead]); err != nil {
		return err
	}
	if err := s.pipe.give(n); err != nil || !early {
		return err
	}
	return s.reply()
}

// decode moves the forward stream to QEMU: as it comes, or made whole again when the primary's
// relay sends differences. The stream's first bytes show which.
func (r *Relay) decode(to, from net.Conn) error {
	var head [differ.HeaderLen]byte
	have := 0
	for have < len(head) {
		n, err := from.Read(head[have : have+1]) // QEMU's own stream must not wait for more
		have += n
		ours := have <= len(differ.Magic) && string(head[:have]) == string(differ.Magic[:have]) || have > len(differ.Magic)
		if have > 0 && (!ours || err != nil) {
			r.countForward(have, time.Now())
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
	in := receiver{mover: r.newMover(to, from, p), decoder: d}
	defer in.delivering.Close()
	if r.answerer != nil {
		in.finder = differ.NewFinder(d, r.opt.CopyMemory, *r.opt.Key)
		defer in.finder.Close()
	}
	in.decoding = startStage(in.decodeBlock, r.failForward)
	defer in.decoding.Close() // before the memory of the decoder and the finder is unmapped
	r.wire.Add(differ.HeaderLen)
	for {
		if err := in.moveBlock(); errors.Is(err, errLastBlock) {
			return in.drain()
		} else if err != nil {
			return err
		}
	}
}

// receiver is the secondary's end of a coded stream. It receives and decrypts. In a large
// checkpoint, a second goroutine finds pages and decodes, and a third goroutine verifies checksums
// and writes to QEMU.
type receiver struct {
	mover
	decoding  *stage
	decoder   *differ.Decoder // with finder and raw, it belongs to that stage
	finder    *differ.Finder  // nil: this relay takes no offers
	raw       []byte
	head      [differ.BlockHead]byte
	block     []byte
	inRequest bool // the request of an early checkpoint is being passed on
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
		if err := r.decoding.Drain(); err != nil {
			return err
		}
		return r.move(n)
	}
	r.block = resize(r.block, differ.BlockHead+n)
	body := r.block[copy(r.block, head):]
	if _, err := io.ReadFull(r.from, body); err != nil {
		return err
	}
	if differ.IsEarly(head) {
		return r.passEarlyRequest(body)
	}
	r.block, err = r.decoding.Pass(r.block, r.track.isLarge())
	return err
}

// decodeBlock takes a coded block with its head.
func (r *receiver) decodeBlock(block []byte) (err error) {
	head, body := block[:differ.BlockHead], block[differ.BlockHead:]
	if differ.IsOffers(head) {
		return r.answerOffers(r.finder, head, body)
	}
	if r.raw, err = differ.Expand(r.decoder, r.raw, head, body); err != nil {
		return err
	}
	r.spliced.Store(false)
	r.countForward(len(r.raw)-differ.BlockHead, time.Now())
	r.raw, err = r.delivering.Pass(r.raw, r.track.isLarge())
	return err
}

// drain waits until all blocks so far have been written to QEMU.
func (r *receiver) drain() error { return cmp.Or(r.decoding.Drain(), r.delivering.Drain()) }

// mover passes on the blocks of a coded stream that hold bytes as they are.
type mover struct {
	*Relay
	from       net.Conn
	pipe       *pipe // nil: the bytes are copied
	delivering *stage
	buf        []byte
}

// newMover returns a mover whose stage must be closed.
func (r *Relay) newMover(to, from net.Conn, p *pipe) mover {
	deliver := func(expanded []byte) error {
		b, err := differ.Verify(expanded)
		if err != nil {
			return err
		}
		return r.deliver(to, b)
	}
	return mover{Relay: r, from: netconn.Batch(from), pipe: p, delivering: startStage(deliver, r.failForward)}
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

// some moves the bytes that have arrived, and no more than most.
func (m *mover) some(most int) (n int, err error) {
	if m.pipe != nil { // spliced bytes must not overtake queued ones
		if err := m.delivering.Drain(); err != nil {
			return 0, err
		}
	}
	splicing := m.pipe != nil && !m.filtering()
	if splicing {
		n, err = m.pipe.take(most)
		if errors.Is(err, unix.EINVAL) { // these sockets cannot do it
			m.pipe = nil
			return 0, nil
		}
	} else {
		m.buf = resize(m.buf, differ.BlockHead+min(most, copySize))
		n, err = m.from.Read(m.buf[differ.BlockHead:])
	}
	if n == 0 {
		return 0, cmp.Or(err, io.EOF)
	}
	m.spliced.Store(splicing)
	m.countForward(n, time.Now())
	if !splicing {
		differ.AsIs(m.buf, n)
		next, deliverErr := m.delivering.Pass(m.buf[:differ.BlockHead+n], m.track.isLarge())
		m.buf = next
		return n, cmp.Or(deliverErr, err)
	}
	m.writing.Add(1)
	defer m.writing.Add(-1)
	return n, m.pipe.give(n)
}
