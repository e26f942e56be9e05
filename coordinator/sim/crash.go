package sim

import (
	"time"

	"colod/coordinator/pair"
)

// This file simulates crashes of the guest, which is the operating system in a copy of the VM. A
// loose QEMU runs without colod (release.go). v.noted says that colod remembers the crash of a
// secondary across its own restart.

// crashGuest crashes the guest operating system, either in one copy of the VM, or in both at
// slightly different times.
func (w *world) crashGuest() {
	kind := []pair.CrashKind{pair.CrashPanic, pair.CrashHang}[w.rnd(2)]
	// the host whose copy alone crashes; a number beyond the hosts stands for all copies
	only := w.rnd(2 * len(w.hosts))
	w.crashedAt = w.now
	for i, n := range w.hosts {
		if v := n.qemu; v != nil && (only >= len(w.hosts) || only == i) {
			w.after(w.between(0, 300*ms), func() { v.crash(kind) })
		}
	}
}

func (v *qemu) crash(kind pair.CrashKind) {
	// without colod, nobody notices the crash
	if n := v.n; !v.running() || v.loose || !n.up || n.exited || n.asleep {
		return
	}
	v.n.w.logf("the guest of %s crashes", v.n.name)
	v.g.crashed, v.noted = true, v.peer != nil && !v.primary
	v.event(v.n.w.between(0, ms), func(id uint64, _ time.Time) pair.Event { return pair.GuestCrashed{QEMU: id, Kind: kind} })
}
