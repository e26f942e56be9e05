package nativespeed

import (
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"colod/bench/report"
	"colod/bench/rig"
)

// service is a server whose copies answer differently, because they serve clients in another order.
type service struct {
	name, title string
	start       func(t *rig.TB, dir string) *group
	makeClient  func(t *rig.TB, dir string, operations int) *exec.Cmd
	counted     [3]string // the table, line and figure of the report that has its differences
	operations  int       // that take about a second
}

var services = []service{
	{"redis-counter", "redis, 8 clients of one counter", startRedis, func(t *rig.TB, dir string, operations int) *exec.Cmd {
		return makeRedisClient(t, dir, "-t", "incr", "-n", strconv.Itoa(operations))
	}, [3]string{"answers", "one counter, 1 vCPU", "checkpoints per 100"}, 100_000},
	{"postgresql-rows", "PostgreSQL, 8 writers that share 4 rows", startPostgres, func(t *rig.TB, dir string, operations int) *exec.Cmd {
		return makePgbench(t, dir, "--transactions", strconv.Itoa(operations/clients))
	}, [3]string{"throughput", "postgresql", "divergences per 100 operations"}, 2000},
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
	differences := s.readDifferences(t)
	between := 100 / differences // operations
	p := newPair(t, current, 1, fixedTurns(max(time.Duration(between*float64(each)), 2*nearEnough)), turns)
	protect(g, 10*time.Second, p)
	pause := report.Median(listMilliseconds(p.pauses))
	perSecond := 1000 * between / (between*milliseconds(each) + pause)
	r.add(s.title, current, differenceCount, differences)
	r.add(s.title, current, medianPause, pause)
	r.add(s.title, current, operationRate, perSecond)
	r.add(s.title, current, throughputShare, 100*perSecond*each.Seconds())
}

// resultsDir has the report's results.
const resultsDir = "bench/results"

// readDifferences returns the checkpoints per 100 operations that the report has counted on a real pair.
func (s service) readDifferences(t *rig.TB) float64 {
	top := runCommand(t, exec.CommandContext(t.Context(), "git", "rev-parse", "--show-toplevel"))
	results, err := report.Read(filepath.Join(top, resultsDir))
	t.Must(err)
	for _, r := range results {
		if f, _ := r.Find(s.counted[1], current, s.counted[2]); r.Name == s.counted[0] && f.Median > 0 {
			return f.Median
		}
	}
	t.Fatalf("%s has no count above 0 for %q: run make bench", resultsDir, s.counted)
	return 0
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
