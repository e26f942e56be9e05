// Package cards manages a VM's connections to the network on this host. Each network card has a
// [Network], which consists of a path (the devices and filters in the kernel, see package
// netfilter) and a data path (which compares and holds frames, see package proxy). [Cards] combines
// the cards of one VM, and [Watch] repairs their paths.
//
// A path can be replaced while colod manages the VM: an adopted QEMU brings its own tap, and a
// released QEMU takes its tap along.
package cards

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
	"colod/coordinator/host/platform"
	"colod/internal/fallback"
	"colod/netfilter"
	"colod/proxy"
)

// Network is the path and the data path of one network card. It passes each call on to the present
// path or data path, so the driver can keep one Network while they are replaced. If another program
// has started QEMU, the tap is not the configuration's. After a QEMU was released, there may be no
// path at all.
type Network struct {
	Platform platform.Platform
	VMConfig *config.Pair
	Log      zerolog.Logger
	Events   func(proxy.Event)
	// IsWaitingForDisk reports whether the primary waits for a disk. Output that only the secondary
	// has sent is then no divergence (see [proxy.Proxy.ExcuseSilence]). It may be nil, and must be
	// set before Open.
	IsWaitingForDisk func() bool

	mu   sync.RWMutex // held for as long as an operation on path or data takes
	tap  string       // the tap that the path is on; "" without a path
	path platform.Path
	data platform.DataPath
	// renewErr is why Renew, at renewedAt, has left the card without a path. It is nil if there is
	// a path, or if none is wanted.
	renewErr  error
	renewedAt time.Time

	// guards the fields below; never held during a wait, because the driver's loop takes it
	moment   sync.Mutex
	now      platform.DataPath // the same as data, for callers that cannot wait for mu
	buffered bool              // the last value of SetBuffered, for the next data path
	changed  *config.Pair      // from the last Cards.Reconfigure; nil before
}

// errNoPath is the error of an operation that needs the VM's network while colod does not manage
// it.
var errNoPath = errors.New("colod does not manage the VM's network now")

// Open opens the path and the data path on a tap. running says that a running QEMU uses the tap,
// which may then be a port of the bridge. The caller holds w.mu, or is the only user of w.
func (w *Network) Open(tap string, running bool) error {
	withTap := w.configureTap(tap)
	open := w.Platform.OpenPath
	if running {
		open = w.Platform.TakePath
	}
	path, err := open(withTap)
	if err != nil {
		return fmt.Errorf("open network of VM %s: %w", w.VMConfig.Name, err)
	}
	data, err := w.Platform.OpenDataPath(withTap, path, w.Log, w.Events)
	if err != nil {
		return errors.Join(fmt.Errorf("open data path of VM %s: %w", w.VMConfig.Name, err), path.Detach())
	}
	w.set(tap, path, data)
	found, err := path.Firewall()
	if err != nil {
		w.Log.Warn().Err(err).Msg("it is not known whether the host's firewall lets the VM's packets pass")
	}
	for _, f := range found {
		level := zerolog.InfoLevel
		if f.Certain {
			level = zerolog.WarnLevel
		}
		w.Log.WithLevel(level).Str("bridge", withTap.Network.Bridge).Str("cure", f.Cure).Msg(f.String())
	}
	return nil
}

// Look returns what is wrong with the path on this host. It checks the devices and filters, which
// other programs may have changed, and the host's firewall. A path that is being changed is not
// checked.
func (w *Network) Look() error {
	if !w.mu.TryRLock() {
		return nil
	}
	defer w.mu.RUnlock()
	if w.path == nil {
		return nil
	}
	if err := w.path.Verify(); err != nil {
		return err
	}
	found, err := w.path.Firewall()
	for _, f := range found {
		if f.Certain {
			return fmt.Errorf("%v; %s", f, f.Cure)
		}
	}
	return err
}

