package runahead

// This file chooses between two kinds of checkpoints. When the primary runs ahead, it resumes
// before the secondary has loaded the state (runahead.go). The other kind is the level checkpoint.

// A VM's clock stops while it is paused. So after running ahead, the secondary's clock is behind
// for the whole epoch, and each file time differs. In a level checkpoint both copies resume
// together, so their clocks stay level, but the pause is longer.

const (
	// Level clocks must let this many more responses of the two copies agree between two
	// divergences: as a factor, and as a number.
	levelFactor, levelAnswers = 1.5, 0.5
	// The other kind of checkpoint is tried after firstTrial checkpoints, and then ever more
	// rarely.
	firstTrial, lastTrial = 2, 16
	// weight is the weight of the newest epoch in a mean.
	weight = 0.125
	// Another load has begun after mostEmpty epochs in a row without an equal response, or after
	// mostShort with less than shortShare of the higher mean. A third of NFS's epochs are that
	// short.
	mostEmpty, mostShort, shortShare = 4, 8, 0.25
)

// Chooser finds out whether level clocks save checkpoints. It is pure, and its zero value is ready.
type Chooser struct {
	ahead, level float64 // mean number of responses that agreed in an epoch after each kind of checkpoint
	isLevel      bool    // level checkpoints are the better kind
	since, gap   int     // checkpoints since the last trial, and between two trials
	empty, short int     // empty and short epochs in a row
}

// Observe takes an epoch that a divergence has ended. agreed is the number of responses that were
// equal in it.
func (c *Chooser) Observe(wasLevel bool, agreed uint64) {
	mean := &c.ahead
	if wasLevel {
		mean = &c.level
	}
	most := 8 * (max(c.ahead, c.level) + 1) // one long epoch says little of the next ones
	*mean += (min(float64(agreed), most) - *mean) * weight
	c.forgetOtherLoad(float64(agreed))
	if isLevel := c.level > levelFactor*c.ahead+levelAnswers; isLevel != c.isLevel {
		c.isLevel, c.since, c.gap = isLevel, 0, firstTrial
	} else if wasLevel && !isLevel && float64(agreed) > levelFactor*c.ahead+levelAnswers {
		c.since, c.gap = lastTrial, firstTrial // a trial that has won is repeated at once, and soon again if that one loses
	}
}

// forgetOtherLoad starts both means again when the epochs have become much shorter. Only the mean
// of the kind that runs would fall. The other mean would look better, and both kinds would take
// turns.
func (c *Chooser) forgetOtherLoad(agreed float64) {
	if c.empty++; agreed > 0 {
		c.empty = 0
	}
	if c.short++; agreed >= shortShare*max(c.ahead, c.level) {
		c.short = 0
	}
	if c.empty == mostEmpty || c.short == mostShort {
		c.ahead, c.level = agreed, agreed
	}
}

// Choose reports whether the checkpoint that begins now is a level one.
func (c *Chooser) Choose() bool {
	if c.since++; c.since <= max(c.gap, firstTrial) {
		return c.isLevel
	}
	c.since, c.gap = 0, min(2*max(c.gap, firstTrial), lastTrial)
	return !c.isLevel
}
