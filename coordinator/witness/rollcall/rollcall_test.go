package rollcall

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

const (
	ms      = time.Millisecond
	timeout = 250 * ms
	never   = time.Hour
)

// side is one of two hosts that lose each other.
type side struct {
	stake    Stake
	diesAt   time.Duration // 0: it lives
	latency  time.Duration // of the witness
	isDenied bool
}

// play returns how long after its timeout each side gives the other up. The second notices the
// silence later by skew.
func play(sides [2]side, skew time.Duration) [2]time.Duration {
	gaveUp, board := [2]time.Duration{never, never}, [2]Sign{{Stamp: "old"}, {Stamp: "old"}}
	var calls [2]*Call
	var answerAt [2]time.Duration
	for now := ms; now < 10*time.Second; now += ms {
		for i, s := range sides {
			silence := now - time.Duration(i)*skew
			if silence < timeout/2 || s.diesAt != 0 && now >= s.diesAt {
				continue
			}
			if calls[i] == nil {
				calls[i] = Open(now, "other", timeout)
			}
			c := calls[i]
			if silence >= timeout {
				c.TakeTimeout(now)
			}
			if c.BeginExchange(now) {
				answerAt[i] = now + s.latency
			}
			if now == answerAt[i] && s.isDenied {
				c.TakeFailure(now)
			} else if now == answerAt[i] {
				board[i] = Sign{Stamp: fmt.Sprint(now)}
				if s.stake.HasCopy {
					board[i].Copies = map[string]int{s.stake.VM: s.stake.LostCards}
				}
				c.TakeSign(now, board[1-i])
			}
			if c.ShouldGiveUp(now, s.stake) {
				gaveUp[i] = min(gaveUp[i], silence-timeout)
			}
		}
	}
	return gaveUp
}

func makeSides() [2]side {
	s := Stake{VM: "g", Partner: "other", HasCopy: true, Cards: 2}
	sides := [2]side{{stake: s}, {stake: s}}
	sides[1].stake.IsSecondary = true
	return sides
}

func TestWhoGivesUpWhen(t *testing.T) {
	for name, c := range map[string]struct {
		change             func(primary, secondary *side)
		primary, secondary time.Duration
	}{
		"a broken link":                {func(p, s *side) {}, Hold, 2 * Hold},
		"a dead primary":               {func(p, s *side) { p.diesAt = ms }, never, 0},
		"the same, with a far witness": {func(p, s *side) { p.diesAt, s.latency = ms, 15*ms }, never, 0},
		"a dead secondary":             {func(p, s *side) { s.diesAt = ms }, 0, never},
		"a primary without clients":    {func(p, s *side) { p.stake.LostCards = 1 }, 2 * Hold, 0},
		"a secondary without clients":  {func(p, s *side) { s.stake.LostCards = 2 }, 0, 2 * Hold},
		"both without clients":         {func(p, s *side) { p.stake.LostCards, s.stake.LostCards = 2, 2 }, Hold, 2 * Hold},
		"no clients, and a slow rival": {func(p, s *side) { p.latency, s.stake.LostCards = never, 2 }, Hold, 2 * Hold},
		"a primary without its QEMU":   {func(p, s *side) { p.stake = Stake{VM: "g"} }, Hold, 0},
		"a primary without a witness":  {func(p, s *side) { p.latency = never }, Hold, 0},
		"a silent witness":             {func(p, s *side) { p.latency, s.latency = never, never }, Hold, 2 * Hold},
		"a witness that refuses":       {func(p, s *side) { p.isDenied, s.isDenied = true, true }, 0, 0},
	} {
		sides := makeSides()
		c.change(&sides[0], &sides[1])
		if got := play(sides, 0); got != [2]time.Duration{c.primary, c.secondary} {
			t.Errorf("%s: after %v, want %v and %v", name, got, c.primary, c.secondary)
		}
	}
}

func TestDeathDuringTheHold(t *testing.T) {
	sides := makeSides()
	sides[0].diesAt = time.Second
	if wait := play(sides, 0)[1] + timeout - time.Second; wait < timeout || wait > 3*timeout {
		t.Errorf("the secondary waits %v", wait)
	}
}

func TestSlowWitnessMakesNoHostDead(t *testing.T) {
	for seed := range uint64(300) {
		random, sides := rand.New(rand.NewPCG(seed, 0)), makeSides()
		common := random.IntN(400)
		for i := range sides {
			sides[i].latency = time.Duration(common+random.IntN(30)) * ms
		}
		if got := play(sides, time.Duration(random.IntN(101)-50)*ms); got != [2]time.Duration{Hold, 2 * Hold} {
			t.Errorf("seed %d: %v with %+v", seed, got, sides)
		}
	}
}
