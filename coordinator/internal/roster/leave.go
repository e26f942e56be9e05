package roster

import (
	"context"
	"fmt"
	"slices"

	"colod/coordinator/api"
	"colod/coordinator/arbiter"
	"colod/coordinator/driver"
	"colod/coordinator/internal/settings"
	"colod/coordinator/internal/statedir"
	"colod/coordinator/pair"
	"colod/internal/site/hostapi"
)

// The daemon moves nothing for the removal of a host: colod host remove does that first. The daemon
// removes only a host on which no VM depends, and neither ends a primary nor deletes an image for it.

// IsRemoved reports whether a host was removed from the site. It takes no lock.
func (r *Roster) IsRemoved(host string) bool { return r.site.Description().IsRemoved(host) }

func (r *Roster) explainOwnRemoval() string {
	return fmt.Sprintf("host %s was removed from the site, and runs no VM. To clean it up, run colod setup --undo here", r.cfg.Node)
}

// readmitHost frees the name of a removed host for a machine that is being set up.
func (r *Roster) readmitHost(ctx context.Context, q *api.SiteChange, by string) (*api.SiteAnswer, error) {
	answer := &api.SiteAnswer{Changed: []api.Setting{}, Hosts: []api.SiteHost{}}
	if !r.IsRemoved(q.AddHost) { // then setup needs no witness
		return answer, nil
	}
	if err := r.commitSite(ctx, settings.Edit{By: by, Do: func(_ *settings.Host, c *settings.Change) error { return c.Readmit(q.AddHost, q.HostAddress) }}); err != nil {
		return nil, err
	}
	answer.Hosts = r.askAllHosts(ctx, settings.Exchange{Apply: true})
	return answer, nil
}

// removeHost takes a host out of the site. With obstacles it changes nothing, and answers with them as
// that host's open changes. Those of the kind pending end when the host is drained. The answer has
// no hosts if the site does not know the name.
func (r *Roster) removeHost(ctx context.Context, q *api.SiteChange, by string) (*api.SiteAnswer, error) {
	name, answer := q.RemoveHost, &api.SiteAnswer{Changed: []api.Setting{}, Hosts: []api.SiteHost{}}
	isUp := name == r.cfg.Node || r.daemon.Connected(name)
	if q.Force && isUp {
		return nil, fmt.Errorf("host %s answers, so its VMs can be moved: --force is only for a lost host", name)
	}
	holders := r.listHolders(ctx)
	if err := r.commitSite(ctx, settings.Edit{}); err != nil {
		return nil, err
	}
	isRegistered := slices.ContainsFunc(r.daemon.Cluster(ctx).Nodes, func(n api.ClusterNode) bool { return n.Name == name })
	if !isRegistered && !r.site.Description().Knows(name) {
		return answer, nil
	}
	var obstacles []api.ConfigChange
	err := r.commitSite(ctx, settings.Edit{By: by, Do: func(_ *settings.Host, c *settings.Change) (err error) {
		obstacles, err = r.listObstacles(ctx, c.Description, name, holders)
		if err == nil && !q.Check && (len(obstacles) == 0 || q.Force) {
			c.RemoveHost(name)
		}
		return err
	}})
	if err != nil {
		return nil, err
	}
	if q.Check || !r.IsRemoved(name) {
		answer.Hosts = append(answer.Hosts, api.SiteHost{Node: name, Open: obstacles})
		return answer, nil
	}
	done := settings.Exchange{Apply: true, Removed: name}
	answer.Hosts = r.askHosts(r.ctx, r.daemon.ListPeers(), done) // first, because this host then ends its links
	answer.Hosts, answer.Revision = append(answer.Hosts, r.answerAsHost(done)), r.site.Description().Revision()
	if board := r.daemon.Registry(); board != nil {
		ctx, cancel := context.WithTimeout(r.ctx, r.cfg.Arbiter.Limit())
		defer cancel()
		if err := board.ForgetNode(ctx, name); err != nil {
			return nil, fmt.Errorf("host %s is removed, but the witness still lists it; run this command again: %w", name, err)
		}
	}
	return answer, nil
}

// listHolders returns, by host that has answered, the VMs whose present disks it has. A host of an
// earlier release has nil.
func (r *Roster) listHolders(ctx context.Context) map[string]map[string]uint64 {
	holders := map[string]map[string]uint64{r.cfg.Node: r.listHeld()}
	for _, answer := range r.exchangeWith(ctx, r.daemon.ListPeers(), settings.Exchange{ListsHeld: true}) {
		if answer.Host.Unreached == "" {
			holders[answer.Host.Node] = answer.Held
		}
	}
	return holders
}

// listHeld returns the VMs whose primary runs here, and the stopped ones that would start from this
// host's disks without a loss. Each has the generation of the record by which that was judged.
func (r *Roster) listHeld() map[string]uint64 {
	held := map[string]uint64{}
	for _, name := range r.PairNames() {
		d := r.Driver(name)
		isRunning := d != nil && d.Role() == pair.Speaker && d.VM() != nil
		if st, ok := r.daemon.PairStatus(name); ok && (isRunning || st.State == pair.Stopped.String() && st.Loses == "") {
			held[name] = st.Generation
		}
	}
	return held
}

