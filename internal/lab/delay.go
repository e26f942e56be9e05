package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// DelayedWire delays the frames between the nodes a and b. It carries them from one tap to another
// in this process, because many kernels lack netem. So it is for little traffic only.
type DelayedWire struct {
	lab      *Lab
	taps     []*os.File
	oneWay   atomic.Int64 // a time.Duration
	carrying sync.WaitGroup
}

// delayBridge joins node b to the far end of a DelayedWire.
const delayBridge = "brdelay"

// DelayWire puts a DelayedWire between node b and the nodes' network. The caller closes it.
func (l *Lab) DelayWire(ctx context.Context) (*DelayedWire, error) {
	w := &DelayedWire{lab: l}
	err := l.In(sw, func() error {
		for _, name := range []string{"delay0", "delay1"} {
			tap, err := openTap(name)
			if err != nil {
				return err
			}
			w.taps = append(w.taps, tap)
		}
		return nil
	})
	if err == nil {
		w.carry(w.taps[0], w.taps[1])
		w.carry(w.taps[1], w.taps[0])
		err = ipBatch(ctx, l.ns(sw), fmt.Sprintf(`
			link add %[1]s type bridge mcast_snooping 0 forward_delay 0
			link set %[1]s up
			link set delay0 master %[2]s up
			link set delay1 master %[1]s up
			link set %[3]s master %[1]s`, delayBridge, replNet.bridge, replNet.port(NodeB)))
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("delay the hosts' wire: %w", err), w.Close())
	}
	return w, nil
}

// openTap makes a tap that ends with its file. With offloads, a large segment stays one frame.
func openTap(name string) (*os.File, error) {
	req, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	req.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
	if err = unix.IoctlIfreq(fd, unix.TUNSETIFF, req); err == nil {
		err = unix.IoctlSetInt(fd, unix.TUNSETOFFLOAD, unix.TUN_F_CSUM|unix.TUN_F_TSO4)
	}
	if err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("make tap %s: %w", name, err)
	}
	return os.NewFile(uintptr(fd), name), nil
}

func (w *DelayedWire) carry(from, to *os.File) {
	type frame struct {
		due   time.Time
		bytes []byte
	}
	queue := make(chan frame, 1024)
	w.carrying.Go(func() {
		defer close(queue)
		for buf := make([]byte, 128<<10); ; {
			n, err := from.Read(buf)
			if err != nil {
				return // closed
			}
			queue <- frame{time.Now().Add(time.Duration(w.oneWay.Load())), append([]byte(nil), buf[:n]...)}
		}
	})
	w.carrying.Go(func() {
		for f := range queue {
			// Go's own timers may be a millisecond late.
			for early := time.Until(f.due); early > 0; early = time.Until(f.due) {
				ts := unix.NsecToTimespec(int64(early))
				_ = unix.Nanosleep(&ts, nil) // after a signal the loop sleeps on
			}
			_, _ = to.Write(f.bytes) // a wire may lose a frame
		}
	})
}

// SetRoundTrip sets the time that the wire adds to a round trip.
func (w *DelayedWire) SetRoundTrip(d time.Duration) { w.oneWay.Store(int64(d / 2)) }

// Close joins node b directly again.
func (w *DelayedWire) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	err := ipBatch(ctx, w.lab.ns(sw), fmt.Sprintf("link set %s master %s\nlink del %s", replNet.port(NodeB), replNet.bridge, delayBridge))
	for _, tap := range w.taps {
		tap.Close()
	}
	w.carrying.Wait()
	return err
}

// PIDs are the processes that run on a host.
func (l *Lab) PIDs(host string) []int { return pidsIn(netnsInode(l.ns(host))) }
