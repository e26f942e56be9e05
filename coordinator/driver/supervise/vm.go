package supervise

import (
	"context"
	"errors"
	"sync"
	"time"

	"colod/coordinator/driver/supervise/lag"
)

// This file starts the periodic checks of one VM. Each check is a part, with its own entry in the
// status (part.go). They cover the driver's event loop, the data path, the operating system in the
// VM, the devices of its network cards, and the secondary's output. qemu.go adds the checks of
// QEMU.

// VMOptions holds the probes and the callback for the supervision of one VM.
type VMOptions struct {
	// VM is the name of the VM.
	VM string
	// Loop makes one round trip through the VM's event loop. It blocks if the loop hangs.
	Loop func()
	// Data does the same for the data path.
	Data func()
	// Looks checks the guest operating system of the copy that the clients reach.
	Looks func(context.Context) error
	// Network checks the devices and filters of the VM's network cards on this host.
	Network func() error
	// Outputs returns the counters of each network card, always in the same order.
	Outputs func() []CardOutputs
	// Deaf is called if the secondary has stopped sending.
	Deaf func(reason string)
	// HeldBack is called, again and again, while a slow processor, disk or QEMU of either host
	// holds the VM back.
	HeldBack func(lag.Verdict)
	// CheckStall, if set, is called about once a second with the longest time for which a thread of
	// QEMU has waited in the kernel without being woken. It returns why this host's disk counts as
	// hung, or "".
	CheckStall func(blocked time.Duration) string
}

// CardOutputs holds the counters of one network card.
type CardOutputs struct {
	Card string // the card's name; "" if the VM has only one
	Outputs
}

// VM supervises one VM.
type VM struct {
	VMOptions
	Guest GuestWatch // the state of the guest operating system

	by     *Supervisor // nil if supervision is off
	loop   question    // the running call of Loop
	data   question    // the running call of Data
	judges []DeafJudge // one for each network card
	start  time.Time   // the origin of the judges' time; zero before the first check
	ends   []func()    // the functions that end the checks
}

// OfVM prepares the supervision of a VM. If s is nil, the result checks nothing.
func (s *Supervisor) OfVM(o VMOptions) *VM { return &VM{VMOptions: o, by: s} }

// Begin starts the VM's checks, which run until Close.
func (p *VM) Begin() {
	if p.by == nil {
		return
	}
	check := func(part string, every, limit time.Duration, failAfter int, fn func(context.Context) error) func() {
		return p.by.Check(VMPart(p.VM, part), every, limit, failAfter, fn)
	}
	p.ends = []func(){
		check(PartLoop, time.Second, 3*time.Second, 2, p.checkLoop),
		check(PartProxy, time.Second, 3*time.Second, 2, p.checkDataPath),
		check("guest", 10*time.Second, 5*time.Second, 3, p.Looks),
		check("network", 30*time.Second, 10*time.Second, 2, func(context.Context) error { return p.Network() }),
		p.by.Add(Part{
			Name: VMPart(p.VM, "output"), Every: 500 * time.Millisecond, Limit: 5 * time.Second, Check: p.checkOutputs,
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

// Close ends the checks that Begin has started.
func (p *VM) Close() {
	for _, end := range p.ends {
		end()
	}
}

func (p *VM) checkLoop(ctx context.Context) error {
	if !p.loop.awaitReturn(ctx, p.Loop) {
		return errors.New("colod's event loop for this VM does not answer")
	}
	return nil
}

func (p *VM) checkDataPath(ctx context.Context) error {
	if !p.data.awaitReturn(ctx, p.Data) {
		return errors.New("the data path's thread does not answer")
	}
	return nil
}

// question runs a call that may hang. While one call has not returned, no other is started, so that
// goroutines do not pile up.
type question struct {
	mu   sync.Mutex    // guards open
	open chan struct{} // closed when the running call returns; nil if none runs
}

// awaitReturn reports whether fn returns before ctx ends. If an earlier call is still running, it
// waits for that one instead.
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

// silenceError means that the secondary has stopped sending. The log gets the whole text. The pair
// machine gets only the reason, because it names the secondary itself.
type silenceError struct{ reason string }

func (e *silenceError) Error() string { return "the secondary: " + e.reason }

// checkOutputs checks on each network card that the secondary still sends.
func (p *VM) checkOutputs(context.Context) error {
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
		reason, isSilent := p.judges[i].Look(time.Since(p.start), c.Outputs)
		switch {
		case isSilent:
			return Certain(&silenceError{on + reason})
		case reason != "":
			doubt = &silenceError{on + reason}
		}
	}
	return doubt
}
