package replay

import (
	"bytes"
	"errors"
	"slices"

	"colod/internal/checkpoint/differ"
	"colod/internal/util/stage"
)

// design is how two relays move a checkpoint.
type design struct {
	whole bool // the pages are sent as they are
	// serial is the earlier release: each relay is one goroutine, and a round waits for its answer.
	serial bool
}

// pair is the coders of two relays, which keep their state from one checkpoint to the next.
type pair struct {
	design
	guest   *guest
	encoder *differ.Encoder
	offerer *differ.Offerer
	rounds  *differ.Rounds
	decoder *differ.Decoder
	finder  *differ.Finder

	piece, coded, raw []byte
}

func newPair(d design, g *guest) (*pair, error) {
	decoder, err := differ.NewDecoder(differ.Header(storePages))
	if err != nil {
		return nil, err
	}
	p := &pair{design: d, guest: g, encoder: differ.NewEncoder(storePages), decoder: decoder}
	p.offerer = differ.NewOfferer(p.encoder, ramName, differ.DigestKey{})
	p.rounds, p.finder = differ.NewRounds(p.offerer), differ.NewFinder(decoder, &g.secondary, differ.DigestKey{})
	p.piece = make([]byte, differ.BlockHead+relayPiece)
	p.encoder.Follow([]byte(ramSection))
	return p, nil
}

func (p *pair) close() {
	p.encoder.Close()
	p.offerer.Close()
	p.decoder.Close()
	p.finder.Close()
}

// transfer is one checkpoint on its way. Its methods follow those of sender and receiver in package
// relay, and the rounds are the relay's own code.
type transfer struct {
	*pair
	*clock
	fromQEMU, toQEMU              socket
	forward                       wire[[]byte]
	back                          wire[differ.Answer]
	sending, decoding, delivering *step

	taken, sent, decoded, delivered int     // bytes
	resumed                         float64 // the thread's time when the primary's coder last got it
	err                             error
}

// measurePause returns the pause for the guest's present stream in ms, and the bytes on the wire.
func (p *pair) measurePause(gbit float64) (ms float64, sent int, err error) {
	c := &clock{}
	t := &transfer{pair: p, clock: c, fromQEMU: socket{clock: c}, toQEMU: socket{clock: c}}
	t.forward, t.back = wire[[]byte]{clock: c, perMiB: WireAtGbit / gbit}, wire[differ.Answer]{clock: c, perMiB: WireAtGbit / gbit}
	t.sending = startStep(c, func(b []byte) { t.forward.write(slices.Clone(b), len(b), TLSSends) })
	t.decoding, t.delivering = startStep(c, t.decodeBlock), startStep(c, t.deliver)
	size := len(p.guest.stream)
	c.start(func() {
		for left := size; left > 0; left -= qemuPiece {
			t.fromQEMU.write(min(left, qemuPiece), QEMUWrites)
		}
	})
	c.start(t.sendAll)
	c.start(t.receiveAll)
	c.start(func() {
		for left := size; left > 0; {
			left -= t.toQEMU.read(qemuPiece, QEMUReads)
		}
		ms = c.now + cost(size, QEMUFlushes) + Fixed
	})
	if c.run(); t.err == nil && ms == 0 {
		t.err = errors.New("the checkpoint is stuck")
	}
	return ms, t.sent, t.err
}

func (t *transfer) fail(err error) {
	if t.err == nil {
		t.err = err
	}
}

func (t *transfer) isLarge(bytes int) bool { return !t.serial && bytes >= stage.WorthFrom }

// leaveCoder puts the time of the primary's coder on the clock. The result is called when it goes on.
func (t *transfer) leaveCoder() (resume func()) {
	t.spend(readThreadTime() - t.resumed)
	return t.resumeCoder
}

func (t *transfer) resumeCoder() { t.resumed = readThreadTime() }

// sendAll is the primary's relay under a steady load. Its round begins at once if the last one found
// much, and after directMost otherwise.
func (t *transfer) sendAll() {
	t.resumeCoder()
	for t.taken < len(t.guest.stream) && t.err == nil {
		room := t.piece[differ.BlockHead:]
		switch due := t.guest.equal || t.sent >= directMost; {
		case t.whole:
			n, _ := t.Read(room)
			differ.AsIs(t.piece, n)
			_, _ = t.Send(t.piece[:differ.BlockHead+n])
		case !due || !t.offerer.InMemory():
			if t.guest.equal {
				room = room[:openingSize]
			}
			n, _ := t.Read(room)
			t.coded, _ = t.Send(t.encoder.Encode(t.coded[:0], room[:n]))
		case t.serial:
			t.sendSerialRound()
		default:
			t.fail(t.rounds.Send(t))
		}
	}
}

