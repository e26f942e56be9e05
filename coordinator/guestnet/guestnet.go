// Package guestnet is a guest's paths to the network, one for each network card. A path can be exchanged under a running pair: a VM that
// was adopted has a tap of its own, and one that was released takes its tap along.
package guestnet

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"colod/compare"
	"colod/coordinator/config"
	"colod/coordinator/platform"
	"colod/netfilter/firewall"
	"colod/proxy"
)

// Network is a guest's path to the network with the data path on it, for a driver
// whose VM may have been started by somebody else: then its tap is another one
// than the configuration's, and when such a VM is let go there is none. It is
// a Path and a DataPath.
type Network struct {
	Platform platform.Platform
	Pair     *config.Pair
	Log      zerolog.Logger
	Events   func(proxy.Event)
	// IsWaitingForDisk, if set before Open, is for [proxy.Proxy.ExcuseSilence].
	IsWaitingForDisk func() bool

	mu   sync.RWMutex // held for as long as an operation on path or data takes
	tap  string       // that the path is on; "" with none
	path platform.Path
	data platform.DataPath

	moment   sync.Mutex        // never held while anything waits: the driver's loop takes it
	now      platform.DataPath // the same as data
	buffered bool
	changed  *config.Pair // see Cards.Reconfigure; nil before
}

// errNoPath is the answer to what needs the guest's network when it is not
// colod's.
var errNoPath = errors.New("colod does not manage the VM's network now")

// Open opens the path on a tap. A running guest's tap may be a port of the
// bridge. The caller holds the lock, or is alone.
func (w *Network) Open(tap string, running bool) error {
	on := w.on(tap)
	open := w.Platform.OpenPath
	if running {
		open = w.Platform.TakePath
	}
	path, err := open(on)
	if err != nil {
		return fmt.Errorf("open network of VM %s: %w", w.Pair.Name, err)
	}
	data, err := w.Platform.OpenDataPath(on, path, w.Log, w.Events)
	if err != nil {
		return errors.Join(fmt.Errorf("open data path of VM %s: %w", w.Pair.Name, err), path.Detach())
	}
	w.set(tap, path, data)
	if f, ok := path.(filtered); ok {
		found, err := f.Firewall()
		if err != nil {
			w.Log.Warn().Err(err).Msg("it is not known whether the host's firewall lets the VM's packets pass")
		}
		for _, f := range found {
			level := zerolog.InfoLevel
			if f.Certain {
				level = zerolog.WarnLevel
			}
			w.Log.WithLevel(level).Str("bridge", on.Network.Bridge).Str("cure", f.Cure).Msg(f.String())
		}
	}
	return nil
}

// filtered is a Path that is subject to the host's firewall.
type filtered interface {
	Verify() error
	Firewall() ([]firewall.Finding, error)
}

// Look says what is wrong with the path on this host: with devices and filters, which others may have changed, and with the
// host's firewall. A path that is being changed is left alone.
func (w *Network) Look() error {
	if !w.mu.TryRLock() {
		return nil
	}
	defer w.mu.RUnlock()
	f, ok := w.path.(filtered)
	if !ok {
		return nil
	}
	if err := f.Verify(); err != nil {
		return err
	}
	found, err := f.Firewall()
	for _, f := range found {
		if f.Certain {
			return fmt.Errorf("%v; %s", f, f.Cure)
		}
	}
	return err
}

// set makes a path the present one. The caller holds the lock, or is alone.
func (w *Network) set(tap string, path platform.Path, data platform.DataPath) {
	w.tap, w.path, w.data = tap, path, data
	w.moment.Lock()
	defer w.moment.Unlock()
	if w.now = data; data != nil {
		data.SetBuffered(w.buffered)
		w.passChanges()
	}
	if p, ok := data.(interface{ ExcuseSilence(func() bool) }); ok {
		p.ExcuseSilence(w.IsWaitingForDisk)
	}
}

// on is the pair's configuration with its guest on a tap.
func (w *Network) on(tap string) *config.Pair {
	p := *w.Pair
	p.Network.Tap = tap
	return &p
}

