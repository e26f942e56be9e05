package peer

import (
	"context"
	"crypto/tls"
	"errors"
	"maps"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/config"
	"colod/coordinator/host/statedir"
	"colod/coordinator/peer/copies"
	"colod/coordinator/peer/fencing"
	"colod/coordinator/peer/heartbeat"
	"colod/coordinator/witness"
	"colod/coordinator/witness/registry"
	"colod/internal/certs"
)

// This file has the Set, which keeps one link to each other host, and reports each host's arrival
// and loss.
//
// A link is the control connection ("ctl") to one host (link.go). A roll call asks the witness
// whether a silent host is dead or only cut off (rollcall.go). facts.go keeps what the hosts report
// of themselves.

// OwnHost is what a [Set] reads of this host's present settings.
type OwnHost interface {
	// IsRemoved reports whether a host was removed from the site. It must take no lock.
	IsRemoved(host string) bool
	// Self returns this host's name and addresses.
	Self() config.PairNode
	// Applied returns the configuration with which this host runs.
	Applied() *config.Config
	// VMNames returns the names of the VMs that this host serves.
	VMNames() []string
}

// Options configure a [Set].
type Options struct {
	Config  *config.Config // with which colod was started, including the site's settings
	Own     OwnHost
	Handler Handler
	Version string
	Boot    uint64 // the number of this run of colod
	Log     zerolog.Logger
	// Heartbeats is the command of a process that exchanges the heartbeats. If it is empty, a
	// thread of this process exchanges them.
	Heartbeats []string
	// AwaitUntil is until when the boot of a VM waits for an unknown host to describe itself.
	AwaitUntil time.Time
}

// Set owns the other hosts: the links, heartbeats and roll calls with them, and what they have
// reported. Call Listen, OpenHeartbeats and Start in that order, and at the end Seal and Close.
// It is safe for use by many goroutines.
type Set struct {
	opt     Options
	cfg     *config.Config
	own     OwnHost
	handler Handler
	log     zerolog.Logger
	ctx     context.Context // ends with the daemon

	// Set by Listen.
	id       *certs.Identity
	witness  witness.Witness
	listener *Listener

	hb      *heartbeat.Service // nil: only the ctl connections show which hosts are alive
	fencing fencing.Gate       // decides for all VMs whether a lost host is switched off
	bulk    copies.Pacer       // limits the rate of copies and backups
	copies  copies.Queue       // decides which VMs are copied at the same time

	mu        sync.RWMutex
	others    map[string]*otherHost // by name
	beating   map[string]bool       // the hosts whose heartbeats arrive
	refusedAt map[string]time.Time  // when each refusal was last logged
	started   bool                  // a new link is started at once
	closed    bool                  // no new link is made
}

// otherHost is what this host knows of another host. Set.mu guards its fields, except for call and
// stalledAt, and for listed and link, which do not change.
type otherHost struct {
	listed config.PairNode // its name and addresses
	link   *Link
	call   atomic.Pointer[rollCall] // set while the host's heartbeats are late
	// stalledAt is when the last hold (see rollcall.Hold) began. Only the heartbeats' goroutine
	// uses it.
	stalledAt time.Time
	up        bool                   // the link is connected
	entry     *registry.Node         // the host's last description of itself
	views     []registry.View        // the state of each VM as that host last reported it
	fallbacks map[string]VMFallbacks // that host's fallbacks, by VM
	site      string                 // digest of its description of the site
	// statuses has the host's newest status of each VM on the present connection. A host sends a
	// status only when it connects or when the status changes. So a driver that is made later gets
	// the status from here.
	statuses map[string][]byte
}

// NewSet returns a Set without hosts, which does not listen yet. ctx ends with the daemon.
func NewSet(ctx context.Context, opt Options) *Set {
	s := &Set{
		opt: opt, cfg: opt.Config, own: opt.Own, handler: opt.Handler, log: opt.Log, ctx: ctx,
		others: map[string]*otherHost{}, beating: map[string]bool{},
	}
	s.fencing.ListVMs, s.fencing.ReadRecord = s.listVMsOf, s.readRecord
	s.bulk.Limit = s.CopyRate
	s.copies.Link, s.copies.Width = &s.bulk, min(max(runtime.NumCPU()/2, 2), 4)
	return s
}

// Start starts the links, and then accepts connections.
func (s *Set) Start() {
	s.mu.Lock()
	s.started = true
	for _, o := range s.others {
		o.link.Start()
	}
	s.mu.Unlock()
	s.listener.Serve()
}

// Seal makes Add refuse further hosts. The present links keep working until Close.
func (s *Set) Seal() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
}

