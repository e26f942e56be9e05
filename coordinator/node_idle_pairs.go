package coordinator

import (
	"bytes"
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
	end   func()            // of its supervision
	said  map[string][]byte // the newest status of each other node: it comes once, with the connection or a change
}

// retryPairs is how often such a pair is tried again.
const retryPairs = 5 * time.Second

// openPairs makes the drivers of the configured pairs. A pair that has none costs no other one anything.
func (n *Node) openPairs() {
	for i := range n.cfg.Pairs {
		p := &n.cfg.Pairs[i]
		err := n.open1(p)
		if err == nil {
			continue
		}
		why := termsafe.Foreign(err.Error())
		n.log.Error().Err(err).Str("pair", p.Name).Msg("colod cannot serve this pair, and tries again; other pairs run")
		end := n.sup.Check(supervise.PairPart(p.Name, "setup"), time.Second, time.Second, 1, func(context.Context) error {
			if why := n.idleWhy(p.Name); why != "" {
				return errors.New(why)
			}
			return nil
		})
		n.mu.Lock()
		n.idle = append(n.idle, &idlePair{cfg: p, since: time.Now(), why: why, end: end, said: map[string][]byte{}})
		n.mu.Unlock()
	}
}

// idleWhy says why colod does not serve a pair here, or "".
func (n *Node) idleWhy(name string) string {
	n.mu.RLock()
	defer n.mu.RUnlock()
	for _, p := range n.idle {
		if p.cfg.Name == name {
			return p.why
		}
	}
	return ""
}

// retryIdlePairs goes on until every configured pair has a driver: somebody may repair what it lacks.
func (n *Node) retryIdlePairs() {
	for n.pause(retryPairs) {
		n.mu.RLock()
		left := slices.Clone(n.idle)
		n.mu.RUnlock()
		if len(left) == 0 {
			return
		}
		for _, p := range left {
			d, err := n.newDriver(p.cfg)
			if err != nil {
				n.mu.Lock()
				was := p.why
				p.why = termsafe.Foreign(err.Error())
				n.mu.Unlock()
				if was != p.why {
					n.log.Error().Err(err).Str("pair", p.cfg.Name).Msg("colod still cannot serve this pair")
				}
				continue
			}
			n.mu.Lock()
			n.idle = slices.DeleteFunc(n.idle, func(o *idlePair) bool { return o == p })
			for from, body := range p.said { // before any newer one
				if o := n.others[from]; o != nil && o.up {
					d.Message(from, pair.Status{}.Kind(), body)
				}
			}
			n.add(d)
			n.mu.Unlock()
			p.end()
			n.log.Info().Str("pair", p.cfg.Name).Msg("colod serves this pair now")
			for _, node := range p.cfg.Nodes {
				d.Peers.Tell(node.Name)
			}
		}
	}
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

// refuseIdle takes a message about a pair that colod does not serve here: a request for a secondary is refused, and a status kept for
// later. It reports whether the pair is one.
func (n *Node) refuseIdle(from, name, kind string, body []byte) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	i := slices.IndexFunc(n.idle, func(p *idlePair) bool { return p.cfg.Name == name })
	if i < 0 {
		return false
	}
	switch kind {
	case pair.Status{}.Kind():
		n.idle[i].said[from] = bytes.Clone(body) // it is the link's
	case pair.Prepare{}.Kind():
		msg, err := pair.DecodeMessage(kind, body)
		if err != nil {
			n.log.Warn().Err(err).Str("peer", from).Msg("message of the other node refused")
			break
		}
		r := pair.Refused{Session: msg.(pair.Prepare).Session, Reason: termsafe.Foreign(n.cfg.Node + " cannot serve the pair: " + n.idle[i].why)}
		if o := n.others[from]; o != nil {
			o.link.Send(name, r.Kind(), r)
		}
	}
	return true
}
