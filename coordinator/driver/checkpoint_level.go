package driver

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"colod/coordinator/pair"
	"colod/proxy"
	"colod/qmp/relay/runahead"
)

// This file releases the output that a checkpoint covers, and chooses which checkpoints are level.
// In a level checkpoint, both copies resume together, so their clocks stay equal. If the primary
// runs ahead instead, its pause is shorter, but the secondary's clock is behind for the whole
// epoch, and output that contains a time differs. checkpoint_early.go lists the related files.
//
// Terms and names from other files:
//   - An epoch is the time between two checkpoints. A checkpoint covers the output that the VM sent
//     before it, which the data path holds until the secondary has the checkpoint.
//   - A session (type protection) is the time in which one primary and one secondary belong
//     together (sessions.go).
//   - A session's Lead lets its primary run ahead: it resumes before the secondary has loaded the
//     checkpoint (checkpoint_lead.go).
//   - The loop is the one goroutine that runs the pair machine, which makes all decisions for the
//     VM (loop.go).

// release tracks the release of one checkpoint's output. In a level checkpoint, the release begins
// before the primary resumes.
type release struct {
	// n is the number of the checkpoint.
	n          uint64
	isStopped  bool      // the pair machine knows that the primary is paused for the checkpoint
	receivedAt time.Time // in a level checkpoint, when the secondary had the state
	hasBegun   bool      // the data path was asked to release the output

	// mu guards the fields below, because the data path answers on its own thread.
	mu     sync.Mutex
	isDone bool
	err    string           // why the release has failed, or ""
	told   func(err string) // gets err once; nil before releaseOutput, and after the call
}

// clocks decides for a session whether both copies resume with the same clock.
//
// The Chooser finds that out by experiment. For each kind of checkpoint, it keeps the mean number
// of equal frames between such a checkpoint and the next difference. It chooses level checkpoints
// only while their mean is clearly higher, and tries the other kind now and then.
type clocks struct {
	runahead.Chooser
	isLevel, wasLevel bool          // whether the newest checkpoint is level, and the one before it
	agreed            uint64        // equal frames with data, up to the end of the last checkpoint
	endedAt, cost     time.Duration // when that checkpoint ended, and how long a usual one takes
}

// A level checkpoint pauses the VM for its whole duration, so it must be short. It must follow an
// epoch of at most levelEpoch. A usual checkpoint must take at most half of checkpoint.max_pause,
// or levelPause if that key sets no limit.
const levelEpoch, levelPause = time.Second, 50 * time.Millisecond

// planRelease prepares the release of a new checkpoint's output, and decides whether the checkpoint
// is level. If so, it returns the argument for Lead.Level, and otherwise nil. It is called on the
// loop.
func (d *Driver) planRelease(s *protection, a pair.Hold, mayBeLevel bool) (level func(at time.Time)) {
	r, c := &release{n: a.N}, &s.clocks
	s.release, s.gathering.wait = r, nil
	isShort := d.loop.now()-c.endedAt <= levelEpoch && c.cost <= cmp.Or(d.Config().Checkpoint.MaxPause.D()/2, levelPause)
	isOtherReason := func(reason string) bool { return !proxy.IsDifference(reason) }
	// There is a choice only if differences in the output are the checkpoint's only reasons. The
	// chooser then decides (see observeEpoch).
	mayBeLevel = mayBeLevel && isShort && s.findLead() != nil && !slices.ContainsFunc(a.Reasons, isOtherReason)
	if c.wasLevel, c.isLevel = c.isLevel, mayBeLevel && c.Choose(); !c.isLevel {
		return nil
	}
	return func(at time.Time) {
		d.loop.box.post(func() {
			r.receivedAt = at
			d.releaseLevel(s, r)
		})
	}
}

// noteStopped notes that the primary is paused for checkpoint n. It is called on the loop.
func (d *Driver) noteStopped(n uint64) {
	if s := d.Sessions.present; s != nil && s.release != nil && s.release.n == n {
		s.release.isStopped = true
		d.releaseLevel(s, s.release)
	}
}

// releaseLevel begins the release of a level checkpoint once the primary is paused and the
// secondary has the state. These two events come from different goroutines, in either order.
func (d *Driver) releaseLevel(s *protection, r *release) {
	if r.isStopped && !r.receivedAt.IsZero() {
		d.beginRelease(s, r, r.receivedAt)
	}
}

// releaseOutput releases what the VM has sent before the time at, unless that release has begun
// already. In either case, told gets the outcome: "" or an error's text. It is called on the loop,
// when the secondary has received checkpoint n.
func (d *Driver) releaseOutput(s *protection, n uint64, at time.Time, told func(err string)) {
	if s == nil || s.release == nil || s.release.n != n {
		told("the session is over")
		return
	}
	r := s.release
	d.beginRelease(s, r, at)
	r.update(func() { r.told = told })
}

func (d *Driver) beginRelease(s *protection, r *release, at time.Time) {
	if r.hasBegun {
		return
	}
	r.hasBegun = true
	s.askDataPath(d.workers.path, func(done func(error)) { d.data.Cover(r.n, at, done) }, func(err string) {
		r.update(func() { r.isDone, r.err = true, err })
	})
}

// update applies change under the lock. It calls r.told once, as soon as the release is done and
// r.told is set.
func (r *release) update(change func()) {
	r.mu.Lock()
	change()
	told, err, isDue := r.told, r.err, r.isDone && r.told != nil
	if isDue {
		r.told = nil
	}
	r.mu.Unlock()
	if isDue {
		told(err)
	}
}

// observeEpoch measures the epoch that a checkpoint has just ended. If a difference has ended the
// epoch, the chooser learns how many frames were equal in it. It is called on the loop.
func (d *Driver) observeEpoch(s *protection, cost time.Duration) {
	c, agreed := &s.clocks, uint64(0)
	for _, card := range d.cards.Each() {
		_, n := card.CountAnswers()
		agreed += n
	}
	if slices.ContainsFunc(d.stats.LastRecord().Reasons, proxy.IsDifference) {
		c.Observe(c.wasLevel, agreed-min(c.agreed, agreed))
	}
	c.agreed, c.endedAt, c.cost = agreed, d.loop.now(), cost
	s.gathering.written = d.measureWork(s).Written
}
