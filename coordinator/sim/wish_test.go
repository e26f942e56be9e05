package sim

import (
	"strings"
	"testing"

	"colod/coordinator/pair"
	"colod/coordinator/pair/identity"
)

// TestInterruptedChoice: the chosen host fails while the VM is shut down for its disks. A restarted
// colod completes the choice. Without that host, the VM runs again where it ran. The chosen disks
// stay.
func TestInterruptedChoice(t *testing.T) {
	eachKind(t, []string{"asked, colod", "asked, host", "ended, colod", "ended, host"}, func(w *world, kind string) {
		a, b := w.guideSetBack(2)
		record := w.arb.rec
		a.crash()
		w.await("the takeover", func() bool { return b.m.State() == pair.Unprotected && !b.image.unsaved })
		w.serves(b)
		b.crash()
		w.arb.rec, w.past.doubtful = record, true
		a.boot()
		w.serves(a)
		w.carryOut(a, pair.Ask{Op: pair.OpStop}) // the record passes the generation that b knows
		w.carryOut(a, pair.Ask{Op: pair.OpStart})
		newer := b.image.has
		b.boot()
		w.run(w.now+60*sec, nil)

		w.ask(b, pair.Ask{ID: 1, Op: identity.OpChoose, Target: b.name})
		w.await("the shutdown", func() bool {
			return a.m.State() == pair.Stopped && (strings.HasPrefix(kind, "asked") || w.arb.rec.Ended)
		})
		if strings.HasSuffix(kind, "host") {
			b.crash()
			w.serves(a)
		} else {
			w.past.decided = true // a person has chosen them
			b.die()
			b.start()
			w.serves(b)
		}
		if !w.past.descends(b.image.has, newer) {
			w.fail("parted", "the disks of b are not kept: %s", w.states())
		}
	})
}
