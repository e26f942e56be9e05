package pace

import "time"

// This file enforces Config.MaxSlowdown. The bound on pauses (bound.go) needs additional
// checkpoints, and their cost in the VM's time is its price. Each VM has an account: it saves while
// it runs, and pays for each checkpoint that the bound has caused. When the account is empty, the
// interval grows, and pauses may exceed the bound.
//
// Changed memory is "fresh" if it would have been sent without the bound too. Suppose that the
// bound turns one checkpoint into ten. A page that the VM writes once is still sent once, and is
// fresh. A page that the VM writes all the time is now sent ten times, and the repetitions are part
// of the price. The sampler (package cadence) estimates the fresh share. The "usual" interval is
// the one without a bound. The constant most (pace.go) stands for an interval without end.

const (
	defaultSlowdown = 0.1
	// saveFor is for how long a VM can save up the share that the bound may take. A burst of
	// changes spends these savings.
	saveFor = 10 * time.Second
	// mostDebt is how many times those savings a VM can owe. It repays them before it saves again.
	mostDebt = 10
	// A longer interval is planned for this part of the limit, so that debts are repaid.
	partOfLimit = 0.8
	// A pause beyond the bound is worth its price only if it is this many times shorter than
	// the pause without a bound.
	leastGain = 3
	// freshMemory is about how many changed bytes the share of fresh memory is an average of.
	// The sampler reads one page per MiB, so fewer would be chance.
	freshMemory = 32 << 20
	// A checkpoint counts as on time from this part of its interval on.
	onTime = 0.9
)

// turn is a time in which the VM ran, and the checkpoint at its end.
type turn struct {
	ran, cost time.Duration
	lost      time.Duration // the part of the cost before the VM resumed
	changed   float64       // bytes
	fresh     float64       // see Details.Fresh
	// horizon is how long the VM would run without a bound, if its pauses exceeded the bound.
	horizon time.Duration
	// full: the turn lasted as long as it would without a bound. cut: the bound ended it earlier.
	// If neither is set, something else did, such as a divergence.
	full, cut bool
}

// priceLimit limits the share of the VM's time that the bound takes, beyond the share that
// checkpoints would take without it. Fresh memory is sent once either way. The price is the rest:
// the fixed cost of each additional checkpoint, and the memory that it sends again.
type priceLimit struct {
	limit   float64       // share of the time
	balance time.Duration // what the bound may still spend
	fresh   float64       // share of the changed memory that is fresh, lately

	// the shortest interval that the VM can afford; 0: any, most: only the usual one
	least   time.Duration
	allowed float64       // bytes that the VM may change in that interval
	calm    time.Duration // for how long the VM has run since a pause exceeded the bound
}

func newPriceLimit(limit float64) priceLimit {
	p := priceLimit{limit: limit, fresh: 1}
	p.balance = p.computeSavings()
	return p
}

func (p *priceLimit) computeSavings() time.Duration { return scale(saveFor, p.limit) }

// observe books a turn, and chooses the shortest interval that the VM can afford. b has observed
// the turn already. usual is the next interval without a bound.
func (p *priceLimit) observe(t turn, b *pauseBound, usual time.Duration) {
	p.learnFresh(t)
	// The bound is on the whole cost, but the price is only its lost part, because the VM may
	// resume before the checkpoint ends. That lost time has three parts: fixed is what even an
	// empty checkpoint takes, needed is for the fresh memory, and the rest is for memory that is
	// sent again.
	lostPart := divide(t.lost, t.cost)
	fixed := scale(min(b.fixed, t.cost), lostPart)
	needed := scale(t.lost-fixed, min(p.fresh, 1))
	// Without a bound, the VM would be paused so long for each unit of time that it runs.
	perRun := divide(needed, t.ran) + divide(fixed, t.horizon)
	usualShare := perRun / (1 + perRun)
	p.charge(t, usualShare)
	if p.calm += t.ran; t.cost > b.longest {
		p.calm = 0
	}
	switch {
	case p.least == 0 && (p.balance > 0 || !t.cut):
		// The interval is not lengthened, and need not be: savings are left, or the bound did not
		// end this turn.
	case t.full || t.cut || t.cost > b.longest:
		// The turn ran to its planned end, or its pause exceeded the bound. Choose the interval
		// again.
		p.least = chooseInterval(t, needed, usualShare+partOfLimit*p.limit, scale(b.longest, lostPart))
		// Twice as much as is expected is another load, which may be one that can afford the bound.
		p.allowed = 2 * t.changed * max(divide(min(p.least, t.horizon), t.ran), 1)
		// The bound asks for no interval, or for one that is long enough already.
		if b.interval == 0 || b.interval >= min(p.least, max(min(t.horizon, usual), t.ran)) {
			p.least = 0
		}
	// Other causes end all turns early, so no turn will show that the load is over.
	case p.calm >= t.horizon:
		p.least = 0
	}
}

func (p *priceLimit) learnFresh(t turn) {
	p.fresh += (t.fresh - p.fresh*t.changed) / (t.changed + freshMemory)
	// The sampler finds some changes late, so one turn may have more than its share.
	p.fresh = min(p.fresh, 1.25)
	if t.changed <= mostSmall { // nothing is known of the next load
		p.fresh += (1 - p.fresh) * min(divide(t.ran, t.horizon), 1)
	}
}

// charge books a turn. The VM earns the share p.limit of the turn's time. It pays only if the bound
// has cut the turn short, and only for the lost time beyond usualShare, which is the share of the
// time that checkpoints would take without a bound.
func (p *priceLimit) charge(t turn, usualShare float64) {
	whole := t.ran + t.lost
	p.balance += scale(whole, p.limit)
	if t.cut {
		p.balance -= t.lost - scale(whole, usualShare)
	}
	p.balance = min(max(p.balance, -mostDebt*p.computeSavings()), p.computeSavings())
}

// chooseInterval returns the shortest interval at which checkpoints take an affordable share of the
// time, if that is worth its price. needed is what the turn's fresh memory has cost. It assumes
// that a longer turn sends no more memory again than this one. If it does, the next interval is
// longer still.
func chooseInterval(t turn, needed time.Duration, affordable float64, longest time.Duration) time.Duration {
	if affordable >= 1 {
		return 0
	}
	// After a run of length interval, the pause is again + rate*interval: fresh memory grows with
	// the run, and the rest is paid once per checkpoint. The formula below solves
	// pause/(interval+pause) = affordable. For example, with again = 20 ms, no fresh memory and an
	// affordable share of 0.1, the interval is 180 ms.
	rate, again := divide(needed, t.ran), t.lost-needed
	interval := scale(again, 1/(affordable/(1-affordable)-rate))
	pause, unbounded := again+scale(interval, rate), again+scale(t.horizon, rate)
	gainsTooLittle := pause > longest && unbounded <= leastGain*pause
	// The usual interval is chosen if the affordable one is no shorter, if the usual pause is
	// within the bound anyway, or if the additional checkpoints would gain too little.
	if interval >= t.horizon || unbounded <= longest || gainsTooLittle {
		return most
	}
	return interval
}

func scale(d time.Duration, factor float64) time.Duration {
	return time.Duration(min(float64(d)*factor, float64(most)))
}

func divide(a, b time.Duration) float64 { return float64(a) / float64(max(b, 1)) }
