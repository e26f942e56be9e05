package nativespeed

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"colod/bench/report"
	"colod/bench/rig"
)

// service is a server whose copies answer differently, because they serve clients in another order.
type service struct {
	name, title string
	start       func(t *rig.TB, dir string) *group
	makeClient  func(t *rig.TB, dir string, operations int) *exec.Cmd
	operations  int // that take about a second
}

var services = []service{
	{"redis-counter", "redis, 8 clients of one counter", startRedis, func(t *rig.TB, dir string, operations int) *exec.Cmd {
		return makeRedisClient(t, dir, "-t", "incr", "-n", strconv.Itoa(operations))
	}, 100_000},
	{"postgresql-rows", "PostgreSQL, 8 writers that share 4 rows", startPostgres, func(t *rig.TB, dir string, operations int) *exec.Cmd {
		return makePgbench(t, dir, "--transactions", strconv.Itoa(operations/clients))
	}, 2000},
}

// measureThroughput finds the processor time of an operation. Then it runs the server for as many
// operations as a real pair does between two differences, and computes the pause that follows.
func (r *runner) measureThroughput(t *rig.TB, s service) {
	dir := t.TempDir()
	g := s.start(t, dir)
	operations, turns := s.operations, 30
	if r.Quick {
		operations, turns = operations/5, 3
	}
	g.serve(s.makeClient(t, dir, operations/5)) // fills the caches
	each := g.serve(s.makeClient(t, dir, operations)) / time.Duration(operations)
	t.Start(s.makeClient(t, dir, 10_000*operations))
	g.runUntil(g.ran + 100*time.Millisecond) // the clients log in
	r.add(s.title, unprotected, operationTime, float64(each)/float64(time.Microsecond))
	r.add(s.title, unprotected, operationRate, 1/each.Seconds())
	for _, o := range r.observations {
		if o.service != s.name {
			continue
		}
		between := 100 / o.differences // operations
		p := newPair(t, o.system, 1, fixedTurns(max(time.Duration(between*float64(each)), 2*nearEnough)), turns)
		protect(g, 10*time.Second, p)
		pause := report.Median(listMilliseconds(p.pauses))
		perSecond := 1000 * between / (between*milliseconds(each) + pause)
		r.add(s.title, o.system, differenceCount, o.differences)
		r.add(s.title, o.system, medianPause, pause)
		r.add(s.title, o.system, operationRate, perSecond)
		r.add(s.title, o.system, throughputShare, 100*perSecond*each.Seconds())
	}
}

// observationsFile has what was measured of the services on real pairs, and how.
const observationsFile = "bench/results/differences.tsv"

// observation is a line of that file.
type observation struct {
	service, system string
	differences     float64 // checkpoints for them, per 100 operations
}

func readObservations(t *rig.TB) (all []observation) {
	top := runCommand(t, exec.CommandContext(t.Context(), "git", "rev-parse", "--show-toplevel"))
	text, err := os.ReadFile(filepath.Join(top, observationsFile))
	t.Must(err)
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		var o observation
		if _, err := fmt.Sscan(line, &o.service, &o.system, &o.differences); err != nil || !(o.differences > 0) {
			t.Fatalf("%s: %q: want a service, a system and a number above 0", observationsFile, line)
		}
		all = append(all, o)
	}
	return all
}

// serve returns the processor time that the server uses for a client.
func (g *group) serve(client *exec.Cmd) time.Duration {
	before, done := g.readClock(), make(chan error, 1)
	go func() { done <- client.Run() }()
	for {
		select {
		case err := <-done:
			if g.check(); err != nil {
				g.t.Fatalf("%s: %v", client, err)
			}
			return g.readClock() - before
		case <-time.After(10 * time.Millisecond):
			g.readClock() // the process that serves a connection ends with it
		}
	}
}

func listMilliseconds(all []time.Duration) (ms []float64) {
	for _, d := range all {
		ms = append(ms, milliseconds(d))
	}
	return ms
}
