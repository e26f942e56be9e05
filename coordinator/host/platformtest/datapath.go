package platformtest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"colod/compare"
	"colod/coordinator/host/platform"
	"colod/proxy"
)

// DataPath is a data path without frames. It follows the rules of package proxy on which call is
// possible in which role. The roles are "idle" (just opened), "muted" (output is blocked), "solo"
// (unprotected), "primary" and "secondary".
type DataPath struct {
	events func(proxy.Event)

	mu       sync.Mutex
	role     string
	link     platform.NetLink
	count    func(*proxy.Stats) // fills in the counters; nil: next to nothing was counted
	observer compare.Observer

	// These do not need mu, because the calls that set them return at once even if a real data path
	// hangs.
	comparison       atomic.Pointer[compare.Config]
	isWaitingForDisk atomic.Pointer[func() bool]
	replugs          atomic.Int32
}

// NewDataPath returns a data path that already has a role, for a test without a platform.
func NewDataPath(role string) *DataPath { return &DataPath{role: role, events: func(proxy.Event) {}} }

// Tell passes an event on to whoever has opened the data path.
func (d *DataPath) Tell(ev proxy.Event) { d.events(ev) }

// Count sets a function that fills in the counters of each result of Stats.
func (d *DataPath) Count(fn func(*proxy.Stats)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.count = fn
}

// Hang keeps the data path from answering until the returned function is called.
func (d *DataPath) Hang() (end func()) {
	d.mu.Lock()
	return d.mu.Unlock
}

func (d *DataPath) become(role string, from ...string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if slices.Contains(from, d.role) {
		d.role = role
		if d.link != nil && role != "primary" && role != "secondary" {
			d.link.Close()
			d.link = nil
		}
		return nil
	}
	return fmt.Errorf("become %s from %s: %w", role, d.role, proxy.ErrRole)
}

func (d *DataPath) RunUnprotected(context.Context) error {
	return d.become("solo", "idle", "muted", "solo")
}
func (d *DataPath) Mute(context.Context) error {
	return d.become("muted", "idle", "muted", "solo", "primary", "secondary")
}
func (d *DataPath) BecomeUnprotected(context.Context) error { return d.become("solo", "primary") }
func (d *DataPath) Promote(context.Context) error           { return d.become("solo", "secondary") }

func (d *DataPath) StartPrimary(_ context.Context, l platform.NetLink, _ proxy.Session) error {
	if err := d.become("primary", "solo", "primary"); err != nil {
		l.Close()
		return err
	}
	d.mu.Lock()
	d.link = l
	d.mu.Unlock()
	return nil
}

func (d *DataPath) StartSecondary(_ context.Context, l platform.NetLink, _ proxy.Session) error {
	if err := d.become("secondary", "idle", "muted", "secondary"); err != nil {
		l.Close()
		return err
	}
	d.mu.Lock()
	d.link = l
	d.mu.Unlock()
	return nil
}

func (d *DataPath) Moment(found func())             { found() }
func (d *DataPath) Hold(_ uint64, done func(error)) { done(d.become("primary", "primary")) }
func (d *DataPath) Cover(_ uint64, _ time.Time, done func(error)) {
	done(d.become("primary", "primary"))
}
func (d *DataPath) Stopped(uint64, time.Time)       {}
func (d *DataPath) Deaf(_, _ time.Time)             {}
func (d *DataPath) SetCheckpointCost(time.Duration) {}
func (d *DataPath) SetBuffered(bool)                {}
func (d *DataPath) SecondaryStopped(time.Time)      {}
func (d *DataPath) SecondaryResumed(time.Time)      {}
func (d *DataPath) Announce()                       {}

// BeginEarly has nothing to change, because Hold never waits for the other host.
func (d *DataPath) BeginEarly(uint64) {}

// AwaitBegin calls begun at once if the data path is a secondary's, and otherwise never.
func (d *DataPath) AwaitBegin(_ uint64, begun func()) {
	if d.Stats().Role == "secondary" {
		begun()
	}
}

// CountAnswers counts nothing, because there are no clients.
func (d *DataPath) CountAnswers() (open int, agreed uint64) { return 0, 0 }

// ExcuseSilence sets the function that IsSilenceExcused asks.
func (d *DataPath) ExcuseSilence(isWaitingForDisk func() bool) {
	d.isWaitingForDisk.Store(&isWaitingForDisk)
}

// IsSilenceExcused reports whether output that only the secondary has sent would be no divergence.
func (d *DataPath) IsSilenceExcused() bool {
	ask := d.isWaitingForDisk.Load()
	return ask != nil && *ask != nil && (*ask)()
}

// Reconfigure changes the configuration that Observe passes on.
func (d *DataPath) Reconfigure(holdMin, holdMax time.Duration, tolerances []compare.Tolerance) {
	d.comparison.Store(&compare.Config{Hold: holdMin, HoldMax: holdMax, Tolerances: tolerances})
}

// Replug counts its calls, for Replugs.
func (d *DataPath) Replug(context.Context) error { d.replugs.Add(1); return nil }

// Replugs returns how often the sockets on the uplink were opened again.
func (d *DataPath) Replugs() int { return int(d.replugs.Load()) }

// Observe starts an observer from the state of a comparison that has seen no frames. Only a
// primary's data path can be observed.
func (d *DataPath) Observe(_ context.Context, start func(cfg compare.Config, state []byte, mono, real int64) compare.Observer) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.role != "primary" {
		return fmt.Errorf("record as %s: %w", d.role, proxy.ErrRole)
	}
	cfg := *cmp.Or(d.comparison.Load(), new(compare.Config))
	d.observer = start(cfg, compare.NewEngine(cfg).Snapshot(nil), 0, time.Now().UnixNano())
	return nil
}

// Unobserve reports whether obs is the present observer of a primary's data path.
func (d *DataPath) Unobserve(_ context.Context, obs compare.Observer) (bool, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.role != "primary" || d.observer != obs {
		return false, nil
	}
	d.observer = nil
	return true, nil
}

func (d *DataPath) Stats() proxy.Stats {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := proxy.Stats{Role: d.role, Mode: "pass", ReleasedFrames: 1}
	if d.count != nil {
		d.count(&s)
	}
	return s
}

func (d *DataPath) Waits() (uint64, time.Duration) { return 0, 0 }
func (d *DataPath) WarmUp() time.Duration          { return 0 }

func (d *DataPath) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.link != nil {
		d.link.Close()
		d.link = nil
	}
	return nil
}

var _ platform.DataPath = (*DataPath)(nil)