// set makes a path and a data path the present ones. The caller holds w.mu, or is the only user of
// w.
func (w *Network) set(tap string, path platform.Path, data platform.DataPath) {
	w.tap, w.path, w.data, w.renewErr = tap, path, data, nil
	w.moment.Lock()
	defer w.moment.Unlock()
	if w.now = data; data != nil {
		data.SetBuffered(w.buffered)
		w.passChanges()
		data.ExcuseSilence(w.IsWaitingForDisk)
	}
}

// configureTap returns a copy of the VM's configuration that names this tap.
func (w *Network) configureTap(tap string) *config.Pair {
	p := *w.VMConfig
	p.Network.Tap = tap
	return &p
}

// Use changes to another tap, if that is not the present one. If the tap of a running QEMU cannot
// be opened, Use returns to the configuration's tap and reports the error.
func (w *Network) Use(tap string, running bool) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.tap == tap && w.path != nil {
		return nil
	}
	if err := w.closePath(); err != nil {
		w.Log.Warn().Err(err).Msg("cannot remove all of the VM's former network devices")
	}
	err := w.Open(tap, running)
	if err != nil && running {
		err = errors.Join(err, w.Open(w.VMConfig.Network.Tap, false))
	}
	return err
}

// closePath removes the present path, except for the uplink, which the next path keeps using. The
// caller holds w.mu.
func (w *Network) closePath() error {
	if w.path == nil {
		return nil
	}
	err := errors.Join(w.data.Close(), w.path.Leave())
	w.set("", nil, nil)
	return err
}

// HandOver connects the VM to its network directly, without colod. It does nothing if no path is
// open.
func (w *Network) HandOver() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.path == nil {
		w.renewErr = nil
		return nil
	}
	if err := w.data.Close(); err != nil {
		return err
	}
	// In the mode pass, the kernel carries the VM's frames without the data path.
	if err := w.path.SetMode(netfilter.Pass); err != nil {
		return err
	}
	if err := w.path.HandOver(); err != nil {
		return err
	}
	w.set("", nil, nil)
	return nil
}

// Join prepares HandOver: it makes the VM's tap wait on the bridge, which with STP takes a while to
// accept a new port. It reports whether the tap has waited long enough.
func (w *Network) Join() (ready bool, err error) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	if w.path == nil {
		return true, nil
	}
	return w.path.Join()
}

// Device is the tap of the present path, or "".
func (w *Network) Device() string {
	w.mu.RLock()
	defer w.mu.RUnlock()
	return w.tap
}

// withDataPath calls fn with the data path, which is not replaced meanwhile.
func (w *Network) withDataPath(fn func(platform.DataPath) error) error {
	w.mu.RLock()
	defer w.mu.RUnlock()
	if w.data == nil {
		return errNoPath
	}
	return fn(w.data)
}

// withoutWaiting is withDataPath for the driver's loop: it does not wait for an operation that is
// under way. A data path that is being closed is not harmed by the call. It reports whether there
// is a data path.
func (w *Network) withoutWaiting(fn func(platform.DataPath)) bool {
	w.moment.Lock()
	d := w.now
	w.moment.Unlock()
	if d != nil {
		fn(d)
	}
	return d != nil
}

// Mute blocks all output of the VM. Without a path no output can leave, so that is no error.
// Neither is an adopted QEMU's tap that has disappeared with its process: then Mute changes to the
// configuration's tap.
func (w *Network) Mute(ctx context.Context) error {
	err := w.withDataPath(func(d platform.DataPath) error { return d.Mute(ctx) })
	switch tap := w.Device(); {
	case err == nil:
		return nil
	case tap == "":
		return nil
	case tap == w.VMConfig.Network.Tap:
		return err
	default:
		// An adopted QEMU's tap that still exists could not be blocked.
		if _, lookupErr := net.InterfaceByName(tap); lookupErr == nil {
			return err
		}
		w.Log.Info().Str("tap", tap).Msg("the VM's tap disappeared with its QEMU")
		return w.Use(w.VMConfig.Network.Tap, false)
	}
}

