package relay

import "time"

// This file decides, by the measured time of earlier checkpoints, whether the next checkpoint's
// pages are sent as differences or whole. Differences are the bytes in which a page has changed
// since it was last sent (package differ). A transfer is the sending of one checkpoint's state, and
// the wire is the network between the hosts. A round of digests finds pages that the secondary
// already has (rounds.go).

// manner is how the state of one checkpoint is sent.
type manner uint8

const (
	// coded sends differences.
	coded manner = iota
	// refreshing sends differences too, after checkpoints that were sent whole. The remembered
	// pages are old then, so its time says little.
	refreshing
	// givenUp sends differences from somewhere in the middle of a checkpoint that began as guarded.
	givenUp
	// whole sends the state as it is.
	whole
	// guarded sends the state as it is, for the first time after differences. It is given up when
	// it takes far longer than differences: see hopeless.
	guarded
)

// whole says whether the state is sent as it is.
func (m manner) whole() bool { return m >= whole }

// other returns coded if m sends the state as it is, and else whole.
func (m manner) other() manner {
	if m.whole() {
		return coded
	}
	return whole
}

const (
	// settling is how many transfers after the first copy say nothing, as they carry what has
	// changed during that copy. trying is the number of transfers after which trials begin.
	settling = 2
	trying   = 5
	// leastJudged is the least state, in bytes, whose time says anything: below that, the other
	// steps of a checkpoint take most of the time.
	leastJudged = 512 << 10
	// fixedBytes stand for the fixed time that each transfer takes, however small it is.
	fixedBytes = 1 << 20
	// trialShare is the part of the transfers' time that trials may cost.
	trialShare = 1. / 50
	// mostDebt bounds what trials have cost, in transfers: a wire that changes is noticed within
	// mostDebt/trialShare checkpoints.
	mostDebt = 3
	// tooSlow is how many times slower whole pages have to look in the middle of a checkpoint to be
	// given up, after graceTime.
	tooSlow   = 1.5
	graceTime = 3 * time.Millisecond
	// muchDearer is the factor of cost from which the present manner is given up at once for the
	// one that was cheaper before.
	muchDearer = 1.4
	// mostNews is how many times the known cost one transfer counts at most, because the host may
	// have been busy. The second long transfer in a row counts in full.
	mostNews = 1.5
	// slowWhole, in nanoseconds per byte, is 2 Gbit/s. Where whole pages cost more, the wire
	// decides. Differences that find nothing then take as long as whole pages, so chance picks the
	// manner, and digests would gain much.
	slowWhole = 4
	// slowMemory is for how many transfers with digests a wire counts as slow. One trial then
	// checks it.
	slowMemory = 1000
)

// cost is time per byte, the newest transfers counting most.
type cost struct {
	time, bytes, transfers float64

	long bool // the newest transfer took longer than it counts
}

func (c *cost) add(bytes uint64, took time.Duration, keep float64) {
	t := float64(took)
	if c.known() {
		most, was := mostNews*c.of(bytes), c.long
		if c.long = t > most; c.long && !was {
			t = most
		}
	}
	c.time = c.time*keep + t
	c.bytes = c.bytes*keep + float64(bytes+fixedBytes)
	c.transfers = c.transfers*keep + 1
}

func (c cost) known() bool { return c.bytes > 0 }

// each is the time per byte.
func (c cost) each() float64 { return c.time / c.bytes }

// of returns the time that a transfer of the given bytes takes.
func (c cost) of(bytes uint64) float64 { return c.each() * float64(bytes+fixedBytes) }

// choice finds out whether differences make checkpoints shorter. It compares the time that whole
// transfers take per byte, which includes everything: both hosts' work, the wire, and what the VM
// changes. It tries the other manner now and then, in two checkpoints of which the second counts,
// so rarely that this costs little time.
//
// The zero value sends differences. It has no clock.
type choice struct {
	now     manner
	home    manner  // coded or whole: what is used between trials
	costs   [2]cost // of differences, and of whole pages
	debt    float64 // time that trials have cost, and that has not been earned back yet
	slow    int     // transfers for which the wire still counts as slow
	finding bool    // the newest round of digests has found much
	young   int     // transfers so far, up to trying
}

