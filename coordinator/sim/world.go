package sim

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime/debug"
	"strings"
)

// This file has the world of the simulation, which holds the simulated time, the queue of tasks and
// all hosts and clients. A story is one run of that world, and follows entirely from its seed.
// Runner.play resets the world, and tell (story.go) starts the hosts and causes the faults. run
// executes the tasks in the order of their times. A check that finds a violation calls fail.

// Durations, ns.
const (
	us  = int64(1e3)
	ms  = int64(1e6)
	sec = int64(1e9)
)

// maxHosts has room for three hosts, and for a second machine with the name of one of them.
const maxHosts = 4

// Options choose what is simulated beside the seed.
type Options struct {
	// Mutation is a deliberate fault that the checks have to find.
	Mutation Mutation
	// Busy lets clients ask all the time.
	Busy bool
	// Clocks sets a host's wall clock each time right after its QEMU resumes from a checkpoint.
	Clocks bool
	// Deaf lets the primary's QEMU drop the frames that it has not delivered to the guest when it
	// pauses for a checkpoint.
	Deaf bool
	// Power lets all hosts lose power. They come back in any order, some with a new disk.
	Power bool
	// Cables unplugs the hosts' cables to the clients now and then.
	Cables bool
	// Crashes lets the guest operating system crash now and then, in one copy or in both.
	Crashes bool
	// SetBack restores hosts and the witness from backups, replaces hosts, and switches replaced
	// ones on.
	SetBack bool
	// BadDisks lets the QEMU of a takeover die of disk errors, and most starts fail.
	BadDisks bool
	// Trace keeps a log of the story. Verbose adds the frames to that log.
	Trace, Verbose bool
	// Skip leaves out the faults whose bit is set (the first fault is bit 0): for finding those
	// that matter.
	Skip uint64
}

// Result is the outcome of one story.
type Result struct {
	Seed    uint64
	Failed  string // what was violated, "" if nothing
	Kind    string // of the violation
	Virtual int64  // simulated time that the story took, ns
	Trace   []string
	Stats   Stats
}

// Stats count over one story, or many.
type Stats struct {
	// Steps are the events that pair machines got, and Events the tasks that the world ran. Torn is
	// how often connections were lost because colod ended without having saved its table of the
	// connections that it rewrites after a takeover. PAWS are the segments that clients dropped for
	// an old timestamp.
	Steps, Events, Frames, Answers, Flows, Divergences, Checkpoints, Takeovers, Torn, PAWS, Faults uint64
	// Early are the checkpoints in which the primary was paused before the secondary.
	Early uint64
	// Ahead are the checkpoints in which the primary resumed before the secondary had loaded the
	// state (see ahead.go).
	Ahead uint64
	// Writes are the guests' disk writes. Gated are those that were made while the primary held its
	// writes back from the secondary (disk.gated).
	Writes, Gated uint64
	// AwaitedLoads is how often FreeQEMU had to wait for a load, and FailedLoads how often a load
	// failed.
	AwaitedLoads, FailedLoads uint64
	// Lost is how often the VM booted from its disks, not counting the first start.
	Lost uint64
	// Released is how often the VM was released from colod, and Adopted how often it was taken
	// back.
	Released, Adopted uint64
	// Decided is how often an operator had to choose the disk from which the VM starts.
	Decided uint64
	// Yielded is how often a host got the VM back from a winner that could not run it.
	Yielded uint64
	// Continued is how often an operator continued a VM that was handed over to a host which was
	// then lost.
	Continued uint64
	// Rebooted is how often an operator had to reboot a VM whose crash colod had not noticed.
	Rebooted uint64
	// Parted is how often an operator had to choose between histories, and Kept how often a host
	// kept its disk because of a doubt. Namesakes is how often a second machine of one name was
	// switched on.
	Parted, Kept, Namesakes uint64
	// How often two primaries ran for a while, in the two cases that the checks allow (twice.go).
	// TwiceByCopy: a machine made from a host's backup ran beside that host, and nothing told them
	// apart. TwiceByWitness: the witness was restored, and the hosts could not reach each other.
	TwiceByCopy, TwiceByWitness uint64
	// Thrown are the segments that QEMU dropped (see Options.Deaf), and Missed those of them that a
	// client had to send again.
	Thrown, Missed uint64
}

// Add adds b.
func (s *Stats) Add(b *Stats) {
	to, from := reflect.ValueOf(s).Elem(), reflect.ValueOf(b).Elem()
	for i := range to.NumField() {
		to.Field(i).SetUint(to.Field(i).Uint() + from.Field(i).Uint())
	}
}

