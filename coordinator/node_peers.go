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
	"colod/coordinator/internal/events"
	"colod/coordinator/internal/statedir"
	"colod/coordinator/notify"
	"colod/coordinator/pair"
	"colod/coordinator/peer"
	"colod/coordinator/placement"
	"colod/coordinator/registry"
	"colod/coordinator/trial"
)

// other is another node as this one knows it. Its fields are guarded by
// Node.mu, except for the call, and the node and the link, which do not change.
type other struct {
	node      config.PairNode
	link      *peer.Link
	call      atomic.Pointer[rollCall] // while its heartbeats are late
	stalledAt time.Time                // when the last hold began; for the heartbeats' goroutine only
	up        bool
	entry     *registry.Node // what it said of itself last
	tries     bool           // it takes part in trials
	views     []registry.View
	fallbacks map[string]pairFallbacks
	site      string // digest of its description of the site
	// said is its newest status of each pair on the present connection. A status comes only with the connection or
	// a change, so a driver that is made later needs it from here.
	said map[string][]byte
}

// maxSaid bounds the pairs of which another node's status is kept.
const maxSaid = 4096

// factsKind is the kind of the message in which a node says what it is.
const factsKind = "facts"

// facts is that message.
type facts struct {
	Node  registry.Node   `json:"node"`
	Views []registry.View `json:"views"` // null: not said this time
	Tries bool            `json:"tries,omitempty"`
	// Told is what people were told of the guests.
	Told map[string]notify.Told `json:"told,omitempty"`
	// TimeLost is what the clocks of the guests whose primary is there have lost, by pair.
	TimeLost map[string]time.Duration `json:"time_lost,omitempty"`
	// Site is the digest of the node's description of the site.
	Site string `json:"site,omitempty"`
	// Timeline is the digest of the node's timeline.
	Timeline string `json:"timeline,omitempty"`
	// Fallbacks are those of the VMs there, by pair.
	Fallbacks map[string]pairFallbacks `json:"fallbacks,omitempty"`
}

// factsEvery is how often it is sent.
const factsEvery = 10 * time.Second

// otherNode is what is known of a node, or nil.
func (n *Node) otherNode(name string) *other {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.others[name]
}

// peers are the names of the nodes that may connect.
func (n *Node) peers() []string {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return slices.Sorted(maps.Keys(n.others))
}

// know makes the link to a node, if there is none yet. It reports whether the
// node is new.
func (n *Node) know(p config.PairNode) bool {
	if p.Name == n.cfg.Node || p.Address == "" || n.IsCutOff(p.Name) {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if o := n.others[p.Name]; o != nil || n.closed {
		return false
	}
	o := &other{node: p, said: map[string][]byte{}}
	o.link = n.newLink(p)
	n.others[p.Name] = o
	if n.started {
		o.link.Start()
	}
	return true
}

// IsCutOff reports whether this host or the other one was removed from the site.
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
		_ = n.hb.RemovePeer(name) // it has none of a host that never connected
	}
	for _, d := range n.Drivers() {
		d.Peers.Down(name, "it was removed from the site")
	}
	n.log.Info().Str("peer", name).Msg("the link to the other host has ended, because one of the two was removed from the site")
}

func (n *Node) newLink(p config.PairNode) *peer.Link {
	self := statedir.OpenInstallation(n.cfg.StateDir, n.cfg.Node)
	return peer.NewLink(peer.LinkOptions{
		Self: n.cfg.Node, Peer: p.Name, Addrs: func() []string { return n.healthy(p) }, Boot: n.boot, Version: n.opt.Version, Identity: n.id,
		Interval: n.cfg.Heartbeat.Interval.D(), Timeout: n.cfg.Heartbeat.Timeout.D(), Log: n.log,
		Installation: self.Installation, Admit: func(id string) error { return self.Admit(p.Name, id) },
		Steady:    func() bool { return n.steady(p.Name) },
		IsExcused: func() bool { return n.findCall(p.Name) != nil },
		Secured:   func(cs *tls.ConnectionState) error { return n.secured(p.Name, cs) },
		Greeted:   func(cs *tls.ConnectionState) { n.greeted(p.Name, cs) },
		Up:        func() { n.peerUp(p.Name) },
		Down:      func(reason string) { n.peerDown(p.Name, reason) },
		Message:   func(pair, kind string, body []byte) { n.message(p.Name, pair, kind, body) },
	})
}

func (n *Node) peerUp(name string) {
	n.log.Info().Str("peer", name).Msg("connected to the other host")
	n.endCall(name)
	n.setUp(name, true)
	go n.timeline.recordReturn(name, time.Now())
	// The views come a moment later: they wait for the pairs' loops, and the word that this node is lost must not wait for those.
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
			clear(o.said)
		}
	}
}

// Connected reports whether the node answers.
func (n *Node) Connected(name string) bool {
	n.mu.RLock()
	defer n.mu.RUnlock()
	o := n.others[name]
	return o != nil && o.up
}

