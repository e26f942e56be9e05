// Package reports stores the divergences of a pair, and records the input of its comparison for colod replay.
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
	"colod/coordinator/platform"
	"colod/coordinator/tally"
	"colod/internal/divergence/report"
	"colod/proxy"
)

// Options are what the reports know of their pair.
type Options struct {
	Node  *config.Config
	Pair  *config.Pair
	Cards *guestnet.Cards // of the guest
	Log   zerolog.Logger
	// Present returns the pair with the settings that have changed since; nil: none do.
	Present func() *config.Pair
}

// Reports are those of one pair. Nil collectors take nothing: reports never keep a guest from running.
type Reports struct {
	Options
	Dir        string         // of the reports
	Payload    report.Payload // what may be said of the guest's data
	Tolerances tally.Tolerances
	Generation atomic.Uint64 // of the pair's record

	collector *report.Collector
	mu        sync.Mutex
	bytes     uint64 // of state, up to the last checkpoint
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
		Context: c.ContextBytes, Tolerances: func() []compare.Tolerance {
			if o.Present != nil {
				return o.Present().Compared()
			}
			return o.Pair.Compared()
		},
		Failed: func(err error) { o.Log.Warn().Err(err).Msg("write a report") },
	})
	if err != nil {
		o.Log.Warn().Err(err).Msg("there are no reports of divergences until the directory is repaired")
	}
}

// Close writes what waits. What could not be written was told of by then.
func (r *Reports) Close() {
	if r.collector != nil {
		_ = r.collector.Close()
	}
}

// Diverged is TakeDivergence without a request.
func (r *Reports) Diverged(v compare.Divergence, card string) {
	r.TakeDivergence(proxy.Diverged{Divergence: v}, card)
}

// TakeDivergence is called on the data path's thread.
func (r *Reports) TakeDivergence(ev proxy.Diverged, card string) {
	if r.collector != nil {
		r.collector.Diverged(&ev.Divergence, r.Generation.Load(), card, ev.Request)
	}
}

// Session says that a protection begins.
func (r *Reports) Session() {
	if r.collector != nil {
		r.collector.Session()
	}
}

// Begun says that checkpoint n begins.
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

// Read calls fn for the pair's reports that the filter lets through, oldest first. Those that were written under another setting
// of the payload show no more than the present one allows.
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

var _ platform.Observable = (*proxy.Proxy)(nil)
