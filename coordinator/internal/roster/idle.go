package roster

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

// beingReloaded is why a pair is idle before its first failure.
const beingReloaded = "its configuration is being reloaded"

// retryPairs is how often such a pair is tried again.
const retryPairs = 5 * time.Second

// openConfigured makes the drivers of the configured pairs. A pair that has none costs no other one anything.
func (r *Roster) openConfigured() {
	for i := range r.cfg.Pairs {
		p := &r.cfg.Pairs[i]
		if err := r.Add(p); err != nil {
			r.mu.Lock()
			idle := r.park(p)
			r.mu.Unlock()
			r.reportIdle(idle, err)
		}
	}
}

// park adds a pair without a driver. The caller holds r.mu.
func (r *Roster) park(p *config.Pair) *idlePair {
	idle := &idlePair{cfg: p, since: time.Now(), why: beingReloaded}
	r.idle = append(r.idle, idle)
	return idle
}

// unpark forgets an idle pair.
func (r *Roster) unpark(p *idlePair) {
	r.mu.Lock()
	r.idle = slices.DeleteFunc(r.idle, func(o *idlePair) bool { return o == p })
	r.mu.Unlock()
	if p.end != nil {
		p.end()
	}
}

// findIdle returns the idle pair of that name, or nil. The caller holds r.mu.
func (r *Roster) findIdle(name string) *idlePair {
	for _, p := range r.idle {
		if p.cfg.Name == name {
			return p
		}
	}
	return nil
}

func (r *Roster) listIdleConfigs() (all []*config.Pair) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for _, p := range r.idle {
		all = append(all, p.cfg)
	}
	return all
}

func (r *Roster) setIdleConfig(p *idlePair, cfg *config.Pair) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p.cfg = cfg
}

// reportIdle logs why a pair gets no driver if the cause is new, and shows it as a failed part.
func (r *Roster) reportIdle(p *idlePair, err error) {
	name, why := p.cfg.Name, termsafe.Foreign(err.Error())
	r.mu.Lock()
	isNew := p.why != why
	p.why = why
	r.mu.Unlock()
	if isNew {
		r.log.Error().Err(err).Str("pair", name).Msg("colod cannot serve this VM, and tries again; other VMs run")
	}
	if p.end == nil {
		p.end = r.sup.Check(supervise.PairPart(name, "setup"), time.Second, time.Second, 1, func(context.Context) error {
			if why := r.idleWhy(name); why != "" {
				return errors.New(why)
			}
			return nil
		})
	}
}

// idleWhy says why colod does not serve a pair here, or "".
func (r *Roster) idleWhy(name string) string {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if p := r.findIdle(name); p != nil {
		return p.why
	}
	return ""
}

// retryIdlePairs tries to give every configured pair a driver: somebody may repair what it lacks.
func (r *Roster) retryIdlePairs() {
	for r.pause(retryPairs) {
		r.changing.Lock()
		r.mu.RLock()
		left := slices.Clone(r.idle)
		r.mu.RUnlock()
		for _, p := range left {
			if r.resting {
				break
			}
			if err := r.serve(p, MakeBoot()); err != nil {
				r.reportIdle(p, err)
			} else {
				r.log.Info().Str("pair", p.cfg.Name).Msg("colod serves this VM now")
			}
		}
		r.changing.Unlock()
	}
}

// serve gives an idle pair its driver, which first learns what the other nodes have said of the pair.
func (r *Roster) serve(p *idlePair, boot uint64) error {
	d, err := r.daemon.NewDriver(p.cfg, boot)
	if err != nil {
		return err
	}
	for _, node := range p.cfg.Nodes {
		r.daemon.Know(node)
	}
	var heard []string
	r.daemon.WithStatuses(p.cfg.Name, func(statuses map[string][]byte) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.idle = slices.DeleteFunc(r.idle, func(o *idlePair) bool { return o == p })
		for from, body := range statuses { // before any newer status
			d.Message(from, pair.Status{}.Kind(), body)
			heard = append(heard, from)
		}
		r.insert(d)
	})
	r.unpark(p)
	for _, node := range p.cfg.Nodes {
		d.Peers.Tell(node.Name)
	}
	for _, from := range heard {
		d.Peers.Meet(from) // a spare is in no list
	}
	return nil
}

// ListIdleStatuses are the statuses of the pairs without a driver.
func (r *Roster) ListIdleStatuses() (all []api.PairStatus) {
	r.mu.RLock()
	var idle []idlePair
	for _, p := range r.idle {
		idle = append(idle, idlePair{cfg: p.cfg, since: p.since, why: p.why})
	}
	r.mu.RUnlock()
	for _, p := range idle {
		st := api.PairStatus{
			Pair: p.cfg.Name, Node: r.cfg.Node, State: pair.Idle.String(), Role: pair.NoRole.String(), Since: api.Moment(p.since), Mode: p.cfg.Mode,
			Peers: []api.Peer{}, Reason: "colod cannot serve this VM on this host, and tries again: " + p.why,
		}
		for _, name := range p.cfg.Peers(r.cfg.Node) {
			st.Peers = append(st.Peers, api.Peer{Node: name, Up: r.daemon.Connected(name)})
		}
		if len(st.Peers) > 0 {
			st.Peer = st.Peers[0]
		}
		all = append(all, st)
	}
	return all
}

// RefuseIdle takes a message about a pair that colod does not serve here: a request for a secondary is refused.
// It reports whether the pair is one.
func (r *Roster) RefuseIdle(from, name, kind string, body []byte) bool {
	why := r.idleWhy(name)
	if why == "" {
		return false
	}
	if kind == (pair.Prepare{}).Kind() {
		msg, err := pair.DecodeMessage(kind, body)
		if err != nil {
			r.log.Warn().Err(err).Str("peer", from).Msg("message of the other host refused")
			return true
		}
		refusal := pair.Refused{Session: msg.(pair.Prepare).Session, Reason: termsafe.Foreign("host " + r.cfg.Node + " cannot serve the VM: " + why), Cause: pair.CauseOther}
		r.daemon.Send(from, name, refusal.Kind(), refusal)
	}
	return true
}
