package coordinator

import (
	"context"
	"errors"
	"slices"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/pair"
	"colod/coordinator/supervise"
	"colod/internal/util/termsafe"
)

// idlePair is one that colod cannot serve here for now, such as for want of its bridge. The others run.
type idlePair struct {
	cfg   *config.Pair
	since time.Time
	why   string
	end   func() // of its supervision; nil before its first failure
}

// retryPairs is how often such a pair is tried again.
const retryPairs = 5 * time.Second

// openPairs makes the drivers of the configured pairs. A pair that has none costs no other one anything.
func (n *Node) openPairs() {
	for i := range n.cfg.Pairs {
		p := &n.cfg.Pairs[i]
		if err := n.open1(p); err != nil {
			n.mu.Lock()
			idle := n.park(p)
			n.mu.Unlock()
			n.reportIdle(idle, err)
		}
	}
}

// park adds a pair without a driver. The caller holds n.mu.
func (n *Node) park(p *config.Pair) *idlePair {
	idle := &idlePair{cfg: p, since: time.Now(), why: "its configuration is being reloaded"}
	n.idle = append(n.idle, idle)
	return idle
}

// unpark forgets an idle pair.
func (n *Node) unpark(p *idlePair) {
	n.mu.Lock()
	n.idle = slices.DeleteFunc(n.idle, func(o *idlePair) bool { return o == p })
	n.mu.Unlock()
	if p.end != nil {
		p.end()
	}
}

// findIdle returns the idle pair of that name, or nil. The caller holds n.mu.
func (n *Node) findIdle(name string) *idlePair {
	for _, p := range n.idle {
		if p.cfg.Name == name {
			return p
		}
	}
	return nil
}

func (n *Node) listIdleConfigs() (all []*config.Pair) {
	n.mu.RLock()
	defer n.mu.RUnlock()
	for _, p := range n.idle {
		all = append(all, p.cfg)
	}
	return all
}

func (n *Node) setIdleConfig(p *idlePair, cfg *config.Pair) {
	n.mu.Lock()
	defer n.mu.Unlock()
	p.cfg = cfg
}

// reportIdle logs why a pair gets no driver if the cause is new, and shows it as a failed part.
func (n *Node) reportIdle(p *idlePair, err error) {
	name, why := p.cfg.Name, termsafe.Foreign(err.Error())
	n.mu.Lock()
	isNew := p.why != why
	p.why = why
	n.mu.Unlock()
	if isNew {
		n.log.Error().Err(err).Str("pair", name).Msg("colod cannot serve this pair, and tries again; other pairs run")
	}
	if p.end == nil {
		p.end = n.sup.Check(supervise.PairPart(name, "setup"), time.Second, time.Second, 1, func(context.Context) error {
			if why := n.idleWhy(name); why != "" {
				return errors.New(why)
			}
			return nil
		})
	}
}

// idleWhy says why colod does not serve a pair here, or "".
func (n *Node) idleWhy(name string) string {
	n.mu.RLock()
	defer n.mu.RUnlock()
	if p := n.findIdle(name); p != nil {
		return p.why
	}
	return ""
}

// retryIdlePairs tries to give every configured pair a driver: somebody may repair what it lacks.
func (n *Node) retryIdlePairs() {
	for n.pause(retryPairs) {
		n.changing.Lock()
		n.mu.RLock()
		left := slices.Clone(n.idle)
		n.mu.RUnlock()
		for _, p := range left {
			if n.resting {
				break
			}
			if err := n.serve(p, makeBoot()); err != nil {
				n.reportIdle(p, err)
			} else {
				n.log.Info().Str("pair", p.cfg.Name).Msg("colod serves this pair now")
			}
		}
		n.changing.Unlock()
	}
}

// serve gives an idle pair its driver, which first learns what the other nodes have said of the pair.
func (n *Node) serve(p *idlePair, boot uint64) error {
	d, err := n.newDriver(p.cfg, boot)
	if err != nil {
		return err
	}
	for _, node := range p.cfg.Nodes {
		n.know(node)
	}
	n.mu.Lock()
	n.idle = slices.DeleteFunc(n.idle, func(o *idlePair) bool { return o == p })
	var heard []string
	for from, o := range n.others { // before any newer status
		if body := o.said[p.cfg.Name]; body != nil && o.up {
			d.Message(from, pair.Status{}.Kind(), body)
			heard = append(heard, from)
		}
	}
	n.add(d)
	n.mu.Unlock()
	n.unpark(p)
	for _, node := range p.cfg.Nodes {
		d.Peers.Tell(node.Name)
	}
	for _, from := range heard {
		d.Peers.Meet(from) // a spare is in no list
	}
	return nil
}

// idleStatuses are the statuses of the pairs without a driver.
func (n *Node) idleStatuses() (all []api.PairStatus) {
	n.mu.RLock()
	defer n.mu.RUnlock()
	for _, p := range n.idle {
		st := api.PairStatus{
			Pair: p.cfg.Name, Node: n.cfg.Node, State: pair.Idle.String(), Role: pair.NoRole.String(), Since: api.Moment(p.since), Mode: p.cfg.Mode,
			Peers: []api.Peer{}, Reason: "colod cannot serve this pair on this node, and tries again: " + p.why,
		}
		for _, name := range p.cfg.Peers(n.cfg.Node) {
			o := n.others[name]
			st.Peers = append(st.Peers, api.Peer{Node: name, Up: o != nil && o.up})
		}
		if len(st.Peers) > 0 {
			st.Peer = st.Peers[0]
		}
		all = append(all, st)
	}
	return all
}

// refuseIdle takes a message about a pair that colod does not serve here: a request for a secondary is refused.
// It reports whether the pair is one.
func (n *Node) refuseIdle(from, name, kind string, body []byte) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	p := n.findIdle(name)
	if p == nil {
		return false
	}
	if kind == (pair.Prepare{}).Kind() {
		msg, err := pair.DecodeMessage(kind, body)
		if err != nil {
			n.log.Warn().Err(err).Str("peer", from).Msg("message of the other node refused")
			return true
		}
		r := pair.Refused{Session: msg.(pair.Prepare).Session, Reason: termsafe.Foreign(n.cfg.Node + " cannot serve the pair: " + p.why)}
		if o := n.others[from]; o != nil {
			o.link.Send(name, r.Kind(), r)
		}
	}
	return true
}
