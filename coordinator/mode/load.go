package mode

import "time"

// In epochs nothing is compared, so only a trial of lockstep shows that output is equal again. Trials
// get rarer while they fail. But clients that do something else mostly cause another amount of output,
// so the next trial comes at once when that changes.
const (
	// loadSlice is the time over which output is counted.
	loadSlice = 500 * time.Millisecond
	// otherLoad is the factor by which the rate has to change, and loadFrames the least change per slice.
	otherLoad  = 1.5
	loadFrames = 8
	// changeCostly is costly for such a trial: it bounds what a load costs that changes all the time.
	changeCostly = 8
)

// loadWatch notices that the rate of output has changed. The zero value knows no rate yet.
type loadWatch struct {
	since  time.Duration // of the slice
	frames int           // of data in it
	usual  float64       // frames per slice in the first one
	known  bool
	other  int // slices in a row that differed from it
}

// look ends the slice if its time is over.
func (w *loadWatch) look(now time.Duration) {
	if now-w.since < loadSlice {
		return
	}
	rate := float64(w.frames) * loadSlice.Seconds() / (now - w.since).Seconds()
	w.since, w.frames = now, 0
	low, high := min(rate, w.usual), max(rate, w.usual)
	switch {
	case !w.known:
		w.usual, w.known = rate, true
	case high >= otherLoad*low && high-low >= loadFrames:
		w.other++
	default:
		w.other = 0
	}
}

// hasChanged needs two slices, because one may hold a hiccup of the host.
func (w *loadWatch) hasChanged() bool { return w.other >= 2 }
