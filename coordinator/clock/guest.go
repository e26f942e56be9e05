package clock

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/coordinator/platform"
	"colod/coordinator/tally"
	"colod/internal/fallback"
	"colod/qmp/agent"
)

// Intervals and limits of what keeps the clock.
const (
	every      = 50 * time.Millisecond
	firstSet   = 200 * time.Millisecond // what the first correction is expected to take
	askLimit   = 2 * time.Second        // an agent answers in milliseconds
	setLimit   = 5 * time.Second        // it may wait for the hardware clock's next second
	standEvery = time.Second            // between two looks whether the guest runs
	precedence = time.Minute            // between two requests for it: the agent loses it when it is started again
	often      = 10 * time.Second       // between two corrections: worth a program in the guest that waits for them
)

// start is the moment from which the keeper of a clock counts.
var start = time.Now()

// Guest is the clock of the guest that clients reach. The zero value is the clock of a guest without an agent.
type Guest struct {
	Loss Loss // since the agent last answered

	mu        sync.Mutex
	keeper    Keeper
	offset    offset
	isResumed bool // and not measured since
	sets      uint64
	problem   string
	answered  time.Time // when the agent last told the time
	stands    bool      // the guest is paused: its clock stands still, and its agent cannot answer

	pause chan<- struct{} // gets a token after one that has to be made up for
}

// OpenAgent connects to the guest's agent in a VM. Both nodes of a pair do that, so that a checkpoint finds the same port on both
// sides: QEMU tells a guest whose port has lost its client by the restoring of a checkpoint, through queues that may be gone.
func OpenAgent(port platform.AgentPort, log zerolog.Logger) *agent.Client {
	ctx, cancel := context.WithTimeout(context.Background(), platform.CheckTimeout)
	defer cancel()
	path, err := port.AgentSocket(ctx)
	if err != nil || path == "" {
		log.Debug().Err(err).Msg("no port for the guest agent was found") // the caller reports the fallback
		return nil
	}
	return agent.New(path)
}

// Lost takes a pause of the VM that has ended.
func (c *Guest) Lost(stood time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stands = false
	now := time.Since(start)
	c.keeper.Lost(now, stood)
	if c.keeper.Due(now) {
		select {
		case c.pause <- struct{}{}:
		default:
		}
	}
}

// stand notes whether the guest is paused for longer than a checkpoint.
func (c *Guest) stand(still bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if still && !c.stands {
		c.keeper.Forget()
		c.problem = ""
	}
	c.stands = still
}

// Keep sets the clock forward whenever it has lost too much, until ctx ends. present is the agent of the guest that clients reach, nil if it
// is not here; still reports whether that guest is paused for longer than a checkpoint.
func (c *Guest) Keep(ctx context.Context, present func() *agent.Client, still func() bool) {
	tick := time.NewTicker(every)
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
			continue
		}
		if time.Since(s.looked) >= standEvery {
			c.stand(still())
			s.looked = time.Now()
		}
		if c.due(time.Since(start)) {
			s.tend(ctx)
		}
	}
}

// Forget is for a guest that begins anew.
func (c *Guest) Forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.keeper, c.offset, c.problem, c.answered = Keeper{}, offset{}, "", time.Time{}
}

func (c *Guest) trustsHost() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.offset.trustsHost(time.Now())
}

// Resume is for a guest that has paused for a time that only the host's clock tells, as in a snapshot.
func (c *Guest) Resume() {
	c.Forget()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isResumed = true
}

func (c *Guest) due(now time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.stands && c.keeper.Due(now)
}

// setter looks after the clock of the guest behind one agent.
type setter struct {
	clock    *Guest
	agent    *agent.Client
	took     time.Duration // how long the last measurement and correction took
	looked   time.Time     // whether the guest runs
	preceded time.Time     // when the agent last got precedence
	last     time.Time     // when the last correction began
	failing  time.Time     // since when the clock cannot be read or set; zero if it can
}

// bootTime is how long an agent may be silent before that is a fallback.
const bootTime = 30 * time.Second

// reportProblem keeps the fallback of a clock that cannot be read or set up to date.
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

// tend measures the clock and sets it if need be.
func (s *setter) tend(ctx context.Context) {
	c, began := s.clock, time.Now()
	ask, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	settled, err := s.agent.Settled(ask)
	var lag, within time.Duration
	if err == nil && settled && c.trustsHost() {
		if err = s.follow(ask, began); err == nil {
			return
		}
	}
	if err == nil || errors.Is(err, agent.ErrUnattended) {
		lag, within, err = s.agent.Lag(ask)
	}
	if err != nil {
		c.failed(err)
		return
	}
	c.mu.Lock()
	c.problem, c.answered = "", time.Now()
	if c.isResumed {
		c.offset.owed, c.isResumed = max(lag, 0), false
	}
	lag = c.offset.split(lag, c.Loss.Total())
	c.Loss.Set(0)
	now := time.Since(start)
	step, ahead := c.keeper.Measured(now, lag, within, s.took)
	switch {
	case step > 0 && !settled: // the correction before is still to come: both would be too much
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
		c.failed(err)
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

// follow has a program in the guest set the clock, if there is one.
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

// hasten has the guest make the next corrections faster. Without that the clock is right too, but in a busy guest later.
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

// set advances the clock by step. An agent that cannot do that sets it to the host's if it is far behind.
func (s *setter) set(ctx context.Context, step time.Duration) (advanced bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, setLimit)
	defer cancel()
	err = s.agent.Advance(ctx, step)
	refused := (*agent.Error)(nil)
	rough := errors.As(err, &refused)
	if rough {
		if frozen, _ := s.agent.Frozen(ctx); frozen {
			return false, err // it refuses everything, and only for now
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

// failed notes why the clock cannot be read or set. What is known of it holds no longer.
func (c *Guest) failed(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.keeper.Forget()
	if c.stands {
		return
	}
	c.keeper.Failed(time.Since(start))
	c.problem = err.Error()
}

// Status is nil for a guest whose clock nobody looks at here.
func (c *Guest) Status() *api.GuestClock {
	c.mu.Lock()
	defer c.mu.Unlock()
	lag, known := c.keeper.Lag()
	if c.stands || !known && c.problem == "" {
		return nil
	}
	st := &api.GuestClock{Set: c.sets, Problem: c.problem, Answered: c.answered.Round(0)}
	if known {
		st.LagMS = new(tally.MS(lag + c.offset.size))
	}
	return st
}
