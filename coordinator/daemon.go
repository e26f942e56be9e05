package coordinator

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/driver"
	"colod/coordinator/driver/supervise"
	"colod/coordinator/health/audit"
	"colod/coordinator/health/events"
	"colod/coordinator/health/notify"
	"colod/coordinator/host"
	"colod/coordinator/host/platform"
	"colod/coordinator/peer"
	"colod/coordinator/roster"
	"colod/coordinator/server"
	"colod/coordinator/trial"
	"colod/coordinator/witness/etcd"
	"colod/coordinator/witness/registry"
	"colod/internal/certs"
	"colod/internal/fallback"
	"colod/internal/util/atomicfile"
	"colod/internal/vmid"
)

// This file has the daemon's start and its end. The Daemon makes what a host has once, from the
// bottom up, and gives each part the parts below it. Each VM has a driver of its own, which the
// roster keeps.

// Options configure a [Daemon].
type Options struct {
	Config   *config.Config
	Version  string
	Log      zerolog.Logger
	Platform platform.Platform // nil: the real host
	Witness  roster.Witness    // nil: the witness that the configuration names
	// WithVMs also shuts the VMs down when the daemon is stopped.
	WithVMs bool
	// Heartbeats is the command of a process that exchanges the heartbeats (see
	// heartbeat.ProcessMain); empty: a thread of this process does.
	Heartbeats []string
	// Program is the path of colod's executable. The daemon uses it to run commands for the web
	// page and for other hosts. If it is empty, the daemon runs no commands.
	Program string
	// HostEnds reports whether the host is shutting down. It is called when a signal stops the
	// daemon. If it is nil, the host never counts as shutting down.
	HostEnds func(context.Context) bool
	// Notify receives the service's state in the format of sd_notify(3). It may be nil.
	Notify func(state string)
}

// Daemon is the daemon of one host.
type Daemon struct {
	opt Options
	// cfg is the configuration with which colod was started, including the site's settings.
	// roster.Applied returns the current configuration.
	cfg   *config.Config
	log   zerolog.Logger
	start time.Time
	boot  uint64 // the number of this run of colod

	roster *roster.Roster // which VMs this host serves, and with which settings
	peers  *peer.Set      // the other hosts

	// Made by open.
	sup      *supervise.Supervisor
	arb      roster.Witness
	registry registry.Registry // nil if this kind of witness has none
	audit    *audit.Log
	timeline *events.Shared
	trial    *trial.Trials
	server   *server.Server // the API and the web page

	id       *certs.Identity
	badFiles atomic.Pointer[error] // why the files of id cannot be used; nil if they can
	// replacing is since when the daemon has seen a request to replace the authorities, or nil.
	replacing   atomic.Pointer[time.Time]
	replacement atomic.Pointer[etcd.Replacement] // as last read; nil before that

	ctx    context.Context // ends with the daemon
	cancel context.CancelFunc
	work   sync.WaitGroup // the daemon's goroutines that belong to no VM

	facts     atomic.Pointer[registry.Node]
	fallbacks *fallback.Set // the host's fallbacks; ctx carries the set too

	notifier atomic.Pointer[notify.Notifier] // nil: no messages are sent
	unwatch  []func()                        // end the checks of the notifier's channels

	changed     chan struct{} // a VM's state has changed
	unknownHost chan struct{} // a connection was refused, perhaps of a new host
	met         chan struct{} // another host has connected
	forgot      chan struct{} // the link to a removed host has ended
	quit        chan bool     // asks Run to end; true also shuts the VMs down
	quitOnce    sync.Once

	hostEnds atomic.Pointer[time.Time] // when the host's shutdown was announced
	// reachable says that the VMs must stay reachable without colod, even if that stalls the
	// connections that have survived a takeover (see driver.Driver.Close).
	reachable atomic.Bool

	features []string // what this host announces
}

// greetingWait is how long after the daemon's start a VM's boot waits for an unknown host to
// describe itself.
const greetingWait = 3 * time.Second