// Use changes to another tap, if it is not the present one.
func (w *Network) Use(tap string, running bool) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.tap == tap && w.path != nil {
		return nil
	}
	if err := w.shut(); err != nil {
		w.Log.Warn().Err(err).Msg("cannot remove all of the VM's former network devices")
	}
	err := w.Open(tap, running)
	if err != nil && running {
		err = errors.Join(err, w.Open(w.Pair.Network.Tap, false))
	}
	return err
}

// shut takes the present path out, but for what the next one goes on to use. The caller holds the lock.
func (w *Network) shut() error {
	if w.path == nil {
		return nil
	}
	end := w.path.Remove
	if l, ok := w.path.(interface{ Leave() error }); ok {
		end = l.Leave
	}
	err := errors.Join(w.data.Close(), end())
	w.set("", nil, nil)
	return err
}

// HandOver gives the guest its network without colod. Nothing is done if it has it.
func (w *Network) HandOver() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.path == nil {
		return nil
	}
	h, ok := w.path.(interface{ HandOver() error })
	if !ok {
		return platform.ErrNotHere
	}
	if err := w.data.Close(); err != nil {
		return err
	}
	if err := w.path.SetMode(proxy.Pass); err != nil {
		return err
	}
	if err := h.HandOver(); err != nil {
		return err
	}
	w.set("", nil, nil)
	return nil
}

// Join has the guest's tap wait on the bridge for the hand-over, and says whether it has waited long enough.
func (w *Network) Join() (ready bool, err error) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	if j, ok := w.path.(interface{ Join() (bool, error) }); ok {
		return j.Join()
	}
	return true, nil
}

// Device is the tap of the present path, or "".
func (w *Network) Device() string {
	w.mu.RLock()
	defer w.mu.RUnlock()
	return w.tap
}

// with calls fn with the data path.
func (w *Network) with(fn func(platform.DataPath) error) error {
	w.mu.RLock()
	defer w.mu.RUnlock()
	if w.data == nil {
		return errNoPath
	}
	return fn(w.data)
}

// tell is with for the driver's loop: it does not wait for an operation that is under way. A data path that is being closed
// takes no harm from it. It reports whether there is one.
func (w *Network) tell(fn func(platform.DataPath)) bool {
	w.moment.Lock()
	d := w.now
	w.moment.Unlock()
	if d != nil {
		fn(d)
	}
	return d != nil
}

// Mute lets nothing of the guest out. Where there is no path, nothing can; and
// a tap that went with the VM that somebody else had started is no path.
func (w *Network) Mute(ctx context.Context) error {
	err := w.with(func(d platform.DataPath) error { return d.Mute(ctx) })
	switch tap := w.Device(); {
	case err == nil:
		return nil
	case tap == "":
		return nil
	case tap == w.Pair.Network.Tap:
		return err
	default:
		if _, gone := net.InterfaceByName(tap); gone == nil {
			return err
		}
		w.Log.Info().Str("tap", tap).Msg("the VM's tap disappeared with its QEMU")
		return w.Use(w.Pair.Network.Tap, false)
	}
}

func (w *Network) Solo(ctx context.Context) error {
	return w.with(func(d platform.DataPath) error { return d.Solo(ctx) })
}
func (w *Network) GoSolo(ctx context.Context) error {
	return w.with(func(d platform.DataPath) error { return d.GoSolo(ctx) })
}

func (w *Network) Promote(ctx context.Context) error {
	return w.with(func(d platform.DataPath) error { return d.Promote(ctx) })
}

func (w *Network) StartPrimary(ctx context.Context, l platform.NetLink, s proxy.Session) error {
	return w.with(func(d platform.DataPath) error { return d.StartPrimary(ctx, l, s) })
}

func (w *Network) StartSecondary(ctx context.Context, l platform.NetLink, s proxy.Session) error {
	return w.with(func(d platform.DataPath) error { return d.StartSecondary(ctx, l, s) })
}

func (w *Network) Moment(found func()) {
	w.tell(func(d platform.DataPath) { d.Moment(found) })
}

func (w *Network) Hold(n uint64, done func(error)) {
	if !w.tell(func(d platform.DataPath) { d.Hold(n, done) }) {
		done(errNoPath)
	}
}

// BeginEarly is that of [platform.EarlyPath]. Any other data path waits for its peer as usual.
func (w *Network) BeginEarly(n uint64) {
	w.tell(func(d platform.DataPath) {
		if e, ok := d.(platform.EarlyPath); ok {
			e.BeginEarly(n)
		}
	})
}

