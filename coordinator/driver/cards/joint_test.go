package cards

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"colod/compare"
	"colod/coordinator/config"
	"colod/coordinator/host/platform"
	"colod/coordinator/host/platformtest"
	"colod/internal/test/must"
	"colod/internal/util/loghist"
	"colod/proxy"
)

// openData is a data path that answers when the test does.
type openData struct {
	*platformtest.DataPath
	events       func(proxy.Event)
	found        func()
	held, freed  func(error)
	promoted     error
	wantBuffered bool
}

func (d *openData) Moment(found func())                           { d.found = found }
func (d *openData) Hold(_ uint64, done func(error))               { d.held = done }
func (d *openData) Cover(_ uint64, _ time.Time, done func(error)) { d.freed = done }
func (d *openData) SetBuffered(on bool)                           { d.wantBuffered = on }
func (d *openData) Promote(ctx context.Context) error {
	return errors.Join(d.promoted, d.DataPath.Promote(ctx))
}

type openPlatform struct {
	*platformtest.Platform
	role string
	data []*openData
}

func (p *openPlatform) OpenDataPath(_ *config.Pair, _ platform.Path, _ zerolog.Logger, events func(proxy.Event)) (platform.DataPath, error) {
	d := &openData{DataPath: platformtest.NewDataPath(p.role), events: events}
	p.data = append(p.data, d)
	return d, nil
}

// threeCards are the cards of a VM whose data paths the test controls, and the events that they
// report.
func threeCards(t *testing.T, role string) (cards *Cards, data []*openData, told *[]string) {
	t.Helper()
	p := &openPlatform{Platform: &platformtest.Platform{}, role: role}
	told = new([]string)
	cards = NewCards(p, &config.Pair{Name: "g", Networks: []config.Network{{Tap: "vm0"}, {Tap: "vm1"}, {Tap: "vm2"}}}, zerolog.Nop(), func(card int, ev proxy.Event) {
		switch ev := ev.(type) {
		case proxy.Diverged:
			*told = append(*told, fmt.Sprintf("card %d: %d", card, ev.ID))
		case proxy.Covered:
			*told = append(*told, fmt.Sprintf("%d frames, %d bytes, %s", ev.Frames, ev.Bytes, ev.Longest))
		default:
			*told = append(*told, fmt.Sprintf("%T", ev))
		}
	})
	must.OK(t, cards.Open(nil))
	return cards, p.data, told
}

// TestCheckpointOfAllCards: the VM may be stopped when every card holds its output, and a
// checkpoint is over when every card has let out what it covers. One card that cannot is enough to
// know that it fails.
func TestCheckpointOfAllCards(t *testing.T) {
	cards, data, told := threeCards(t, "primary")
	var answers []error
	done := func(err error) { answers = append(answers, err) }
	cards.Data().Moment(func() { done(nil) })
	for i, d := range data {
		if len(answers) > 0 {
			t.Fatalf("a checkpoint may begin when no client waits on %d of %d cards", i, len(data))
		}
		d.found()
	}
	if len(answers) != 1 {
		t.Fatalf("told %d times that no client waits, want once", len(answers))
	}
	answers = nil
	cards.Data().Hold(1, done)
	for i, d := range data {
		if len(answers) > 0 {
			t.Fatalf("the guest may be stopped with %d of %d cards held", i, len(data))
		}
		d.held(nil)
	}
	if len(answers) != 1 || answers[0] != nil {
		t.Fatalf("all cards are held: %v", answers)
	}
	cards.Data().Cover(1, time.Now(), done)
	for i, d := range data {
		d.events(proxy.Covered{N: 1, Frames: uint64(i + 1), Bytes: 100, Longest: time.Duration(i) * time.Millisecond})
		d.freed(nil)
		if want := 1 + i/2; len(answers) != want {
			t.Errorf("after %d cards: %d answers, want %d", i+1, len(answers), want)
		}
	}
	if !slices.Equal(*told, []string{"6 frames, 300 bytes, 2ms"}) {
		t.Errorf("what the checkpoint covered: %q", *told)
	}

	answers = nil
	gone := errors.New("link lost")
	cards.Data().Hold(2, done)
	data[1].held(gone)
	data[0].held(nil)
	data[2].held(gone)
	if len(answers) != 1 || answers[0] != gone {
		t.Errorf("a card that cannot hold: %v", answers)
	}
}