// The methods from here on pass their call to the present data path. [proxy.Proxy] has the details
// of each. Without a data path, those that can fail report errNoPath, and the others do nothing,
// unless their comment says otherwise.

// RunUnprotected lets the traffic of an unprotected VM flow.
func (w *Network) RunUnprotected(ctx context.Context) error {
	return w.withDataPath(func(d platform.DataPath) error { return d.RunUnprotected(ctx) })
}

// BecomeUnprotected makes a primary unprotected, and releases all output that it holds.
func (w *Network) BecomeUnprotected(ctx context.Context) error {
	return w.withDataPath(func(d platform.DataPath) error { return d.BecomeUnprotected(ctx) })
}

// Promote lets a secondary's output reach the clients, in a takeover.
func (w *Network) Promote(ctx context.Context) error {
	return w.withDataPath(func(d platform.DataPath) error { return d.Promote(ctx) })
}

// StartPrimary makes the data path the primary's, with the other host at the end of l.
func (w *Network) StartPrimary(ctx context.Context, l platform.NetLink, s proxy.Session) error {
	return w.withDataPath(func(d platform.DataPath) error {
		path := w.path
		s.OpenDetour = func(listen func(string, uint32) error) (proxy.Detour, error) {
			detour, err := path.OpenDetour(listen)
			if err != nil {
				fallback.LostDatagrams.ReportFor(context.WithoutCancel(ctx), 24*time.Hour, err.Error())
				return nil, err
			}
			return detour, nil
		}
		return d.StartPrimary(ctx, l, s)
	})
}

// StartSecondary makes the data path the secondary's, with the other host at the end of l.
func (w *Network) StartSecondary(ctx context.Context, l platform.NetLink, s proxy.Session) error {
	return w.withDataPath(func(d platform.DataPath) error { return d.StartSecondary(ctx, l, s) })
}

// Moment calls found when no client waits for a response, which may be never.
func (w *Network) Moment(found func()) {
	w.withoutWaiting(func(d platform.DataPath) { d.Moment(found) })
}

// Hold holds all output back for checkpoint n, and calls done when the other host is ready for it.
func (w *Network) Hold(n uint64, done func(error)) {
	if !w.withoutWaiting(func(d platform.DataPath) { d.Hold(n, done) }) {
		done(errNoPath)
	}
}

// BeginEarly lets the next Hold of checkpoint n complete without waiting for the other host.
func (w *Network) BeginEarly(n uint64) {
	w.withoutWaiting(func(d platform.DataPath) { d.BeginEarly(n) })
}

// CountAnswers returns how many requests of clients the primary has not answered, and how many of
// its frames with data were released without a checkpoint.
func (w *Network) CountAnswers() (open int, agreed uint64) {
	w.withoutWaiting(func(d platform.DataPath) { open, agreed = d.CountAnswers() })
	return open, agreed
}

// AwaitBegin calls begun when the secondary's data path has begun checkpoint n.
func (w *Network) AwaitBegin(n uint64, begun func()) {
	w.withoutWaiting(func(d platform.DataPath) { d.AwaitBegin(n, begun) })
}

// Cover ends checkpoint n. It releases the output from before at, when the primary has resumed.
func (w *Network) Cover(n uint64, at time.Time, done func(error)) {
	if !w.withoutWaiting(func(d platform.DataPath) { d.Cover(n, at, done) }) {
		done(errNoPath)
	}
}

// Stopped sends the other host the time at which the primary was paused for checkpoint n.
func (w *Network) Stopped(n uint64, at time.Time) {
	w.withoutWaiting(func(d platform.DataPath) { d.Stopped(n, at) })
}

// Deaf reports a time in which QEMU may have dropped the VM's input. The data path injects the
// unacknowledged segments of that time again.
func (w *Network) Deaf(from, to time.Time) {
	w.withoutWaiting(func(d platform.DataPath) { d.Deaf(from, to) })
}

