package nativespeed

import (
	"bytes"
	"math"
	"os"
	"slices"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"colod/coordinator/driver/cadence/pace"
	"colod/deploy/lab/workload/pattern"
	"colod/internal/test/must"
)

// TestPauseIsThatOfTheSlowestStage: the wire at 1 Gbit/s, the relay at 10, and whole pages where
// the coder is too slow.
func TestPauseIsThatOfTheSlowestStage(t *testing.T) {
	const size = 24
	for _, c := range []struct {
		name     string
		coded    int
		coding   time.Duration
		gbit     float64
		perMiB   float64
		wantWire int
	}{
		{"random bytes", size*mib + 1, time.Millisecond, 1, wireAtGbit, size * mib},
		{"small changes", mib / 2, time.Millisecond, 1, qemuReads, mib / 2},
		{"a slow coder", 12 * mib, 50 * time.Millisecond, 10, relayReads + tlsSends, size * mib},
	} {
		pause, wire := state{pages: size * pagesPerMiB, bytes: size * mib, coded: c.coded, coding: c.coding}.computePause(c.gbit)
		if want := milliseconds(idlePause) + size*(c.perMiB+qemuFlushes); math.Abs(milliseconds(pause)-want) > 0.01 || wire != c.wantWire {
			t.Errorf("%s: %s and %d bytes, want %.2f ms and %d", c.name, pause, wire, want, c.wantWire)
		}
	}
}

// TestRunningAheadLeavesQEMUsWriting: the wire counts in the pause only beyond the buffer.
func TestRunningAheadLeavesQEMUsWriting(t *testing.T) {
	for size, want := range map[int]float64{0: 0, 24: 24 * qemuWrites, 356: 100 * (wireAtGbit + qemuFlushes)} {
		st := state{pages: size * pagesPerMiB, bytes: size * mib}
		length, _ := st.computePause(1)
		if got := milliseconds(length - st.computeAhead(length) - idlePause); math.Abs(got-want) > 0.01 {
			t.Errorf("%d MiB add %.2f ms, want %.2f", size, got, want)
		}
	}
}

// fixedTurns asks for checkpoints at an even pace.
type fixedTurns time.Duration

func (d fixedTurns) decide(checkpoint) plan { return plan{Interval: time.Duration(d)} }

// TestPairsShareOneRun: each gets all changed memory once, in its own turns, and the sampler ends a
// turn early.
func TestPairsShareOneRun(t *testing.T) {
	newWholePair := func(c controller) *pair { return &pair{gbit: 1, controller: c, stream: &stream{}, most: math.MaxInt} }
	short, long := newWholePair(fixedTurns(100*time.Millisecond)), newWholePair(fixedTurns(time.Second))
	bounded := newWholePair(ownController{pace.New(pace.Config{Idle: horizon, MaxPause: 100 * time.Millisecond})})
	protect(&pacedWriter{}, 2*time.Second, short, long, bounded)
	for p, want := range map[*pair]int{short: 20, long: 2} {
		if got := float64(p.bytes) / (2 * writeRate); len(p.pauses) != want || got < 0.999 || got > 1.01 {
			t.Errorf("%d checkpoints carry %.3f of the changes, want %d and all", len(p.pauses), got, want)
		}
	}
	if len(bounded.pauses) < 3 || slices.Max(bounded.pauses) >= long.pauses[0] {
		t.Errorf("the pauses with a bound are %v, and %s with turns of a second", bounded.pauses, long.pauses[0])
	}
}

// TestScanFindsChangedPages reads this process. The coder must know the pages in the stream, or it
// could not send differences.
func TestScanFindsChangedPages(t *testing.T) {
	const pages = 8
	area, err := unix.Mmap(-1, 0, pages*pageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	must.OK(t, err)
	defer unix.Munmap(area)
	pagemap, err := os.Open("/proc/self/pagemap")
	must.OK(t, err)
	defer pagemap.Close()
	m, s, address := newMemory(), newStream(), uint64(uintptr(unsafe.Pointer(&area[0])))
	defer s.coder.Close()
	scan := func() []int {
		m.scans++
		entries := make([]byte, 8*pages)
		_, err := pagemap.ReadAt(entries, int64(address/pageSize*8))
		must.OK(t, err)
		must.OK(t, m.copyPresent(os.Getpid(), address, pageID{1, 0}, entries, false))
		return m.listChanged(m.scans - 1)
	}
	pattern.Fill(area, 1, 0)
	if first := s.write(m, scan()); first.pages != pages || first.coded < len(area) {
		t.Errorf("new random pages: %+v", first)
	}
	area[5*pageSize+7]++
	changed := scan()
	if !slices.Equal(changed, []int{5}) || !bytes.Equal(m.frames[5].data[:], area[5*pageSize:][:pageSize]) {
		t.Fatalf("frames %v have changed, want 5 with the page's bytes", changed)
	}
	if next := s.write(m, changed); next.coded > pageSize/10 {
		t.Errorf("one changed byte takes %d", next.coded)
	}
}
