package supervise

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"colod/internal/certs"
	"colod/internal/util/coarse"
)

// State is the health of a part.
type State string

// The states.
const (
	New     State = "new"     // no check has finished yet
	OK      State = "ok"      // the last check succeeded
	Suspect State = "suspect" // checks have failed, but not enough of them
	Failed  State = "failed"  // it does not work
)

// Part describes something to supervise.
//
// A part is anything whose health a periodic check can tell, such as the witness, a certificate or
// a VM's QEMU. The status lists each part with its State.
type Part struct {
	Name string // unique within the Supervisor

	// Check must return nil within Limit if the part works. A call that hangs counts as a failed
	// check at each interval, and Check is not called again meanwhile.
	Check func(ctx context.Context) error
	// Every is the pause between two checks.
	Every time.Duration
	// Retry, if set, replaces Every after a check that has failed.
	Retry time.Duration
	// Limit is the timeout of one check.
	Limit time.Duration
	// FailAfter is how many checks in a row must fail before the part is Failed. One [Certain]
	// error is always enough. With 0, only such an error counts.
	FailAfter int

	// Tell, if set, reports the failure to the VM's pair machine, which decides what to do.
	Tell func(reason string)
	// Again is the interval at which Tell is repeated while the part is Failed. An obstacle to the
	// remedy, such as an unreachable peer, may have gone by then.
	Again time.Duration

	onFailure func(error) // replaces Tell, for a part that needs the error's type
}

// Certain marks a check's error as beyond doubt, so that the part fails at once.
func Certain(err error) error { return certain{err} }

type certain struct{ error }

func (c certain) Unwrap() error { return c.error }

// part is a Part with its state, which Supervisor.mu guards.
type part struct {
	Part
	wake     chan struct{} // ends the pause between two checks
	state    State         // the current state
	since    time.Time     // when it entered that state
	reason   string        // the last error's text; "" in the states New and OK
	expiring bool          // the last error was a certs.ExpiryError
	bad      int           // failed checks in a row
	doubted  bool          // Recheck has got an error since the last check began
	failed   time.Time     // when it last entered the state Failed; zero if never
	due      time.Time     // when the failure must be reported next
	logged   bool          // the report of the current failure is logged
	actions  uint64        // how often a failure was reported
}

// memory is how long a failure is remembered. A new failure within this time is reported only after
// Part.Again.
const memory = 10 * time.Minute

// Add starts to supervise a part. The returned function ends that, without waiting for a running
// check.
func (s *Supervisor) Add(p Part) (end func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil || s.parts[p.Name] != nil {
		s.log.Error().Str("part", p.Name).Msg("a part is not supervised: there is one of this name, or colod ends")
		return func() {}
	}
	ctx, cancel := context.WithCancel(s.ctx)
	if p.Tell != nil {
		p.onFailure = func(err error) { p.Tell(err.Error()) }
	}
	w := &part{Part: p, state: New, since: time.Now(), wake: make(chan struct{}, 1)}
	s.parts[p.Name] = w
	s.work.Go(func() { s.watchPart(ctx, w) })
	return func() {
		cancel()
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.parts[p.Name] == w {
			delete(s.parts, p.Name)
		}
	}
}

// Check is Add for a part without Tell.
func (s *Supervisor) Check(name string, every, limit time.Duration, failAfter int, fn func(context.Context) error) (end func()) {
	return s.Add(Part{Name: name, Every: every, Limit: limit, FailAfter: failAfter, Check: fn})
}

// Recheck has a part checked now. err, if not nil, is an error that a use of the part has met. The
// part is then Failed until a check succeeds that begins after this call.
func (s *Supervisor) Recheck(name string, err error) {
	s.mu.Lock()
	p := s.parts[name]
	if p != nil && err != nil {
		p.doubted = true
	}
	s.mu.Unlock()
	if p == nil {
		return
	}
	if err != nil {
		s.handleResult(p, Certain(err))
	}
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// watchPart checks p periodically until ctx ends.
func (s *Supervisor) watchPart(ctx context.Context, p *part) {
	wake := p.wake
	for wait := time.Duration(0); ; {
		select {
		case <-ctx.Done():
			return
		case <-wake:
		case <-time.After(wait):
		}
		s.mu.Lock()
		p.doubted = false
		s.mu.Unlock()
		checkCtx, cancel := context.WithTimeout(s.ctx, p.Limit)
		result := make(chan error, 1)
		s.work.Go(func() {
			defer cancel()
			result <- p.Check(checkCtx)
		})
		overdueAfter := p.Limit + p.Limit/10 // a check that obeys its context returns by then
		for waiting := true; waiting; overdueAfter = p.Every {
			select {
			case <-ctx.Done():
				return
			case err := <-result:
				s.handleResult(p, err)
				if waiting, wait, wake = false, coarse.Shorten(p.Every), p.wake; err != nil {
					wait, wake = cmp.Or(p.Retry, p.Every), nil // its own failure must not wake it
				}
			case <-time.After(overdueAfter):
				s.handleResult(p, fmt.Errorf("its check has not returned for %s", p.Limit))
			}
		}
	}
}

// handleResult records the result of a check, and reports a failure if that is due.
func (s *Supervisor) handleResult(p *part, err error) {
	s.mu.Lock()
	due := s.parts[p.Name] == p && s.updatePart(p, time.Now(), err)
	s.mu.Unlock()
	if due {
		p.onFailure(err)
	}
}

// updatePart updates the state of p with the result of a check. It returns true if the caller must
// call onFailure. s.mu must be held.
func (s *Supervisor) updatePart(p *part, now time.Time, err error) bool {
	if err == nil && p.doubted {
		return false // this check began before the error that Recheck has reported
	}
	p.expiring = errors.As(err, new(certs.ExpiryError))
	if err == nil {
		p.bad = 0
		s.setState(p, now, OK, "")
		return false
	}
	p.bad++
	switch {
	case p.state == Failed:
		p.reason = err.Error()
	case p.FailAfter > 0 && p.bad >= p.FailAfter || errors.As(err, new(certain)):
		p.due = now
		// A part that fails again and again is not reported at once each time.
		if !p.failed.IsZero() && now.Sub(p.failed) <= memory {
			p.due = now.Add(p.Again)
		}
		p.failed = now
		s.setState(p, now, Failed, err.Error())
	default:
		s.setState(p, now, Suspect, err.Error())
	}
	if p.state != Failed || p.onFailure == nil || now.Before(p.due) {
		return false
	}
	p.due = now.Add(p.Again)
	p.actions++
	s.actions[classifyPart(p.Name)]++
	if !p.logged { // log it once; the pair machine logs the effects of later reports
		p.logged = true
		s.log.Info().Str("part", p.Name).Str("action", reportAction).Msg("supervision acts: " + p.reason)
	}
	return true
}

// reportAction is how the status and the log name the report of a failure.
const reportAction = "tell the pair"

// setState changes the state of p and logs the change. Suspect is logged only at debug level,
// because it is often over before anyone reads it.
func (s *Supervisor) setState(p *part, now time.Time, to State, reason string) {
	from := p.state
	p.reason = reason
	if from == to {
		return
	}
	p.state, p.since, p.logged = to, now, false
	if from == New && to == OK {
		return // the normal start needs no log line
	}
	ev := s.log.Debug()
	switch Failed {
	case to:
		s.failures[classifyPart(p.Name)]++
		ev = s.log.Warn()
	case from:
		ev = s.log.Info()
	}
	msg := "supervised part is " + string(to)
	if reason != "" {
		msg += ": " + reason
	}
	ev.Str("part", p.Name).Msg(msg)
}
