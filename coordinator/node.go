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
	"colod/coordinator/arbiter"
	"colod/coordinator/audit"
	"colod/coordinator/config"
	"colod/coordinator/driver"
	"colod/coordinator/heartbeat"
	"colod/coordinator/host"
	"colod/coordinator/internal/fencing"
	"colod/coordinator/internal/roster"
	"colod/coordinator/notify"
	"colod/coordinator/pair"
	"colod/coordinator/peer"
	"colod/coordinator/platform"
	"colod/coordinator/server"
	"colod/coordinator/supervise"
	"colod/coordinator/tally"
	"colod/coordinator/trial"
	"colod/internal/certs"
	"colod/internal/fallback"
	"colod/internal/util/atomicfile"
	"colod/internal/vmid"
)

// Options of a node.
type Options struct {
	Config   *config.Config
	Version  string
	Log      zerolog.Logger
	Platform platform.Platform // nil: the host's
	Arbiter  arbiter.Arbiter   // nil: the one that the configuration names
	// WithGuests ends the guests too when the node is stopped.
	WithGuests bool
	// Heartbeats is the command of a process that exchanges the heartbeats (see
	// heartbeat.ProcessMain); empty: a thread of this process does.
	Heartbeats []string
	// Program is colod's own file, with which the node runs commands for the page and for other hosts; "": it runs none.
	Program string
	// HostEnds is asked when the node is stopped by a signal: does the host end with it? nil: never.
	HostEnds func(context.Context) bool
	// Notify is told of the service's state in systemd's words; may be nil.
	Notify func(state string)
}

// Node is one colod.
type Node struct {
	opt   Options
	cfg   *config.Config // as colod was started with, with the site's settings; see roster.Applied
	log   zerolog.Logger
	start time.Time
	boot  uint64

	roster *roster.Roster // which pairs run here, and with which settings

	id       *certs.Identity
	badFiles atomic.Pointer[error] // why the files of id cannot be used; nil if they can
	arb      arbiter.Arbiter
	listener *peer.Listener
	server   *server.Server // what people and programs look at

	ctx    context.Context // ends with the node
	cancel context.CancelFunc
	work   sync.WaitGroup // goroutines of the node itself

	sup   *supervise.Supervisor
	hb    *heartbeat.Service // nil: only the ctl connections tell who is there
	facts atomic.Pointer[platform.HostFacts]
	audit *audit.Log

	timeline *sharedTimeline
	fencing  fencing.Gate
	link     sharedLink

	fallbacks *fallback.Set // of the host; in ctx

	mu      sync.RWMutex
	others  map[string]*other    // the other nodes, by name
	beating map[string]bool      // those whose heartbeats come
	told    map[string]time.Time // refusals, when they were told
	started bool                 // links are started as they are made
	closed  bool                 // nothing new is taken

	trial    *trial.Node
	notifier atomic.Pointer[notify.Notifier] // nil: nobody gets messages
	unwatch  []func()                        // end the supervision of the notifier's ways

	changed  chan struct{} // a pair's state did
	strange  chan struct{} // somebody unknown has knocked
	met      chan struct{} // another node is up
	forgot   chan struct{} // a link has ended for good
	quit     chan bool     // asks Run to end, with the guests or without
	quitOnce sync.Once

	hostEnds  atomic.Pointer[time.Time] // when it was announced
	reachable atomic.Bool               // guests are to be reachable without colod, whatever that costs
}

// NewNode prepares a node; Run runs it.
func NewNode(opt Options) (*Node, error) {
	n := &Node{
		opt: opt, cfg: opt.Config, log: opt.Log, start: time.Now(),
		others: map[string]*other{}, beating: map[string]bool{},
		changed: make(chan struct{}, 1), strange: make(chan struct{}, 1), met: make(chan struct{}, 1), quit: make(chan bool, 1),
		forgot: make(chan struct{}, 1),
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

// Stop asks Run to end.
func (n *Node) Stop(withGuests bool) {
	n.quitOnce.Do(func() { n.quit <- withGuests })
}

// Run runs the node until ctx ends or Stop is called. A guest that runs
// alone here, or as the speaker, keeps running afterwards, unless the host
// ends: then it is handed over first.
func (n *Node) Run(ctx context.Context) error {
	start := beginStart(n.cfg.RunDir)
	if !n.awaitStart(ctx, start) {
		return n.close()
	}
	if err := n.open(); err != nil {
		return errors.Join(err, n.close())
	}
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
		n.reachable.Store(true) // somebody means it: this is not systemd's restart
	}
	n.opt.Notify("STOPPING=1")
	if withGuests { // their grace periods limit the wait, and may be longer than TimeoutStopSec=
		n.opt.Notify(fmt.Sprint("EXTEND_TIMEOUT_USEC=", (time.Hour + time.Minute).Microseconds()))
	}
	n.log.Info().Bool("with_guests", withGuests).Msg("colod is being stopped")
	began := time.Now()
	n.rest(withGuests)
	stopWatch()
	err := n.close()
	n.log.Info().Dur("took_ms", time.Since(began)).Msg("colod has ended")
	return err
}

// open starts everything; what was started is ended by close, also after an error.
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
		Node: guardedNode{n}, Config: n.cfg, Version: n.opt.Version, Program: n.opt.Program, Since: n.start, Identity: n.id, Audit: n.audit, Supervision: n.sup, Log: n.log,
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
			n.know(p)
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
	go n.timeline.keepAlive() // not waited for: it may hang with the disk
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

func (n *Node) publish(e api.Event, routine bool) {
	n.server.Publish(e, routine)
	if routine {
		return
	}
	n.wakeRegistry()
	n.opt.Notify(fmt.Sprintf("STATUS=VM %s is %s: %s", e.Pair, e.State, e.Reason))
}

// wakeRegistry has the registry written soon.
func (n *Node) wakeRegistry() {
	select {
	case n.changed <- struct{}{}:
	default:
	}
}

// rest brings all pairs to rest. withGuests ends the guests that speak here, too.
func (n *Node) rest(withGuests bool) {
	for _, host := range n.peers() {
		n.loseUnlessAlive(host) // a secondary would end what may be the last copy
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

// Status is the node's status.
func (n *Node) Status() api.NodeStatus {
	st := api.NodeStatus{Node: n.cfg.Node, Version: n.opt.Version, Since: api.Moment(n.start), Pairs: []api.PairStatus{}, Warnings: slices.Concat(n.roster.Applied().Warnings, n.roster.ListWarnings())}
	st.Fallbacks = n.fallbacks.List()
	if n.sup != nil {
		st.Supervision = n.sup.Status()
	}
	st.Pairs = append(append(st.Pairs, statuses(n.Drivers(), n.statusOf)...), n.roster.ListIdleStatuses()...)
	return st
}

// statuses asks all pairs at the same time, as one that stands still takes as long as it may.
func statuses(ds []*driver.Driver, of func(*driver.Driver) (api.PairStatus, bool)) []api.PairStatus {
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

func (n *Node) statusOf(d *driver.Driver) (api.PairStatus, bool) {
	st, ok := d.Status()
	st.Identity, st.NewestBackup = n.roster.VMIdentity(st.Pair), n.timeline.findNewestBackup(&st)
	if st.Halted == "" {
		st.Halted = pausedByDisk(&st)
	}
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
