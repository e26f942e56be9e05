package clock

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"colod/coordinator/api"
	"colod/qmp/agent"
	"colod/qmp/agent/agenttest"
)

// slowGuest is a guest whose clock is behind, with an agent.
type slowGuest struct {
	exec bool // the agent can run programs
	perl bool // one of them can set the clock whenever it is told the time

	mu       sync.Mutex
	behind   time.Duration
	furthest time.Duration // ahead
	preceded int           // requests for precedence
	dates    int           // corrections by a program of its own
	told     []byte        // to the program that waits
	late     time.Duration // the agent sets the clock so long after it was told to
	back     time.Duration // by how much the clock was set back
}

func (g *slowGuest) answer(name string, args json.RawMessage) (any, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch name {
	case "guest-get-time":
		return time.Now().Add(-g.behind).UnixNano(), nil
	case "guest-exec":
		var a struct{ Arg []string }
		var by float64
		if !g.exec {
			return nil, errors.New("the command guest-exec has been disabled")
		}
		if g.perl && strings.Contains(string(args), "/usr/bin/perl") {
			return map[string]int{"pid": 9}, nil
		}
		if err := json.Unmarshal(args, &a); err != nil || len(a.Arg) != 2 {
			return nil, fmt.Errorf("%s: %w", args, err)
		}
		if strings.Contains(a.Arg[1], "renice") {
			g.preceded++
			return map[string]int{"pid": 8}, nil
		}
		if _, err := fmt.Sscanf(a.Arg[1], "+%f seconds", &by); err != nil {
			return nil, err
		}
		g.dates++
		g.behind -= time.Duration(by * float64(time.Second))
		g.furthest = max(g.furthest, -g.behind)
		return map[string]int{"pid": 7}, nil
	case "guest-exec-status":
		return map[string]any{"exited": true, "exitcode": 0}, nil
	case "guest-file-open":
		return 1000, nil
	case "guest-file-write":
		var a struct {
			Buf []byte `json:"buf-b64"`
		}
		err := json.Unmarshal(args, &a)
		g.told = a.Buf
		return nil, err
	case "guest-file-read":
		number, was := g.told[:4], time.Now().Add(-g.behind)
		to := time.Unix(int64(binary.LittleEndian.Uint32(g.told[4:])), 1000*int64(binary.LittleEndian.Uint32(g.told[8:])))
		g.behind -= max(to.Sub(was), 0)
		g.furthest = max(g.furthest, -g.behind)
		answer := binary.LittleEndian.AppendUint32(number, uint32(was.Unix()))
		return map[string][]byte{"buf-b64": binary.LittleEndian.AppendUint32(answer, uint32(was.Nanosecond()/1000))}, nil
	case "guest-set-time":
		var a struct{ Time int64 }
		err := json.Unmarshal(args, &a)
		time.Sleep(g.late)
		was := g.behind
		g.behind = time.Since(time.Unix(0, a.Time))
		g.back = max(g.back, g.behind-was)
		g.furthest = max(g.furthest, -g.behind)
		return nil, err
	}
	return struct{}{}, nil
}

// kept has a guest's clock kept until the end of the test, and returns a way to wait for the
// clock's status.
func kept(t *testing.T, answer agenttest.Agent, still func() bool) (c *Guest, await func(what string, cond func(*api.GuestClock) bool)) {
	a := agent.NewDialing("pipe", agenttest.Pipe(answer))
	ctx, cancel := context.WithCancel(t.Context())
	c = new(Guest)
	var work sync.WaitGroup
	work.Go(func() { c.Keep(ctx, func() *agent.Client { return a }, still) })
	t.Cleanup(func() {
		cancel()
		work.Wait()
		a.Close()
	})
	return c, func(what string, cond func(*api.GuestClock) bool) {
		t.Helper()
		for end := time.Now().Add(30 * time.Second); !cond(c.Status()); time.Sleep(5 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("%s did not come; last: %+v", what, c.Status())
			}
		}
	}
}

// inBubble runs a test with the clock of package synctest, so that a busy machine delays no answer.
func inBubble(t *testing.T, test func(*testing.T)) {
	defer func(was time.Time) { start = was }(start)
	synctest.Test(t, func(t *testing.T) {
		start = time.Now()
		test(t)
	})
}

func known(st *api.GuestClock) bool { return st != nil && st.LagMS != nil }

// TestGuestClock: a clock that is behind is set, by either way, and not past the bound.
func TestGuestClock(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		for _, exec := range []bool{true, false} {
			g := &slowGuest{exec: exec, behind: 3 * time.Second}
			_, await := kept(t, g.answer, func() bool { return false })
			bound := float64(Bound.Milliseconds())
			await("a right clock", func(st *api.GuestClock) bool { return known(st) && st.Set > 0 && math.Abs(*st.LagMS) < bound })
			g.mu.Lock()
			if g.behind > Bound || g.furthest > Bound {
				t.Errorf("programs %t: the clock is %v behind, and was %v ahead", exec, g.behind, g.furthest)
			}
			g.mu.Unlock()
		}
	})
}

// TestQuestionToPausedGuest: a question that was under way when the VM was paused is no reason to
// say that its agent is missing.
func TestQuestionToPausedGuest(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		g, paused := &slowGuest{exec: true}, atomic.Bool{}
		c, await := kept(t, g.answer, paused.Load)
		await("a known clock", known)
		paused.Store(true)
		await("no word of the clock", func(st *api.GuestClock) bool { return st == nil })
		(&setter{clock: c, agent: new(agent.Client)}).failed(agent.ErrSilent)
		if st := c.Status(); st != nil {
			t.Errorf("the clock of a paused guest: %+v", st)
		}
	})
}

