package differ

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"

	"pgregory.net/rapid"
)

// testLink carries the rounds of a roundPair.
type testLink struct {
	*roundPair
	t       fataler
	rounds  *Rounds
	rest    []byte
	piece   int
	answers []Answer
	isSlow  func() bool // an answer has not come yet, or the network is full
	spoil   func(*Answer)

	arrived int // bytes at the time of the last read
}

func newTestLink(t fataler, store int, m Gatherer) *testLink {
	p := newRoundPair(store, m, DigestKey{}, DigestKey{})
	return &testLink{roundPair: p, t: t, rounds: NewRounds(p.offerer), piece: 100_000, isSlow: func() bool { return false }}
}

func (l *testLink) Read(room []byte) (int, bool) {
	n := copy(room[:min(len(room), l.piece)], l.rest)
	if l.rest = l.rest[n:]; n > 0 {
		l.arrived = len(l.got)
	}
	return n, n > 0
}

func (l *testLink) Send(blocks []byte) ([]byte, error) {
	for rest := blocks; len(rest) > 0; {
		n, _, _ := Body(rest)
		block := rest[:BlockHead+n]
		isInterim := IsOffers(block) && IsInterim(block)
		if bits := l.receive(l.t, block); len(bits) > 0 {
			l.answers = append(l.answers, Answer{bytes.Clone(bits), isInterim})
		}
		if len(l.answers) > MaxAnswers {
			l.t.Fatalf("%d answers", len(l.answers))
		}
		rest = rest[len(block):]
	}
	return blocks[:0], nil
}

func (l *testLink) HasRoom() bool { return !l.isSlow() }

func (l *testLink) Receive(wait bool) (Answer, error) {
	switch {
	case wait && len(l.answers) == 0:
		return Answer{}, errors.New("it would wait for ever")
	case !wait && (len(l.answers) == 0 || l.isSlow()):
		return Answer{}, nil
	}
	answer := l.answers[0]
	if l.answers = l.answers[1:]; l.spoil != nil {
		l.spoil(&answer)
	}
	return answer, nil
}

func (l *testLink) Report(o Outcome) { l.found += o.Saved }

// try carries a stream, in rounds wherever they are possible.
func (l *testLink) try(stream []byte) error {
	l.rest, l.got, l.wire, l.found = stream, l.got[:0], 0, 0
	for len(l.rest) > 0 {
		if !l.offerer.InMemory() {
			n := min(len(l.rest), 64)
			l.receive(l.t, l.encoder.Encode(nil, l.rest[:n]))
			l.rest = l.rest[n:]
		} else if err := l.rounds.Send(l); err != nil {
			return err
		}
	}
	if !bytes.Equal(l.got, stream) || len(l.answers) > 0 {
		l.t.Fatalf("%d bytes were sent, and %d other ones arrived; %d answers are left", len(stream), len(l.got), len(l.answers))
	}
	return nil
}

func (l *testLink) carry(stream []byte) {
	if err := l.try(stream); err != nil {
		l.t.Fatalf("%v", err)
	}
}

// TestRoundsOverlap: most of a checkpoint has arrived when its end is read, unless waiting finds
// pages. In each case, the second checkpoint finds as much as a round without overlap does.
func TestRoundsOverlap(t *testing.T) {
	const pages = 1000
	shuffled := rand.New(rand.NewPCG(1, 1)).Perm(pages)
	for _, c := range []struct {
		name     string
		place    func(n int) int
		overlaps bool
		found    int
	}{
		{"same addresses", func(n int) int { return n }, true, pages - 1},
		{"every second one", func(n int) int { return n * (n%2*2 - 1) }, true, pages / 2},
		{"none", func(int) int { return -1 }, true, 0},
		{"shuffled", func(n int) int { return shuffled[n] }, false, pages - 2},
		{"next to them", func(n int) int { return n + pages }, false, pages - 1},
	} {
		g := newVM(1, pages)
		g.checkpoint(0, pagesTo(pages)...)
		l := newTestLink(t, 1, copyOf(g, 1<<30, c.place))
		l.carry(g.out)
		l.carry(g.out)
		if l.found < c.found || c.overlaps != (l.arrived > len(g.out)*3/4) {
			t.Errorf("%s: %d pages were found, and %d of %d bytes arrived early", c.name, l.found, l.arrived, len(g.out))
		}
		l.close()
	}
}

