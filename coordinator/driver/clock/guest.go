package clock

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/coordinator/health/tally"
	"colod/coordinator/host/platform"
	"colod/internal/fallback"
	"colod/internal/util/coarse"
	"colod/qmp/agent"
)

// This file is the loop that measures and sets the guest's clock through the guest agent. It asks
// the Keeper (clock.go) when, and by how much.
//
// "Guest" is the operating system inside the VM. Its clock falls behind in each pause of the VM,
// and the lag is how far it is behind the host's clock. The offset is the part of the lag that no
// pause explains (offset.go). A rough agent can only set the clock to a given time, and cannot
// advance it by a step. A fallback is a report that colod works in a weaker way than usual (package
// fallback).

// Intervals and limits of the loop that keeps the clock.
const (
	every      = 50 * time.Millisecond
	idleEvery  = time.Second            // in place of every, while there is no agent to ask
	firstSet   = 200 * time.Millisecond // what the first correction is expected to take
	askLimit   = 2 * time.Second        // an agent answers in milliseconds
	setLimit   = 5 * time.Second        // the agent may wait for the hardware clock's next second
	standEvery = time.Second            // between two checks whether the VM is paused
	// Between two requests to raise the agent's priority, which it loses when it is restarted.
	precedence = time.Minute
	// corrections that are less far apart are worth a program in the guest that waits for them
	often = 10 * time.Second
)

// start is the moment from which the keeper of a clock counts.
var start = time.Now()

// Guest is the guest's clock in the primary. The zero value is the clock of a guest without an
// agent.
type Guest struct {
	Loss Loss // since the agent last answered

	mu        sync.Mutex
	keeper    Keeper
	offset    offset
	isResumed bool // Resume was called, and the clock was not measured since
	sets      uint64
	problem   string
	answered  time.Time // when the agent last told the time
	isPaused  bool      // the VM is paused: the clock does not advance, and the agent cannot answer

	// See differences.go.
	waitsUntil  time.Duration // a correction waits so long for a checkpoint
	isAnnounced bool          // a checkpoint waits for a correction

	pause chan<- struct{} // wakes Keep after a pause that makes a correction due
}

// OpenAgent connects to the guest agent through a port of QEMU. It returns nil if there is no such
// port. Both hosts of a VM connect, so that a checkpoint finds the port in the same state on both
// sides. Otherwise the port would lose its client when a checkpoint is loaded, and QEMU would
// notify the guest through queues that may be gone.
func OpenAgent(port platform.AgentPort, open func(path string) *agent.Client, log zerolog.Logger) *agent.Client {
	ctx, cancel := context.WithTimeout(context.Background(), platform.CheckTimeout)
	defer cancel()
	path, err := port.AgentSocket(ctx)
	if err != nil || path == "" {
		// the caller reports the fallback
		log.Debug().Err(err).Msg("no port for the guest agent was found")
		return nil
	}
	return open(path)
}

// Lost notes that a pause of the VM has ended, and wakes Keep if a correction is due.
func (c *Guest) Lost(stood time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isPaused, c.isAnnounced = false, false // a correction delays only one checkpoint
	now := time.Since(start)
	c.keeper.Lost(now, stood)
	if c.keeper.Due(now) {
		c.wakeLocked()
	}
}

// Wake tells Keep that this host may have got the primary, and so its agent.
func (c *Guest) Wake() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wakeLocked()
}

func (c *Guest) wakeLocked() {
	select {
	case c.pause <- struct{}{}:
	default:
	}
}

// setPaused notes whether the VM is paused for longer than a checkpoint.
func (c *Guest) setPaused(still bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if still && !c.isPaused {
		c.keeper.Forget()
		c.problem = ""
	}
	c.isPaused = still
}