// CountAnswers is that of [proxy.Proxy]. Any other data path knows of no requests.
func (w *Network) CountAnswers() (open int, agreed uint64) {
	w.tell(func(d platform.DataPath) {
		if p, ok := d.(interface{ CountAnswers() (int, uint64) }); ok {
			open, agreed = p.CountAnswers()
		}
	})
	return open, agreed
}

// AwaitBegin is that of [platform.EarlyPath]. Any other data path has nothing to wait for.
func (w *Network) AwaitBegin(n uint64, begun func()) {
	w.tell(func(d platform.DataPath) {
		if e, ok := d.(platform.EarlyPath); ok {
			e.AwaitBegin(n, begun)
		} else {
			begun()
		}
	})
}

func (w *Network) Cover(n uint64, at time.Time, done func(error)) {
	if !w.tell(func(d platform.DataPath) { d.Cover(n, at, done) }) {
		done(errNoPath)
	}
}

func (w *Network) Stopped(n uint64, at time.Time) {
	w.tell(func(d platform.DataPath) { d.Stopped(n, at) })
}
func (w *Network) Deaf(from, to time.Time) { w.tell(func(d platform.DataPath) { d.Deaf(from, to) }) }
func (w *Network) SecondaryStopped(at time.Time) {
	w.tell(func(d platform.DataPath) { d.SecondaryStopped(at) })
}
func (w *Network) SecondaryResumed(at time.Time) {
	w.tell(func(d platform.DataPath) { d.SecondaryResumed(at) })
}
func (w *Network) SetCheckpointCost(c time.Duration) {
	w.tell(func(d platform.DataPath) { d.SetCheckpointCost(c) })
}
func (w *Network) Announce() { w.tell(func(d platform.DataPath) { d.Announce() }) }

func (w *Network) SetBuffered(on bool) {
	w.moment.Lock()
	defer w.moment.Unlock()
	w.buffered = on
	if w.now != nil {
		w.now.SetBuffered(on)
	}
}

// Stats are those of the present data path; with none, it is said to be idle.
func (w *Network) Stats() proxy.Stats {
	st := proxy.Stats{Role: "idle"}
	w.tell(func(d platform.DataPath) { st = d.Stats() })
	return st
}

func (w *Network) WarmUp() (d time.Duration) {
	w.tell(func(p platform.DataPath) { d = p.WarmUp() })
	return d
}

func (w *Network) Waits() (frames uint64, sum time.Duration) {
	w.tell(func(d platform.DataPath) { frames, sum = d.Waits() })
	return frames, sum
}

func (w *Network) Observe(ctx context.Context, begin func(compare.Config, []byte, int64, int64) compare.Observer) error {
	return w.with(func(d platform.DataPath) error {
		if l, ok := d.(platform.Observable); ok {
			return l.Observe(ctx, begin)
		}
		return platform.ErrNotRecorded
	})
}

func (w *Network) Unobserve(ctx context.Context, obs compare.Observer) (was bool, err error) {
	err = w.with(func(d platform.DataPath) error {
		l, ok := d.(platform.Observable)
		if !ok {
			return platform.ErrNotRecorded
		}
		was, err = l.Unobserve(ctx, obs)
		return err
	})
	return was, err
}

func (w *Network) Close() error {
	err := w.with(platform.DataPath.Close)
	if errors.Is(err, errNoPath) {
		return nil
	}
	return err
}

func (w *Network) SetMode(m proxy.Mode) error {
	w.mu.RLock()
	defer w.mu.RUnlock()
	if w.path == nil {
		return nil
	}
	return w.path.SetMode(m)
}

func (w *Network) Detach() error {
	w.mu.RLock()
	defer w.mu.RUnlock()
	if w.path == nil {
		return nil
	}
	return w.path.Detach()
}

func (w *Network) Remove() error {
	w.mu.RLock()
	defer w.mu.RUnlock()
	if w.path == nil {
		return nil
	}
	return w.path.Remove()
}

var (
	_ platform.Path       = (*Network)(nil)
	_ platform.DataPath   = (*Network)(nil)
	_ platform.Observable = (*Network)(nil)
)
