package sim

import "testing"

// TestBrokenLink: a stall changes nothing, and after a longer break the host that can serve has the
// VM.
func TestBrokenLink(t *testing.T) {
	kinds := []string{"stall", "break", "secondary without clients", "primary without clients", "primary dies in the break"}
	eachKind(t, kinds, func(w *world, kind string) {
		w.plan.hosts, w.plan.pingPong = 2, true
		w.protect()
		primary, secondary := w.pair()
		before, winner, length := w.arb.rec, primary, 20*sec
		w.arb.isExact = true
		w.anyMoment()
		switch kind {
		case "stall":
			length = w.between(300*ms, 1900*ms)
		case "secondary without clients":
			secondary.unplug(true)
		case "primary without clients":
			primary.unplug(true)
			winner = secondary
		case "primary dies in the break":
			w.after(w.between(0, 2*sec), func() { w.strike("kill node", primary, 10*sec) })
			winner = secondary
		}
		w.part(primary, secondary, true, w.rnd(2) == 0, length)
		w.run(w.now+3*sec, nil)
		if r := w.arb.rec; r.Primary != winner.name || (r == before) != (kind == "stall") {
			w.fail("progress", "the record is %v, and was %v", r, before)
		}
		primary.unplug(false)
		secondary.unplug(false)
		w.lives(kind)
	})
}
