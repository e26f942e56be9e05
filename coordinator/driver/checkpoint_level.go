package driver

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"colod/coordinator/pair"
	"colod/internal/checkpoint/runahead"
	"colod/proxy"
)

// release is that of one checkpoint's output. In a level checkpoint it begins before the primary resumes.
type release struct {
	n          uint64
	isStopped  bool      // the machine knows that the primary is paused for it
	receivedAt time.Time // in a level checkpoint, when the secondary had the state
	hasBegun   bool

	mu     sync.Mutex // the data path answers on its own thread
	isDone bool
	err    string
	told   func(err string)
}

// clocks decides for a session whether both copies resume with the same clock.
type clocks struct {
	runahead.Chooser
	isLevel, wasLevel bool          // the newest checkpoint, and the one before it
	agreed            uint64        // equal frames with data, until the end of the last checkpoint
	endedAt, cost     time.Duration // of that checkpoint, and of a usual one
}

// A level checkpoint pauses the guest for all of its time. So it must be a short one: after an epoch
// of at most levelEpoch, and within levelPause or half of checkpoint.max_pause.
const levelEpoch, levelPause = time.Second, 50 * time.Millisecond

// planRelease begins the release of a checkpoint, on the loop. For a level one it returns the argument of Lead.Level.
func (d *Driver) planRelease(s *protection, a pair.Hold, mayBeLevel bool) (level func(at time.Time)) {
	r, c := &release{n: a.N}, &s.clocks
	s.release, s.gathering.wait = r, nil
	isShort := d.loop.now()-c.endedAt <= levelEpoch && c.cost <= cmp.Or(d.Config().Checkpoint.MaxPause.D()/2, levelPause)
	mayBeLevel = mayBeLevel && isShort && s.findLead() != nil && !slices.ContainsFunc(a.Reasons, func(r string) bool { return !proxy.IsDifference(r) })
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

// noteStopped is called on the loop.
func (d *Driver) noteStopped(n uint64) {
	if s := d.Sessions.present; s != nil && s.release != nil && s.release.n == n {
		s.release.isStopped = true
		d.releaseLevel(s, s.release)
	}
}

// releaseLevel waits for both of its events, which come from different goroutines.
func (d *Driver) releaseLevel(s *protection, r *release) {
	if r.isStopped && !r.receivedAt.IsZero() {
		d.beginRelease(s, r, r.receivedAt)
	}
}

// releaseOutput lets out what the guest has sent before a time, unless that has begun. told gets the
// outcome in either case. It is called on the loop, when the secondary has received checkpoint n.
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
	s.during(d.workers.path, func(done func(error)) { d.data.Cover(r.n, at, done) }, func(err string) {
		r.update(func() { r.isDone, r.err = true, err })
	})
}

// update tells the outcome once both it and its receiver are there.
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

// observeEpoch takes the epoch that a checkpoint has just ended, on the loop.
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
