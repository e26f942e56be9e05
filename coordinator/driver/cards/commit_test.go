package cards

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"colod/compare"
	"colod/coordinator/config"
	"colod/coordinator/host/platform"
	"colod/coordinator/host/platformtest"
	"colod/internal/test/must"
	"colod/proxy"
)

// modelCards is how many network cards the VM of the model has.
const modelCards = 3

// model is a VM whose two copies send numbers, each of which follows from all before it. Data
// paths, links and copies take their turns by lot.
type model struct {
	t                  *testing.T
	r                  *rand.Rand
	now                int64
	primary, secondary modelVM
	epoch              int // of the secondary
	paths              []*modelPath
	cards              *Cards

	n       uint64 // of the newest checkpoint
	busy    bool   // it is under way
	copying bool   // its turn to stop and copy the VM has come
	wanted  bool
	covered uint64 // frames, by counting all cards
	numbers []uint32
}

// modelVM is one copy of the VM, with all that it has sent. After a checkpoint it has sent what
// the primary had.
type modelVM struct {
	state uint64
	said  [modelCards][]sent
}

type sent struct {
	value uint64
	at    int64
}

func (g *modelVM) run(now int64) (card int) {
	g.state = (g.state + 1) * 0x9e3779b97f4a7c15
	card = int(g.state >> 60 % modelCards)
	g.said[card] = append(g.said[card], sent{g.state, now})
	return card
}

// modelPath is the data path of one card on the primary's side: it lets out what both copies have
// sent, or what a checkpoint covers.
type modelPath struct {
	*platformtest.DataPath
	m       *model
	card    int
	events  func(proxy.Event)
	asked   []func() // and not done yet
	link    []described
	epoch   int
	heard   []uint64 // from the secondary in this epoch
	first   int      // frame of this epoch
	seen    []uint64 // by clients
	holding bool
	told    bool
	id      uint32
}

type described struct {
	epoch int
	value uint64
}

func (p *modelPath) Hold(_ uint64, done func(error)) {
	p.asked = append(p.asked, func() {
		if p.holding {
			p.m.t.Error("a card is to hold its output for two checkpoints")
		}
		p.holding = true
		done(nil)
	})
}

func (p *modelPath) Cover(n uint64, at time.Time, done func(error)) {
	p.asked = append(p.asked, func() {
		before := len(p.seen)
		for _, s := range p.m.primary.said[p.card][before:] {
			if s.at <= at.UnixNano() {
				p.seen = append(p.seen, s.value)
			}
		}
		p.holding, p.told, p.heard, p.first = false, false, nil, len(p.seen)
		p.epoch++
		p.m.covered += uint64(len(p.seen) - before)
		p.events(proxy.Covered{N: n, Frames: uint64(len(p.seen) - before)})
		done(nil)
	})
}

// turn does one thing that waits.
func (p *modelPath) turn() {
	switch {
	case len(p.asked) > 0 && p.m.r.IntN(2) == 0:
		next := p.asked[0]
		p.asked = p.asked[1:]
		next()
	case len(p.link) > 0 && p.link[0].epoch <= p.epoch: // what is of a later epoch waits
		if p.link[0].epoch == p.epoch {
			p.heard = append(p.heard, p.link[0].value)
		}
		p.link = p.link[1:]
	}
	for !p.holding && len(p.seen) < len(p.m.primary.said[p.card]) && len(p.seen)-p.first < len(p.heard) {
		own := p.m.primary.said[p.card][len(p.seen)].value
		if own != p.heard[len(p.seen)-p.first] {
			if !p.told {
				p.told = true
				p.id++
				p.events(proxy.Diverged{ID: p.id, Reason: compare.ReasonPayload})
			}
			return
		}
		p.seen = append(p.seen, own)
	}
}

type modelPlatform struct {
	*platformtest.Platform
	m *model
}

func (p modelPlatform) OpenDataPath(_ *config.Pair, _ platform.Path, _ zerolog.Logger, events func(proxy.Event)) (platform.DataPath, error) {
	d := &modelPath{DataPath: platformtest.NewDataPath("primary"), m: p.m, card: len(p.m.paths), events: events}
	p.m.paths = append(p.m.paths, d)
	return d, nil
}

func newModel(t *testing.T, seed uint64) *model {
	m := &model{t: t, r: rand.New(rand.NewPCG(seed, 0))}
	m.cards = NewCards(modelPlatform{&platformtest.Platform{}, m}, &config.Pair{Name: "g", Networks: []config.Network{{Tap: "vm0"}, {Tap: "vm1"}, {Tap: "vm2"}}}, zerolog.Nop(),
		func(_ int, ev proxy.Event) {
			switch ev := ev.(type) {
			case proxy.Diverged:
				m.wanted = true
				m.numbers = append(m.numbers, ev.ID)
			case proxy.Covered:
				if ev.N != m.n || ev.Frames != m.covered {
					t.Errorf("checkpoint %d covered %d frames, want checkpoint %d and %d frames", ev.N, ev.Frames, m.n, m.covered)
				}
			}
		})
	must.OK(t, m.cards.Open(nil))
	return m
}

// turn has somebody do something.
func (m *model) turn() {
	m.now++
	switch k := m.r.IntN(8); {
	case m.copying:
		// Both copies are paused.
		if k == 0 {
			m.copying = false
			m.secondary = m.primary
			for i := range m.secondary.said {
				m.secondary.said[i] = slices.Clone(m.primary.said[i])
			}
			m.epoch++
			m.cards.Data().Cover(m.n, time.Unix(0, m.now), func(error) { m.busy = false })
			return
		}
	case k == 0:
		m.primary.run(m.now)
		return
	case k == 1:
		if m.r.IntN(20) == 0 {
			m.secondary.state++ // something that the two copies do not have in common
		}
		card := m.secondary.run(m.now)
		m.paths[card].link = append(m.paths[card].link, described{m.epoch, m.secondary.said[card][len(m.secondary.said[card])-1].value})
		return
	case !m.busy && (m.wanted || m.r.IntN(100) == 0):
		m.busy, m.wanted, m.covered = true, false, 0
		m.n++
		m.cards.Data().Hold(m.n, func(error) { m.copying = true })
		return
	}
	m.paths[m.r.IntN(modelCards)].turn()
}

// TestNothingSeenIsLost: whenever the primary dies, its other side has sent, on each card, all that
// a client has seen there.
func TestNothingSeenIsLost(t *testing.T) {
	var seen, checkpoints, diverged int
	for seed := range uint64(3000) {
		m := newModel(t, seed)
		for range m.r.IntN(1500) {
			m.turn()
		}
		for card, p := range m.paths {
			seen += len(p.seen)
			for i, v := range p.seen {
				if said := m.secondary.said[card]; i >= len(said) || said[i].value != v {
					t.Errorf("seed %d: frame %d of card %d was seen by a client, and the survivor has not sent it", seed, i, card)
					break
				}
			}
		}
		for i, n := range m.numbers {
			if n != uint32(i+1) {
				t.Errorf("seed %d: divergences are numbered %d", seed, m.numbers)
				break
			}
		}
		checkpoints += int(m.n)
		diverged += len(m.numbers)
		if t.Failed() {
			return
		}
	}
	if seen < 100_000 || checkpoints < 10_000 || diverged < 5000 {
		t.Errorf("the model hardly ran: %d frames seen, %d checkpoints, %d divergences", seen, checkpoints, diverged)
	}
}
