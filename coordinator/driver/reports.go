package driver

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/rs/zerolog"

	"colod/compare"
	"colod/compare/report"
	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/driver/cards"
	"colod/coordinator/health/tally"
	"colod/proxy"
)

// This file stores the reports on a VM's divergences. A divergence is a difference between the
// output of the two copies. A collector (package report) makes the reports' content, and writes
// their files.

// reportsOptions are what Reports needs from the VM's driver.
type reportsOptions struct {
	HostConfig *config.Config
	VMConfig   *config.Pair
	Cards      *cards.Cards // the VM's network cards
	Log        zerolog.Logger
	// Present returns the VM's configuration with the settings that have been changed since the
	// start.
	Present func() *config.Pair
}

// Reports writes and reads the divergence reports of one VM. If the collector could not be started,
// Reports drops what it is given, because reports must never keep a VM from running.
type Reports struct {
	reportsOptions
	Dir        string         // of the reports
	Payload    report.Payload // how much of the VM's data a report may show
	Tolerances tally.Tolerances
	Generation atomic.Uint64 // of the ownership record

	collector atomic.Pointer[report.Collector]
	life      sync.Mutex // orders Forget and Close
	isClosed  bool
	mu        sync.Mutex
	bytes     uint64 // state sent up to the last checkpoint
	recording atomic.Bool
}

// open prepares the directory. It is called before anything else.
func (r *Reports) open(o reportsOptions) {
	r.reportsOptions = o
	r.Tolerances.Init(o.VMConfig.Tolerances)
	r.Dir = filepath.Join(o.HostConfig.StateDir, "reports", o.VMConfig.Name)
	r.Payload = report.Payload(o.HostConfig.Reports.Payload)
	r.startCollector()
}

func (r *Reports) startCollector() {
	o, c := r.reportsOptions, &r.HostConfig.Reports
	collector, err := report.NewCollector(report.Options{
		Dir: r.Dir, Host: o.HostConfig.Node, VM: o.VMConfig.Name, Payload: r.Payload,
		Limits: report.Limits{MaxSize: c.MaxSize.Bytes(), MaxAge: c.MaxAge.D()}, Rate: float64(c.Rate),
		Context: c.ContextBytes, Tolerances: func() []compare.Tolerance { return o.Present().Compared() },
		Failed: func(err error) { o.Log.Warn().Err(err).Msg("write a report") },
	})
	if err != nil {
		o.Log.Warn().Err(err).Msg("there are no reports of divergences until the directory is repaired")
	}
	r.collector.Store(collector)
}

// Close writes the queued reports. Failures to write have been logged by then.
func (r *Reports) Close() {
	r.life.Lock()
	defer r.life.Unlock()
	r.isClosed = true
	if c := r.collector.Load(); c != nil {
		_ = c.Close()
	}
}

// Forget deletes the reports of a VM that was deleted, including the queued ones. If the VM is
// created again, its new reports are stored as usual.
func (r *Reports) Forget() error {
	r.life.Lock()
	defer r.life.Unlock()
	if c := r.collector.Swap(nil); c != nil {
		_ = c.Close() // what it fails to write would be deleted anyway
	}
	err := DeleteReports(r.Dir)
	if !r.isClosed {
		r.startCollector()
	}
	return err
}

// DeleteReports deletes the reports in a VM's directory, to which no collector may be writing. The
// directory stays, because it tells package storage that this host has had the VM's images.
func DeleteReports(dir string) error {
	files, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, f := range files {
		err = errors.Join(err, os.Remove(filepath.Join(dir, f.Name())))
	}
	return err
}

// TakeDivergence queues a report on a divergence. It is called on the data path's thread.
func (r *Reports) TakeDivergence(ev proxy.Diverged, card string) {
	if c := r.collector.Load(); c != nil {
		c.Diverged(&ev.Divergence, r.Generation.Load(), card, ev.Request)
	}
}

// Session notes that the comparison with a new secondary begins.
func (r *Reports) Session() {
	if c := r.collector.Load(); c != nil {
		c.Session()
	}
}

// Begun notes that checkpoint n begins.
func (r *Reports) Begun(n uint64, reasons []string) {
	if c := r.collector.Load(); c != nil {
		c.CheckpointBegun(n, reasons)
	}
}

// Done takes the cost of checkpoint n from the counters.
func (r *Reports) Done(n uint64, s *tally.Tally) {
	c := r.collector.Load()
	if c == nil {
		return
	}
	stop, took, bytes := s.Spent()
	r.mu.Lock()
	sent := bytes - r.bytes
	r.bytes = bytes
	r.mu.Unlock()
	c.CheckpointDone(n, stop, took, sent)
}

// Read calls fn for the VM's reports that pass the filter, oldest first. A report that was written
// under another payload setting shows no more than the current setting allows.
func (r *Reports) Read(f report.Filter, fn func(*report.Report) error) error {
	if c := r.collector.Load(); c != nil {
		c.Flush()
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
	if c := r.collector.Load(); c != nil {
		out.Reports = c.Stats()
	}
	return out
}
