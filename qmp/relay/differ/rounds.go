package differ

import "encoding/binary"

// This file runs the primary's side of a round. The Offerer (offer.go) holds pages back and sends
// their digests, the offers. The secondary's Finder (find.go) answers which of these pages it has,
// and only the other pages are sent.

// A round that holds everything back until its answer leaves the network and the secondary's QEMU
// idle. So the primary asks for interim answers while it reads on, and sends each part of the
// stream when the answer for it has come. An interim answer has the pages that the Finder has
// copied so far. Only the last answer of a round includes its search.
const (
	// askEvery is how many bytes of the stream follow an offer before its answer is asked for.
	askEvery = 512 << 10
	// MaxAnswers bounds the answers of one round.
	MaxAnswers = MaxOffers*pageSize/(askEvery-pageSize) + 2

	// With several processors, the secondary has the pages at other addresses, and only the last
	// answer names them. While that is so, a part waits for the last answer if more than one in
	// fewPart pages is missing.
	fewPart = 16
	// fullPatience is how many rounds must have waited in vain before missing pages are sent at
	// once.
	fullPatience = 16
)

// IsInterim reports whether the head of a block of offers asks for an interim answer.
func IsInterim(head []byte) bool {
	return binary.BigEndian.Uint32(head[4:])&(interim|lastOfRound) == interim
}

// Answer is what a Finder has returned: one bit per page.
type Answer struct {
	Bits    []byte
	Interim bool
}

// Outcome counts the pages of a round.
type Outcome struct {
	Offered int
	Found   int // by the secondary
	Saved   int // found before they were sent
}

// Link is the primary's QEMU and the network, as a round uses them.
type Link interface {
	// Read puts the next bytes of the stream into room. more is false if the round must end with
	// them.
	Read(room []byte) (n int, more bool)
	// Send takes blocks for the secondary, and returns an empty buffer for the next ones.
	Send(blocks []byte) (next []byte, err error)
	// HasRoom reports whether Send would return at once.
	HasRoom() bool
	// Receive returns the secondary's next answer. Without wait, its Bits are empty if none has
	// come.
	Receive(wait bool) (Answer, error)
	// Report is called once, before the bytes that were read last are sent.
	Report(Outcome)
}

// Rounds sends rounds of an Offerer that overlap with the transfer.
type Rounds struct {
	offerer  *Offerer
	patience int    // rounds that may still wait in vain
	out      []byte // blocks that are not sent yet
	round
}

// round is the progress of one round. Offers are counted from its beginning.
type round struct {
	settled  int   // bytes that can complete no further offer
	asked    int   // offers that questions have covered, or that were given up
	skipped  int   // the first offers, which were given up
	open     []int // for each question without an answer, the end of its offers
	answered int   // offers up to the end of the newest interim answer
	decided  int   // offers that need not wait any more
	missing  int   // pages that the interim answers have not found
}

// NewRounds returns Rounds for o.
func NewRounds(o *Offerer) *Rounds { return &Rounds{offerer: o, patience: 1} }

// Send moves the stream up to the end of the VM's memory, or as much as a round holds.
func (r *Rounds) Send(link Link) error {
	o := r.offerer
	o.Begin()
	r.round = round{open: r.open[:0]}
	if err := r.offerPages(link); err != nil {
		return err
	}
	var outcome Outcome
	r.out, outcome.Offered = o.Ask(r.out)
	if err := r.flush(link); err != nil {
		return err
	}
	if outcome.Offered > 0 {
		last, err := r.awaitLast(link)
		if err != nil {
			return err
		}
		if outcome, err = r.takeLast(last); err != nil {
			return err
		}
	}
	link.Report(outcome)
	for o.sent < len(o.held) {
		if err := r.release(link, len(o.held)); err != nil {
			return err
		}
	}
	return nil
}

