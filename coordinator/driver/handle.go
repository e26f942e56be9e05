package driver

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/driver/qemucheck"
	"colod/coordinator/host/machine"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/internal/sys/procstat"
	"colod/qmp"
	"colod/qmp/agent"
)

// This file has the driver's handle of one QEMU process, with the commands and queries on it.
// qemu.go launches and ends the process.
//
// STOP, RESUME, SHUTDOWN, MIGRATION and COLO_EXIT are events of QEMU's monitor (QMP). The pair
// machine (package pair) decides what follows from the events. Supervision is the periodic check
// that QEMU still answers (package supervise).

// qemuHandle is the QEMU that the driver has, together with the state of the goroutine that watches
// it (the watcher).
type qemuHandle struct {
	platform.QEMU
	id uint64 // the pair machine's number for this QEMU
	// quit is closed to end the watcher, which then closes done.
	quit chan struct{}
	done chan struct{}

	// ran is the time of the newest RESUME that the watcher has handled, in ns since 1970.
	ran     atomic.Int64
	ended   sync.Once       // notes once that QEMU has left its images
	unwatch func()          // ends the supervision
	agent   *agent.Client   // nil if the VM has no guest agent
	cds     machine.OpenCDs // the CD images that this QEMU reads
	// stopped is the time of the newest STOP that no RESUME has followed. For the watcher only.
	stopped time.Time
	colo    atomic.Bool // colod is copying the VM, or has copied it
	// leaving is set while a migration that another program began is under way. For the watcher
	// only.
	leaving bool
	machine string                       // QEMU's machine type; "" if QEMU did not report it
	sized   atomic.Pointer[machine.Size] // the VM's memory and number of processors
	// processor is the VM's virtual processor. It is empty if QEMU did not report it.
	processor qmp.Processor
	paused    pause                    // the present pause, if there is one
	aside     aside                    // a pause for colod's own work
	resetter  qemucheck.DeviceResetter // resets the devices of a secondary
	run       *platform.Running        // this QEMU, for packages that do not know the driver

	hasLeftCOLO atomic.Bool // QEMU has sent COLO_EXIT
	hasCrashed  atomic.Bool // the next run of colod may find a note of a crash

	confined, confinedWhy string // see api.VMStatus
}

// isForeignMigration takes the status of a MIGRATION event, and reports whether another program
// began that migration. The first event of each migration is "setup", so that event decides. For
// colod's own migration it arrives while h.colo is set, but the later events may arrive after
// h.colo was cleared.
func (h *qemuHandle) isForeignMigration(status string) bool {
	if status == "setup" && !h.colo.Load() {
		h.leaving = true
	}
	isForeign := h.leaving
	switch status {
	case "completed", "failed", "cancelled":
		h.leaving = false
	}
	return isForeign
}

// running returns this QEMU as other packages know it, or nil if h is nil.
func (h *qemuHandle) running() *platform.Running {
	if h == nil {
		return nil
	}
	return h.run
}

// version returns QEMU's version, or zero if h is nil.
func (h *qemuHandle) version() qmp.Version {
	if h == nil {
		return qmp.Version{}
	}
	return h.Version()
}

// Gone returns a channel that is closed when the driver no longer has this QEMU.
func (h *qemuHandle) Gone() <-chan struct{} { return h.done }

// AwaitRun returns when no checkpoint pauses the VM.
func (h *qemuHandle) AwaitRun() { h.paused.await(longestPause) }

// size returns the VM's memory and number of processors.
func (h *qemuHandle) size() machine.Size { return *h.sized.Load() }

// sizeOr returns the VM's size. If h is nil, it returns the size that the VM gets at its next start
// on this host.
func (h *qemuHandle) sizeOr(next *machine.Sizes) machine.Size {
	if h == nil {
		return next.Next()
	}
	return h.size()
}

// resized asks QEMU for the VM's size, stores it, and reports whether it has changed. Somebody may
// have added or removed processors, as with virsh setvcpus. QEMU sends an event for that only if
// the guest reports the change. A secondary needs the same size. At the next start, the
// configuration counts again.
func (h *qemuHandle) resized(ctx context.Context) bool {
	memory, cpus, err := h.Size(ctx)
	now := machine.Size{Memory: memory, SMP: cpus}
	if err != nil || now == h.size() {
		return false
	}
	h.sized.Store(&now)
	return true
}

// letGo ends the watcher and closes the connections. QEMU keeps running.
func (h *qemuHandle) letGo() {
	h.unwatch()
	close(h.quit)
	<-h.done
	if h.agent != nil {
		h.agent.Close()
	}
	_ = h.Close() // connections only
}

