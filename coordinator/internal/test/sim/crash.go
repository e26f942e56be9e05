package sim

import (
	"time"

	"colod/coordinator/pair"
)

// crashGuest lets the operating system of both copies of the guest crash, one a little later than the other, or that of one copy.
func (w *world) crashGuest() {
	kind := []pair.CrashKind{pair.CrashPanic, pair.CrashHang}[w.rnd(2)]
	only := w.rnd(2 * len(w.nodes)) // or none
	w.crashedAt = w.now
	for i, n := range w.nodes {
		if v := n.vm; v != nil && (only >= len(w.nodes) || only == i) {
			w.after(w.between(0, 300*ms), func() { v.crash(kind) })
		}
	}
}

func (v *vm) crash(kind pair.CrashKind) {
	if n := v.n; !v.running() || v.loose || !n.up || n.exited || n.asleep { // without colod nobody hears of it
		return
	}
	v.n.w.logf("the guest of %s crashes", v.n.name)
	v.g.crashed, v.noted = true, v.peer != nil && !v.primary
	v.event(v.n.w.between(0, ms), func(id uint64, _ time.Time) pair.Event { return pair.GuestCrashed{VM: id, Kind: kind} })
}
