package roster

import (
	"context"
	"errors"
	"slices"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/driver/supervise"
	"colod/coordinator/pair"
	"colod/internal/util/bounded"
	"colod/internal/util/coarse"
	"colod/internal/util/termsafe"
)

// This file keeps the configured VMs that have no driver on this host. It retries them, reports why
// they are not served, and refuses requests for their secondaries.

// idleVM is a configured VM without a driver. Either its driver is being replaced, or colod
// cannot make one for now, for example because a bridge is missing. The other VMs keep running.
type idleVM struct {
	cfg   *config.Pair
	since time.Time
	why   string
	end   func() // ends the check that reports the failure; nil before the first failure
}

// beingReloaded is the reason of an idle VM for which no attempt to make a driver has failed yet.
const beingReloaded = "its configuration is being reloaded"

// idleRetry is the time between two attempts to make the driver of an idle VM.
const idleRetry = 5 * time.Second

// openConfigured makes the drivers of the configured VMs. A VM whose driver cannot be made becomes
// idle, and does not affect the other VMs.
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

// park adds a VM to the idle VMs. The caller holds r.mu.
func (r *Roster) park(p *config.Pair) *idleVM {
	idle := &idleVM{cfg: p, since: time.Now(), why: beingReloaded}
	r.idle = append(r.idle, idle)
	return idle
}

// unpark removes a VM from the idle VMs, and stops reporting its failure.
func (r *Roster) unpark(p *idleVM) {
	r.mu.Lock()
	r.idle = slices.DeleteFunc(r.idle, func(o *idleVM) bool { return o == p })
	r.mu.Unlock()
	if p.end != nil {
		p.end()
	}
}

// findIdle returns the idle VM with this name, or nil. The caller holds r.mu.
func (r *Roster) findIdle(name string) *idleVM {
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

func (r *Roster) setIdleConfig(p *idleVM, cfg *config.Pair) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p.cfg = cfg
}

// reportIdle logs why a VM gets no driver, if the cause is new. It also has the supervisor show the
// VM's setup as a failed part of colod.
func (r *Roster) reportIdle(p *idleVM, err error) {
	name, why := p.cfg.Name, termsafe.Foreign(err.Error())
	r.mu.Lock()
	isNew := p.why != why
	p.why = why
	r.mu.Unlock()
	if isNew {
		r.log.Error().Err(err).Str("pair", name).Msg("colod cannot serve this VM, and tries again; other VMs run")
	}
	if p.end == nil {
		p.end = r.sup.Check(supervise.VMPart(name, "setup"), time.Second, time.Second, 1, func(context.Context) error {
			if why := r.explainIdle(name); why != "" {
				return errors.New(why)
			}
			return nil
		})
	}
}

// explainIdle says why colod does not serve a VM on this host, or returns "" if the VM is not idle.
func (r *Roster) explainIdle(name string) string {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if p := r.findIdle(name); p != nil {
		return p.why
	}
	return ""
}

// retryIdleVMs keeps trying to give each idle VM a driver, because somebody may supply what the
// VM lacks. It runs until the daemon ends.
func (r *Roster) retryIdleVMs() {
	for bounded.Sleep(r.ctx, coarse.Shorten(idleRetry)) == nil {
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

// serve makes the driver of an idle VM. The driver first gets the newest status of the VM from each
// connected host.
func (r *Roster) serve(p *idleVM, boot uint64) error {
	d, err := r.daemon.NewDriver(p.cfg, boot)
	if err != nil {
		return err
	}
	for _, host := range p.cfg.Nodes {
		r.peers.Add(host)
	}
	var heard []string
	r.peers.WithStatuses(p.cfg.Name, func(statuses map[string][]byte) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.idle = slices.DeleteFunc(r.idle, func(o *idleVM) bool { return o == p })
		for from, body := range statuses { // before any newer status
			d.Message(from, pair.Status{}.Kind(), body)
			heard = append(heard, from)
		}
		r.insert(d)
	})
	r.unpark(p)
	for _, host := range p.cfg.Nodes {
		// Tell lets the new pair machine know that the host is connected, if it is.
		d.Peers.Tell(host.Name)
	}
	for _, from := range heard {
		d.Peers.Meet(from) // the sender may be a spare, which the entry does not list
	}
	return nil
}

// ListIdleStatuses returns the statuses of the VMs without a driver.
func (r *Roster) ListIdleStatuses() (all []api.PairStatus) {
	r.mu.RLock()
	var idle []idleVM
	for _, p := range r.idle {
		idle = append(idle, idleVM{cfg: p.cfg, since: p.since, why: p.why})
	}
	r.mu.RUnlock()
	for _, p := range idle {
		st := api.PairStatus{
			Pair: p.cfg.Name, Node: r.cfg.Node, State: pair.Idle.String(), Role: pair.NoRole.String(), Since: api.Moment(p.since), Mode: p.cfg.Mode,
			Peers: []api.Peer{}, Reason: "colod cannot serve this VM on this host, and tries again: " + p.why,
		}
		for _, name := range p.cfg.Peers(r.cfg.Node) {
			st.Peers = append(st.Peers, api.Peer{Node: name, Up: r.peers.Connected(name)})
		}
		if len(st.Peers) > 0 {
			st.Peer = st.Peers[0]
		}
		all = append(all, st)
	}
	return all
}

// RefuseIdle reports whether a message is about an idle VM. If it is, and the message requests a
// secondary, RefuseIdle sends a refusal. Other messages about an idle VM are dropped.
func (r *Roster) RefuseIdle(from, name, kind string, body []byte) bool {
	why := r.explainIdle(name)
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
		r.peers.Send(from, name, refusal.Kind(), refusal)
	}
	return true
}