// TestNeverBack: an agent that can only set the clock, and does so late, does not set it back. It
// is given the time when the clock is far enough behind.
func TestNeverBack(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		g := &slowGuest{late: 300 * time.Millisecond}
		a := agent.NewDialing("pipe", agenttest.Pipe(g.answer))
		defer a.Close()
		s := setter{clock: &Guest{}, agent: a, took: firstSet}
		for range 9 {
			g.mu.Lock()
			g.behind += 200 * time.Millisecond
			g.mu.Unlock()
			s.clock.Lost(200 * time.Millisecond)
			s.correctClock(t.Context())
		}
		if g.back > 0 || g.behind > Rough || s.clock.sets == 0 {
			t.Errorf("the clock was set %d times, back by %v, and is %v behind", s.clock.sets, g.back, g.behind)
		}
	})
}

// TestLateCorrection: a correction that a busy guest takes up late is not made twice.
func TestLateCorrection(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		g := &slowGuest{exec: true, behind: 3 * time.Second}
		var execs, told atomic.Int32
		var runs atomic.Bool // the program that sets the clock comes to its turn
		first, giveUp := context.WithCancel(t.Context())
		defer giveUp()
		a := agent.NewDialing("pipe", agenttest.Pipe(func(name string, args json.RawMessage) (any, error) {
			switch name {
			case "guest-exec":
				if !strings.Contains(string(args), "renice") {
					execs.Add(1)
				}
				return map[string]int{"pid": 7}, nil
			case "guest-exec-status":
				told.Add(1)
				giveUp()
				return map[string]any{"exited": runs.Load()}, nil
			}
			return g.answer(name, args)
		}))
		defer a.Close()
		s := setter{clock: &Guest{}, agent: a, took: firstSet}
		s.correctClock(first)
		s.correctClock(t.Context())
		if execs.Load() != 1 || told.Load() == 0 {
			t.Fatalf("%d corrections, %d answers about them; want one correction", execs.Load(), told.Load())
		}
		g.mu.Lock()
		g.behind = 2 * time.Second // by another program
		g.mu.Unlock()
		runs.Store(true)
		s.correctClock(t.Context())
		if execs.Load() != 2 || s.clock.sets != 1 {
			t.Errorf("%d corrections, %d of them done: the next one does not come after the end of the first", execs.Load(), s.clock.sets)
		}
	})
}

// TestAgentPrecedes: an agent that has set the clock gets precedence in its guest, and not at each
// correction.
func TestAgentPrecedes(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		g := &slowGuest{exec: true}
		a := agent.NewDialing("pipe", agenttest.Pipe(g.answer))
		defer a.Close()
		s := setter{clock: &Guest{}, agent: a, took: firstSet}
		for range 3 {
			g.mu.Lock()
			g.behind = time.Second
			g.mu.Unlock()
			s.clock.keeper.Forget()
			s.correctClock(t.Context())
		}
		if s.clock.sets != 3 || g.preceded != 1 {
			t.Errorf("%d corrections, %d requests for precedence; want 3 and 1", s.clock.sets, g.preceded)
		}
	})
}

// TestFrequentCorrections: a guest whose clock has to be set often gets a program that does it, and
// needs no other program then.
func TestFrequentCorrections(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		g := &slowGuest{exec: true, perl: true}
		a := agent.NewDialing("pipe", agenttest.Pipe(g.answer))
		defer a.Close()
		s := setter{clock: &Guest{}, agent: a, took: firstSet}
		for range 10 {
			g.mu.Lock()
			g.behind = 200 * time.Millisecond
			g.mu.Unlock()
			s.clock.Lost(200 * time.Millisecond)
			s.correctClock(t.Context())
			g.mu.Lock()
			if g.behind > Bound/3 || g.furthest > Bound {
				t.Errorf("the clock is %v behind after a correction, and was %v ahead", g.behind, g.furthest)
			}
			g.mu.Unlock()
		}
		if s.clock.sets != 10 || g.dates != 2 || g.preceded != 1 {
			t.Errorf("%d corrections, %d of them by programs of their own, %d requests for precedence; want 10, 2 and 1", s.clock.sets, g.dates, g.preceded)
		}
	})
}

// TestClockOfWindows: the agent starts none of the programs that advance a clock, and sets it.
func TestClockOfWindows(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		guest := new(agenttest.Windows)
		guest.Lag(5 * time.Second)
		_, await := kept(t, guest.Answer, func() bool { return false })
		await("a right clock", func(st *api.GuestClock) bool { return known(st) && st.Set > 0 && math.Abs(*st.LagMS) < 100 })
		if behind := guest.Lag(0); behind > Bound || behind < -Bound {
			t.Errorf("the clock is %v behind", behind)
		}
	})
}

// TestSilenceOfAnOptionalAgent: only an agent that the configuration demands is missed.
func TestSilenceOfAnOptionalAgent(t *testing.T) {
	for isMissed, open := range map[bool]func(string) *agent.Client{true: agent.New, false: agent.NewOptional} {
		s := setter{clock: new(Guest), agent: open(agenttest.Serve(t, func(string, json.RawMessage) (any, error) { return agenttest.Silent{}, nil }))}
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		s.correctClock(ctx)
		cancel()
		s.agent.Close()
		if st := s.clock.Status(); (st != nil) != isMissed {
			t.Errorf("demanded %t: the status is %+v", isMissed, st)
		}
	}
}
