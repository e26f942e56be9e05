package compare

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// A model of pgbench on a simulated clock, with the real engine: eight clients run transactions of
// seven statements. The fifth locks one of four rows until the last.
const (
	dbClients, dbStatements, dbLockAt, dbRows = 8, 7, 4, 4
	// ticksPerStatement is the mean work of a statement.
	ticksPerStatement = 8
)

// database is one copy, with one processor. It is copied by assignment.
type database struct {
	work  [dbClients]int // ticks until the answer; 0: there is no request
	place [dbClients]int // the lowest of those that can run does
	done  [dbClients]int // statements
	owner [dbRows]int    // client plus 1
	queue [dbClients]int // when it began to wait for its row; 0: it does not
}

func (d *database) getRow(client int) int {
	var random rand.PCG
	random.Seed(uint64(client), uint64(d.done[client]/dbStatements))
	return int(random.Uint64() % dbRows)
}

// run works for one tick, and returns the client that is answered, or -1.
func (d *database) run(tick int) int {
	c := -1
	for i, work := range d.work {
		if work > 0 && d.queue[i] == 0 && (c < 0 || d.place[i] < d.place[c]) {
			c = i
		}
	}
	if c < 0 {
		return -1
	}
	row, step := d.getRow(c), d.done[c]%dbStatements
	if step == dbLockAt && d.owner[row] != c+1 {
		if d.owner[row] != 0 {
			d.queue[c] = tick
			return -1
		}
		d.owner[row] = c + 1
	}
	if d.work[c]--; d.work[c] > 0 {
		return -1
	}
	if step == dbStatements-1 {
		next := -1
		for i, since := range d.queue {
			if since != 0 && d.getRow(i) == row && (next < 0 || since < d.queue[next]) {
				next = i
			}
		}
		if d.owner[row] = next + 1; next >= 0 {
			d.queue[next], d.place[next] = 0, tick*dbClients
		}
	}
	d.done[c]++
	return c
}

// loseTime returns the checkpoints per 100 transactions, and the time per transaction in which the
// primary was paused or had no work. In each copy, a share of the requests overtakes all others.
func loseTime(t *testing.T, statement, hold time.Duration, prepare func(*Engine)) (checkpoints float64, lost time.Duration) {
	const transactions, overtaking = 2000, 0.4
	v := newServer(t, Config{Hold: hold, HoldMax: 200 * time.Millisecond}, dbClients)
	v.oracle.off = true
	prepare(v.e)
	random := rand.New(rand.NewPCG(1, 2))
	var copies [2]database
	var asking []int
	for c := range dbClients {
		asking = append(asking, c)
	}
	v.onOut = func(w *wire) {
		if w.p.Len() > 0 {
			asking = append(asking, int(w.p.DstPort-v.p[0].client.Port))
		}
	}
	began, worked, answers := v.now, 0, 0
	for tick := 1; answers < transactions*dbStatements; tick++ {
		for _, c := range slices.Clone(asking) {
			v.input(v.p[c].fromClient(v.p[c].iss, 0, []byte{'?'}, 0, 0))
			work := ticksPerStatement/2 + random.IntN(ticksPerStatement+1)
			worked += work
			for i := range copies {
				copies[i].work[c], copies[i].place[c] = work, tick*dbClients+c
				if random.Float64() < overtaking {
					copies[i].place[c] *= -1
				}
			}
		}
		asking, v.released = asking[:0], v.released[:0]
		if c := copies[0].run(tick); c >= 0 {
			v.answerPrimary(c)
			answers++
		}
		if c := copies[1].run(tick); c >= 0 {
			v.answerSecondary(c)
		}
		if v.pass(statement / ticksPerStatement); len(v.diverged) > 0 {
			v.heal()
			copies[1] = copies[0]
			checkpoints++
		}
	}
	return 100 * checkpoints / transactions, (time.Duration(v.now-began) - time.Duration(worked)*statement/ticksPerStatement) / transactions
}

// TestEvidenceSavesTime: with fast statements and with slow ones, the VM loses no more time than
// with the timeout alone, or with a patience that also runs while it serves others. With -v it
// prints the time that the VM loses under each rule.
func TestEvidenceSavesTime(t *testing.T) {
	for _, c := range []struct{ statement, hold time.Duration }{
		{140 * time.Microsecond, 2 * checkpointTime}, {time.Millisecond, 2 * checkpointTime}, {7 * time.Millisecond, 200 * time.Millisecond},
	} {
		checkpoints, lost := loseTime(t, c.statement, c.hold, func(*Engine) {})
		t.Logf("statements of %v: %.1f checkpoints per 100, %v lost", c.statement, checkpoints, lost)
		for name, prepare := range map[string]func(*Engine){
			"the timeout alone": func(e *Engine) { e.timerOnly = true },
			"a hasty engine":    func(e *Engine) { e.hasty = true },
		} {
			n, other := loseTime(t, c.statement, c.hold, prepare)
			t.Logf("  with %s: %.1f, %v", name, n, other)
			if lost >= other {
				t.Errorf("statements of %v: %v lost, and %v with %s", c.statement, lost, other, name)
			}
		}
	}
}
