package roster

import (
	"context"
	"fmt"
	"slices"

	"colod/coordinator/api"
	"colod/coordinator/driver"
	"colod/coordinator/host/statedir"
	"colod/coordinator/pair"
	"colod/coordinator/site"
	"colod/coordinator/site/hostapi"
	"colod/coordinator/witness"
)

// This file is the daemon's part of colod host remove. The command first moves the VMs' copies
// away. The daemon moves nothing: it only marks the host as removed, if no VM depends on it. It
// neither ends a primary nor deletes an image for that.
//
// The host may get a copy of a VM between the check and the mark, which is safe because a removed
// host keeps serving a primary, and keeps its links while a VM uses them. A removed host could
// ignore the mark, because it holds the keys of the certificate authorities, so the command also
// replaces those.
//
// In an ownership record, Ended says that the VM was shut down. A host "holds" a VM if it has the
// VM's present disks: see listHeld.
//
// The site's description is the data that all hosts share. commitSite changes it through the
// witness, and askHosts sends it to other hosts (site.go). An empty edit only catches up with the
// witness.

// IsRemoved reports whether a host was removed from the site. It takes no lock.
func (r *Roster) IsRemoved(host string) bool { return r.site.Description().IsRemoved(host) }

// Knows reports whether the site's description names a host. It takes no lock.
func (r *Roster) Knows(host string) bool { return r.site.Description().Knows(host) }

func (r *Roster) explainOwnRemoval() string {
	return fmt.Sprintf("host %s was removed from the site, and runs no VM. To clean it up, run colod setup --undo here", r.cfg.Node)
}

// readmitHost frees the name of a removed host for a machine that is being set up.
func (r *Roster) readmitHost(ctx context.Context, q *api.SiteChange, by string) (*api.SiteAnswer, error) {
	answer := &api.SiteAnswer{Changed: []api.Setting{}, Hosts: []api.SiteHost{}}
	if !r.IsRemoved(q.AddHost) { // then setup needs no witness
		return answer, nil
	}
	if err := r.commitSite(ctx, site.Edit{By: by, Do: func(_ *site.Host, c *site.Change) error { return c.Readmit(q.AddHost, q.HostAddress) }}); err != nil {
		return nil, err
	}
	answer.Hosts = r.askAllHosts(ctx, site.Exchange{Apply: true})
	return answer, nil
}

// removeHost takes a host out of the site. If VMs depend on the host, it changes nothing without
// q.Force, and returns these obstacles as the host's open changes. A drain of the host ends the
// obstacles of the kind api.ConfigPending. The answer has no hosts if the site does not know the
// name.
func (r *Roster) removeHost(ctx context.Context, q *api.SiteChange, by string) (*api.SiteAnswer, error) {
	name, answer := q.RemoveHost, &api.SiteAnswer{Changed: []api.Setting{}, Hosts: []api.SiteHost{}}
	isUp := name == r.cfg.Node || r.peers.Connected(name)
	if q.Force && isUp {
		return nil, fmt.Errorf("host %s answers, so its VMs can be moved: --force is only for a lost host", name)
	}
	holders := r.listHolders(ctx)
	if err := r.commitSite(ctx, site.Edit{}); err != nil {
		return nil, err
	}
	isRegistered := slices.ContainsFunc(r.daemon.Cluster(ctx).Nodes, func(n api.ClusterNode) bool { return n.Name == name })
	if !isRegistered && !r.site.Description().Knows(name) {
		return answer, nil
	}
	var obstacles []api.ConfigChange
	err := r.commitSite(ctx, site.Edit{By: by, Do: func(_ *site.Host, c *site.Change) (err error) {
		obstacles, err = r.listObstacles(ctx, c.Description, name, holders)
		if err != nil || q.Check || len(obstacles) > 0 && !q.Force {
			return err
		}
		// This comes first, because a replacement of the authorities may be waiting for that host.
		if board := r.registry; board != nil && !isUp && !c.IsRemoved(name) {
			if err := board.NoteLostHost(ctx, name); err != nil {
				return &site.WitnessError{Err: err}
			}
		}
		c.RemoveHost(name)
		return nil
	}})
	if err != nil {
		return nil, err
	}
	if q.Check || !r.IsRemoved(name) {
		answer.Hosts = append(answer.Hosts, api.SiteHost{Node: name, Open: obstacles})
		return answer, nil
	}
	done := site.Exchange{Apply: true, Removed: name}
	// Ask the other hosts first, because this host ends links when it applies the removal.
	answer.Hosts = r.askHosts(r.ctx, r.peers.Names(), done)
	answer.Hosts, answer.Revision = append(answer.Hosts, r.answerAsHost(done)), r.site.Description().Revision()
	if board := r.registry; board != nil {
		ctx, cancel := context.WithTimeout(r.ctx, r.cfg.Arbiter.Limit())
		defer cancel()
		if err := board.ForgetHost(ctx, name); err != nil {
			return nil, fmt.Errorf("host %s is removed, but the witness still lists it; run this command again: %w", name, err)
		}
	}
	return answer, nil
}