// Keep sets the clock forward whenever it has lost too much, until ctx ends. present returns the
// agent of the primary, or nil if the primary is not on this host. still reports whether the
// primary is paused for longer than a checkpoint.
func (c *Guest) Keep(ctx context.Context, present func() *agent.Client, still func() bool) {
	tick := time.NewTimer(every)
	defer tick.Stop()
	pause := make(chan struct{}, 1)
	c.mu.Lock()
	c.pause = pause
	c.mu.Unlock()
	s := setter{clock: c}
	for {
		select {
		case <-tick.C:
		case <-pause: // before the guest's programs read the clock
		case <-ctx.Done():
			return
		}
		a := present()
		if a != s.agent {
			s = setter{clock: c, agent: a, took: firstSet}
			c.Forget()
		}
		s.reportProblem(ctx)
		if a == nil {
			c.endCorrection()
			tick.Reset(coarse.Shorten(idleEvery))
			continue
		}
		if time.Since(s.looked) >= standEvery {
			c.setPaused(still())
			s.looked = time.Now()
		}
		if c.due(time.Since(start)) {
			s.correctClock(ctx)
		}
		c.endCorrection()
		switch {
		case a.IsAbsent():
			tick.Reset(coarse.Shorten(idleEvery))
		case c.mayRest(time.Since(start)):
			tick.Reset(coarse.Shorten(coarse.Rest))
		default:
			tick.Reset(coarse.Shorten(every))
		}
	}
}

// Forget discards what is known of the clock, for a guest that starts again.
func (c *Guest) Forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.keeper, c.offset, c.problem, c.answered = Keeper{}, offset{}, "", time.Time{}
}

// trustsHost reports whether the guest's clock may simply be set to the host's time. That needs an
// earlier measurement without an offset, and a host's clock that was not set since (offset.go). The
// caution is needed because colod never sets the guest's clock back.
func (c *Guest) trustsHost() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.offset.trustsHost(time.Now())
}

// Resume is for a VM that was paused for a time that only the host's clock shows, as in a snapshot.
// The whole lag of the next measurement then counts as lost in pauses.
func (c *Guest) Resume() {
	c.Forget()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isResumed = true
	c.wakeLocked()
}

func (c *Guest) due(now time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.isPaused && c.keeper.Due(now) && !c.waitsLocked(now)
}

// mayRest reports whether only a pause can make a measurement due within [coarse.Rest]. Lost wakes
// Keep then.
func (c *Guest) mayRest(now time.Duration) bool { return !c.due(now) && !c.due(now+coarse.Rest) }

// setter looks after the clock of the guest behind one agent.
type setter struct {
	clock    *Guest
	agent    *agent.Client
	took     time.Duration // how long the last measurement and correction took
	looked   time.Time     // when it was last checked whether the VM is paused
	preceded time.Time     // when the agent's priority was last raised
	last     time.Time     // when the last correction began
	failing  time.Time     // since when the clock cannot be read or set; zero if it can
}

// bootTime is how long an agent may be silent before that is a fallback.
const bootTime = 30 * time.Second

// reportProblem reports or clears the fallbacks for a clock that cannot be read or set, and for a
// clock that differs from the host's.
func (s *setter) reportProblem(ctx context.Context) {
	s.clock.mu.Lock()
	problem, offset := s.clock.problem, s.clock.offset
	s.clock.mu.Unlock()
	offset.report(ctx)
	switch {
	case problem == "":
		s.failing = time.Time{}
		fallback.GuestClock.Clear(ctx)
	case s.failing.IsZero():
		s.failing = time.Now()
	case time.Since(s.failing) >= bootTime:
		fallback.GuestClock.Report(ctx, problem)
	}
}

// correctClock measures the clock, and sets it if that is needed. It has two ways. If a program
// waits in the guest (see hasten) and the host's clock is trusted, follow measures and sets the
// clock in one request. Otherwise the agent measures the lag, the Keeper chooses a step, and a
// second request advances the clock by that step.
func (s *setter) correctClock(ctx context.Context) {
	c, began := s.clock, time.Now()
	ask, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	// An agent may still carry out a correction whose request has failed, as by a timeout. settled
	// means that no such correction is still to take effect.
	settled, err := s.agent.Settled(ask)
	var lag, within time.Duration
	if err == nil && settled && c.trustsHost() {
		if err = s.follow(ask, began); err == nil {
			return
		}
	}
	// ErrUnattended means that no program waits in the guest, so the agent itself measures the lag.
	if err == nil || errors.Is(err, agent.ErrUnattended) {
		lag, within, err = s.agent.Lag(ask)
	}
	if err != nil {
		s.failed(err)
		return
	}
	c.mu.Lock()
	c.problem, c.answered = "", time.Now()
	// owed is the lag that pauses explain, and that is not corrected yet. split takes the offset
	// out of the measured lag, and returns the rest, which is to be corrected.
	if c.isResumed {
		c.offset.owed, c.isResumed = max(lag, 0), false
	}
	lag = c.offset.split(lag, c.Loss.Total())
	c.Loss.Set(0)
	now := time.Since(start)
	step, ahead := c.keeper.Measured(now, lag, within, s.took)
	switch {
	// The previous correction has not taken effect yet, and both together would be too much.
	case step > 0 && !settled:
		c.keeper.Failed(now)
		step = 0
	case step > 0:
		c.keeper.Set(now, ahead)
	}
	c.mu.Unlock()
	if step == 0 {
		return
	}
	advanced, err := s.set(ctx, step)
	if err != nil {
		s.failed(err)
		return
	}
	s.took = time.Since(began)
	c.mu.Lock()
	c.keeper.Done()
	c.offset.owed = 0
	c.sets++
	c.mu.Unlock()
	if advanced {
		s.hasten(ctx, began)
	}
}