// TestDivergencesOfAllCards: each engine numbers its own divergences from 1, and the VM's
// divergences have one number each, also when more is told of them. What is missed on a card counts
// as that card's.
func TestDivergencesOfAllCards(t *testing.T) {
	cards, data, told := threeCards(t, "primary")
	diverged := func(card int, id uint32, again bool) {
		data[card].events(proxy.Diverged{ID: id, Reason: compare.ReasonSilenceSecondary, Again: again})
	}
	diverged(0, 1, false)
	diverged(2, 1, false)
	diverged(2, 2, false)
	diverged(0, 1, true)
	diverged(2, 1, true)
	diverged(2, 1, false) // of the engine of the next session
	diverged(2, 1, true)
	diverged(1, 9, true) // of one that nobody was told of
	if want := []string{"card 0: 1", "card 2: 2", "card 2: 3", "card 0: 1", "card 2: 2", "card 2: 4", "card 2: 4"}; !slices.Equal(*told, want) {
		t.Errorf("told %q, want %q", *told, want)
	}
	cards.Data().Cover(1, time.Now(), func(error) {})
	for _, d := range data {
		d.freed(nil)
	}
	if got := []uint64{cards.Silences(0), cards.Silences(1), cards.Silences(2)}; !slices.Equal(got, []uint64{1, 0, 1}) {
		t.Errorf("checkpoints for silence by card: %v", got)
	}
}

// TestRolesOfAllCards: whatever roles the cards are in, all of them send afterwards, and one that
// cannot is named.
func TestRolesOfAllCards(t *testing.T) {
	cards, data, _ := threeCards(t, "secondary")
	// it was promoted by an attempt that failed for another card
	data[1].DataPath = platformtest.NewDataPath("solo")
	if err := cards.Data().Promote(t.Context()); err != nil {
		t.Error(err)
	}
	for i, d := range data {
		if role := d.Stats().Role; role != "solo" {
			t.Errorf("card %d is %s", i, role)
		}
	}
	cards, data, _ = threeCards(t, "secondary")
	data[2].promoted = errors.New("the device of vm2 is gone")
	if err := cards.Data().Promote(t.Context()); err == nil || !strings.Contains(err.Error(), "vm2 is gone") {
		t.Errorf("a card that cannot speak: %v", err)
	}
}

// TestSum: counters add up, the histograms are joined, and the path is what is left to wait for.
func TestSum(t *testing.T) {
	hist := func(ms ...int) *loghist.Hist {
		h := new(loghist.Hist)
		for _, n := range ms {
			h.Add(time.Duration(n) * time.Millisecond)
		}
		return h
	}
	one := proxy.Stats{Role: "solo", Mode: "pass", ReleasedFrames: 1, ReleasedBytes: 10, LinkOut: 5, Held: 1, Budget: 3, ByReason: map[string]uint64{"payload": 1}, Delay: hist(1, 1, 1),
		Tolerated: []compare.ToleranceStats{{Uses: 1}}}
	two := proxy.Stats{Role: "solo", Mode: "steal", ReleasedFrames: 2, ReleasedBytes: 20, LinkOut: 6, Held: 2, Budget: 2, ByReason: map[string]uint64{"payload": 2, "timer": 1}, Delay: hist(100),
		Tolerated: []compare.ToleranceStats{{Uses: 2}, {Uses: 3}}}
	s := Sum([]proxy.Stats{one, two})
	if s.Mode != "steal" || s.ReleasedFrames != 3 || s.ReleasedBytes != 30 || s.LinkOut != 11 || s.Held != 3 || s.Budget != 3 || s.ByReason["payload"] != 3 || s.ByReason["timer"] != 1 ||
		s.Delay.Total != 4 || s.Delay.Max != 100*time.Millisecond || s.HoldP50 > 2*time.Millisecond || s.Tolerated[0].Uses != 3 || s.Tolerated[1].Uses != 3 {
		t.Errorf("%+v", s)
	}
	if one.ByReason["payload"] != 1 || one.Delay.Total != 3 {
		t.Error("the cards' own counters have changed")
	}
}