// NewDaemon prepares the daemon. [Daemon.Run] runs it.
func NewDaemon(opt Options) (*Daemon, error) {
	d := &Daemon{
		opt: opt, cfg: opt.Config, log: opt.Log, start: time.Now(),
		changed: make(chan struct{}, 1), unknownHost: make(chan struct{}, 1), met: make(chan struct{}, 1), quit: make(chan bool, 1),
		forgot: make(chan struct{}, 1), features: registry.Features(),
	}
	d.fallbacks = fallback.NewSet(d.log)
	d.ctx, d.cancel = context.WithCancel(d.fallbacks.Attach(context.Background()))
	d.boot = roster.MakeBoot()
	d.roster = roster.Open(d.ctx, opt.Config, d, d.log)
	d.cfg = d.roster.Applied()
	if d.opt.Notify == nil {
		d.opt.Notify = func(string) {}
	}
	if d.opt.Platform == nil {
		d.opt.Platform = host.NewHost(d.cfg)
		reportHostFallbacks(d.ctx)
	}
	links := peer.Options{Config: d.cfg, Own: d.roster, Handler: d, Version: opt.Version, Boot: d.boot, Heartbeats: opt.Heartbeats, Log: d.log}
	// Only a daemon with real VMs waits, because tests often start a VM before its other host.
	if _, isReal := d.opt.Platform.(*host.Host); isReal {
		links.AwaitUntil = d.start.Add(greetingWait)
	}
	d.peers = peer.NewSet(d.ctx, links)
	return d, nil
}

// Stop asks Run to end. withVMs also shuts down the VMs whose primary is on this host.
func (d *Daemon) Stop(withVMs bool) {
	d.quitOnce.Do(func() { d.quit <- withVMs })
}

// Run runs the daemon until ctx ends or Stop is called. A VM whose primary is on this host keeps
// running afterwards, whether it was protected or not. If the host is shutting down, such a VM is
// handed over first.
func (d *Daemon) Run(ctx context.Context) error {
	start := beginStart(d.cfg.RunDir)
	if !d.awaitStart(ctx, start) {
		return d.close()
	}
	if err := d.open(); err != nil {
		return errors.Join(err, d.close())
	}
	// The start counts as successful after startedAfter, or if the daemon ends in order before that
	// (starts.go).
	defer start.succeeded()
	defer time.AfterFunc(startedAfter, start.succeeded).Stop()
	d.opt.Notify("READY=1")
	d.log.Info().Str("node", d.cfg.Node).Str("version", d.opt.Version).Str("listen", d.cfg.Listen).
		Str("api", d.cfg.API.Socket).Int("pairs", len(d.roster.Drivers())).Msg("colod runs")
	stopWatch := d.feedSystemd()
	withVMs := d.opt.WithVMs
	select {
	case <-ctx.Done():
		if d.opt.HostEnds != nil && d.opt.HostEnds(context.Background()) {
			if err := d.HandOver(context.Background(), stopHandover); err != nil {
				d.log.Error().Err(err).Msg("not all VMs were handed over")
			}
		}
	case w := <-d.quit:
		withVMs = withVMs || w
		d.reachable.Store(true) // a deliberate stop, and not a restart by systemd
	}
	d.opt.Notify("STOPPING=1")
	// The VMs' grace periods limit the wait, and may be longer than TimeoutStopSec=.
	if withVMs {
		d.opt.Notify(fmt.Sprint("EXTEND_TIMEOUT_USEC=", (time.Hour + time.Minute).Microseconds()))
	}
	d.log.Info().Bool("with_guests", withVMs).Msg("colod is being stopped")
	began := time.Now()
	d.restDrivers(withVMs)
	stopWatch()
	err := d.close()
	d.log.Info().Dur("took_ms", time.Since(began)).Msg("colod has ended")
	return err
}

// open starts all parts of the daemon. close ends the parts that were started, also after an error.
func (d *Daemon) open() error {
	var err error
	if d.id, err = certs.LoadKept(d.cfg.TLS.CA, d.cfg.TLS.Cert, d.cfg.TLS.Key, d.cfg.KeptCertificate("node"), d.cfg.Node); err != nil {
		return err
	}
	if err := os.MkdirAll(d.cfg.RunDir, 0o755); err != nil {
		return fmt.Errorf("make run_dir: %w", err)
	}
	if err := atomicfile.MkdirAll(d.cfg.StateDir, 0o700); err != nil {
		return fmt.Errorf("make state_dir: %w", err)
	}
	for _, w := range d.cfg.Warnings {
		d.log.Error().Str("key", w.Key).Msg("colod runs, but its configuration is not safe: " + w.String())
	}
	d.sup = supervise.Start(d.log)
	if d.arb = d.opt.Witness; d.arb == nil {
		if d.arb, err = openWitness(d.ctx, d.cfg, d.log, d.doubtWitness); err != nil {
			return err
		}
	}
	d.registry, _ = d.arb.(registry.Registry)
	d.audit = audit.Open(filepath.Join(d.cfg.StateDir, "audit.log"), d.cfg.Node, d.log)
	d.timeline = events.OpenShared(d.ctx, d.cfg.StateDir, d.cfg.Node, d.peers, d.log)
	d.trial = d.newTrial()
	d.server, err = server.Open(server.Options{
		Daemon: d, Roster: d.roster, Peers: d.peers, Timeline: d.timeline, Trial: d.trial, Witness: d.arb, Registry: d.registry,
		Config: d.cfg, Version: d.opt.Version, Program: d.opt.Program, Since: d.start, Identity: d.id, Audit: d.audit, Supervision: d.sup, Log: d.log,
	})
	if err != nil {
		return err
	}
	if err := d.peers.Listen(d.id, d.arb); err != nil {
		return err
	}
	d.timeline.RecordStart()
	d.peers.OpenHeartbeats()
	for i := range d.cfg.Pairs {
		for _, p := range d.cfg.Pairs[i].Nodes {
			d.peers.Add(p)
		}
	}
	d.roster.OpenVMs(roster.Parts{Platform: d.opt.Platform, Witness: d.arb, Registry: d.registry, Supervision: d.sup, Peers: d.peers, Boot: d.boot})
	d.trial.Resume()
	d.superviseHost()
	d.openNotify()
	d.peers.Start()
	d.server.Serve()
	d.roster.Start()
	go d.timeline.KeepAlive() // close does not wait for it, because it may hang with the disk
	go d.watchBackupMount()   // it may hang with the disk too
	for _, job := range []func(){d.tellFacts, d.timeline.CatchUp, d.keepRegistry, d.watchCertificates, func() { d.trial.Keep(d.ctx) }} {
		d.work.Go(job)
	}
	return nil
}