// follow has the program that waits in the guest set the clock to the host's time plus a lead. The
// lead makes up for what the guest will lose until the next correction. Without such a program,
// follow returns agent.ErrUnattended.
func (s *setter) follow(ctx context.Context, began time.Time) error {
	c := s.clock
	c.mu.Lock()
	lead := c.keeper.Lead(time.Since(start))
	c.mu.Unlock()
	lag, within, step, err := s.agent.Follow(ctx, lead)
	if err != nil {
		return err
	}
	s.last = began
	c.mu.Lock()
	defer c.mu.Unlock()
	c.problem, c.answered = "", time.Now()
	c.offset.takeFollowed(lag, step, c.Loss.Total())
	c.Loss.Set(0)
	c.keeper.Followed(time.Since(start), lag, within, step, time.Since(began))
	if step > 0 {
		c.sets++
	}
	return nil
}

// hasten makes the next corrections faster, by a waiting program in the guest or by a higher
// priority of the agent. Without that the clock is corrected too, but in a busy guest later.
func (s *setter) hasten(ctx context.Context, began time.Time) {
	ctx, cancel := context.WithTimeout(ctx, setLimit)
	defer cancel()
	frequent := began.Sub(s.last) < often
	s.last = began
	if frequent && s.agent.Attend(ctx) {
		return
	}
	if time.Since(s.preceded) >= precedence {
		s.preceded = time.Now()
		_ = s.agent.Precede(ctx)
	}
}

// set advances the clock by step. A guest without GNU date refuses that, and its agent then counts
// as rough. Such an agent sets the clock to the host's time instead, but only if step is at least
// Rough. That time has passed when the agent gets to it, so a clock with a small lag could go back.
func (s *setter) set(ctx context.Context, step time.Duration) (advanced bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, setLimit)
	defer cancel()
	err = s.agent.Advance(ctx, step)
	refused := (*agent.Error)(nil)
	rough := errors.As(err, &refused)
	if rough {
		if frozen, _ := s.agent.Frozen(ctx); frozen {
			return false, err // a frozen agent refuses everything, but only for now
		}
	}
	s.clock.mu.Lock()
	s.clock.keeper.Rough = rough
	s.clock.mu.Unlock()
	if !rough || step < Rough || !s.clock.trustsHost() {
		return !rough, err
	}
	return false, s.agent.SetTime(ctx)
}

// failed notes why the clock cannot be read or set. Earlier measurements are no longer valid.
func (s *setter) failed(err error) {
	c := s.clock
	c.mu.Lock()
	defer c.mu.Unlock()
	c.keeper.Forget()
	c.keeper.prompt = false // no checkpoint waits for this agent
	if c.isPaused {
		return
	}
	c.keeper.Failed(time.Since(start))
	c.problem = err.Error()
	if s.agent.IsAbsent() || s.agent.IsOptional() && errors.Is(err, agent.ErrSilent) {
		c.problem = "" // the VM need not have an agent
	}
}

// Status returns the state of the clock for the API. It is nil if the VM is paused, or if this host
// has not tried to measure the clock.
func (c *Guest) Status() *api.GuestClock {
	c.mu.Lock()
	defer c.mu.Unlock()
	lag, known := c.keeper.Lag()
	if c.isPaused || !known && c.problem == "" {
		return nil
	}
	st := &api.GuestClock{Set: c.sets, Problem: c.problem, Answered: c.answered.Round(0)}
	if known {
		st.LagMS = new(tally.MS(lag + c.offset.size))
	}
	return st
}