// listHolders returns the result of listHeld for each host that has answered, this host included.
func (r *Roster) listHolders(ctx context.Context) map[string]map[string]uint64 {
	holders := map[string]map[string]uint64{r.cfg.Node: r.listHeld()}
	for _, answer := range r.exchangeWith(ctx, r.peers.Names(), site.Exchange{ListsHeld: true}) {
		if answer.Host.Unreached == "" {
			holders[answer.Host.Node] = answer.Held
		}
	}
	return holders
}

// listHeld returns the VMs whose primary runs here, and the stopped VMs that would start from this
// host's disks without a loss. Each VM has the generation of the ownership record by which that was
// judged.
func (r *Roster) listHeld() map[string]uint64 {
	held := map[string]uint64{}
	for _, name := range r.VMNames() {
		d := r.Driver(name)
		isRunning := d != nil && d.Role() == pair.Primary && d.QEMU() != nil
		if st, ok := r.daemon.VMStatus(name); ok && (isRunning || st.State == pair.Stopped.String() && st.Loses == "") {
			held[name] = st.Generation
		}
	}
	return held
}

// listObstacles returns the VMs that depend on a host.
func (r *Roster) listObstacles(ctx context.Context, d site.Description, host string, holders map[string]map[string]uint64) (all []api.ConfigChange, err error) {
	if d.IsRemoved(host) {
		return nil, nil
	}
	for _, name := range d.ListVMs() {
		record, err := r.readRecord(ctx, name)
		if err != nil {
			return nil, &site.WitnessError{Err: err}
		}
		if kind, why := judgeDependence(d, record, name, host, holders); why != "" {
			all = append(all, api.ConfigChange{Pair: name, Kind: kind, Reason: why})
		}
	}
	return all, nil
}

