package compare

import "colod/internal/frame"

// This file estimates the newest TCP timestamp that the former primary has sent in a connection.
// After a takeover, the connection's timestamps are raised to it for two seconds (proxy/seqadj).
// The connection's clock must have passed the estimate by then, or the client drops its segments.
//
// RFC 7323 section 5.4 allows ticks of 1 ms, as in Linux, up to 1 s. Each connection is judged by
// its own timestamps. A router VM forwards the segments of machines with other clocks, and with NAT
// they even share its address.

// The former primary's last timestamp may be beyond the newest timestamp that is known here. Its
// clock is ahead by as long as the secondary has needed to load the checkpoint. Its last watermark
// is up to 64 ticks old, or is lost with its host. The slack covers that, in ticks.
const (
	slowSlack = 2
	fastSlack = 100
)

// Times in ns.
const (
	shortestTick = int64(1e6)  // of any clock
	fastTick     = int64(15e6) // the longest tick of a clock that gets fastSlack
	maxLead      = int64(1e9)  // the most that the primary's clock leads the secondary's
)

// clockSample is the timestamp of one of the secondary's segments.
type clockSample struct {
	ts uint32
	at int64 // when the kernel received the segment; the describer may get it much later
}

// countTicks returns how far the timestamp ts is beyond from.
func countTicks(from, ts uint32) int64 { return int64(frame.Num(ts).Diff(frame.Num(from))) }

// isFastClock reports whether a clock that has advanced by ticks in elapsed ns ticks at least every
// fastTick. A tick or two can fall between any two segments.
func isFastClock(ticks, elapsed int64) bool { return ticks > 2 && elapsed <= (ticks-1)*fastTick }

// isReachable reports whether either copy's clock can be ticks beyond a timestamp that is elapsed
// ns old.
func isReachable(ticks, elapsed int64) bool {
	return ticks > 0 && ticks*shortestTick <= elapsed+maxLead
}

// isFastSince reports whether the connection's clock has been fast since a sample of an earlier
// epoch. A checkpoint may have advanced the clock by maxLead. A timestamp that is not reachable
// belongs to another connection with the same ports.
func (fl *dflow) isFastSince(old clockSample) bool {
	ticks, elapsed := countTicks(old.ts, fl.ts), fl.tsKTime-old.at
	return isReachable(ticks, elapsed) && isFastClock(ticks, elapsed+maxLead)
}

// hasFastClock reports whether the connection's own timestamps have shown a fast clock.
func (d *Describer) hasFastClock(fl *dflow) bool {
	if old, ok := d.clocks[fl.key]; ok && !fl.born && fl.isFastSince(old) {
		return true
	}
	return isFastClock(countTicks(fl.firstTS.ts, fl.ts), fl.tsKTime-fl.firstTS.at)
}

// rememberClocks keeps a sample of each open connection at the end of an epoch. With frequent
// checkpoints, a connection may send only one segment per epoch.
func (d *Describer) rememberClocks() {
	if len(d.clocks) > d.cfg.MaxFlows {
		clear(d.clocks) // connections can end unnoticed
	}
	for _, fl := range d.ring {
		if !fl.hasTS {
			continue
		}
		if fl.isClosed() || fl.born && !fl.mapped {
			delete(d.clocks, fl.key)
			continue
		}
		old, ok := d.clocks[fl.key]
		// A recent sample stays, because it shows the clock's rate only after some time.
		if isUseful := ok && !fl.born && (fl.tsKTime-old.at < maxLead || fl.isFastSince(old)); !isUseful {
			d.clocks[fl.key] = clockSample{fl.firstTS.ts + fl.tsOff, fl.firstTS.at}
		}
	}
}

// boundTimestamp returns the newest timestamp that the former primary may have sent. Anyone can
// send an echo, so it counts only for a fast clock, which passes a reachable timestamp soon. A
// released timestamp does no harm with any clock, because the client has seen it already.
func (d *Describer) boundTimestamp(now int64, fl *dflow) uint32 {
	if !fl.hasTS {
		return 0
	}
	own, age := fl.ts+fl.tsOff, now-fl.tsAt
	if d.hasFastClock(fl) {
		if fl.tsSeen && isReachable(countTicks(own, uint32(fl.lastTS)), age) {
			return uint32(fl.lastTS) + fastSlack
		}
		return own + fastSlack
	}
	if lead := countTicks(own, fl.relTS); fl.relTS != 0 && lead > slowSlack && isReachable(lead, age) {
		return fl.relTS
	}
	return own + slowSlack
}
