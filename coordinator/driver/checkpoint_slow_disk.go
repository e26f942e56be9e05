package driver

import (
	"sync"
	"sync/atomic"
	"time"

	"colod/coordinator/driver/supervise"
	"colod/coordinator/pair"
)

// QEMU flushes the disks of both hosts when it pauses the VM. So a checkpoint makes all clients
// wait for a slow disk, even clients whose requests need no disk. This file postpones checkpoints
// that are not urgent while a disk is slow. checkpoint_early.go lists the related files.
//
// Terms and names from other files:
//   - The primary sends each disk request to the secondary's host too. The Backlog has the age of
//     the oldest request that this host still waits for (Oldest), and the number of answers.
//   - The data path holds the VM's output, and compares it with the secondary's. pair.Moment tells
//     the pair machine that a periodic checkpoint may begin.
//   - The loop is the one goroutine that runs the pair machine, which makes all decisions for the
//     VM (loop.go).

const (
	// mostExcused is how long the primary's disk may complete nothing and still count as only slow.
	// The checkpoint that follows shows whether it hangs, if checkStall could not tell.
	mostExcused = 10 * time.Second
	// mostPostponed is how long a checkpoint that is due waits for disks that are never idle.
	mostPostponed = time.Minute
	// diskPoll is the time between two checks of the disks. Disks that complete a request in each
	// of quickPolls successive intervals do not count as slow.
	diskPoll, quickPolls = 40 * time.Millisecond, 5
)

// diskStall is a time in which the primary's own disk has completed no write.
type diskStall struct {
	mu          sync.Mutex
	since, seen time.Time // the first and the last check that found QEMU waiting
	// answers counts the answers of the other host. That host gets each request after the disk here
	// has completed it, so a new answer shows that the disk here makes progress.
	answers uint64

	excused atomic.Uint64 // the count of answers at the last call of excuseSilence
}

// isOverdue notes a check that has found QEMU waiting for this host's disk. It reports whether the
// disk has completed nothing for longer than mostExcused.
func (s *diskStall) isOverdue(now time.Time, answers uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	const mostGap = 3 * time.Second // the data path asks once a second while the wait lasts
	if answers != s.answers || now.Sub(s.seen) > mostGap {
		s.since, s.answers = now, answers
	}
	s.seen = now
	return now.Sub(s.since) > mostExcused
}

// isWaitingForDisk reports whether the primary has a disk request open on either host. It may be
// called on any goroutine.
func (d *Driver) isWaitingForDisk() bool {
	h, s := d.qemu.Load(), d.Sessions.shared.Load()
	if h == nil || s == nil || !s.disks.Replicates() {
		return false
	}
	backlog := s.disks.Backlog()
	// A request waits for the other host's disk, or a write waits for the activity log. That log is
	// the list of written disk regions, which this host keeps in state_dir.
	if backlog.Oldest != 0 || d.disks.IsLoggingWrite() { // these waits have limits of their own
		return true
	}
	process, _ := supervise.ReadProcess(h.PID())
	// A thread of QEMU that waits in the kernel is taken to wait for this host's disk. That counts
	// until the disk is overdue, or without a limit while no takeover is possible.
	return process.Blocked && (!d.stall.isOverdue(time.Now(), backlog.Answers) || d.isTakeoverUseless(s))
}

// excuseSilence reports whether a slow disk explains that only the secondary has sent some output.
// The VM may be between two requests, so a few answers since the last call explain it too.
//
// The secondary's flushes cost nothing, so it can respond while the primary still waits for its
// disks. The data path asks here before it treats such output as a divergence, because a checkpoint
// would pause the whole VM for the same disk.
func (d *Driver) excuseSilence() bool {
	const few = 10
	var answers uint64
	if s := d.Sessions.shared.Load(); s != nil {
		answers = s.disks.Backlog().Answers
	}
	before := d.stall.excused.Swap(answers)
	isProgressSlow := answers > before && answers <= before+few
	return isProgressSlow || d.isWaitingForDisk()
}

// checkStall returns why a primary whose QEMU is blocked in the kernel should leave the VM to the
// other host, or "". It may be called on any goroutine.
func (d *Driver) checkStall(blocked time.Duration) string {
	s := d.Sessions.shared.Load()
	if s == nil || !d.speaking.Load() {
		return ""
	}
	return d.disks.CheckStall(s.disks, blocked)
}

// isTakeoverUseless reports whether the witness is not ready, or the other host's disks stall too.
// It is then of no use to detect a disk that hangs.
func (d *Driver) isTakeoverUseless(s *protection) bool {
	witness := d.supervisor.Sample().Witness
	return witness != nil && !witness.Ready || s.disks.IsStallShared()
}

// findMoment posts pair.Moment when a checkpoint that is due would delay the fewest clients. It
// first waits until the disks are idle or quick, normally for at most mostPostponed. Then the data
// path finds a moment at which no client waits. It is called on the loop.
func (d *Driver) findMoment() {
	askDataPath := func() { d.data.Moment(func() { d.post(pair.Moment{}) }) }
	s := d.Sessions.present
	if s == nil || !d.isWaitingForDisk() {
		askDataPath()
		return
	}
	previous, due := d.stats.Began(), time.Now()
	d.watchers.Go(func() {
		// quick counts the successive polls in which the other host has answered a disk request,
		// and idle those that have found no request open.
		answers, quick, idle := s.disks.Backlog().Answers, 0, 0
		for polls := 1; quick < quickPolls && (time.Since(due) < mostPostponed || d.isTakeoverUseless(s)); polls++ {
			// The moment is no longer needed if the session or the driver has ended, or if another
			// checkpoint has begun.
			if time.Sleep(diskPoll); s.Ctx.Err() != nil || d.ctx.Err() != nil || !d.stats.Began().Equal(previous) {
				return
			}
			if idle++; d.isWaitingForDisk() {
				idle = 0
			} else if idle == 2 { // one check may fall between a write and its flush
				break
			}
			before := answers
			if answers, quick = s.disks.Backlog().Answers, quick+1; answers == before {
				quick = 0
			}
			// Tell the pair machine regularly that the moment is still to come.
			if quick < quickPolls && polls%quickPolls == 0 {
				d.post(pair.Moment{IsDiskSlow: true})
			}
		}
		d.loop.box.post(askDataPath)
	})
}