// SecondaryStopped reports that the secondary's QEMU was paused for a checkpoint.
func (w *Network) SecondaryStopped(at time.Time) {
	w.withoutWaiting(func(d platform.DataPath) { d.SecondaryStopped(at) })
}

// SecondaryResumed reports that the secondary has loaded the checkpoint, and runs again.
func (w *Network) SecondaryResumed(at time.Time) {
	w.withoutWaiting(func(d platform.DataPath) { d.SecondaryResumed(at) })
}

// SetCheckpointCost reports how long a checkpoint takes. The comparison timeout follows from that.
func (w *Network) SetCheckpointCost(c time.Duration) {
	w.withoutWaiting(func(d platform.DataPath) { d.SetCheckpointCost(c) })
}

// Announce announces the VM's MAC addresses, so that switches send its frames to this host.
func (w *Network) Announce() { w.withoutWaiting(func(d platform.DataPath) { d.Announce() }) }

// SetBuffered sets whether output waits for the next checkpoint, without comparison. The value also
// applies to data paths that are opened later.
func (w *Network) SetBuffered(on bool) {
	w.moment.Lock()
	defer w.moment.Unlock()
	w.buffered = on
	if w.now != nil {
		w.now.SetBuffered(on)
	}
}

// Stats returns the counters of the present data path. Without one, the role is "idle".
func (w *Network) Stats() proxy.Stats {
	st := proxy.Stats{Role: "idle"}
	w.withoutWaiting(func(d platform.DataPath) { st = d.Stats() })
	return st
}

// WarmUp returns the longest wait for the secondary shortly after a checkpoint, since the last
// call.
func (w *Network) WarmUp() (d time.Duration) {
	w.withoutWaiting(func(p platform.DataPath) { d = p.WarmUp() })
	return d
}

// Waits returns how many frames with data were released, and how long they have waited in all.
func (w *Network) Waits() (frames uint64, sum time.Duration) {
	w.withoutWaiting(func(d platform.DataPath) { frames, sum = d.Waits() })
	return frames, sum
}

// Observe attaches the observer that begin makes to the comparison, for a recording.
func (w *Network) Observe(ctx context.Context, begin func(compare.Config, []byte, int64, int64) compare.Observer) error {
	return w.withDataPath(func(d platform.DataPath) error { return d.Observe(ctx, begin) })
}

// Unobserve detaches obs, and reports whether obs has seen everything up to now.
func (w *Network) Unobserve(ctx context.Context, obs compare.Observer) (was bool, err error) {
	err = w.withDataPath(func(d platform.DataPath) error {
		was, err = d.Unobserve(ctx, obs)
		return err
	})
	return was, err
}

// Close closes the data path, if there is one. The path stays.
func (w *Network) Close() error {
	err := w.withDataPath(platform.DataPath.Close)
	if errors.Is(err, errNoPath) {
		return nil
	}
	return err
}

// SetMode changes what the kernel does with the VM's frames. Like Detach and Remove, it goes to the
// path, and does nothing if none is open.
func (w *Network) SetMode(m netfilter.Mode) error {
	w.mu.RLock()
	defer w.mu.RUnlock()
	if w.path == nil {
		return nil
	}
	return w.path.SetMode(m)
}

// Detach lets go of the path, and leaves its devices and filters in the kernel.
func (w *Network) Detach() error {
	w.mu.RLock()
	defer w.mu.RUnlock()
	if w.path == nil {
		return nil
	}
	return w.path.Detach()
}

// Remove takes the path out of the kernel.
func (w *Network) Remove() error {
	w.mu.RLock()
	defer w.mu.RUnlock()
	if w.path == nil {
		return nil
	}
	return w.path.Remove()
}

var _ platform.VMDataPath = (*Network)(nil)