// Peer is what a connected node has said of itself; nil if it is not connected, or has said nothing yet.
func (n *Node) Peer(name string) *registry.Node {
	n.mu.RLock()
	defer n.mu.RUnlock()
	if o := n.others[name]; o != nil && o.up {
		return o.entry
	}
	return nil
}

// Offers reports whether a connected node has said that it knows what.
func (n *Node) Offers(node, what string) bool {
	e := n.Peer(node)
	return e != nil && slices.Contains(e.Answers, what)
}

// MemoryIsShort reports whether a connected node has said so of its host.
func (n *Node) MemoryIsShort(node string) bool {
	e := n.Peer(node)
	return e != nil && e.MemShort
}

// message takes a message of another node.
func (n *Node) message(from, name, kind string, body []byte) {
	if name == peer.NodeItself {
		n.nodeMessage(from, kind, body)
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
		d = n.Driver(name) // made just now
	}
	if d == nil {
		n.roster.HandleUnknown(from, name, kind, body)
		return
	}
	d.Peers.Meet(from)
	d.Message(from, kind, body)
}

// keepStatus copies another node's status of a pair. body belongs to the link.
func (n *Node) keepStatus(from, name string, body []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if o := n.others[from]; o != nil && (o.said[name] != nil || len(o.said) < maxSaid) {
		o.said[name] = append(o.said[name][:0], body...)
	}
}

// IfUp calls fn, with which a pair that has just learned of a node is told that it is up, if it is. That it is lost cannot be said
// in between: it is noted here before any pair gets to know it.
func (n *Node) IfUp(name string, fn func()) {
	n.mu.RLock()
	defer n.mu.RUnlock()
	if o := n.others[name]; o != nil && o.up {
		fn()
	}
}

// nodeMessage takes a message that is about the node itself. Kinds that are
// not known are of a newer colod.
func (n *Node) nodeMessage(from, kind string, body []byte) {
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
	f.Node.Updated = time.Now() // by our clock: it says how old it is
	n.mu.Lock()
	defer n.mu.Unlock()
	if o := n.others[from]; o != nil {
		if o.entry, o.tries, o.site = &f.Node, f.Tries, f.Site; f.Site != "" && f.Site != n.roster.Digest() {
			n.roster.Wake()
		}
		if f.Views != nil {
			o.views, o.fallbacks = f.Views, f.Fallbacks
		}
	}
}

func (n *Node) sendFacts(to string) {
	pairs := statuses(n.Drivers(), (*driver.Driver).Status)
	f := facts{Node: n.entry(), Views: makeViews(pairs), Fallbacks: collectFallbacks(pairs), Tries: true, Told: n.notifier.Load().Told(), TimeLost: map[string]time.Duration{}, Site: n.roster.Digest()}
	for _, d := range n.Drivers() {
		if lost, primary := d.TimeLost(); primary {
			f.TimeLost[d.Name()] = lost
		}
	}
	f.Timeline = n.timeline.book.Digest()
	n.Send(to, peer.NodeItself, factsKind, f)
}

// tellFacts says to all nodes what this one is, again and again.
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

func (n *Node) Send(to, name, kind string, body any) {
	if o := n.otherNode(to); o != nil && !(trial.Is(name) && n.trial.IsSilent()) {
		o.link.Send(name, kind, body)
	}
}

func (n *Node) Dial(ctx context.Context, to string, class peer.Class, plain bool) (net.Conn, error) {
	o := n.otherNode(to)
	if o == nil {
		return nil, fmt.Errorf("connect for %s: host %q is not known here", class, to)
	}
	conn, err := peer.DialAny(ctx, n.healthy(o.node), class, plain)
	if err != nil {
		return nil, fmt.Errorf("reach host %s: %w", to, err)
	}
	return conn, nil
}

func (n *Node) Candidates(ready []string, only bool) []placement.Facts {
	n.mu.RLock()
	defer n.mu.RUnlock()
	var all []placement.Facts
	for _, name := range slices.DeleteFunc(slices.Clone(ready), n.IsCutOff) {
		if o := n.others[name]; o != nil && o.entry != nil {
			f := factsOf(o.entry)
			f.Maintenance = "" // that of the pair is known to its machine, and newer
			all = append(all, f)
		} else {
			all = append(all, unknownFacts(name))
		}
	}
	if only {
		return all
	}
	for _, name := range slices.Sorted(maps.Keys(n.others)) {
		if o := n.others[name]; o.up && o.entry != nil && o.entry.Spare && !slices.Contains(ready, name) && !n.IsCutOff(name) {
			all = append(all, factsOf(o.entry))
		}
	}
	return all
}

func (n *Node) Own() placement.Facts {
	e := n.entry()
	f := factsOf(&e)
	f.Maintenance = "" // as in candidates
	return f
}
