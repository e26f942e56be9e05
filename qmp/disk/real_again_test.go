package disk

import (
	"fmt"
	"testing"
	"time"

	"colod/internal/test/must"
)

// TestRealLogAfterTakeover has the daemon's order of steps on a former secondary, under writes: the
// log begins before the memory is copied.
func TestRealLogAfterTakeover(t *testing.T) {
	a, b, x := filledPair(t, Raw)
	for round := range 4 {
		b.write(0, 2, "1M", "64k")
		a.end()
		x.takeOver()
		x.committed()
		a, b = b, a
		x = prepare(t, a, b)
		x.copyDisks()
		log := x.logActivity()
		a.write(0, 3, fmt.Sprint(2+round, "M"), "4k")
		x.copyVM()
		x.checkpoint()
		must.OK(t, log.BeginRound(testContext(t, time.Minute), a.qemu.Monitor(), 2))
	}
}