// hostParts are the parts of the host that a driver uses. Together they are a driver.Network.
type hostParts struct {
	*peer.Set
	*roster.Roster
	*events.Shared
	*Daemon
}

// NewDriver makes the driver of the VM with the entry p. For boot, see roster.MakeBoot.
func (d *Daemon) NewDriver(p *config.Pair, boot uint64) (*driver.Driver, error) {
	return driver.New(driver.Options{
		VMConfig: p, HostConfig: d.cfg, Platform: d.opt.Platform, Witness: d.arb, Identity: d.id, Network: hostParts{d.peers, d.roster, d.timeline, d}, Boot: boot,
		IsNightly:  func() bool { return d.roster.Applied().Backup.To != "" },
		StartVM:    func(ctx context.Context) error { return server.StartWished(ctx, d.server, p.Name) },
		VMIdentity: func() *vmid.VMIdentity { return d.roster.VMIdentity(p.Name) },
		Log:        d.log, Publish: d.publish, Audit: d.audit, Supervision: d.sup, Outside: d.registry != nil && !trial.Is(p.Name),
	})
}

// publish passes a VM's event to the API. Unless the event is routine, it also updates the registry
// and the status that systemd shows.
func (d *Daemon) publish(e api.Event, routine bool) {
	d.server.Publish(e, routine)
	if routine {
		return
	}
	d.WakeRegistry()
	d.opt.Notify(fmt.Sprintf("STATUS=VM %s is %s: %s", e.Pair, e.State, e.Reason))
}

// WakeRegistry makes keepRegistry write the registry soon.
func (d *Daemon) WakeRegistry() { wake(d.changed) }

// wake signals a channel that has room for one signal, and never waits.
func wake(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// restDrivers prepares all drivers for the end of the daemon. withVMs also shuts down the VMs
// whose primary is on this host.
func (d *Daemon) restDrivers(withVMs bool) {
	for _, host := range d.peers.Names() {
		// If the other host is dead, its loss must be reported first. Otherwise a secondary on this
		// host would end what may be the VM's last copy.
		d.peers.LoseUnlessAlive(host)
	}
	d.timeline.RecordStop(d.hostEnds.Load() != nil)
	d.roster.EndChanges()
	var wg sync.WaitGroup
	for _, drv := range d.roster.Drivers() {
		wg.Go(func() { drv.Rest(withVMs) })
	}
	wg.Wait()
}

// close ends everything that open started.
func (d *Daemon) close() error {
	d.roster.EndChanges()
	d.cancel()
	d.peers.Seal()
	d.roster.Close()
	d.work.Wait()
	d.notifier.Load().Close()
	if d.sup != nil {
		d.sup.Close()
	}
	var errs []error
	if d.server != nil {
		errs = append(errs, d.server.Stop())
	}
	errs = append(errs, d.peers.Close())
	for _, drv := range d.roster.Drivers() {
		errs = append(errs, drv.Close(d.reachable.Load()))
	}
	if d.server != nil {
		errs = append(errs, d.server.Close())
	}
	if d.timeline != nil {
		errs = append(errs, d.timeline.Close())
	}
	if d.arb != nil && d.opt.Witness == nil {
		errs = append(errs, d.arb.Close())
	}
	return errors.Join(errs...)
}
