// Package reports stores the reports on a VM's divergences, and records the input of its comparison
// for colod replay.
package reports

import (
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/rs/zerolog"

	"colod/compare"
	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/guestnet"
	"colod/coordinator/tally"
	"colod/internal/divergence/report"
	"colod/proxy"
)

// Options are what Reports needs from the VM's driver.
type Options struct {
	Node  *config.Config
	Pair  *config.Pair
	Cards *guestnet.Cards // the VM's network cards
	Log   zerolog.Logger
	// Present returns the VM's configuration with the settings that have been changed since the
	// start.
	Present func() *config.Pair
}

// Reports writes and reads the divergence reports of one VM. Without a collector it drops what it
// is given, because reports must never keep a VM from running.
type Reports struct {
	Options
	Dir        string         // of the reports
	Payload    report.Payload // how much of the VM's data a report may show
	Tolerances tally.Tolerances
	Generation atomic.Uint64 // of the ownership record

	collector *report.Collector
	mu        sync.Mutex
	bytes     uint64 // state sent up to the last checkpoint
	recording atomic.Bool
}

// Open prepares the directory. It is called before anything else.
func (r *Reports) Open(o Options) {
	r.Options = o
	r.Tolerances.Init(o.Pair.Tolerances)
	r.Dir = filepath.Join(o.Node.StateDir, "reports", o.Pair.Name)
	c := &o.Node.Reports
	r.Payload = report.Payload(c.Payload)
	var err error
	r.collector, err = report.NewCollector(report.Options{
		Dir: r.Dir, Node: o.Node.Node, Pair: o.Pair.Name, Payload: r.Payload,
		Limits: report.Limits{MaxSize: c.MaxSize.Bytes(), MaxAge: c.MaxAge.D()}, Rate: float64(c.Rate),
		Context: c.ContextBytes, Tolerances: func() []compare.Tolerance { return o.Present().Compared() },
		Failed: func(err error) { o.Log.Warn().Err(err).Msg("write a report") },
	})
	if err != nil {
		o.Log.Warn().Err(err).Msg("there are no reports of divergences until the directory is repaired")
	}
}

// Close writes the queued reports. Failures to write have been logged by then.
func (r *Reports) Close() {
	if r.collector != nil {
		_ = r.collector.Close()
	}
}

// Diverged is TakeDivergence without a request.
func (r *Reports) Diverged(v compare.Divergence, card string) {
	r.TakeDivergence(proxy.Diverged{Divergence: v}, card)
}

// TakeDivergence queues a report on a divergence. It is called on the data path's thread.
func (r *Reports) TakeDivergence(ev proxy.Diverged, card string) {
	if r.collector != nil {
		r.collector.Diverged(&ev.Divergence, r.Generation.Load(), card, ev.Request)
	}
}

// Session notes that a protection begins.
func (r *Reports) Session() {
	if r.collector != nil {
		r.collector.Session()
	}
}

// Begun notes that checkpoint n begins.
func (r *Reports) Begun(n uint64, reasons []string) {
	if r.collector != nil {
		r.collector.CheckpointBegun(n, reasons)
	}
}

// Done takes the cost of checkpoint n from the counters.
func (r *Reports) Done(n uint64, s *tally.Tally) {
	if r.collector == nil {
		return
	}
	stop, took, bytes := s.Spent()
	r.mu.Lock()
	sent := bytes - r.bytes
	r.bytes = bytes
	r.mu.Unlock()
	r.collector.CheckpointDone(n, stop, took, sent)
}

// Read calls fn for the VM's reports that pass the filter, oldest first. A report that was written
// under another payload setting shows no more than the current setting allows.
func (r *Reports) Read(f report.Filter, fn func(*report.Report) error) error {
	if r.collector != nil {
		r.collector.Flush()
	}
	_, err := report.Read(r.Dir, f, func(one *report.Report) error {
		r.Payload.Report(one)
		return fn(one)
	})
	return err
}

// Stats are the counters of reports and tolerances.
func (r *Reports) Stats() api.ReportStats {
	out := api.ReportStats{Tolerances: r.Tolerances.Uses()}
	if r.collector != nil {
		out.Reports = r.collector.Stats()
	}
	return out
}
