package driver

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/guest"
	"colod/coordinator/internal/qemucheck"
	"colod/coordinator/pair"
	"colod/coordinator/platform"
	"colod/internal/sys/procstat"
	"colod/qmp"
	"colod/qmp/agent"
)

// vmHandle is the VM that the driver has, with the goroutine that watches it.
type vmHandle struct {
	platform.VM
	id   uint64 // the machine's number for it
	quit chan struct{}
	done chan struct{}

	ran     atomic.Int64               // time of the newest RESUME that the machine was told of, ns since 1970
	ended   sync.Once                  // what its end leaves is noted
	unwatch func()                     // ends the supervision
	agent   *agent.Client              // of the guest; nil for one without
	stopped time.Time                  // of the newest STOP that no RESUME followed; for the watcher only
	colo    atomic.Bool                // the guest is being copied by colod, or was
	leaving bool                       // somebody else's migration is under way; for the watcher only
	machine string                     // its type; "" if QEMU did not say
	sized   atomic.Pointer[guest.Size] // how large the guest is
	// processor is what the VM's guest has for one; empty if QEMU did not say.
	processor qmp.Processor
	paused    pause                    // now
	aside     aside                    // of colod's own
	resetter  qemucheck.DeviceResetter // of a secondary
	run       *platform.Running        // it, for those who do not know the driver

	hasLeftCOLO atomic.Bool // QEMU has sent COLO_EXIT
	hasCrashed  atomic.Bool // the next colod may find a note of a crash

	confined, confinedWhy string // see api.VMStatus
}

// foreign reports whether a MIGRATION event is of a migration that somebody
// else has begun. The first event of each is setup; that of colod's own comes
// while the guest is being copied, and what follows from its end may come later.
func (h *vmHandle) foreign(status string) bool {
	if status == "setup" && !h.colo.Load() {
		h.leaving = true
	}
	was := h.leaving
	switch status {
	case "completed", "failed", "cancelled":
		h.leaving = false
	}
	return was
}

// running is the VM as others know it; nil if there is none.
func (h *vmHandle) running() *platform.Running {
	if h == nil {
		return nil
	}
	return h.run
}

// version is that of the VM's QEMU; zero if there is no VM.
func (h *vmHandle) version() qmp.Version {
	if h == nil {
		return qmp.Version{}
	}
	return h.Version()
}

// Gone is closed when the VM is no longer this node's.
func (h *vmHandle) Gone() <-chan struct{} { return h.done }

// AwaitRun returns when no checkpoint pauses the guest.
func (h *vmHandle) AwaitRun() { h.paused.await(longestPause) }

// size is how large the guest of the VM is.
func (h *vmHandle) size() guest.Size { return *h.sized.Load() }

// sizeOr is the size of the guest of the VM, else that which it gets when it is started here.
func (h *vmHandle) sizeOr(next *guest.Sizes) guest.Size {
	if h == nil {
		return next.Next()
	}
	return h.size()
}

// resized notices processors that somebody has given to the running guest, or taken away, as with virsh setvcpus. QEMU reports that only if the
// guest's system does. A copy needs the same. At the next start the configuration counts.
func (h *vmHandle) resized(ctx context.Context) bool {
	memory, cpus, err := h.Size(ctx)
	now := guest.Size{Memory: memory, SMP: cpus}
	if err != nil || now == h.size() {
		return false
	}
	h.sized.Store(&now)
	return true
}

// letGo ends the watching and the connections; the VM runs on.
func (h *vmHandle) letGo() {
	h.unwatch()
	close(h.quit)
	<-h.done
	if h.agent != nil {
		h.agent.Close()
	}
	_ = h.Close() // connections only
}

// watch passes the VM's events on, until the driver lets go of the VM; on reports whether one was a SHUTDOWN. It has no delay of its own: the
// death of the primary's VM is the start of a takeover.
func (h *vmHandle) watch(events <-chan qmp.Event, on func(qmp.Event) bool, died func()) {
	ended := false
	for {
		select {
		case e, ok := <-events:
			if !ok {
				events = nil
				continue
			}
			ended = on(e) || ended
		case <-h.Died():
			if !ended {
				h.lastWords(events, on)
			}
			died()
			<-h.quit
			return
		case <-h.quit:
			return
		}
	}
}

// afterLastWrite calls left once the process is gone: a VM that has died may write its images until then.
func (h *vmHandle) afterLastWrite(left func()) {
	select {
	case <-h.Exited():
		h.ended.Do(left)
	case <-h.quit:
	}
}

