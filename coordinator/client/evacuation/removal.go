package evacuation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/pair"
)

// This file removes a host from the site (colod host remove). It first moves the copies of the
// host's VMs to other hosts.
//
// A spare is a host that may run the secondary of a VM that does not list it. A kept image is a
// disk image that a host has set aside, because it may hold data that the VM lacks now. The daemon
// reports each VM that depends on the host as an "open change". Its kind is ConfigPending if a
// drain ends the dependence, and ConfigConflict if a person has to act.

// SnapshotPatience is how long a removal waits until a VM's snapshots are copied. Tests change it.
var SnapshotPatience = 30 * time.Minute

// lapse is how long a removal waits for a host's sign of life in the witness to expire. A sign of
// life lasts 30 s.
const lapse = 40 * time.Second

// ErrUnknownHost says that there is nothing to remove.
var ErrUnknownHost = errors.New("the site has no such host")

// Removal takes a host out of the site. Unlike a drain, it works from any host.
type Removal struct {
	*Job
	// Drain empties the host that is being removed. It is called only if that host answers.
	Drain func(context.Context) error
	// Force also removes a lost host on which VMs depend.
	Force bool
	// Kept is the data that only the host may have, which no status shows after the removal.
	Kept []api.KeptImage
}

// Run moves the host's copies away, and then removes it. It returns what the hosts have answered.
// It can be repeated after any failure.
func (r *Removal) Run(ctx context.Context) ([]api.SiteHost, error) {
	hosts, err := r.run(ctx)
	if err != nil && r.Drained {
		return nil, fmt.Errorf("%w. Host %s is drained, and not removed: run this command again, or colod host resume %[2]s", explainEnd(ctx, err), r.Host)
	}
	if err != nil {
		return nil, explainEnd(ctx, err)
	}
	return hosts, nil
}

func (r *Removal) run(ctx context.Context) ([]api.SiteHost, error) {
	check, err := r.ask(ctx, true)
	if err != nil {
		return nil, err
	}
	if err := explainObstacles(check.Hosts[0].Open, api.ConfigConflict); err != nil && !r.Force {
		return nil, err
	}
	if r.Force {
		if err := r.checkLost(ctx); err != nil {
			return nil, err
		}
	}
	cluster, err := r.daemon.FetchCluster(ctx)
	if err != nil {
		return nil, err
	}
	var up, spares []string
	for _, n := range cluster.Nodes {
		if n.Up {
			up = append(up, n.Name)
		}
		if n.Up && n.Spare && n.Name != r.Host {
			spares = append(spares, n.Name)
		}
	}
	vms, err := r.replaceInVMs(ctx, spares)
	if err != nil {
		return nil, err
	}
	if err := r.noteOwnData(vms); err != nil {
		return nil, err
	}
	if slices.Contains(up, r.Host) {
		if err := r.moveCopies(ctx, vms, up); err != nil {
			return nil, err
		}
		// A move may have found that the disks differ, or have left a kept image.
		site, err := r.daemon.FetchOverview(ctx)
		if err == nil {
			err = r.noteOwnData(site.Guests)
		}
		if err != nil {
			return nil, err
		}
	}
	var answer *api.SiteAnswer
	// the takeovers of a host that was just lost may be under way
	err = retry(ctx, Patience, func() (err error) {
		if answer, err = r.ask(ctx, false); err == nil && answer.Revision == 0 {
			err = explainObstacles(answer.Hosts[0].Open, api.ConfigConflict, api.ConfigPending)
		}
		return err
	})
	if err != nil && !slices.Contains(up, r.Host) && answer != nil {
		return nil, fmt.Errorf("%w. To give up what only host %s has, add --force", err, r.Host)
	}
	if err != nil {
		return nil, err
	}
	// The status shows a lost host as long as an ownership record names it, so a forced removal
	// does not wait for the host to disappear.
	if r.Drained = false; r.Force {
		return answer.Hosts, nil
	}
	return answer.Hosts, retry(ctx, Patience, func() error { // a link stays while a VM uses it
		site, err := r.daemon.FetchOverview(ctx)
		if err == nil && site.Node != r.Host && slices.ContainsFunc(site.Hosts, func(h api.OverviewHost) bool { return h.Name == r.Host }) {
			return errors.New("it is removed, but colod status still shows it, and says why")
		}
		return err
	})
}

