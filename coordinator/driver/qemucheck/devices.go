package qemucheck

import (
	"context"
	"fmt"
	"sync"
	"time"

	"colod/qmp"
)

// This file keeps the virtio devices of a secondary fit for a takeover.
//
// Before 11.1, QEMU loads each checkpoint into devices that the secondary has used itself. It keeps
// the old index of a queue that the checkpoint has not set up (virtio_load in hw/virtio/virtio.c).
// When the VM's operating system then sets the queue up, QEMU reads entries that are not there, and
// flags the device as broken. No checkpoint clears that flag. Only a reset of the machine clears
// index and flag, so the secondary is reset right before it loads a checkpoint, as QEMU 11.1 always
// does.
//
// If the primary is lost during that one checkpoint, the VM boots on the secondary. So the reset is
// only made when the primary has just begun to boot, or when a device is lost anyway.

const (
	// bootStart is for how long after a reboot of the primary nothing is lost by booting once more.
	bootStart = 2 * time.Second
	// resetTimeout bounds the reset, for which the primary's checkpoint waits.
	resetTimeout = 5 * time.Second
)

// DeviceMonitor is the secondary's QEMU.
type DeviceMonitor interface {
	Version() qmp.Version
	SystemReset(context.Context) error
}

// DeviceResetter resets one secondary within a checkpoint. The zero value is ready, and safe for
// use by many goroutines.
type DeviceResetter struct {
	mu       sync.Mutex
	rebooted time.Time     // when the primary rebooted; zero once the reset is made
	broken   bool          // a device waits for the reset
	awaited  chan struct{} // is closed by the RESET event of a reset that is under way; else nil
}

// NoteReboot has the next checkpoint reset the secondary, if it comes soon.
func (r *DeviceResetter) NoteReboot() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rebooted = time.Now()
}

// RequestReset has the next checkpoint reset the secondary.
func (r *DeviceResetter) RequestReset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.broken = true
}

// ResetPending reports whether a requested reset has not been made yet.
func (r *DeviceResetter) ResetPending() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.broken || r.awaited != nil
}

// ClaimResetEvent reports whether a RESET event of QEMU was caused by BeforeLoad, and so is no
// reboot of the VM.
func (r *DeviceResetter) ClaimResetEvent() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.awaited == nil {
		return false
	}
	close(r.awaited)
	r.awaited = nil
	return true
}

// BeforeLoad makes the reset if one is due. It is called in each checkpoint, after the secondary
// has stopped and before the state reaches it.
func (r *DeviceResetter) BeforeLoad(ctx context.Context, qemu DeviceMonitor) error {
	done := r.beginReset(qemu)
	if done == nil {
		return nil
	}
	// The end of the session does not abort the reset. Otherwise the reset could happen later,
	// after a takeover, and hit the only copy.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), resetTimeout)
	defer cancel()
	err := qemu.SystemReset(ctx)
	if err == nil {
		// QEMU answers first, and resets later in its main loop.
		select {
		case <-done:
			return nil
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	r.ClaimResetEvent() // a late event counts as a reboot
	return fmt.Errorf("reset the secondary's devices for a checkpoint: %w", err)
}

// beginReset returns a channel that the RESET event closes, or nil if no reset is due.
func (r *DeviceResetter) beginReset(qemu DeviceMonitor) <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	due := r.broken || !r.rebooted.IsZero() && time.Since(r.rebooted) < bootStart
	r.broken, r.rebooted = false, time.Time{}
	if !due || !qemu.Version().Less(11, 1, 0) {
		return nil
	}
	r.awaited = make(chan struct{})
	return r.awaited
}