// sendSerialRound is a round of the earlier release.
func (t *transfer) sendSerialRound() {
	o := t.offerer
	send := func(blocks []byte) bool {
		if t.coded = blocks[:0]; len(blocks) > 0 {
			_, _ = t.Send(blocks)
		}
		return len(blocks) > 0
	}
	for o.Begin(); len(o.Room()) > 0; {
		n, _ := t.Read(o.Room())
		send(o.Hold(t.coded, n))
	}
	if question, _ := o.Ask(t.coded); send(question) {
		answer, _ := t.Receive(true)
		_, err := o.TakeAnswer(answer.Bits)
		t.fail(err)
	}
	for send(o.Next(t.coded)) {
	}
}

// Read and the next four methods are a [differ.Link] that never fails.
func (t *transfer) Read(room []byte) (n int, more bool) {
	defer t.leaveCoder()()
	n = t.fromQEMU.read(len(room), RelayReads)
	t.taken += copy(room[:n], t.guest.stream[t.taken:])
	return n, true
}

func (t *transfer) Send(blocks []byte) ([]byte, error) {
	defer t.leaveCoder()()
	t.sent += len(blocks)
	t.sending.pass(blocks, t.isLarge(t.taken))
	return blocks[:0], nil
}

func (t *transfer) HasRoom() bool {
	defer t.leaveCoder()()
	return t.sending.hasRoom()
}

func (t *transfer) Receive(wait bool) (differ.Answer, error) {
	defer t.leaveCoder()()
	if !wait && !t.back.hasArrived() {
		return differ.Answer{}, nil
	}
	return t.back.read(0), nil
}

func (t *transfer) Report(differ.Outcome) {}

// receiveAll is the secondary's relay.
func (t *transfer) receiveAll() {
	for {
		for blocks := t.forward.read(tlsReceives); len(blocks) > 0; {
			n, plain, err := differ.Body(blocks)
			if err != nil {
				t.fail(err)
				return
			}
			block := blocks[:differ.BlockHead+n]
			if blocks = blocks[len(block):]; plain {
				t.decoded += n
				t.delivering.pass(block, t.isLarge(t.decoded))
			} else {
				t.decoding.pass(block, t.isLarge(t.decoded))
			}
		}
	}
}

// readSecondaryTime returns the thread's time, with the cost of reading a VM in place of that of copying.
func (t *transfer) readSecondaryTime() float64 {
	return readThreadTime() + t.guest.secondary.correction
}

func (t *transfer) decodeBlock(block []byte) {
	head, body, began := block[:differ.BlockHead], block[differ.BlockHead:], t.readSecondaryTime()
	if differ.IsOffers(head) {
		bits, err := t.finder.TakeOffers(head, body)
		t.spend(t.readSecondaryTime() - began)
		if t.fail(err); len(bits) > 0 {
			t.back.write(differ.Answer{Bits: slices.Clone(bits), Interim: differ.IsInterim(head)}, len(bits), TLSSends)
		}
		return
	}
	var err error
	t.raw, err = differ.Expand(t.decoder, t.raw, head, body)
	t.spend(t.readSecondaryTime() - began)
	t.fail(err)
	t.decoded += len(t.raw) - differ.BlockHead
	t.delivering.pass(t.raw, t.isLarge(t.decoded))
}

func (t *transfer) deliver(expanded []byte) {
	began := readThreadTime()
	b, err := differ.Verify(expanded)
	t.spend(readThreadTime() - began)
	t.fail(err)
	if !bytes.HasPrefix(t.guest.stream[t.delivered:], b) {
		t.fail(errors.New("the secondary's QEMU gets other bytes than the primary's wrote"))
		return
	}
	t.delivered += len(b)
	t.toQEMU.write(len(b), relayWrites)
}

// measureOwnChannel returns the pause in ms if the two QEMUs are connected by TCP.
func measureOwnChannel(size int, gbit float64, encrypted bool) (ms float64) {
	writes, reads := QEMUWrites, QEMUReads
	if encrypted {
		writes, reads = writes+qemuEncrypts, reads+qemuDecrypts
	}
	c := &clock{}
	tcp := wire[int]{clock: c, perMiB: WireAtGbit / gbit}
	c.start(func() {
		for left := size; left > 0; left -= qemuPiece {
			tcp.write(min(left, qemuPiece), min(left, qemuPiece), writes)
		}
	})
	c.start(func() {
		for left := size; left > 0; {
			left -= tcp.read(reads)
		}
		ms = c.now + cost(size, QEMUFlushes) + Fixed
	})
	c.run()
	return ms
}