// checkLost returns an error if the host still reports to the witness. Such a host may run a
// primary and confirm writes, which no host could fetch after the removal.
func (r *Removal) checkLost(ctx context.Context) error {
	var last time.Time
	r.show("checking that host " + r.Host + " no longer reports to the witness")
	return retry(ctx, lapse, func() error {
		cluster, err := r.daemon.FetchCluster(ctx)
		if err != nil {
			return err
		}
		if cluster.Problem != "" {
			return errors.New("the witness does not answer: " + cluster.Problem)
		}
		// While the host has a sign of life, each answer has a later time. So no clocks are
		// compared.
		i := slices.IndexFunc(cluster.Nodes, func(n api.ClusterNode) bool { return n.Name == r.Host })
		if i < 0 || cluster.Nodes[i].Updated.Equal(last) {
			return nil
		}
		last = cluster.Nodes[i].Updated
		return fmt.Errorf("host %s still reports to the witness, and may run VMs: repair its link, or switch it off. --force is only for a lost host", r.Host)
	})
}

// noteOwnData looks for data that only the host being removed has, besides the VMs' present disks.
// It adds the host's inventory to r.Kept. Unless Force is set, it refuses while a person has to
// choose between the disks of one of that host's VMs.
func (r *Removal) noteOwnData(vms []api.OverviewGuest) error {
	for _, vm := range vms {
		items := slices.DeleteFunc(slices.Concat(vm.Kept, vm.OnOneHost), func(k api.KeptImage) bool { return k.Host != r.Host })
		mayHaveDisks := vm.Machine == nil || slices.Contains(vm.Machine.Nodes, r.Host) || r.hasCopy(&vm.Status) || len(items) > 0
		if d := vm.Status.Disks; d != nil && d.Parted+d.Damaged != "" && mayHaveDisks && !r.Force {
			return fmt.Errorf("%s may need that host: %s", vm.Status.Pair, cmp.Or(d.Parted, d.Damaged))
		}
		for _, item := range items {
			// The removal waits until the snapshots of the host's copies are on other hosts.
			isMoved := item.Kind == api.KeptSnapshot && r.hasCopy(&vm.Status) && !r.Force
			if !isMoved && !slices.ContainsFunc(r.Kept, func(k api.KeptImage) bool { return k.Path == item.Path }) {
				r.Kept = append(r.Kept, item)
				// Show it now, because a repeated command may no longer see the item.
				r.show("host " + r.Host + " has " + item.Path + ": " + item.Reason)
			}
		}
	}
	return nil
}

// hasCopy reports whether the host runs a VM's primary or secondary, or is receiving the VM.
func (r *Removal) hasCopy(p *api.PairStatus) bool {
	return p.Speaker == r.Host || p.Standby == r.Host || p.State == pair.Syncing.String() && p.Peer.Node == r.Host
}

// selectAffected returns the running VMs that have to be protected on other hosts first. Besides
// those with a copy on the host, these are the unprotected VMs that list it, because it may have
// their only second image. up are the hosts that answer.
func (r *Removal) selectAffected(vms []api.OverviewGuest, up []string) (affected []api.OverviewGuest, err error) {
	for _, vm := range vms {
		p := &vm.Status
		if vm.Machine == nil || p.Speaker == "" {
			continue
		}
		others := slices.DeleteFunc(slices.Clone(up), func(host string) bool {
			return host == r.Host || !slices.Contains(vm.Machine.Nodes, host) && host != p.Speaker && host != p.Standby
		})
		mayNeedImage := !isProtected(p) && slices.Contains(vm.Machine.Nodes, r.Host)
		switch {
		case r.hasCopy(p) && len(others) < 2:
			return nil, fmt.Errorf("%s would be unprotected, because no further host of it answers: first run colod host add, and see colod status", p.Pair)
		case r.hasCopy(p), mayNeedImage && len(others) >= 2:
			affected = append(affected, vm)
		}
	}
	return affected, nil
}

// ask requests the removal from the daemon. With isCheck, the daemon only lists the obstacles.
func (r *Removal) ask(ctx context.Context, isCheck bool) (*api.SiteAnswer, error) {
	answer, err := r.daemon.NewClient().ChangeSite(ctx, api.SiteChange{RemoveHost: r.Host, Check: isCheck, Force: r.Force})
	if err != nil {
		return nil, err
	}
	if len(answer.Hosts) == 0 {
		return nil, ErrUnknownHost
	}
	return answer, nil
}

// explainObstacles returns an error that lists the open changes of the given kinds, or nil if there
// are none.
func explainObstacles(open []api.ConfigChange, kinds ...string) error {
	var lines []string
	for _, c := range open {
		if slices.Contains(kinds, c.Kind) {
			lines = append(lines, c.Pair+" needs that host: "+c.Reason)
		}
	}
	if len(lines) == 0 {
		return nil
	}
	return errors.New(strings.Join(lines, ". "))
}