// TestPatienceReturns: after missing pages were sent at once, the secondary has them at other
// addresses. One checkpoint shows that, and one without any does not make it forgotten.
func TestPatienceReturns(t *testing.T) {
	const pages = 1000
	g := newVM(1, pages)
	g.checkpoint(0, pagesTo(pages)...)
	reversed, m := copyOf(g, 1<<30, func(n int) int { return pages - n }), &sparseMemory{size: 1 << 30}
	l := newTestLink(t, 1, m)
	defer l.close()
	for _, has := range []bool{false, true, false, true} {
		if m.pages = nil; has {
			m.pages = reversed.pages
		}
		l.carry(g.out)
	}
	if l.found < pages-2 {
		t.Errorf("%d pages were found", l.found)
	}
}

// TestAnyStreamArrivesWithOverlap: whatever the secondary has, however the stream is cut or
// damaged, and whenever answers come.
func TestAnyStreamArrivesWithOverlap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const pages = 400
		g := newVM(rapid.Uint64().Draw(t, "seed"), pages)
		m := &sparseMemory{size: 2 * pages * pageSize}
		l := newTestLink(t, rapid.SampledFrom([]int{1, pages - 20, pages}).Draw(t, "store"), m)
		defer l.close()
		l.isSlow = func() bool { return g.rng.IntN(2) == 0 }
		for range 2 {
			g.checkpoint(rapid.SampledFrom([]int{0, 3}).Draw(t, "change"), pagesTo(pages)...)
			rarely := rapid.SampledFrom([]int{1, 2, 50}).Draw(t, "one of so many is elsewhere")
			m.pages = copyOf(g, m.size, func(n int) int {
				if g.rng.IntN(rarely) == 0 {
					return g.rng.IntN(3*pages) - pages
				}
				return n
			}).pages
			for range rapid.IntRange(0, 2).Draw(t, "damage") {
				g.out[g.rng.IntN(len(g.out))]++
			}
			l.piece = rapid.IntRange(500, roundPiece).Draw(t, "piece")
			l.carry(g.out)
			g.out = nil
		}
	})
}

// TestFullRoundWithLateAnswers: the most questions that a round can have, and a second round behind
// it.
func TestFullRoundWithLateAnswers(t *testing.T) {
	const pages = MaxOffers + 300
	g := newVM(6, pages)
	g.checkpoint(0, pagesTo(pages)...)
	l := newTestLink(t, 1, copyOf(g, 1<<30, func(n int) int { return n }))
	defer l.close()
	l.piece, l.isSlow = 1000, func() bool { return true }
	if l.carry(g.out); l.found < pages-2 {
		t.Errorf("%d of %d pages were found", l.found, pages)
	}
}

// TestWrongAnswersEndTheRound: an answer of another kind or length is refused.
func TestWrongAnswersEndTheRound(t *testing.T) {
	g := newVM(7, 300)
	g.checkpoint(0, pagesTo(300)...)
	for name, spoil := range map[string]func(*Answer){
		"all are interim": func(a *Answer) { a.Interim = true },
		"none is":         func(a *Answer) { a.Interim = false },
		"too long":        func(a *Answer) { a.Bits = append(a.Bits, 0) },
	} {
		l := newTestLink(t, 1, nil)
		l.spoil = spoil
		if err := l.try(g.out); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
		l.close()
	}
}

// TestRoundsAllocateNothingPerPage counts both sides.
func TestRoundsAllocateNothingPerPage(t *testing.T) {
	const pages = 1000
	g := newVM(8, pages)
	g.checkpoint(0, pagesTo(pages)...)
	l := newTestLink(t, 1, copyOf(g, 1<<30, func(n int) int { return n }))
	defer l.close()
	if n := testing.AllocsPerRun(2, func() { l.carry(g.out) }); n > pages/10 {
		t.Errorf("%v allocations for %d pages", n, pages)
	}
}
