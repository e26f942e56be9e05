package roster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"colod/coordinator/host/carry"
	"colod/coordinator/pair"
	"colod/coordinator/trial"
	"colod/internal/util/bounded"
	"colod/internal/util/coarse"
)

// This file checks in the background whether this host could run a secondary of the VMs of which it
// has no copy. The status can then show an obstacle before a secondary is needed. To "carry" a VM
// is to run a copy of it.
//
// A spare is a host that may run the secondary of a VM that does not list it. A "demand" is what a
// copy of a VM needs of a host, such as memory and disk space. The site's description is the data
// that all hosts share.

// The times between two checks, unless the site changes meanwhile. recheckWithout applies if the
// last check has found no obstacle. recheckObstacle is shorter, because a person who has removed an
// obstacle is waiting for the status to change.
const (
	recheckWithout  = time.Minute
	recheckObstacle = 5 * time.Second
)

// ListUncarried returns, by VM, why this host could not run a copy. It covers the VMs for which
// this host may be asked to run a secondary.
func (r *Roster) ListUncarried() map[string]string {
	if all := r.uncarried.Load(); all != nil {
		return *all
	}
	return nil
}

// watchCarrying keeps ListUncarried up to date, until the daemon ends.
func (r *Roster) watchCarrying() {
	var lastInputs string
	var due time.Time
	for bounded.Sleep(r.ctx, coarse.Shorten(time.Second)) == nil {
		hosts := r.listCandidateVMs()
		inputs := fmt.Sprint(r.site.Digest(), hosts)
		// Check only if the description or the VMs' hosts have changed, or if the next check is
		// due. Do not check while this host is still starting.
		if inputs == lastInputs && time.Now().Before(due) || r.daemon.Own().Starting {
			continue
		}
		uncarried := map[string]string{}
		for name := range hosts {
			if why := r.explainUncarried(name, hosts[name]); why != "" {
				uncarried[name] = why
			}
		}
		r.uncarried.Store(&uncarried)
		wait := recheckWithout
		// Check again soon after a change too, because the other hosts may not have applied it yet.
		if len(uncarried) > 0 || inputs != lastInputs {
			wait = recheckObstacle
		}
		lastInputs, due = inputs, time.Now().Add(wait)
	}
}

// listCandidateVMs returns the VMs of which this host has no copy and may get one, each with its
// connected hosts. In a site of two hosts, VMs with a driver are left out, because the VM's own
// status says why it is unprotected.
func (r *Roster) listCandidateVMs() map[string][]string {
	peers, hosts := r.peers.Names(), map[string][]string{}
	isCandidate := func(name string) bool {
		if d := r.Driver(name); d != nil {
			return len(peers) > 1 && d.Role() == pair.NoRole && d.QEMU() == nil
		}
		// Without a driver, only a spare can get a copy. It takes neither the VM of colod trial nor
		// a VM of its own configuration.
		return r.cfg.Spare.Bridge != "" && !trial.Is(name) && findVM(r.applied.Load().Pairs, name) == nil
	}
	for _, host := range slices.Sorted(slices.Values(peers)) {
		if peer := r.peers.Peer(host); peer != nil {
			for _, name := range peer.Pairs {
				if isCandidate(name) {
					hosts[name] = append(hosts[name], host)
				}
			}
		}
	}
	return hosts
}

// explainUncarried says why this host would refuse a request for a secondary of the VM. It returns
// "" if the host would accept, or if none of the VM's hosts reports what the VM needs.
func (r *Roster) explainUncarried(name string, hosts []string) string {
	demand := r.fetchDemand(name, hosts)
	if demand == nil || demand.IsDeleted {
		return ""
	}
	if d := r.Driver(name); d != nil {
		return strings.Join(demand.ListObstacles(d.Config(), r.daemon.Own(), r.cfg.StateDir), ". ")
	}
	// Make the entry that this host would use as a spare. That stores nothing.
	_, p, err := r.admitTaken(demand.Spec)
	if err != nil {
		return strings.ReplaceAll(err.Error(), "\n", ". ")
	}
	return strings.Join(demand.ListObstacles(p, r.daemon.Own(), r.cfg.StateDir), ". ")
}

// fetchDemand asks the VM's hosts what a copy of the VM needs, and prefers the answer of the
// primary's host. It returns nil if no host answers.
func (r *Roster) fetchDemand(name string, hosts []string) (found *carry.Demand) {
	for _, host := range hosts {
		ctx, cancel := context.WithTimeout(r.ctx, r.cfg.Arbiter.Limit())
		demand, err := carry.FetchDemand(ctx, r.peers.API(host), name)
		cancel()
		switch {
		case err != nil || demand.Spec.VM != name:
			r.log.Debug().Err(cmp.Or(err, errors.New("it describes another VM"))).Str("pair", name).Str("peer", host).Msg("the host does not say what the VM needs")
		case demand.IsPrimary:
			return demand
		default:
			found = cmp.Or(found, demand)
		}
	}
	return found
}