// replaceInVMs adds a spare to the hosts of every VM, if the removal would leave a VM with one
// host. It returns the VMs as they are afterwards.
func (r *Removal) replaceInVMs(ctx context.Context, spares []string) ([]api.OverviewGuest, error) {
	site, err := r.daemon.FetchOverview(ctx)
	if err != nil {
		return nil, err
	}
	for _, vm := range site.Guests {
		if vm.Machine == nil || !slices.Contains(vm.Machine.Nodes, r.Host) || len(vm.Machine.Nodes) > 2 {
			continue
		}
		for _, spare := range spares {
			if slices.Contains(vm.Machine.Nodes, spare) {
				continue
			}
			r.show("host " + spare + " becomes a host of every VM")
			if _, err := r.daemon.NewClient().ChangeSite(ctx, api.SiteChange{AddHost: spare}); err != nil {
				r.show(err.Error()) // the host may still take the copies as a spare
				continue
			}
			if site, err = r.daemon.FetchOverview(ctx); err != nil {
				return nil, err
			}
			return site.Guests, nil
		}
	}
	return site.Guests, nil
}

// moveCopies drains the host, and waits until its VMs are protected without it. It begins only if
// each of these VMs has two other hosts that answer.
func (r *Removal) moveCopies(ctx context.Context, vms []api.OverviewGuest, up []string) error {
	vms, err := r.selectAffected(vms, up)
	if len(vms) == 0 {
		return err
	}
	for _, vm := range vms {
		if err := r.awaitCopies(ctx, &vm, isProtected); err != nil {
			return err
		}
	}
	if err := r.Drain(ctx); err != nil {
		return err
	}
	r.Drained = true
	for _, vm := range vms {
		err := r.awaitCopies(ctx, &vm, func(p *api.PairStatus) bool { return isProtected(p) && p.Speaker != r.Host && p.Standby != r.Host })
		if err != nil {
			return err
		}
		r.Moved = append(r.Moved, vm.Status.Pair)
	}
	return nil
}

// awaitCopies waits until a VM is protected as wanted, and both of its hosts have all its
// snapshots.
func (r *Removal) awaitCopies(ctx context.Context, vm *api.OverviewGuest, wanted func(*api.PairStatus) bool) error {
	name, apiClient := vm.Status.Pair, r.daemon.NewClient()
	var now api.PairStatus
	err := r.requestUntil(ctx, name, Patience, func(p *api.PairStatus) bool { now = *p; return wanted(p) }, func() error {
		_, err := apiClient.Do(ctx, name, pair.OpProtect, api.OpRequest{})
		if err == nil {
			err = errors.New("its copies have not settled") // requestUntil looks again
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("protect %s: %w", name, err)
	}
	hasImages := slices.ContainsFunc(vm.Machine.Disks, func(d api.MachineDisk) bool { return d.Kind != "shared" })
	// Shared disks need no wait. A VM that is not as wanted was shut down meanwhile, and the daemon
	// decides whether that prevents the removal.
	if !hasImages || !wanted(&now) {
		return nil
	}
	hasChanged, err := r.awaitSnapshots(ctx, &now, wanted)
	if hasChanged {
		return r.awaitCopies(ctx, vm, wanted)
	}
	return err
}

// awaitSnapshots waits until each listed snapshot of a VM is on its primary's host and on its
// secondary's host. It ends with hasChanged if the VM has not stayed protected as it is now.
func (r *Removal) awaitSnapshots(ctx context.Context, now *api.PairStatus, wanted func(*api.PairStatus) bool) (hasChanged bool, err error) {
	name, isShown := now.Pair, false
	err = retry(ctx, SnapshotPatience, func() error {
		all, listErr := r.daemon.NewClient().Snapshots(ctx, name)
		// The list has the secondary's snapshots only while the VM is protected. So it counts only
		// if the protection has lasted.
		after, err := r.daemon.FindVMStatus(ctx, name)
		isDeleted := client.IsDeleted(err)
		if err != nil && !isDeleted {
			return fmt.Errorf("check that %s is still protected: %w", name, err)
		}
		if hasChanged = isDeleted || !wanted(&after.Pairs[0]) || after.Pairs[0].Generation != now.Generation; hasChanged {
			return nil
		}
		for _, s := range all {
			if len(s.Nodes) >= 2 && slices.Contains(s.Nodes, now.Speaker) && slices.Contains(s.Nodes, now.Standby) {
				continue
			}
			if !isShown {
				isShown = true
				r.show("waiting until the snapshots of " + name + " are copied")
			}
			return fmt.Errorf("snapshot %s of %s is not on both host %s and host %s: see colod snapshot list %[2]s", s.Name, name, now.Speaker, now.Standby)
		}
		return listErr
	})
	return hasChanged, err
}
