// Package runahead lets a primary resume before its secondary has the checkpoint.
//
// QEMU keeps the primary paused until the secondary has answered that it has received the state,
// and that it has loaded it (migration/colo.c). The primary's relay gives both answers itself, so
// QEMU resumes when it has written the state into its socket. A [Lead] knows how far the secondary
// really is, for those who must still wait for it:
//
//   - Output that the checkpoint covers waits until the secondary has received it.
//   - Disk requests wait until the secondary has loaded it. The load empties the overlays, so an
//     earlier write would become part of a checkpoint whose memory knows nothing of it.
//   - The next checkpoint waits for the load too.
package runahead

import (
	"errors"
	"fmt"
	"sync"
	"time"
)

// mostBuffer is what 1 Gbit/s carries in two seconds.
const mostBuffer = 256 << 20

// SizeBuffer returns how many bytes of state may wait for the network, for a VM with the given
// bytes of memory.
func SizeBuffer(memory int64) int { return int(min(memory/2, mostBuffer)) }

// Stage is what the secondary has confirmed of a checkpoint.
type Stage uint8

// Each stage counts the answers that are still to come.
const (
	Loaded Stage = iota
	Received
	sent
)

// ErrOrder is returned for an answer of the secondary that is not the next one.
var ErrOrder = errors.New("the secondary answers a checkpoint out of order")

// Lead tracks how far a primary is ahead of its present secondary. A nil Lead never runs ahead. Its
// methods may be called concurrently, and the functions that it is given must not block.
type Lead struct {
	// Buffer is the size of QEMU's send buffer, in bytes. The kernel allocates only what is queued.
	Buffer int
	// OnSmallBuffer is called if the buffer cannot get that size.
	OnSmallBuffer func(error)
	// HoldDisks keeps all further disk requests from the other host until loaded is closed. After
	// [Lead.End] it is never closed.
	HoldDisks func(loaded <-chan struct{})

	mu        sync.Mutex
	isAllowed bool
	level     func(at time.Time)
	stage     Stage
	loaded    chan struct{}
	waiters   [sent][]func(error)
	err       error
}

// Allow sets whether the primary runs ahead in the next checkpoint. It counts for that checkpoint
// only, because nothing would wait for a checkpoint that QEMU takes by itself.
func (l *Lead) Allow(isAllowed bool) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isAllowed, l.level = isAllowed, nil
}

// Level is called after Allow, and makes the next checkpoint a level one. The primary then resumes
// together with the secondary, and only its output leaves early. received gets a time at which the
// secondary had the state, and the primary was still paused.
func (l *Lead) Level(received func(at time.Time)) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.level = received
}

// AwaitLevel is called after Begin. It reports whether the checkpoint is a level one, and then
// calls resume at its load.
func (l *Lead) AwaitLevel(resume func()) bool {
	l.mu.Lock()
	received := l.level
	l.level = nil
	l.mu.Unlock()
	if received == nil {
		return false
	}
	l.After(Received, func(err error) {
		if err == nil {
			received(time.Now())
		}
	})
	l.After(Loaded, func(err error) {
		if err == nil {
			resume()
		}
	})
	return true
}

// Begin is called when QEMU has completed its disk requests for a checkpoint. It reports whether
// the relay may answer in place of the secondary.
func (l *Lead) Begin() bool {
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isAllowed || l.stage != Loaded || l.err != nil {
		return false
	}
	l.isAllowed, l.stage, l.loaded = false, sent, make(chan struct{})
	l.HoldDisks(l.loaded)
	return true
}

// IsAhead reports whether the secondary is still to load a checkpoint that the relay has answered.
func (l *Lead) IsAhead() bool {
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.stage != Loaded && l.err == nil
}

// Confirm takes an answer of the secondary.
func (l *Lead) Confirm(stage Stage) error {
	l.mu.Lock()
	if l.err != nil || stage+1 != l.stage {
		l.mu.Unlock()
		return ErrOrder
	}
	if l.stage = stage; stage == Loaded {
		close(l.loaded)
	}
	waiters := l.waiters[stage]
	l.waiters[stage] = nil
	l.mu.Unlock()
	for _, done := range waiters {
		done(nil)
	}
	return nil
}

// End says that no further answer will come.
func (l *Lead) End(cause error) {
	if l == nil {
		return
	}
	err := fmt.Errorf("the state stream has ended: %w", cause)
	l.mu.Lock()
	waiters := append(l.waiters[Received], l.waiters[Loaded]...)
	clear(l.waiters[:])
	l.err = err
	l.mu.Unlock()
	for _, done := range waiters {
		done(err)
	}
}

// After calls done when the newest checkpoint has reached a stage, or with an error if it never
// will. The primary must have resumed from that checkpoint.
func (l *Lead) After(stage Stage, done func(error)) {
	if l == nil {
		done(nil)
		return
	}
	l.mu.Lock()
	isReached, err := l.stage <= stage, l.err
	if !isReached && err == nil {
		l.waiters[stage] = append(l.waiters[stage], done)
	}
	l.mu.Unlock()
	if isReached {
		done(nil)
	} else if err != nil {
		done(err)
	}
}
