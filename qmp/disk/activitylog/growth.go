package activitylog

import (
	"math/bits"
	"time"
)

// A region that is not in the log costs a write a sync, and a region that is in the log costs the
// next resync a read. This file decides what is logged beyond a write. A region is 1 MiB of a disk.
// A resync makes two hosts' images equal again after a failure, and compares the logged regions for
// that.

const (
	// MostData is how much data the log names before it has to forget, in bytes. A resync reads
	// that on both hosts: 30 s at 275 MiB/s.
	MostData = 8 << 30

	// maxAhead regions are logged ahead of a sequential writer, which then waits for one sync in
	// that many regions.
	maxAhead = 32

	// A zone is the largest extent that is logged for a scattered writer, in regions.
	zoneRegions = 1024
	// A scattered writer gets extents once it has waited for burstWaits syncs more than usualWaits
	// a second.
	burstWaits, usualWaits = 48, 4
)

// growth is what the decisions need. Log.mu guards it.
type growth struct {
	regions int   // the number of regions in current
	data    int64 // bytes of the disks that are not holes

	waits  float64 // recent waits for a sync, less usualWaits for each second
	waited time.Time
}

// SetData sets how many bytes of the disks are not holes. A resync reads no more than that.
func (l *Log) SetData(bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.growth.data = bytes
}

func (g *growth) countWait(now time.Time) {
	g.waits = min(g.countWaits(now)+1, 2*burstWaits)
	g.waited = now
}

func (g *growth) countWaits(now time.Time) float64 {
	return max(g.waits-now.Sub(g.waited).Seconds()*usualWaits, 0)
}

// fits reports whether a resync of so many regions stays within MostData.
func (g *growth) fits(regions int) bool { return min(int64(regions)*RegionSize, g.data) <= MostData }

// findZone returns the bits of the zone that a bit is in.
func (s *shape) findZone(disk, at int) (from, to int) {
	from = s.first[disk] + (at-s.first[disk])/zoneRegions*zoneRegions
	return from, min(from+zoneRegions, s.first[disk+1])
}

// chooseExtent returns what to log for a write to regions that the file lacks. The caller holds
// l.mu.
func (l *Log) chooseExtent(disk, from, to int) (begin, end int) {
	first, last := l.first[disk], l.first[disk+1]
	run := 0
	for run < maxAhead && from-run > first && l.current.has(from-run-1) {
		run++
	}
	end = min(to+run, last)
	if l.growth.countWaits(time.Now()) < burstWaits {
		return from, end
	}
	// The smallest aligned extent that has this write and the other writes of its zone. So a place
	// that is written alone stays small, and a table that is written everywhere is logged after a
	// few writes.
	low, high := l.findZone(disk, from)
	apart := 0
	for i := low; i < high; i++ {
		if l.current.has(i) {
			apart |= (i - low) ^ (from - low)
		}
	}
	length := 1 << bits.Len(uint(apart))
	begin = low + (from-low)&^(length-1)
	added := 0
	for i := begin; i < min(begin+length, last); i++ {
		if !l.current.has(i) {
			added++
		}
	}
	if !l.growth.fits(l.growth.regions + added) {
		return from, end
	}
	return begin, max(end, min(begin+length, last))
}