// done takes a finished transfer, and returns how the next one is sent.
func (c *choice) done(bytes uint64, took time.Duration) manner {
	if c.now.whole() && bytes >= leastJudged {
		c.judgeWire(bytes, took)
	}
	c.now = c.next(bytes, took)
	return c.now
}

func (c *choice) next(bytes uint64, took time.Duration) manner {
	if c.young < trying {
		c.young++
	}
	if c.young <= settling {
		return coded
	}
	home, other := &c.costs[0], &c.costs[1]
	if c.home == whole {
		home, other = other, home
	}
	trial := c.now == givenUp || c.now.whole() != c.home.whole()
	if trial {
		// An eighth is added for the disturbance, even where both manners take the same time.
		c.debt += max(0, float64(took)-home.of(bytes)) + float64(took)/8
	} else {
		c.debt = max(0, c.debt-float64(took)*trialShare)
	}
	if home.known() {
		c.debt = min(c.debt, mostDebt*home.time/home.transfers)
	}
	switch {
	case bytes < leastJudged:
		return c.back()
	case c.now == refreshing, c.now == givenUp:
		return coded
	case c.now == guarded && float64(took) < muchDearer*home.of(bytes):
		return whole
	case trial:
		other.add(bytes, took, .3)
		if other.each() < home.each() {
			c.home = c.home.other()
		}
		return c.back()
	}
	home.add(bytes, took, .9)
	switch {
	case c.young < trying, c.debt > 0 && (!other.known() || home.each() < muchDearer*other.each()):
		return c.now
	case c.home == whole:
		return refreshing
	}
	return guarded
}

// judgeWire takes the time of bytes that were sent whole.
func (c *choice) judgeWire(bytes uint64, took time.Duration) {
	if c.slow = 0; float64(took) > slowWhole*float64(bytes) {
		c.slow = slowMemory
	}
}

// isWireSlow reports whether whole pages cannot be faster than digests that find much.
func (c *choice) isWireSlow() bool { return c.slow > 0 }

// keepCoded replaces done for a transfer on a slow wire whose digests have found much. No trial
// follows, because it would only lengthen a pause. Its cost counts, so that one transfer that finds
// nothing does not decide.
func (c *choice) keepCoded(bytes uint64, took time.Duration) {
	c.slow--
	if c.home == whole {
		c.costs[0] = cost{} // that cost is of transfers that found nothing
	}
	if bytes >= leastJudged {
		c.costs[0].add(bytes, took, .9)
	}
	c.now, c.home = coded, coded
}

// leaveSlowWhole begins a trial of differences at once, if whole pages are in use on a slow wire.
func (c *choice) leaveSlowWhole() {
	if c.now == whole && c.home == whole && c.costs[1].each() > slowWhole {
		c.now = refreshing
	}
}

// back returns the manner to go back to after a trial.
func (c *choice) back() manner {
	if c.home == coded && c.now.whole() {
		return refreshing
	}
	return c.home
}

// hopeless reports, in the middle of a guarded transfer, whether to switch to differences. bytes is
// how much has left this host, and since is the time since the first byte. While digests are
// finding pages, a slow wire is reason enough.
func (c *choice) hopeless(bytes uint64, since time.Duration) bool {
	most := tooSlow * c.costs[0].of(bytes)
	if c.finding {
		most = min(most, slowWhole*float64(bytes+fixedBytes))
	}
	if c.now != guarded || since < graceTime || float64(since) < most {
		return false
	}
	c.judgeWire(bytes, since)
	c.costs[1] = cost{}
	c.costs[1].add(bytes, since, 0)
	c.now = givenUp
	return true
}