// offerPages reads the round's part of the stream. It does not wait for the network, so that the
// last answer comes early, before a slow network has carried many pages that the secondary has.
func (r *Rounds) offerPages(link Link) error {
	o := r.offerer
	for {
		n, more := link.Read(o.Room())
		if r.out = o.Hold(r.out, n); !more || len(o.Room()) == 0 {
			return nil
		}
		if r.settled = len(o.held); o.parser.at == inPage {
			r.settled -= pageSize - o.parser.left
		}
		r.askInterim()
		for len(r.open) > 0 {
			answer, err := link.Receive(false)
			if err != nil {
				return err
			}
			if len(answer.Bits) == 0 {
				break
			}
			if err := r.takeInterim(answer); err != nil {
				return err
			}
		}
		if link.HasRoom() {
			if err := r.release(link, r.countReady()); err != nil {
				return err
			}
		}
	}
}

// askInterim appends a question if one is due.
func (r *Rounds) askInterim() {
	o := r.offerer
	if r.asked == len(o.pages) || len(o.held)-o.pages[r.asked].offset < askEvery {
		return
	}
	// So few offers may get no last answer, and an interim answer would then arrive in the next
	// round.
	if len(o.pages) < leastOffers {
		r.skipped = len(o.pages)
		r.asked, r.answered, r.decided = r.skipped, r.skipped, r.skipped
		return
	}
	r.out = o.appendQuestion(r.out, interim, r.asked)
	r.asked = len(o.pages)
	r.open = append(r.open, r.asked)
}

func (r *Rounds) takeInterim(answer Answer) error {
	if !answer.Interim || len(r.open) == 0 {
		return corruptf("an answer that was not asked for")
	}
	first, end := r.answered, r.open[0]
	found, err := markFound(r.offerer.pages[first:end], answer.Bits)
	if err != nil {
		return err
	}
	missing := end - first - found
	if r.decided == first && (r.patience == 0 || missing <= (end-first)/fewPart) {
		r.decided = end
	}
	r.answered, r.missing = end, r.missing+missing
	r.open = r.open[:copy(r.open, r.open[1:])]
	return nil
}

// awaitLast returns the last answer, and sends what the interim ones allow meanwhile.
func (r *Rounds) awaitLast(link Link) ([]byte, error) {
	for {
		ready := r.countReady()
		answer, err := link.Receive(r.offerer.sent >= ready)
		switch {
		case err != nil:
		case answer.Interim:
			err = r.takeInterim(answer)
		case len(answer.Bits) > 0:
			return answer.Bits, nil
		default:
			err = r.release(link, ready)
		}
		if err != nil {
			return nil, err
		}
	}
}

// takeLast takes the last answer, and learns whether waiting for it pays.
func (r *Rounds) takeLast(bits []byte) (Outcome, error) {
	o := r.offerer
	saved := countFound(o.pages[:o.next])
	found, err := o.TakeAnswer(bits)
	if err != nil {
		return Outcome{}, err
	}
	few := len(o.pages) / fewPart
	stillMissing := r.answered - r.skipped - countFound(o.pages[r.skipped:r.answered])
	if r.missing-stillMissing > few {
		r.patience = fullPatience
	} else if r.missing > few {
		r.patience = max(0, r.patience-1)
	}
	return Outcome{Offered: len(o.pages), Found: found, Saved: saved + countFound(o.pages[o.next:])}, nil
}

// countReady returns how many bytes of the round need no further answer.
func (r *Rounds) countReady() int {
	if pages := r.offerer.pages; r.decided < len(pages) {
		return min(r.settled, pages[r.decided].offset)
	}
	return r.settled
}

// release encodes the next held bytes before limit, and sends them behind the offers. Where they
// take little room, it encodes more than was read in one turn, so that the transfer catches up.
func (r *Rounds) release(link Link, limit int) error {
	o := r.offerer
	for end := min(limit, o.sent+askEvery); o.sent < end && len(r.out) < roundPiece/2; {
		r.out = o.encodeHeld(r.out, limit)
	}
	return r.flush(link)
}

func (r *Rounds) flush(link Link) (err error) {
	if len(r.out) > 0 {
		r.out, err = link.Send(r.out)
	}
	return err
}