// watch passes QEMU's events to on, until the driver lets go of QEMU. on reports whether the event
// was a SHUTDOWN. died is called when QEMU has died. watch adds no delay of its own, because the
// death of the primary's QEMU starts a takeover.
func (h *qemuHandle) watch(events <-chan qmp.Event, on func(qmp.Event) bool, died func()) {
	sawShutdown := false
	for {
		select {
		case e, ok := <-events:
			if !ok {
				events = nil
				continue
			}
			sawShutdown = on(e) || sawShutdown
		case <-h.Died():
			if !sawShutdown {
				h.awaitShutdownEvent(events, on)
			}
			died()
			<-h.quit
			return
		case <-h.quit:
			return
		}
	}
}

// afterLastWrite calls left once the process is gone. A QEMU that has died may still write its
// images until then.
func (h *qemuHandle) afterLastWrite(left func()) {
	select {
	case <-h.Exited():
		h.ended.Do(left)
	case <-h.quit:
	}
}

// shutdownEventTimeout limits the wait until the monitor connection of a QEMU that ends by itself
// is closed. On a loaded host the kernel takes seconds to free a VM's memory, and closes the
// process's connections only after that.
const shutdownEventTimeout = 5 * time.Second

// awaitShutdownEvent looks for a SHUTDOWN that QEMU sent before it ended, because a planned end
// must never look like a failure. If a signal has killed the process, the end was not planned, and
// the kernel shows that at once. Then only the events that have already arrived are read.
func (h *qemuHandle) awaitShutdownEvent(events <-chan qmp.Event, on func(qmp.Event) bool) {
	limit := time.NewTimer(shutdownEventTimeout)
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

// check asks QEMU for its run state. h may be nil.
func (h *qemuHandle) check(a pair.CheckQEMU) pair.QEMUChecked {
	switch {
	case h == nil:
		return pair.QEMUChecked{Op: a.Op, Err: "there is none"}
	// With a.Now, the check must not wait for other commands.
	case a.Now && h.Unanswered() > 0:
		return pair.QEMUChecked{Op: a.Op, Err: "the monitor has not answered an earlier command yet"}
	}
	ctx, cancel := context.WithTimeout(context.Background(), platform.CheckTimeout)
	defer cancel()
	st, err := h.QueryStatus(ctx)
	return pair.QEMUChecked{Op: a.Op, State: st.Status, Err: pair.Why(err)}
}

// runCommand runs one command on QEMU. It returns why the command has failed, or "". h may be nil.
func (h *qemuHandle) runCommand(ctx context.Context, what string, fn func(platform.QEMU, context.Context) error) string {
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

// forgetCOLO switches COLO off in the QEMU of an unprotected VM, so that other programs can migrate
// the VM like any other.
func (h *qemuHandle) forgetCOLO(log zerolog.Logger) {
	if h == nil || h.colo.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), platform.CheckTimeout)
	defer cancel()
	if err := h.ForgetColo(ctx); err != nil {
		log.Debug().Err(err).Msg("QEMU's next migration starts COLO, also if another program requests it")
	}
}

// awaitResumePosted waits until the watcher has posted QEMU's RESUME event of the time resumed.
func (h *qemuHandle) awaitResumePosted(ctx context.Context, resumed time.Time) error {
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

// readSize asks QEMU for the VM's size. It returns want if QEMU does not report the size.
func readSize(ctx context.Context, qemu platform.Machine, want machine.Size, log zerolog.Logger) machine.Size {
	memory, cpus, err := qemu.Size(ctx)
	if err != nil {
		log.Warn().Err(err).Msg("QEMU does not report the VM's memory size and number of processors")
		return want
	}
	return machine.Size{Memory: memory, SMP: cpus}
}

// machineType asks QEMU for its machine type, including the type's version.
func machineType(ctx context.Context, qemu platform.Machine, log zerolog.Logger) string {
	kind, err := qemu.MachineType(ctx)
	if err != nil {
		log.Warn().Err(err).Msg("QEMU does not report the VM's machine type, so only a host with the same QEMU can protect it")
	}
	return kind
}

// readProcessor asks QEMU for the VM's processor, which the secondary must get as well.
func readProcessor(ctx context.Context, qemu platform.Machine, log zerolog.Logger) qmp.Processor {
	p, err := qemu.Processor(ctx)
	if err != nil {
		log.Warn().Err(err).Msg("QEMU does not report the VM's processor model, so a secondary gets the configured one")
	}
	return p
}