// judgeDependence says why a VM depends on a host, or returns "". kind is api.ConfigPending or
// api.ConfigConflict: see removeHost. holders is the result of listHolders.
func judgeDependence(d site.Description, record witness.Record, name, host string, holders map[string]map[string]uint64) (kind, why string) {
	hosts := d.ListHosts(name)
	// Another host's disks count only if that host has judged them by the present ownership record.
	isHeldElsewhere := false
	for other, held := range holders {
		isHeldElsewhere = isHeldElsewhere || other != host && held[name] == record.Generation
	}
	// Older disks and disks in doubt count too, because they may be all that is left of the VM.
	// Any host may have been a spare of the VM, which matters if the VM's last host is lost.
	ofPrimary, hasAnswered := holders[record.Primary]
	mayHold := holders[host][name] != 0 || slices.Contains(hosts, host) || record.Secondary == host || !hasAnswered
	isRunning := ofPrimary[name] != 0
	switch {
	case pair.IsDeleted(record): // a deleted VM depends on no host
	case !record.Exists() && d.IsFirstHost(host, name):
		// The next host of the list would start the VM, from disks that it has never received.
		return api.ConfigConflict, fmt.Sprintf("it has never run, and is to start on host %s: start it or delete it first", host)
	case !record.Ended && record.Primary == host:
		return api.ConfigPending, fmt.Sprintf("its primary is on host %s; see colod status %s", host, name)
	case !record.Ended && record.Secondary == host:
		return api.ConfigPending, fmt.Sprintf("its secondary is on host %s; see colod status %s", host, name)
	case record.Ended && record.Primary == host:
		// The backups and snapshots of a stopped VM are made on the host where it ran last.
		return api.ConfigConflict, fmt.Sprintf("it is shut down, and ran last on host %s: run colod start %s first, or delete it", host, name)
	case record.Ended && mayHold && !isHeldElsewhere:
		return api.ConfigConflict, fmt.Sprintf("it is shut down, and no host besides %s is known to have its present disks: run colod start %s first, or delete it", host, name)
	case slices.Equal(hosts, []string{host}):
		return api.ConfigPending, fmt.Sprintf("only host %s has its entry: add another host with colod host add", host)
	case record.Exists() && !record.Ended && !isRunning: // also a former spare keeps its disks
		return api.ConfigConflict, fmt.Sprintf("it is not known to run on host %s, so host %s may have its last disks; see colod status %s", record.Primary, host, name)
	}
	return "", ""
}

// forgetRemoved ends the links to removed hosts. A link stays while a VM uses it, because a
// secondary would take a closed link for the loss of the primary. If this host is the removed one,
// it ends all links that no VM uses. The caller holds r.changing.
func (r *Roster) forgetRemoved() {
	isOut := r.IsRemoved(r.cfg.Node)
	for _, host := range r.peers.Names() {
		isUsed := r.peers.Connected(host) && slices.ContainsFunc(r.Drivers(), func(d *driver.Driver) bool { return r.usesLink(d, host) })
		if (isOut || r.IsRemoved(host)) && !isUsed {
			r.peers.Forget(host)
		}
	}
	for _, d := range r.Drivers() {
		if r.listsRemoved(d) {
			// The driver drops the removed host, unless the VM's ownership record still names it.
			_ = d.Reconfigure(r.ctx, d.Config())
		}
	}
	if isOut && len(r.Drivers()) == 0 {
		// End the drain, or this host would take no VM if it is added again.
		if state, _ := statedir.ReadDrain(r.cfg.StateDir); state.Drained {
			statedir.SetDrain(r.cfg.StateDir, hostapi.DrainState{})
		}
	}
}

// usesLink reports whether a VM's two copies are on this host and on the given host, or are about
// to be. It also reports true if the VM's status is not known.
func (r *Roster) usesLink(d *driver.Driver, host string) bool {
	st, isKnown := d.Status()
	if !isKnown {
		return true
	}
	isSyncingWithHost := st.State == pair.Syncing.String() && st.Peer.Node == host
	hostHasCopy := st.Speaker == host || st.Standby == host || isSyncingWithHost
	return st.Role != pair.NoRole.String() && hostHasCopy
}

// listsRemoved reports whether a VM's status still has a removed host.
func (r *Roster) listsRemoved(d *driver.Driver) bool {
	st, _ := d.Status()
	return slices.ContainsFunc(st.Peers, func(p api.Peer) bool { return r.IsRemoved(p.Node) })
}

// hasRemovedPeer reports whether forgetRemoved has something left to do.
func (r *Roster) hasRemovedPeer() bool {
	return slices.ContainsFunc(r.Drivers(), r.listsRemoved) ||
		slices.ContainsFunc(r.peers.Names(), func(host string) bool { return r.IsRemoved(host) || r.IsRemoved(r.cfg.Node) })
}