// Close ends the links, the heartbeats, the roll calls and the listener, as far as they were
// started. Seal must be called before.
func (s *Set) Close() error {
	s.mu.RLock()
	others := slices.Collect(maps.Values(s.others))
	s.mu.RUnlock()
	for _, o := range others {
		o.link.Close()
	}
	var errs []error
	if s.hb != nil {
		errs = append(errs, s.hb.Close())
	}
	for _, o := range others {
		if c := o.call.Load(); c != nil {
			c.end()
		}
	}
	if s.listener != nil {
		if err := s.listener.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// find returns what is known of another host, or nil.
func (s *Set) find(name string) *otherHost {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.others[name]
}

// Lookup returns the addresses with which a host was added, and whether it was added.
func (s *Set) Lookup(name string) (config.PairNode, bool) {
	if o := s.find(name); o != nil {
		return o.listed, true
	}
	return config.PairNode{}, false
}

// Names returns the sorted names of the hosts that may connect.
func (s *Set) Names() []string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.Sorted(maps.Keys(s.others))
}

// Add makes the link to a host, if there is none yet. It reports whether it has made a link.
func (s *Set) Add(p config.PairNode) bool {
	if p.Name == s.cfg.Node || p.Address == "" || s.IsCutOff(p.Name) {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if o := s.others[p.Name]; o != nil || s.closed {
		return false
	}
	o := &otherHost{listed: p, statuses: map[string][]byte{}}
	o.link = s.newLink(p)
	s.others[p.Name] = o
	if s.started {
		o.link.Start()
	}
	return true
}

// IsCutOff reports whether this host or the named host was removed from the site.
func (s *Set) IsCutOff(name string) bool {
	return s.own.IsRemoved(name) || s.own.IsRemoved(s.cfg.Node)
}

// Forget ends the link to a host, which may then no longer connect.
func (s *Set) Forget(name string) {
	o := s.find(name)
	if o == nil {
		return
	}
	o.link.Close()
	s.endCall(name)
	s.mu.Lock()
	delete(s.others, name)
	delete(s.beating, name)
	s.mu.Unlock()
	if s.hb != nil {
		_ = s.hb.RemovePeer(name) // fails for a host that never connected
	}
	s.handler.HandleRemoval(name)
	s.log.Info().Str("peer", name).Msg("the link to the other host has ended, because one of the two was removed from the site")
}

func (s *Set) newLink(p config.PairNode) *Link {
	self := statedir.OpenInstallation(s.cfg.StateDir, s.cfg.Node)
	return NewLink(LinkOptions{
		Self: s.cfg.Node, Peer: p.Name, Addrs: func() []string { return s.sortAddresses(p) }, Boot: s.opt.Boot, Version: s.opt.Version, Identity: s.id,
		Interval: s.cfg.Heartbeat.Interval.D(), Timeout: s.cfg.Heartbeat.Timeout.D(), Log: s.log,
		Installation: self.Installation, Admit: func(id string) error { return self.Admit(p.Name, id) },
		Steady:    func() bool { return s.isBeating(p.Name) },
		IsExcused: func() bool { return s.findCall(p.Name) != nil },
		Secured:   func(cs *tls.ConnectionState) error { return s.expectHeartbeatKeys(p.Name, cs) },
		Greeted:   func(cs *tls.ConnectionState) { s.useHeartbeatKeys(p.Name, cs) },
		Up:        func() { s.reportUp(p.Name) },
		Down:      func(reason string) { s.reportDown(p.Name, reason) },
		Message:   func(vm, kind string, body []byte) { s.receive(p.Name, vm, kind, body) },
	})
}

func (s *Set) reportUp(name string) {
	s.log.Info().Str("peer", name).Msg("connected to the other host")
	s.endCall(name)
	s.setUp(name, true)
	s.handler.HandleUp(name)
}

func (s *Set) reportDown(name, reason string) {
	s.log.Warn().Str("peer", name).Msg("the other host is considered lost: " + reason)
	s.setUp(name, false)
	s.handler.HandleDown(name, reason)
}

func (s *Set) setUp(name string, up bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if o := s.others[name]; o != nil {
		if o.up = up; !up {
			clear(o.statuses)
		}
	}
}

// Connected reports whether the link to the named host is up.
func (s *Set) Connected(name string) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	o := s.others[name]
	return o != nil && o.up
}

// IfUp calls fn if the named host is connected. With fn, a driver that has just learned of the host
// notes that the host is up. The host's loss cannot be reported in between, because reportDown
// needs the lock that IfUp holds before it calls the Handler.
func (s *Set) IfUp(name string, fn func()) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if o := s.others[name]; o != nil && o.up {
		fn()
	}
}

// LinkStatus describes the link to one host.
type LinkStatus struct {
	RTT     time.Duration
	Version string // of the host's colod
	Trouble string // why there is no connection, or ""
}

// DescribeLink returns the status of the link to a host, and whether there is such a link.
func (s *Set) DescribeLink(name string) (LinkStatus, bool) {
	o := s.find(name)
	if o == nil {
		return LinkStatus{}, false
	}
	return LinkStatus{RTT: o.link.RTT(), Version: o.link.PeerVersion(), Trouble: o.link.Trouble()}, true
}
