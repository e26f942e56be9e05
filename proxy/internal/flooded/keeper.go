// Package flooded keeps the TCP segments that reach a secondary's host before a takeover.
//
// When a host loses power, the switch forgets the addresses behind its port, and floods the frames
// for them. The other host's bridge drops those, because it has learned the VM's address on the
// port by which they arrive. Clients would retransmit them after 0.4 s, and a SYN after 1 s.
//
// A [Keeper] copies these frames from the bridge's outer ports, which lead out of the host. After
// the takeover it lets them arrive at the same ports again. To the bridge, the firewall and the VM
// they are frames that the network has delayed. While the primary lives, switches send nothing for
// the VM to this host, and the Keeper's goroutines sleep.
package flooded

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"colod/internal/frame"
	"colod/internal/util/bounded"
	"colod/proxy/afpacket"
)

// Bridge is the part of netfilter.Path that a Keeper uses.
type Bridge interface {
	WatchOuterPorts(found func([]net.Interface, error)) (stop func(), err error)
	OpenInlet(port int) (io.WriteCloser, error)
}

// Options configures a Keeper.
type Options struct {
	Bridge Bridge
	Card   [6]byte                  // address of the VM's network card
	In     func(func() error) error // if set, runs the functions that open sockets
	Log    zerolog.Logger
}

// Keeper keeps the segments for one network card. One goroutine at a time may call its methods.
// Nothing that fails here concerns the takeover, so errors are only logged.
type Keeper struct {
	opt       Options
	stopWatch func()

	mu    sync.Mutex
	macs  [][6]byte     // the destinations whose segments are kept
	ports map[int]*port // by the device's index
	ring  ring
	bufs  [1][]byte // receives a frame; made for the first one
	meta  [1]afpacket.Meta
	warns string // the last warning, which is not repeated
}

// Keep listens on the bridge's outer ports, also on those that it gets later.
func Keep(opt Options) *Keeper {
	if opt.In == nil {
		opt.In = func(f func() error) error { return f() }
	}
	k := &Keeper{opt: opt, macs: [][6]byte{opt.Card}, ports: map[int]*port{}}
	var err error
	if k.stopWatch, err = opt.Bridge.WatchOuterPorts(k.setPorts); err != nil {
		k.stopWatch = func() {}
		k.warn(err)
	}
	return k
}

func (k *Keeper) warn(err error) {
	k.mu.Lock()
	isNew := k.warns != err.Error()
	k.warns = err.Error()
	k.mu.Unlock()
	if isNew {
		k.opt.Log.Warn().Err(err).Msg("cannot give the VM what clients send during a takeover, so they have to retransmit it")
	}
}

// setPorts opens and closes sockets. It does both without the lock, because they take milliseconds.
func (k *Keeper) setPorts(devices []net.Interface, err error) {
	if err != nil {
		k.warn(err)
		return
	}
	var gone []*port
	k.mu.Lock()
	for index, p := range k.ports {
		if !slices.ContainsFunc(devices, func(d net.Interface) bool { return d.Index == index }) || !p.isBound() {
			gone = append(gone, p)
			delete(k.ports, index)
		}
	}
	added := slices.DeleteFunc(slices.Clone(devices), func(d net.Interface) bool { return k.ports[d.Index] != nil })
	k.mu.Unlock()
	for _, p := range gone {
		p.close()
	}
	for _, d := range added {
		if err := k.addPort(d); err != nil {
			k.warn(err)
		}
	}
}

func (k *Keeper) addPort(device net.Interface) error {
	var p *port
	if err := k.opt.In(func() (err error) { p, err = openPort(device); return err }); err != nil {
		return err
	}
	k.mu.Lock()
	err := attachFilter(p.rx.FD(), k.macs)
	if err == nil {
		k.ports[p.index] = p
		p.watch(func() bool {
			k.mu.Lock()
			defer k.mu.Unlock()
			return k.readFrame(p)
		})
	}
	k.mu.Unlock()
	if err != nil {
		p.close()
	}
	return err
}

// readFrame moves one frame from a port's socket to the ring, and reports whether more may wait.
// The caller holds the lock.
func (k *Keeper) readFrame(p *port) bool {
	if k.bufs[0] == nil {
		k.bufs[0] = make([]byte, afpacket.BufSize)
	}
	n, err := p.rx.Recv(k.bufs[:], k.meta[:])
	if n == 0 {
		return errors.Is(err, afpacket.ErrDown) // it is reported once, before the frames that wait
	}
	// The socket had no filter for a moment, so the destination is checked here too.
	m := &k.meta[0]
	if buf := k.bufs[0][:m.Len]; !m.Truncated && len(buf) >= frame.VnetLen+6 && slices.Contains(k.macs, [6]byte(buf[frame.VnetLen:])) {
		k.ring.add(segment{port: p.index, ktime: m.KTime, buf: buf})
		p.inlet.prepare(k.opt.Bridge, p.index)
	}
	return true
}

// SetAddresses names the VM's further MAC addresses. If they are too many, the last addresses
// count.
func (k *Keeper) SetAddresses(more [][6]byte) {
	macs := [][6]byte{k.opt.Card}
	for _, mac := range slices.Backward(more) {
		if len(macs) < maxAddresses && !slices.Contains(macs, mac) {
			macs = append(macs, mac)
		}
	}
	var failed error
	k.mu.Lock()
	k.macs = macs
	for _, p := range k.ports {
		if err := attachFilter(p.rx.FD(), macs); err != nil {
			failed = err
		}
	}
	k.mu.Unlock()
	if failed != nil {
		k.warn(failed)
	}
}

// linger is how long Replay waits before Close may remove the inlets. For that, the kernel holds a
// lock for milliseconds that the takeovers of the host's other VMs need.
const linger = 5 * time.Second

// Replay lets the kept segments arrive at their ports again, the oldest first. It leaves out those
// up to since, which the primary has got. It returns after linger, or when ctx ends. Only Close may
// follow.
func (k *Keeper) Replay(ctx context.Context, since time.Time) {
	sent := 0
	for _, s := range selectSegments(k.takeSegments(), since.UnixNano(), time.Now().UnixNano()) {
		k.mu.Lock()
		p := k.ports[s.port]
		k.mu.Unlock()
		if p == nil {
			continue // it has left the bridge
		}
		if err := p.inlet.write(s.buf); err != nil {
			k.warn(err)
		} else {
			sent++
		}
	}
	if sent > 0 {
		k.opt.Log.Debug().Int("segments", sent).Msg("repeated what clients have sent during the takeover")
	}
	_ = bounded.Sleep(ctx, linger)
}

// takeSegments stops reading, and returns the ring's segments with those that wait in the sockets.
func (k *Keeper) takeSegments() []segment {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, p := range k.ports {
		for i := 0; i < maxSegments && k.readFrame(p); i++ {
		}
	}
	segments := k.ring.list()
	k.ring, k.macs = ring{}, nil
	for _, p := range k.ports {
		_ = attachFilter(p.rx.FD(), nil) // readFrame would discard what still passes
	}
	return segments
}

// Close ends the Keeper. It takes some milliseconds for each port.
func (k *Keeper) Close() {
	k.stopWatch()
	k.setPorts(nil, nil)
}
