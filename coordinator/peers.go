package coordinator

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/driver"
	"colod/coordinator/health/events"
	"colod/coordinator/health/notify"
	"colod/coordinator/host/statedir"
	"colod/coordinator/pair"
	"colod/coordinator/peer"
	"colod/coordinator/site/placement"
	"colod/coordinator/trial"
	"colod/coordinator/witness/registry"
)

// This file keeps one link to each other host. It reports a host's arrival and loss to the drivers,
// passes each received message to its VM's driver, and exchanges the facts message, in which each
// host describes itself.

// otherHost is what this host knows of another host. Node.mu guards its fields, except for call and
// stalledAt, and for node and link, which do not change.
type otherHost struct {
	node config.PairNode
	link *peer.Link
	call atomic.Pointer[rollCall] // set while the host's heartbeats are late
	// stalledAt is when the last hold (see rollcall.Hold) began. Only the heartbeats' goroutine
	// uses it.
	stalledAt time.Time
	up        bool                     // the link is connected
	entry     *registry.Node           // the host's last description of itself
	views     []registry.View          // the state of each VM as that host last reported it
	fallbacks map[string]pairFallbacks // that host's fallbacks, by VM
	site      string                   // digest of its description of the site
	// statuses has the host's newest status of each VM on the present connection. A host sends a
	// status only when it connects or when the status changes. So a driver that is made later gets
	// the status from here.
	statuses map[string][]byte
}

// maxStatuses limits the number of VMs for which another host's status is kept.
const maxStatuses = 4096

// factsKind is the kind of the message in which a host describes itself.
const factsKind = "facts"

// facts is the message in which a host describes itself and its VMs.
type facts struct {
	Node  registry.Node   `json:"node"`
	Views []registry.View `json:"views"`           // null: not included in this message
	Tries bool            `json:"tries,omitempty"` // always true; see registry/features.go
	// Told is what administrators were notified of, by VM.
	Told map[string]notify.Told `json:"told,omitempty"`
	// TimeLost is the time that each VM's clock has lost, for the VMs whose primary is on the
	// sender.
	TimeLost map[string]time.Duration `json:"time_lost,omitempty"`
	// Site is the digest of the sender's description of the site.
	Site string `json:"site,omitempty"`
	// Timeline is the digest of the sender's timeline.
	Timeline string `json:"timeline,omitempty"`
	// Fallbacks are the fallbacks of the VMs on the sender, by VM.
	Fallbacks map[string]pairFallbacks `json:"fallbacks,omitempty"`
}

// factsEvery is how often the facts message is sent.
const factsEvery = 10 * time.Second

// otherNode returns what is known of another host, or nil.
func (n *Node) otherNode(name string) *otherHost {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.others[name]
}

// peers returns the names of the hosts that may connect.
func (n *Node) peers() []string {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return slices.Sorted(maps.Keys(n.others))
}

