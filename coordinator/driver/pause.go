package driver

import (
	"sync"
	"sync/atomic"
	"time"
)

// This file tracks the pauses of the VM: for the parts that wait until it runs again, and to hide
// colod's own short pauses from the pair machine.

// longestPause is longer than the pause of a checkpoint. A VM that is paused for longer was paused
// on purpose, or hangs.
const longestPause = time.Second

// pause tracks whether the VM is paused, so that others can wait until it resumes. The console does
// so, because QEMU drops keys during a pause.
type pause struct {
	mu    sync.Mutex
	since time.Time
	over  chan struct{} // closed at the end of the pause; nil while the VM runs
}

func (p *pause) begin(at time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.over == nil {
		p.since, p.over = at, make(chan struct{})
	}
}

func (p *pause) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.over != nil {
		close(p.over)
		p.over = nil
	}
}

// now reports whether the VM is paused, or is about to be.
func (p *pause) now() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.over != nil
}

// aside tracks a short pause in which colod itself works on QEMU. The pair machine does not get the
// STOP and RESUME of such a pause. It would take the STOP for an operator's pause, and the RESUME
// for the end of a pause that an operator wants.
type aside struct{ stage atomic.Int32 }

const (
	asideNone int32 = iota
	asideBegins
	asideStopped
)

// begin is called before colod pauses the VM. stopped and resumed are called at QEMU's STOP and
// RESUME, and report whether the event belongs to this pause.
func (a *aside) begin()        { a.stage.Store(asideBegins) }
func (a *aside) stopped() bool { return a.stage.CompareAndSwap(asideBegins, asideStopped) }
func (a *aside) resumed() bool { return a.stage.Swap(asideNone) == asideStopped }

// await returns when the VM runs, or has been paused for longer than limit.
func (p *pause) await(limit time.Duration) {
	p.mu.Lock()
	over, left := p.over, limit-time.Since(p.since)
	p.mu.Unlock()
	if over == nil || left <= 0 {
		return
	}
	timeout := time.NewTimer(left)
	defer timeout.Stop()
	select {
	case <-over:
	case <-timeout.C:
	}
}