// world is all that there is in one story.
type world struct {
	opt    Options
	seed   uint64
	rng    *rand.Rand
	pcg    *rand.PCG
	now    int64 // simulated time, ns
	q      queue
	mem    arena
	plan   plan
	hosts  []*host
	arb    witnessModel
	cut    [maxHosts][maxHosts]bool // what i sends does not reach j
	conns  [maxHosts][maxHosts]*ctl // connections, i < j
	faults bool                     // operations may fail by themselves

	clients     []*client
	flows       map[uint16]*flow // all connections, by the client's port
	port        uint16           // the client's port of the newest connection
	grams       []uint8          // how often each datagram was asked
	lanAt       *host            // where the switch saw the VM last
	incarnation int              // of the guest that is served
	answer      uint64           // number of the newest answer that clients have; see image

	past past // see Options.SetBack

	trace           []string
	stats           Stats
	mendedAt        int64 // when the last fault ends
	clockSet        bool  // a wall clock was set
	forced          bool  // an operator forced a takeover without the ownership record
	overruled       bool  // somebody has forced something, so histories may have parted
	crashedAt       int64 // when the guest crashed last
	pausedOnPurpose bool  // an operator paused the VM
	rest            int64 // how long colod may take to quit; 0: no limit
	alone           *host // the host that last released output without comparison
	both            int64 // since when two hosts release output, by two witnesses; 0: they do not
}

// failure ends a story.
type failure struct{ kind, text string }

// fail ends the story with a violation. It panics, and Runner.play recovers.
func (w *world) fail(kind, format string, a ...any) {
	f := failure{kind, fmt.Sprintf(format, a...)}
	w.logf("VIOLATED (%s): %s", kind, f.text)
	panic(f)
}

func (w *world) logf(format string, a ...any) {
	if w.opt.Trace {
		w.trace = append(w.trace, fmt.Sprintf("%11.6f ", float64(w.now)/1e9)+fmt.Sprintf(format, a...))
	}
}

// after does fn d ns from now.
func (w *world) after(d int64, fn func()) { w.q.push(w.now+d, fn) }

// rnd is a number below n.
func (w *world) rnd(n int) int { return int(w.rng.Uint32N(uint32(n))) }

// between is a duration from lo to hi.
func (w *world) between(lo, hi int64) int64 { return lo + w.rng.Int64N(hi-lo+1) }

// chance is true once in n while faults are on.
func (w *world) chance(n int) bool { return w.faults && w.rnd(n) == 0 }

// byName returns the host a, b or c, or nil. It never returns a namesake, the second machine with a
// host's name.
func (w *world) byName(name string) *host {
	if len(name) != 1 || int(name[0]-'a') >= min(len(w.hosts), maxHosts-1) {
		return nil
	}
	return w.hosts[name[0]-'a']
}

// run lets time pass until end, or until stop says so. It reports whether stop did. stop may be
// nil.
func (w *world) run(end int64, stop func() bool) bool {
	for len(w.q.t) > 0 && w.q.t[0].at <= end {
		t := w.q.pop()
		w.now = t.at
		w.stats.Events++
		t.fn()
		if stop != nil && stop() {
			return true
		}
	}
	w.now = max(w.now, end)
	return false
}

// Runner runs stories one after the other, and uses its memory again.
type Runner struct{ w world }

// NewRunner makes a Runner.
func NewRunner() *Runner {
	r := &Runner{}
	r.w.pcg = rand.NewPCG(0, 0)
	r.w.rng = rand.New(r.w.pcg)
	return r
}

// Run runs the story of a seed.
func (r *Runner) Run(seed uint64, opt Options) Result { return r.play(seed, opt, (*world).tell) }

// play lets story happen in the world of a seed.
func (r *Runner) play(seed uint64, opt Options, story func(*world)) (res Result) {
	w := &r.w
	tasks, slabs := w.q.t, w.mem.slabs
	clear(tasks[:cap(tasks)])
	*w = world{opt: opt, seed: seed, rng: w.rng, pcg: w.pcg, flows: make(map[uint16]*flow), port: 40000, grams: make([]uint8, 1)}
	w.q.t, w.mem.slabs = tasks[:0], slabs
	w.pcg.Seed(seed, 0x9e3779b97f4a7c15)
	defer func() {
		bad := recover()
		f, ok := bad.(failure)
		if bad != nil && !ok {
			f = failure{"panic", fmt.Sprint(bad)}
			w.logf("%s\n%s", f.text, debug.Stack())
		}
		res = Result{Seed: seed, Failed: f.text, Kind: f.kind, Virtual: w.now, Trace: w.trace, Stats: w.stats}
	}()
	w.plan = makePlan(w.rng, opt.Busy)
	story(w)
	return res
}

// Story is the trace as text, its last lines if there are more than limit.
func (r *Result) Story(limit int) string {
	t := r.Trace
	if len(t) > limit {
		t = t[len(t)-limit:]
	}
	return strings.Join(t, "\n")
}