// lastWordsTimeout bounds the wait for the end of the monitor's connection of
// a VM that ends by itself. On a loaded host the kernel takes seconds to free
// a guest's memory, and closes the process's connections only after that.
const lastWordsTimeout = 5 * time.Second

// lastWords looks for a SHUTDOWN that QEMU sent before it ended: a planned
// end must never look like a death. A process that a signal killed cannot
// have ended on purpose, and the kernel tells that at once.
func (h *vmHandle) lastWords(events <-chan qmp.Event, on func(qmp.Event) bool) {
	limit := time.NewTimer(lastWordsTimeout)
	defer limit.Stop()
	stat, err := procstat.Process(h.PID())
	killed := err == nil && stat.Killed()
	for events != nil {
		if killed {
			select {
			case e, ok := <-events:
				if !ok || on(e) {
					return
				}
				continue
			default:
				return
			}
		}
		select {
		case e, ok := <-events: // closed at the end of the monitor's connection
			if !ok || on(e) {
				return
			}
		case <-limit.C:
			return
		case <-h.quit:
			return
		}
	}
}

// check asks the VM for its state.
func (h *vmHandle) check(a pair.CheckVM) pair.VMChecked {
	switch {
	case h == nil:
		return pair.VMChecked{Op: a.Op, Err: "there is none"}
	case a.Now && h.Unanswered() > 0:
		return pair.VMChecked{Op: a.Op, Err: "the monitor has not answered an earlier command yet"}
	}
	ctx, cancel := context.WithTimeout(context.Background(), platform.CheckTimeout)
	defer cancel()
	st, err := h.QueryStatus(ctx)
	return pair.VMChecked{Op: a.Op, State: st.Status, Err: pair.Why(err)}
}

// tell carries out one command on the VM. The result is "" or why it did not work.
func (h *vmHandle) tell(ctx context.Context, what string, fn func(platform.VM, context.Context) error) string {
	if h == nil {
		return what + ": there is no QEMU"
	}
	ctx, cancel := context.WithTimeout(ctx, triggerTimeout)
	defer cancel()
	if err := fn(h, ctx); err != nil {
		return fmt.Sprintf("%s: %v", what, err)
	}
	return ""
}

// forgetCOLO lets a VM that goes on alone be migrated by others as any VM is.
func (h *vmHandle) forgetCOLO(log zerolog.Logger) {
	if h == nil || h.colo.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), platform.CheckTimeout)
	defer cancel()
	if err := h.ForgetColo(ctx); err != nil {
		log.Debug().Err(err).Msg("QEMU's next migration starts COLO, also if another program requests it")
	}
}

// told waits until the machine was told of the RESUME of that time.
func (h *vmHandle) told(ctx context.Context, resumed time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, toldTimeout)
	defer cancel()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for h.ran.Load() != resumed.UnixNano() {
		select {
		case <-tick.C:
		case <-h.done:
			return errors.New("QEMU is no longer monitored")
		case <-ctx.Done():
			return fmt.Errorf("QEMU's RESUME of %s was not seen: %w", resumed.Format(time.RFC3339Nano), ctx.Err())
		}
	}
	return nil
}

// readSize asks a VM for its guest's size, which is taken to be want if it does not say.
func readSize(ctx context.Context, vm platform.Machine, want guest.Size, log zerolog.Logger) guest.Size {
	memory, cpus, err := vm.Size(ctx)
	if err != nil {
		log.Warn().Err(err).Msg("QEMU does not report the VM's memory size and number of processors")
		return want
	}
	return guest.Size{Memory: memory, SMP: cpus}
}

// machineType asks a VM for its machine's type with its version.
func machineType(ctx context.Context, vm platform.Machine, log zerolog.Logger) string {
	kind, err := vm.MachineType(ctx)
	if err != nil {
		log.Warn().Err(err).Msg("QEMU does not report the VM's machine type, so only a host with the same QEMU can protect it")
	}
	return kind
}

// readProcessor asks a VM for its processor, which the copy of its guest gets as well.
func readProcessor(ctx context.Context, vm platform.Machine, log zerolog.Logger) qmp.Processor {
	p, err := vm.Processor(ctx)
	if err != nil {
		log.Warn().Err(err).Msg("QEMU does not report the VM's processor model, so a secondary gets the configured one")
	}
	return p
}
