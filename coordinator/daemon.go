package coordinator

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/driver"
	"colod/coordinator/driver/supervise"
	"colod/coordinator/health/audit"
	"colod/coordinator/health/notify"
	"colod/coordinator/health/tally"
	"colod/coordinator/host"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/coordinator/peer"
	"colod/coordinator/peer/fencing"
	"colod/coordinator/peer/heartbeat"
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

// This file has the daemon's start, its end and its status. A Node owns what a host has once: the
// listener, the links to the other hosts, the client of the witness and the API server. Each VM has
// a driver of its own, which the roster keeps. The files node_*.go have the Node's other jobs.

// Options configure a [Node].
type Options struct {
	Config   *config.Config
	Version  string
	Log      zerolog.Logger
	Platform platform.Platform // nil: the real host
	Arbiter  roster.Witness    // nil: the witness that the configuration names
	// WithGuests also shuts the VMs down when the daemon is stopped.
	WithGuests bool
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

// Node is the daemon of one host.
type Node struct {
	opt Options
	// cfg is the configuration with which colod was started, including the site's settings.
	// roster.Applied returns the current configuration.
	cfg   *config.Config
	log   zerolog.Logger
	start time.Time
	boot  uint64 // the number of this run of colod

	roster *roster.Roster // which VMs this host serves, and with which settings

	id       *certs.Identity
	badFiles atomic.Pointer[error] // why the files of id cannot be used; nil if they can
	// replacing is since when the daemon has seen a request to replace the authorities, or nil.
	replacing   atomic.Pointer[time.Time]
	replacement atomic.Pointer[etcd.Replacement] // as last read; nil before that
	arb         roster.Witness
	listener    *peer.Listener
	server      *server.Server // the API and the web page

	ctx    context.Context // ends with the daemon
	cancel context.CancelFunc
	work   sync.WaitGroup // the daemon's goroutines that belong to no VM

	sup   *supervise.Supervisor
	hb    *heartbeat.Service // nil: only the ctl connections show which hosts are alive
	facts atomic.Pointer[registry.Node]
	audit *audit.Log

	timeline *sharedTimeline
	fencing  fencing.Gate // decides for all VMs whether a lost host is switched off
	link     sharedLink   // paces and orders the copies to other hosts

	fallbacks *fallback.Set // the host's fallbacks; ctx carries the set too

	mu        sync.RWMutex
	others    map[string]*otherHost // the other hosts, by name
	beating   map[string]bool       // the hosts whose heartbeats arrive
	refusedAt map[string]time.Time  // when each refusal was last logged
	started   bool                  // a new link is started at once
	closed    bool                  // no new link is made

	trial    *trial.Node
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

// NewNode prepares the daemon. [Node.Run] runs it.
func NewNode(opt Options) (*Node, error) {
	n := &Node{
		opt: opt, cfg: opt.Config, log: opt.Log, start: time.Now(),
		others: map[string]*otherHost{}, beating: map[string]bool{},
		changed: make(chan struct{}, 1), unknownHost: make(chan struct{}, 1), met: make(chan struct{}, 1), quit: make(chan bool, 1),
		forgot: make(chan struct{}, 1), features: registry.Features(),
	}
	n.fencing.ListVMs, n.fencing.ReadRecord = n.listVMsOf, n.readRecord
	n.link.open(n)
	n.fallbacks = fallback.NewSet(n.log)
	n.ctx, n.cancel = context.WithCancel(n.fallbacks.Attach(context.Background()))
	n.boot = roster.MakeBoot()
	n.roster = roster.Open(n.ctx, opt.Config, rosterDaemon{n}, n.log)
	n.cfg = n.roster.Applied()
	if n.opt.Notify == nil {
		n.opt.Notify = func(string) {}
	}
	if n.opt.Platform == nil {
		n.opt.Platform = host.NewHost(n.cfg)
		reportHostFallbacks(n.ctx)
	}
	return n, nil
}

// Stop asks Run to end. withGuests also shuts down the VMs whose primary is on this host.
func (n *Node) Stop(withGuests bool) {
	n.quitOnce.Do(func() { n.quit <- withGuests })
}

// Run runs the daemon until ctx ends or Stop is called. A VM whose primary is on this host keeps
// running afterwards, whether it was protected or not. If the host is shutting down, such a VM is
// handed over first.
func (n *Node) Run(ctx context.Context) error {
	start := beginStart(n.cfg.RunDir)
	if !n.awaitStart(ctx, start) {
		return n.close()
	}
	if err := n.open(); err != nil {
		return errors.Join(err, n.close())
	}
	// The start counts as successful after startedAfter, or if the daemon ends in order before that
	// (node_starts.go).
	defer start.succeeded()
	defer time.AfterFunc(startedAfter, start.succeeded).Stop()
	n.opt.Notify("READY=1")
	n.log.Info().Str("node", n.cfg.Node).Str("version", n.opt.Version).Str("listen", n.cfg.Listen).
		Str("api", n.cfg.API.Socket).Int("pairs", len(n.Drivers())).Msg("colod runs")
	stopWatch := n.feedSystemd()
	withGuests := n.opt.WithGuests
	select {
	case <-ctx.Done():
		if n.opt.HostEnds != nil && n.opt.HostEnds(context.Background()) {
			if err := n.HandOver(context.Background(), stopHandover); err != nil {
				n.log.Error().Err(err).Msg("not all VMs were handed over")
			}
		}
	case w := <-n.quit:
		withGuests = withGuests || w
		n.reachable.Store(true) // a deliberate stop, and not a restart by systemd
	}
	n.opt.Notify("STOPPING=1")
	// The VMs' grace periods limit the wait, and may be longer than TimeoutStopSec=.
	if withGuests {
		n.opt.Notify(fmt.Sprint("EXTEND_TIMEOUT_USEC=", (time.Hour + time.Minute).Microseconds()))
	}
	n.log.Info().Bool("with_guests", withGuests).Msg("colod is being stopped")
	began := time.Now()
	n.restDrivers(withGuests)
	stopWatch()
	err := n.close()
	n.log.Info().Dur("took_ms", time.Since(began)).Msg("colod has ended")
	return err
}

// open starts all parts of the daemon. close ends the parts that were started, also after an error.
func (n *Node) open() error {
	var err error
	if n.id, err = certs.LoadKept(n.cfg.TLS.CA, n.cfg.TLS.Cert, n.cfg.TLS.Key, n.cfg.KeptCertificate("node"), n.cfg.Node); err != nil {
		return err
	}
	if err := os.MkdirAll(n.cfg.RunDir, 0o755); err != nil {
		return fmt.Errorf("make run_dir: %w", err)
	}
	if err := atomicfile.MkdirAll(n.cfg.StateDir, 0o700); err != nil {
		return fmt.Errorf("make state_dir: %w", err)
	}
	for _, w := range n.cfg.Warnings {
		n.log.Error().Str("key", w.Key).Msg("colod runs, but its configuration is not safe: " + w.String())
	}
	n.sup = supervise.Start(n.log)
	if n.arb = n.opt.Arbiter; n.arb == nil {
		if n.arb, err = openArbiter(n.ctx, n.cfg, n.log, n.doubtArbiter); err != nil {
			return err
		}
	}
	n.audit = audit.Open(filepath.Join(n.cfg.StateDir, "audit.log"), n.cfg.Node, n.log)
	n.timeline = openTimeline(n)
	n.server, err = server.Open(server.Options{
		Node: n, Config: n.cfg, Version: n.opt.Version, Program: n.opt.Program, Since: n.start, Identity: n.id, Audit: n.audit, Supervision: n.sup, Log: n.log,
	})
	if err != nil {
		return err
	}
	if n.listener, err = peer.Listen(n.listenAddrs(), n.log); err != nil {
		return err
	}
	n.timeline.recordStart()
	n.listener.Nodes(n.isNode)
	n.listener.Handle(peer.ClassCtl, n.handleCtl)
	n.listener.Handle(peer.ClassNet, n.handleNet)
	n.listener.Handle(peer.ClassState, n.handleState)
	n.listener.Handle(peer.ClassDisk, n.handleDisk)
	n.listener.Handle(peer.ClassAPI, n.handleAPI)
	n.trial = n.newTrial()
	n.listener.Handle(peer.ClassTrial, n.trial.Handle)
	n.openHeartbeats()
	for i := range n.cfg.Pairs {
		for _, p := range n.cfg.Pairs[i].Nodes {
			n.addHost(p)
		}
	}
	n.roster.OpenPairs(n.opt.Platform, n.arb, n.sup)
	n.trial.Resume()
	n.superviseNode()
	n.openNotify()
	n.startLinks()
	n.listener.Serve()
	n.server.Serve()
	n.roster.Start()
	go n.timeline.keepAlive() // close does not wait for it, because it may hang with the disk
	go n.watchBackupMount()   // it may hang with the disk too
	for _, job := range []func(){n.tellFacts, n.timeline.catchUp, n.keepRegistry, n.watchCertificates, func() { n.trial.Keep(n.ctx) }} {
		n.work.Go(job)
	}
	return nil
}

func (n *Node) newDriver(p *config.Pair, boot uint64) (*driver.Driver, error) {
	return driver.New(driver.Options{
		Pair: p, Node: n.cfg, Platform: n.opt.Platform, Arbiter: n.arb, Identity: n.id, Network: driverNetwork{n}, Boot: boot,
		IsNightly:  func() bool { return n.roster.Applied().Backup.To != "" },
		StartVM:    func(ctx context.Context) error { return server.StartWished(ctx, n.server, p.Name) },
		VMIdentity: func() *vmid.VMIdentity { return n.roster.VMIdentity(p.Name) },
		Log:        n.log, Publish: n.publish, Audit: n.audit, Supervision: n.sup, Outside: n.Registry() != nil && !trial.Is(p.Name),
	})
}

func (n *Node) startLinks() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.started = true
	for _, o := range n.others {
		o.link.Start()
	}
}

// publish passes a VM's event to the API. Unless the event is routine, it also updates the registry
// and the status that systemd shows.
func (n *Node) publish(e api.Event, routine bool) {
	n.server.Publish(e, routine)
	if routine {
		return
	}
	n.wakeRegistry()
	n.opt.Notify(fmt.Sprintf("STATUS=VM %s is %s: %s", e.Pair, e.State, e.Reason))
}

// wakeRegistry makes keepRegistry write the registry soon.
func (n *Node) wakeRegistry() {
	select {
	case n.changed <- struct{}{}:
	default:
	}
}

// restDrivers prepares all drivers for the end of the daemon. withGuests also shuts down the VMs
// whose primary is on this host.
func (n *Node) restDrivers(withGuests bool) {
	for _, host := range n.peers() {
		// If the other host is dead, its loss must be reported first. Otherwise a secondary on this
		// host would end what may be the VM's last copy.
		n.loseUnlessAlive(host)
	}
	n.timeline.recordStop()
	n.roster.EndChanges()
	var wg sync.WaitGroup
	for _, d := range n.Drivers() {
		wg.Go(func() { d.Rest(withGuests) })
	}
	wg.Wait()
}

// close ends everything that open started.
func (n *Node) close() error {
	n.roster.EndChanges()
	n.cancel()
	n.mu.Lock()
	n.closed = true
	n.mu.Unlock()
	n.roster.Close()
	n.work.Wait()
	n.notifier.Load().Close()
	if n.sup != nil {
		n.sup.Close()
	}
	var errs []error
	if n.server != nil {
		errs = append(errs, n.server.Stop())
	}
	n.mu.RLock()
	links := slices.Collect(maps.Values(n.others))
	n.mu.RUnlock()
	for _, o := range links {
		o.link.Close()
	}
	if n.hb != nil {
		errs = append(errs, n.hb.Close())
	}
	for _, o := range links {
		if c := o.call.Load(); c != nil {
			c.end()
		}
	}
	if n.listener != nil {
		if err := n.listener.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	for _, d := range n.Drivers() {
		errs = append(errs, d.Close(n.reachable.Load()))
	}
	if n.server != nil {
		errs = append(errs, n.server.Close())
	}
	if n.timeline != nil {
		errs = append(errs, n.timeline.book.Close())
	}
	if n.arb != nil && n.opt.Arbiter == nil {
		errs = append(errs, n.arb.Close())
	}
	return errors.Join(errs...)
}

// Status returns the status of this host and of its VMs.
func (n *Node) Status() api.NodeStatus {
	st := api.NodeStatus{Node: n.cfg.Node, Version: n.opt.Version, Since: api.Moment(n.start), Pairs: []api.PairStatus{}, Warnings: slices.Concat(n.roster.Applied().Warnings, n.roster.ListWarnings())}
	st.Fallbacks = n.fallbacks.List()
	if n.sup != nil {
		st.Supervision = n.sup.Status()
	}
	st.Pairs = append(append(st.Pairs, collectStatuses(n.Drivers(), n.statusOf)...), n.roster.ListIdleStatuses()...)
	return st
}

// collectStatuses queries all drivers at the same time, because each driver that hangs takes its
// whole timeout. It leaves out a status for which the function of returns false.
func collectStatuses(ds []*driver.Driver, of func(*driver.Driver) (api.PairStatus, bool)) []api.PairStatus {
	all, known := make([]api.PairStatus, len(ds)), make([]bool, len(ds))
	var wg sync.WaitGroup
	for i, d := range ds {
		wg.Go(func() { all[i], known[i] = of(d) })
	}
	wg.Wait()
	kept := all[:0]
	for i := range all {
		if known[i] {
			kept = append(kept, all[i])
		}
	}
	return kept
}

// PairStatus returns the status of a VM, and whether this host knows the VM.
func (n *Node) PairStatus(name string) (api.PairStatus, bool) {
	d := n.Driver(name)
	if d != nil {
		return n.statusOf(d)
	}
	for _, st := range n.roster.ListIdleStatuses() {
		if st.Pair == name {
			return st, true
		}
	}
	return api.PairStatus{}, false
}

// statusOf returns a driver's status, completed with what only the daemon knows: settings, backups,
// and the links to the other hosts.
func (n *Node) statusOf(d *driver.Driver) (api.PairStatus, bool) {
	st, ok := d.Status()
	st.Identity, st.NewestBackup = n.roster.VMIdentity(st.Pair), n.timeline.findNewestBackup(&st)
	if st.Halted == "" {
		st.Halted = pausedByDisk(&st)
	}
	// If the lag of the guest's clock has not been measured, show the sum of the VM's pauses.
	if lost, _ := d.TimeLost(); st.VM != nil && (st.Clock == nil || st.Clock.LagMS == nil) {
		st.TimeLostMS = lost.Milliseconds()
	}
	st.Pending, st.Undone = n.roster.ListPending(st.Pair), n.roster.DescribeUndone(st.Pair)
	st.EndsWithHost = st.Role == pair.Speaker.String() && !st.Protected()
	for i := range st.Peers {
		p := &st.Peers[i]
		if o := n.otherNode(p.Node); o != nil {
			p.RTTUS = tally.US(o.link.RTT())
			p.Version = o.link.PeerVersion()
			p.Paths = n.paths(p.Node)
			if !p.Up {
				p.Error = o.link.Trouble()
			}
		}
		if p.Node == st.Peer.Node {
			st.Peer = *p
			if p.Up && st.Protected() {
				st.Fallbacks = fallback.AddRemote(st.Fallbacks, n.listRemoteFallbacks(p.Node, &st), p.Node)
			}
		}
	}
	return st, ok
}