// listObstacles returns the VMs that depend on a host.
func (r *Roster) listObstacles(ctx context.Context, d settings.Description, host string, holders map[string]map[string]uint64) (all []api.ConfigChange, err error) {
	if d.IsRemoved(host) {
		return nil, nil
	}
	for _, name := range d.ListPairs() {
		record, err := r.readRecord(ctx, name)
		if err != nil {
			return nil, &settings.ArbiterError{Err: err}
		}
		if kind, why := judgeDependence(d, record, name, host, holders); why != "" {
			all = append(all, api.ConfigChange{Pair: name, Kind: kind, Reason: why})
		}
	}
	return all, nil
}

// judgeDependence says why a VM needs a host, or returns "".
func judgeDependence(d settings.Description, record arbiter.Record, name, host string, holders map[string]map[string]uint64) (kind, why string) {
	hosts := d.ListHosts(name)
	isHeldElsewhere := false
	for other, held := range holders {
		isHeldElsewhere = isHeldElsewhere || other != host && held[name] == record.Generation
	}
	// Older or doubted disks count too: they may be all that is left.
	mayHold := holders[host][name] != 0 || slices.Contains(hosts, host) || record.Standby == host
	ofPrimary, hasAnswered := holders[record.Speaker]
	isRunning := hasAnswered && (ofPrimary == nil || ofPrimary[name] != 0)
	switch {
	case pair.IsDeleted(record):
	case !record.Exists() && d.IsFirstHost(host, name): // the next one would start it, from disks that it has never got
		return api.ConfigConflict, fmt.Sprintf("it has never run, and is to start on host %s: start it or delete it first", host)
	case !record.Ended && record.Speaker == host:
		return api.ConfigPending, fmt.Sprintf("its primary is on host %s; see colod status %s", host, name)
	case !record.Ended && record.Standby == host:
		return api.ConfigPending, fmt.Sprintf("its secondary is on host %s; see colod status %s", host, name)
	case record.Ended && record.Speaker == host: // backups and snapshots of a stopped VM are made there
		return api.ConfigConflict, fmt.Sprintf("it is shut down, and ran last on host %s: run colod start %s first, or delete it", host, name)
	case record.Ended && mayHold && !isHeldElsewhere:
		return api.ConfigConflict, fmt.Sprintf("it is shut down, and no host besides %s is known to have its present disks: run colod start %s first, or delete it", host, name)
	case slices.Equal(hosts, []string{host}):
		return api.ConfigPending, fmt.Sprintf("only host %s has its entry: add another host with colod host add", host)
	case record.Exists() && !record.Ended && !isRunning: // also a former spare keeps its disks
		return api.ConfigConflict, fmt.Sprintf("it is not known to run on host %s, so host %s may have its last disks; see colod status %s", record.Speaker, host, name)
	}
	return "", ""
}

// forgetRemoved ends the links to removed hosts. A link stays while a VM uses it, because a secondary
// would take its end for the loss of the primary. A removed host ends all links when it has no VM
// left. The caller holds r.changing.
func (r *Roster) forgetRemoved() {
	isOut := r.IsRemoved(r.cfg.Node)
	for _, host := range r.daemon.ListPeers() {
		isUsed := r.daemon.Connected(host) && slices.ContainsFunc(r.Drivers(), func(d *driver.Driver) bool { return r.usesLink(d, host) })
		if (isOut || r.IsRemoved(host)) && !isUsed {
			r.daemon.Forget(host)
		}
	}
	for _, d := range r.Drivers() {
		if r.listsRemoved(d) {
			_ = driver.Reconfigure(r.ctx, d, d.Config()) // it drops the host, unless the VM's record still names that
		}
	}
	if isOut && len(r.Drivers()) == 0 {
		if state, _ := statedir.ReadDrain(r.cfg.StateDir); state.Drained { // or it would take no VM if it is added again
			statedir.SetDrain(r.cfg.StateDir, hostapi.DrainState{})
		}
	}
}

// usesLink reports whether a VM's copies are on this host and on the other one, or are about to be.
func (r *Roster) usesLink(d *driver.Driver, host string) bool {
	st, isKnown := d.Status()
	return !isKnown || st.Role != pair.NoRole.String() && (st.Speaker == host || st.Standby == host || st.State == pair.Syncing.String() && st.Peer.Node == host)
}

// listsRemoved reports whether a VM's status still has a removed host.
func (r *Roster) listsRemoved(d *driver.Driver) bool {
	st, _ := d.Status()
	return slices.ContainsFunc(st.Peers, func(p api.Peer) bool { return r.IsRemoved(p.Node) })
}

// hasRemovedPeer reports whether forgetRemoved has something left to do.
func (r *Roster) hasRemovedPeer() bool {
	return slices.ContainsFunc(r.Drivers(), r.listsRemoved) ||
		slices.ContainsFunc(r.daemon.ListPeers(), func(host string) bool { return r.IsRemoved(host) || r.IsRemoved(r.cfg.Node) })
}
