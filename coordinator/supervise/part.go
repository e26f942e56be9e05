package supervise

import (
	"context"
	"errors"
	"fmt"
	"time"

	"colod/internal/certs"
)

// State is how a part is.
type State string

// The states.
const (
	New     State = "new"     // nothing is known yet
	OK      State = "ok"      // the last check was good
	Suspect State = "suspect" // checks were bad, but not enough of them
	Failed  State = "failed"  // it does not work
)

// Part is something that is supervised.
type Part struct {
	Name string // unique

	// Check is called again and again, with pauses of Every, and has to return without an error within Limit.
	// One that hangs counts as bad again and again, and is not called a second time meanwhile.
	Check        func(ctx context.Context) error
	Every, Limit time.Duration
	FailAfter    int // bad results in a row; a [Certain] error is enough, and with 0 nothing else is

	// Tell leaves the rest to the pair's state machine. It is told when the part has failed, and every Again while it is,
	// since what stood against a remedy, such as an absent peer, may end. May be nil.
	Tell  func(reason string)
	Again time.Duration

	onFailure func(error) // in place of Tell, for a part that needs the type of the error
}

// Certain makes an error of a check one that leaves no doubt: the part has failed with the first.
func Certain(err error) error { return certain{err} }

type certain struct{ error }

func (c certain) Unwrap() error { return c.error }

// part is a Part with what is known of it.
type part struct {
	Part
	state    State
	since    time.Time
	reason   string
	expiring bool      // the last error was a certs.ExpiryError
	bad      int       // results in a row
	failed   time.Time // the last time that it did
	due      time.Time // for Tell
	told     bool      // of this failure
	actions  uint64
}

// memory is how long a failure is remembered: who is told of another one within it is told after a pause.
const memory = 10 * time.Minute

// Add begins to watch a part; the returned function ends it, and does not wait for a check that is under way.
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
	w := &part{Part: p, state: New, since: time.Now()}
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

// Check begins to watch a part by a function alone.
func (s *Supervisor) Check(name string, every, limit time.Duration, failAfter int, fn func(context.Context) error) (end func()) {
	return s.Add(Part{Name: name, Every: every, Limit: limit, FailAfter: failAfter, Check: fn})
}

// watchPart checks the part again and again.
func (s *Supervisor) watchPart(ctx context.Context, p *part) {
	for wait := time.Duration(0); ; wait = p.Every {
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}
		limit, cancel := context.WithTimeout(s.ctx, p.Limit)
		result := make(chan error, 1)
		s.work.Go(func() {
			defer cancel()
			result <- p.Check(limit)
		})
		late := p.Limit + p.Limit/10 // one that heeds its context returns by then
		for waiting := true; waiting; late = p.Every {
			select {
			case <-ctx.Done():
				return
			case err := <-result:
				s.handleResult(p, err)
				waiting = false
			case <-time.After(late):
				s.handleResult(p, fmt.Errorf("its check has not returned for %s", p.Limit))
			}
		}
	}
}

// handleResult takes the result of a check, and tells of a failure if that is due.
func (s *Supervisor) handleResult(p *part, err error) {
	s.mu.Lock()
	due := s.parts[p.Name] == p && s.updatePart(p, time.Now(), err)
	s.mu.Unlock()
	if due {
		p.onFailure(err)
	}
}

// updatePart reports whether somebody has to be told. It needs s.mu.
func (s *Supervisor) updatePart(p *part, now time.Time, err error) bool {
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
	if !p.told { // whatever follows from the others is logged by the pair
		p.told = true
		s.log.Info().Str("part", p.Name).Str("action", tellPair).Msg("supervision acts: " + p.reason)
	}
	return true
}

// tellPair is what Tell does, in status and log.
const tellPair = "tell the pair"

// setState writes a change into the log. That a part is suspect is often over before anybody reads it.
func (s *Supervisor) setState(p *part, now time.Time, to State, reason string) {
	from := p.state
	p.reason = reason
	if from == to {
		return
	}
	p.state, p.since, p.told = to, now, false
	if from == New && to == OK {
		return // nothing to tell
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
