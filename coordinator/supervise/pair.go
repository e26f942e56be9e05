package supervise

import (
	"context"
	"errors"
	"sync"
	"time"
)

// PairOptions are what the supervision of a pair asks, and whom it tells.
type PairOptions struct {
	Pair       string
	Loop, Data func()                      // go once through the pair's loop and its data path, which may hang
	Looks      func(context.Context) error // at the guest that clients reach
	Network    func() error                // looks at the guest's paths
	Outputs    func() []CardOutputs
	Deaf       func(reason string) // the secondary's guest says nothing any more
}

// CardOutputs are what the guests of a pair say on one network card.
type CardOutputs struct {
	Card string // "" for the only one
	Outputs
}

// Pair watches one pair.
type Pair struct {
	PairOptions
	Guest GuestWatch

	by         *Supervisor // nil: nobody watches
	loop, data question
	judges     []DeafJudge // by network card
	start      time.Time   // of their time
	ends       []func()
}

// OfPair prepares to watch a pair; without a supervisor nobody does.
func (s *Supervisor) OfPair(o PairOptions) *Pair { return &Pair{PairOptions: o, by: s} }

// Begin has the pair watched until Close.
func (p *Pair) Begin() {
	if p.by == nil {
		return
	}
	check := func(part string, every, limit time.Duration, failAfter int, fn func(context.Context) error) func() {
		return p.by.Check(PairPart(p.Pair, part), every, limit, failAfter, fn)
	}
	p.ends = []func(){
		check(PartLoop, time.Second, 3*time.Second, 2, p.checkLoop),
		check(PartProxy, time.Second, 3*time.Second, 2, p.checkDataPath),
		check("guest", 10*time.Second, 5*time.Second, 3, p.Looks),
		check("network", 30*time.Second, 10*time.Second, 2, func(context.Context) error { return p.Network() }),
		p.by.Add(Part{
			Name: PairPart(p.Pair, "output"), Every: 500 * time.Millisecond, Limit: 5 * time.Second, Check: p.checkOutputs,
			onFailure: func(err error) {
				if silent := new(silenceError); errors.As(err, &silent) {
					p.Deaf(silent.reason)
					return
				}
				p.Deaf(err.Error())
			},
			Again: 5 * time.Second,
		}),
	}
}

// Close ends the watching.
func (p *Pair) Close() {
	for _, end := range p.ends {
		end()
	}
}

func (p *Pair) checkLoop(ctx context.Context) error {
	if !p.loop.awaitReturn(ctx, p.Loop) {
		return errors.New("the pair's loop does not answer")
	}
	return nil
}

func (p *Pair) checkDataPath(ctx context.Context) error {
	if !p.data.awaitReturn(ctx, p.Data) {
		return errors.New("the data path's thread does not answer")
	}
	return nil
}

// question goes to something that may hang. While one has no answer no other is asked, so that none pile up.
type question struct {
	mu   sync.Mutex
	open chan struct{} // closed with the answer; nil: none is open
}

// awaitReturn reports whether fn, or the call of an earlier fn that is still open, returns before ctx ends.
func (q *question) awaitReturn(ctx context.Context, fn func()) bool {
	q.mu.Lock()
	answer := q.open
	if answer == nil {
		answer = make(chan struct{})
		q.open = answer
		go func() {
			fn()
			q.mu.Lock()
			defer q.mu.Unlock()
			q.open = nil
			close(answer)
		}()
	}
	q.mu.Unlock()
	select {
	case <-answer:
		return true
	case <-ctx.Done():
		return false
	}
}

// silenceError is a secondary whose guest has stopped sending. The log gets the whole text. The
// pair's state machine gets only the reason, because it names that guest itself.
type silenceError struct{ reason string }

func (e *silenceError) Error() string { return "the secondary's guest: " + e.reason }

// checkOutputs looks at what the two guests of a pair say on each network card.
func (p *Pair) checkOutputs(context.Context) error {
	cards := p.Outputs()
	if p.start.IsZero() {
		p.start, p.judges = time.Now(), make([]DeafJudge, len(cards))
	}
	var doubt error
	for i, c := range cards {
		on := ""
		if c.Card != "" {
			on = "on network card " + c.Card + " "
		}
		reason, deaf := p.judges[i].Look(time.Since(p.start), c.Outputs)
		switch {
		case deaf:
			return Certain(&silenceError{on + reason})
		case reason != "":
			doubt = &silenceError{on + reason}
		}
	}
	return doubt
}