// addHost makes the link to a host, if there is none yet. It reports whether it has made a link.
func (n *Node) addHost(p config.PairNode) bool {
	if p.Name == n.cfg.Node || p.Address == "" || n.IsCutOff(p.Name) {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if o := n.others[p.Name]; o != nil || n.closed {
		return false
	}
	o := &otherHost{node: p, statuses: map[string][]byte{}}
	o.link = n.newLink(p)
	n.others[p.Name] = o
	if n.started {
		o.link.Start()
	}
	return true
}

// IsCutOff reports whether this host or the named host was removed from the site.
func (n *Node) IsCutOff(name string) bool {
	return n.roster.IsRemoved(name) || n.roster.IsRemoved(n.cfg.Node)
}

// forget ends the link to a host, which may then no longer connect.
func (n *Node) forget(name string) {
	o := n.otherNode(name)
	if o == nil {
		return
	}
	o.link.Close()
	n.endCall(name)
	n.mu.Lock()
	delete(n.others, name)
	delete(n.beating, name)
	n.mu.Unlock()
	select {
	case n.forgot <- struct{}{}:
	default:
	}
	if n.hb != nil {
		_ = n.hb.RemovePeer(name) // fails for a host that never connected
	}
	for _, d := range n.Drivers() {
		d.Peers.Down(name, "it was removed from the site")
	}
	n.log.Info().Str("peer", name).Msg("the link to the other host has ended, because one of the two was removed from the site")
}

func (n *Node) newLink(p config.PairNode) *peer.Link {
	self := statedir.OpenInstallation(n.cfg.StateDir, n.cfg.Node)
	return peer.NewLink(peer.LinkOptions{
		Self: n.cfg.Node, Peer: p.Name, Addrs: func() []string { return n.sortAddresses(p) }, Boot: n.boot, Version: n.opt.Version, Identity: n.id,
		Interval: n.cfg.Heartbeat.Interval.D(), Timeout: n.cfg.Heartbeat.Timeout.D(), Log: n.log,
		Installation: self.Installation, Admit: func(id string) error { return self.Admit(p.Name, id) },
		Steady:    func() bool { return n.isBeating(p.Name) },
		IsExcused: func() bool { return n.findCall(p.Name) != nil },
		Secured:   func(cs *tls.ConnectionState) error { return n.expectHeartbeatKeys(p.Name, cs) },
		Greeted:   func(cs *tls.ConnectionState) { n.useHeartbeatKeys(p.Name, cs) },
		Up:        func() { n.peerUp(p.Name) },
		Down:      func(reason string) { n.peerDown(p.Name, reason) },
		Message:   func(pair, kind string, body []byte) { n.handleMessage(p.Name, pair, kind, body) },
	})
}

func (n *Node) peerUp(name string) {
	n.log.Info().Str("peer", name).Msg("connected to the other host")
	n.endCall(name)
	n.setUp(name, true)
	go n.timeline.recordReturn(name, time.Now())
	// These facts lack the views of the VMs, which tellFacts sends a moment later. Collecting the
	// views waits for the drivers' loops, and a report that the host is lost again must not wait
	// for those loops.
	n.Send(name, peer.NodeItself, factsKind, facts{Node: n.entry(), Tries: true, Site: n.roster.Digest(), Timeline: n.timeline.book.Digest()})
	select {
	case n.met <- struct{}{}:
	default:
	}
	for _, d := range n.Drivers() {
		d.Peers.Up(name)
	}
}

func (n *Node) peerDown(name, reason string) {
	n.log.Warn().Str("peer", name).Msg("the other host is considered lost: " + reason)
	n.setUp(name, false)
	for _, d := range n.Drivers() {
		d.Peers.Down(name, reason)
	}
	go n.timeline.recordLoss(name, time.Now())
	if n.IsCutOff(name) {
		n.roster.Wake() // no VM needs the link any more
	}
}

func (n *Node) setUp(name string, up bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if o := n.others[name]; o != nil {
		if o.up = up; !up {
			clear(o.statuses)
		}
	}
}

// Connected reports whether the link to the named host is up.
func (n *Node) Connected(name string) bool {
	n.mu.RLock()
	defer n.mu.RUnlock()
	o := n.others[name]
	return o != nil && o.up
}

// Peer returns a connected host's description of itself. It returns nil if the host is not
// connected, or has sent no description yet.
func (n *Node) Peer(name string) *registry.Node {
	n.mu.RLock()
	defer n.mu.RUnlock()
	if o := n.others[name]; o != nil && o.up {
		return o.entry
	}
	return nil
}

// MemoryIsShort reports whether a connected host has announced that it is short of memory.
func (n *Node) MemoryIsShort(node string) bool {
	e := n.Peer(node)
	return e != nil && e.MemShort
}

// handleMessage passes on a message of another host. name is the VM that the message is about, or
// peer.NodeItself.
func (n *Node) handleMessage(from, name, kind string, body []byte) {
	if name == peer.NodeItself {
		n.handleHostMessage(from, kind, body)
		return
	}
	if kind == (pair.Prepare{}).Kind() && n.refuseOldPrimary(from, name, body) {
		return
	}
	if kind == (pair.Status{}).Kind() {
		n.keepStatus(from, name, body)
	}
	d := n.Driver(name)
	if d == nil {
		if n.roster.RefuseIdle(from, name, kind, body) {
			return
		}
		d = n.Driver(name) // the driver may have been made just now
	}
	if d == nil {
		n.roster.HandleUnknown(from, name, kind, body)
		return
	}
	d.Peers.Meet(from)
	d.Message(from, kind, body)
}

// refuseOldPrimary answers a request for a secondary with a refusal if the host that asks is too
// old, and reports whether it is. The VM's driver does not see such a request, so a copy that this
// host has already stays as it is. For the other role, see factsOf.
func (n *Node) refuseOldPrimary(from, name string, body []byte) bool {
	why := n.Peer(from).ExplainTooOld()
	if why == "" {
		return false
	}
	var request pair.Prepare
	if json.Unmarshal(body, &request) == nil {
		refusal := pair.Refused{Session: request.Session, Reason: why, Cause: pair.CauseOther}
		n.Send(from, name, refusal.Kind(), refusal)
	}
	return true
}

// keepStatus stores another host's status of a VM. It copies body, which belongs to the link.
func (n *Node) keepStatus(from, name string, body []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if o := n.others[from]; o != nil && (o.statuses[name] != nil || len(o.statuses) < maxStatuses) {
		o.statuses[name] = append(o.statuses[name][:0], body...)
	}
}

// IfUp calls fn if the named host is connected. With fn, a driver that has just learned of the host
// notes that the host is up. The host's loss cannot be reported in between, because peerDown needs
// the lock that IfUp holds before it informs any driver.
func (n *Node) IfUp(name string, fn func()) {
	n.mu.RLock()
	defer n.mu.RUnlock()
	if o := n.others[name]; o != nil && o.up {
		fn()
	}
}

// handleHostMessage handles a message that is about the sending host, and not about a VM. It
// ignores kinds that this colod does not know.
func (n *Node) handleHostMessage(from, kind string, body []byte) {
	if kind == events.MessageKind {
		n.timeline.takeEntry(from, body)
	}
	if kind != factsKind {
		return
	}
	var f facts
	if err := json.Unmarshal(body, &f); err != nil || f.Node.Name != from {
		n.log.Warn().Str("peer", from).Err(err).Msg("the other host's description of itself cannot be read")
		return
	}
	n.timeline.compareDigest(from, f.Timeline)
	n.notifier.Load().Heard(f.Told)
	for name, lost := range f.TimeLost {
		if d := n.Driver(name); d != nil {
			d.InheritTimeLost(lost)
		}
	}
	f.Node.Updated = time.Now() // by this host's clock, so that it gives the entry's age
	n.mu.Lock()
	defer n.mu.Unlock()
	if o := n.others[from]; o != nil {
		n.noteAgentPort(o.entry, &f.Node)
		// If the two hosts have different settings of the site, the roster has to exchange them.
		if o.entry, o.site = &f.Node, f.Site; f.Site != "" && f.Site != n.roster.Digest() {
			n.roster.Wake()
		}
		if f.Views != nil {
			o.views, o.fallbacks = f.Views, f.Fallbacks
		}
	}
}

func (n *Node) sendFacts(to string) {
	pairs := collectStatuses(n.Drivers(), (*driver.Driver).Status)
	f := facts{Node: n.entry(), Views: makeViews(pairs), Fallbacks: collectFallbacks(pairs), Tries: true, Told: n.notifier.Load().Told(), TimeLost: map[string]time.Duration{}, Site: n.roster.Digest()}
	for _, d := range n.Drivers() {
		if lost, primary := d.TimeLost(); primary {
			f.TimeLost[d.Name()] = lost
		}
	}
	f.Timeline = n.timeline.book.Digest()
	n.Send(to, peer.NodeItself, factsKind, f)
}

// tellFacts sends this host's facts to all connected hosts: regularly, and whenever a host
// connects.
func (n *Node) tellFacts() {
	t := time.NewTicker(factsEvery)
	defer t.Stop()
	for {
		n.learnFacts()
		for _, name := range n.peers() {
			if n.Connected(name) {
				n.sendFacts(name)
			}
		}
		select {
		case <-n.ctx.Done():
			return
		case <-t.C:
		case <-n.met:
		}
	}
}

// Send queues a message about the VM name for another host. Without a connection, the message is
// dropped. So are the messages of a trial's VM while the trial simulates a silent host.
func (n *Node) Send(to, name, kind string, body any) {
	if o := n.otherNode(to); o != nil && !(trial.Is(name) && n.trial.IsSilent()) {
		o.link.Send(name, kind, body)
	}
}

// Dial connects to another host, and prefers the paths that work. TLS is up to the caller.
func (n *Node) Dial(ctx context.Context, to string, class peer.Class, plain bool) (net.Conn, error) {
	o := n.otherNode(to)
	if o == nil {
		return nil, fmt.Errorf("connect for %s: host %q is not known here", class, to)
	}
	conn, err := peer.DialAny(ctx, n.sortAddresses(o.node), class, plain)
	if err != nil {
		return nil, fmt.Errorf("reach host %s: %w", to, err)
	}
	return conn, nil
}

// Candidates returns the facts of the hosts that could run a VM's secondary: the hosts in ready
// and, unless only is set, the connected spares.
func (n *Node) Candidates(ready []string, only bool) []placement.Facts {
	n.mu.RLock()
	defer n.mu.RUnlock()
	var all []placement.Facts
	for _, name := range slices.DeleteFunc(slices.Clone(ready), n.IsCutOff) {
		if o := n.others[name]; o != nil && o.entry != nil {
			f := factsOf(o.entry)
			// The pair machine has newer knowledge of the VM's maintenance.
			f.Maintenance = ""
			all = append(all, f)
		} else {
			all = append(all, n.unknownFacts(name))
		}
	}
	if only {
		return all
	}
	for _, name := range slices.Sorted(maps.Keys(n.others)) {
		// A spare counts if it is connected, is not listed above, and still belongs to the site.
		if o := n.others[name]; o.up && o.entry != nil && o.entry.Spare && !slices.Contains(ready, name) && !n.IsCutOff(name) {
			all = append(all, factsOf(o.entry))
		}
	}
	return all
}

// Own returns the facts of this host.
func (n *Node) Own() placement.Facts {
	e := n.entry()
	f := factsOf(&e)
	f.Maintenance = "" // as in Candidates
	return f
}
