package proxy

import "time"

// This file measures how long the primary and the secondary wait for each other. The twin of a
// frame is the same output from the secondary, and a frame is agreed once its twin has arrived.
// coordinator/driver/supervise/lag judges the resulting counters in Stats.

// fairWait is how long the secondary may take for the twin of a frame. It covers the round trip to
// a distant host. A wait of twice as long counts in full, because package lag treats all uncounted
// time as time in which the VM works.
const fairWait = 50 * time.Millisecond

// measurePace counts, for an agreed frame with data, which copy was the slower one.
//
// A wait counts only from the last twin that has come. So the waits of many frames are counted
// once, and a secondary that lags but keeps answering is not late. The time of a checkpoint is
// judged separately.
func (r *primary) measurePace(p *Proxy, held int64) {
	waited := time.Duration(min(held, p.nowMono-max(r.agreedAt, r.resumed)))
	p.stats.SecondaryLate += max(min(2*(waited-fairWait), waited), 0)
	// A short wait shows neither: a SYN waits for a round trip, although its twin is there.
	if r.agreedAt = p.nowMono; held == 0 {
		p.stats.SecondaryFirst++
	} else if time.Duration(held) > fairWait {
		p.stats.PrimaryFirst++
	}
}

// ExcuseSilence sets the function that is asked when only the secondary has sent some output. If it
// reports that the primary waits for a disk, that is no divergence: the secondary's flushes cost
// nothing, and a checkpoint would pause the whole VM for the same disk. It is called on the proxy's
// thread, about once a second at most.
func (p *Proxy) ExcuseSilence(isWaitingForDisk func() bool) {
	p.postCall(func() { p.isWaitingForDisk = isWaitingForDisk })
}
