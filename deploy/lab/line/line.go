// Package line carries Ethernet frames between two taps as a real line does: with a rate, a delay
// and a queue, and with losses, reordering and duplicates. It runs in user space, because many
// kernels lack netem.
package line

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// The ends of a line.
const (
	near = iota
	far
)

// Taps describe the two devices that a line makes. They end with it.
type Taps struct {
	Near, Far string
	// Offloads keeps a large TCP segment in one frame, which suits a line that only delays.
	// Without it, the kernel cuts segments to the size of the wire before the line gets them.
	Offloads bool
}

// Line is a line that runs in this process.
type Line struct {
	taps  [2]int
	stop  int // an eventfd
	ended chan error

	mu         sync.Mutex
	settings   Settings
	counts     Counts
	holes      holes
	directions [2]direction // by the end at which frames enter
}

// Open makes a perfect line in the network namespace of the calling thread. The caller closes it.
func Open(taps Taps) (_ *Line, err error) {
	l := &Line{taps: [2]int{-1, -1}, ended: make(chan error, 1)}
	if l.stop, err = unix.Eventfd(0, unix.EFD_CLOEXEC); err != nil {
		return nil, fmt.Errorf("make a line: %w", err)
	}
	for end, name := range []string{near: taps.Near, far: taps.Far} {
		if l.taps[end], err = openTap(name, taps.Offloads); err != nil {
			l.closeFiles()
			return nil, fmt.Errorf("make tap %s: %w", name, err)
		}
	}
	l.Set(Settings{})
	go func() { l.ended <- l.carryFrames() }()
	return l, nil
}

func openTap(name string, offloads bool) (int, error) {
	req, err := unix.NewIfreq(name)
	if err != nil {
		return -1, err
	}
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}
	flags, features := uint16(unix.IFF_TAP|unix.IFF_NO_PI), 0
	if offloads {
		flags, features = flags|unix.IFF_VNET_HDR, unix.TUN_F_CSUM|unix.TUN_F_TSO4
	}
	req.SetUint16(flags)
	if err = unix.IoctlIfreq(fd, unix.TUNSETIFF, req); err == nil {
		err = unix.IoctlSetInt(fd, unix.TUNSETOFFLOAD, features)
	}
	if err != nil {
		unix.Close(fd)
		return -1, err
	}
	return fd, nil
}

// Set changes the line for the frames that enter it from now on, and resets its counts.
func (l *Line) Set(s Settings) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.settings, l.counts, l.holes = s, Counts{}, holes{}
	for end := range l.directions {
		l.directions[end].random = rand.New(rand.NewPCG(s.Seed, uint64(end)))
	}
}

// ReadCounts returns what has happened since the last [Line.Set].
func (l *Line) ReadCounts() Counts {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.counts
	c.Recovering = l.holes.listRecovering()
	return c
}

// Close ends the line and removes its taps.
func (l *Line) Close() error {
	if _, err := unix.Write(l.stop, []byte{1, 0, 0, 0, 0, 0, 0, 0}); err != nil {
		return fmt.Errorf("end a line: %w", err)
	}
	defer l.closeFiles()
	return <-l.ended
}

func (l *Line) closeFiles() {
	for _, fd := range []int{l.stop, l.taps[near], l.taps[far]} {
		unix.Close(fd)
	}
}

// A line with busyFrames on their way handles all frames of a tick together, which saves most of
// its wake-ups. Fewer frames arrive on time.
const (
	busyFrames = 8
	tick       = time.Millisecond
)

// carryFrames runs until Close. It sleeps in ppoll(2), because Go's timers may be a millisecond
// late.
func (l *Line) carryFrames() error {
	start, buf := time.Now(), make([]byte, 128<<10)
	files := []unix.PollFd{{Fd: int32(l.stop)}, {Fd: int32(l.taps[near])}, {Fd: int32(l.taps[far])}}
	for i := range files {
		files[i].Events = unix.POLLIN
	}
	for files[0].Revents == 0 {
		wait, underway, err := l.moveFrames(start, buf)
		if err != nil {
			return err
		}
		watched := files
		if underway >= busyFrames && wait < tick {
			watched, wait = files[:1], tick
		}
		timeout := unix.NsecToTimespec(int64(wait))
		if _, err := unix.Ppoll(watched, &timeout, nil); err != nil && !errors.Is(err, unix.EINTR) {
			return fmt.Errorf("wait for frames: %w", err)
		}
	}
	return nil
}

// maxBatch limits the frames that are read in a row, so that a flood does not stop deliveries.
const maxBatch = 256

// moveFrames admits the frames that have come, delivers those that are due, and returns the time
// until the next one is, and how many are still on their way.
func (l *Line) moveFrames(start time.Time, buf []byte) (wait time.Duration, underway int, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	wait = time.Hour
	for from := range l.directions {
		d := &l.directions[from]
		for range maxBatch {
			n, err := unix.Read(l.taps[from], buf)
			if errors.Is(err, unix.EAGAIN) {
				break
			} else if err != nil {
				return 0, 0, fmt.Errorf("read a frame from the line's tap: %w", err)
			}
			if !l.settings.Holes || !l.holes.swallow(from, buf[:n]) {
				d.admit(time.Since(start), buf[:n], l.settings, &l.counts)
			}
		}
		now := time.Since(start)
		for data := d.takeDue(now); data != nil; data = d.takeDue(now) {
			_, _ = unix.Write(l.taps[far-from], data) // a tap that is down loses it
		}
		if len(d.frames) > 0 {
			wait = min(wait, d.frames[0].due-now)
		}
		underway += len(d.frames)
	}
	return wait, underway, nil
}
