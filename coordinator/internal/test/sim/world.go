package sim

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime/debug"
	"strings"
)

// Durations, ns.
const (
	us  = int64(1e3)
	ms  = int64(1e6)
	sec = int64(1e9)
)

// maxNodes is three hosts, and a second machine with the name of one.
const maxNodes = 4

// Options choose what is simulated beside the seed.
type Options struct {
	// Mutation is a deliberate fault that the checks have to find.
	Mutation Mutation
	// Busy lets clients ask all the time.
	Busy bool
	// Clocks sets a node's wall clock each time right after its VM goes on after a checkpoint.
	Clocks bool
	// Deaf lets QEMU throw away what it has not given to the primary's guest when it stops it for a checkpoint.
	Deaf bool
	// Power lets all hosts lose power, which come back in any order, some with a new disk.
	Power bool
	// Cables pulls nodes' cables to the clients now and then.
	Cables bool
	// Crashes lets the guest's system crash now and then: both copies of it, or one.
	Crashes bool
	// SetBack restores hosts and the witness from backups, replaces hosts, and switches replaced ones on.
	SetBack bool
	// Releases has each run of colod be of this release, or of one without identities, by chance.
	Releases bool
	// BadDisks lets the QEMU of a takeover die of its disks, and most starts fail.
	BadDisks bool
	// Trace keeps the story; Verbose, beside it, the frames too.
	Trace, Verbose bool
	// Skip leaves out the faults whose bit is set (the first fault is bit 0): for finding those that matter.
	Skip uint64
}

// Result is the outcome of one story.
type Result struct {
	Seed    uint64
	Failed  string // what was violated, "" if nothing
	Kind    string // of the violation
	Virtual int64  // ns
	Trace   []string
	Stats   Stats
}

// Stats count over one story, or many.
type Stats struct {
	Steps, Events, Frames, Answers, Flows, Divergences, Checkpoints, Takeovers, Torn, PAWS, Faults uint64
	// Early are the checkpoints that began early.
	Early uint64
	// Ahead are those of which the primary ran ahead.
	Ahead uint64
	// Writes are the guests' disk writes, and Gated those that found the gate shut.
	Writes, Gated uint64
	// AwaitedLoads is how often FreeVM had to wait for a load, and FailedLoads how often a load failed.
	AwaitedLoads, FailedLoads uint64
	// Lost is how often the guest was started from nothing, but for the first time.
	Lost uint64
	// Released is how often a VM was let go, and Adopted how often one was taken back.
	Released, Adopted uint64
	// Decided is how often an operator had to say from which disk the guest is to be started.
	Decided uint64
	// Yielded is how often a host got the guest back from a winner that could not run it.
	Yielded uint64
	// Continued is how often an operator continued a guest that was handed over to a node which was lost.
	Continued uint64
	// Rebooted is how often an operator had to reboot a guest of whose crash colod did not know.
	Rebooted uint64
	// Parted is how often an operator had to choose between histories, and Kept how often a host kept
	// its disk because of a doubt. Namesakes is how often a second machine of one name was switched on.
	Parted, Kept, Namesakes uint64
	// How often two primaries ran for a while: beside a system backup, and after the witness was restored.
	TwiceByCopy, TwiceByWitness uint64
	// Thrown are segments that a deaf QEMU threw away; Missed are those of them that a client had to send again.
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
	now    int64
	q      queue
	mem    arena
	plan   plan
	nodes  []*node
	arb    arbiterModel
	cut    [maxNodes][maxNodes]bool // what i sends does not reach j
	conns  [maxNodes][maxNodes]*ctl // connections, i < j
	faults bool                     // operations may fail by themselves

	clients     []*client
	flows       map[uint16]*flow
	port        uint16
	grams       []uint8 // how often each datagram was asked
	lanAt       *node   // where the switch saw the guest last
	incarnation int     // of the guest that is served
	answer      uint64  // number of the newest answer that clients have; see image

	past past // see Options.SetBack

	trace           []string
	stats           Stats
	mendedAt        int64 // when the last fault mends itself
	clockSet        bool  // a wall clock was set
	forced          bool  // somebody let a node speak without the record
	overruled       bool  // somebody has forced something, so histories may have parted
	crashedAt       int64 // the guest crashed last
	pausedOnPurpose bool  // somebody stopped the guest
	rest            int64 // how long a colod that is to end may take; 0: no matter
	alone           *node // that last let output of its guest out alone
	both            int64 // since when two nodes may speak alone, by two arbiters; 0: they do not
}

// failure ends a story.
type failure struct{ kind, text string }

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

func (w *world) byName(name string) *node {
	if len(name) != 1 || int(name[0]-'a') >= min(len(w.nodes), maxNodes-1) {
		return nil
	}
	return w.nodes[name[0]-'a']
}

// run lets time pass until end, or until stop says so.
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

// Run tells the story of a seed.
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
