package roster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/host/preflight"
	"colod/coordinator/pair"
	"colod/coordinator/site"
	"colod/coordinator/witness"
)

// This file is the daemon's part of colod host add. That command makes a host a member of the site.
// A member "joins" each VM: it writes its own entry of the VM into the description, and so becomes
// one of the VM's hosts.
//
// The description is the data that all hosts of the site share, and an entry is a VM's
// configuration. A spare is a host that runs secondaries of VMs which do not list it.

// addHost makes a connected host a member, and has it join the VMs. The other spares become members
// too, because VMs that are made on the new host would otherwise not list them.
func (r *Roster) addHost(ctx context.Context, name, by string) (*api.SiteAnswer, error) {
	if name != r.cfg.Node && r.peers.Peer(name) == nil {
		return nil, fmt.Errorf("host %s is not connected to host %s: see colod host list", name, r.cfg.Node)
	}
	hosts := []string{name}
	if r.cfg.Spare.Bridge != "" {
		hosts = append(hosts, r.cfg.Node)
	}
	for _, other := range r.peers.Names() {
		if peer := r.peers.Peer(other); peer != nil && peer.Spare {
			hosts = append(hosts, other)
		}
	}
	// An empty exchange only merges the hosts' descriptions.
	r.askHosts(ctx, r.peers.Names(), site.Exchange{})
	err := r.commitSite(ctx, site.Edit{By: by, Do: func(_ *site.Host, c *site.Change) error {
		if c.IsRemoved(name) {
			return fmt.Errorf("host %s was removed from the site: run colod setup --undo there first", name)
		}
		for _, host := range slices.DeleteFunc(slices.Clone(hosts), c.IsRemoved) {
			c.AddHost(host)
		}
		return nil
	}})
	if err != nil {
		return nil, err
	}
	// First each host records its file, so that the members find an entry of every VM to copy.
	r.askAllHosts(ctx, site.Exchange{Records: true})
	joined := r.askAllHosts(ctx, site.Exchange{Joins: true, Apply: true})
	r.askAllHosts(ctx, site.Exchange{Apply: true}) // each host now lists the new members
	return &api.SiteAnswer{Revision: r.site.Description().Revision(), Changed: []api.Setting{}, Hosts: joined}, nil
}

// joinVMs writes this host's entry of each VM that it lacks, if the host is a member. For the VMs
// that it cannot join, it stores the reasons for listUnjoined.
func (r *Roster) joinVMs(ctx context.Context) {
	r.joining.Lock()
	defer r.joining.Unlock()
	h, own := r.site.Look()
	primaries := map[string]string{}
	for _, name := range h.ListUnjoined(own.Description) {
		// Skip a VM without an ownership record. A command may still be making that VM, and takes
		// its entries back if it fails.
		if record, err := r.readRecord(ctx, name); err != nil {
			return
		} else if record.Exists() && !pair.IsDeleted(record) && !r.mayBeTakenBack(ctx, own.Description, record) {
			primaries[name] = record.Primary
		}
	}
	refused := map[string]error{}
	join := func(h *site.Host, c *site.Change) error {
		clear(refused)
		others := r.listOthers("")
		for _, p := range h.Resolve(c.Description).Config.Pairs {
			others = append(others, &p)
		}
		for _, name := range h.ListUnjoined(c.Description) {
			if primaries[name] == "" {
				continue
			}
			if p, err := r.joinVM(h, c, name, primaries[name], others); err != nil {
				refused[name] = err
			} else {
				others = append(others, p)
			}
		}
		return nil
	}
	if len(primaries) > 0 && r.commitSite(ctx, site.Edit{Do: join}) != nil {
		return // the supervisor reports a witness that fails
	}
	var open []api.ConfigChange
	for _, name := range slices.Sorted(maps.Keys(refused)) {
		open = append(open, api.ConfigChange{Pair: name, Kind: api.ConfigAdded, Reason: refused[name].Error()})
	}
	r.unjoined.Store(&open)
}

// mayBeTakenBack reports whether the command that has added a VM still waits for the VM's first
// start. A member's entry would keep that command from undoing its work: see failsToStart.
func (r *Roster) mayBeTakenBack(ctx context.Context, d site.Description, record witness.Record) bool {
	// A VM that was shut down, or has a secondary, has started. A VM from a file has no such
	// command.
	if record.Ended || record.Secondary != "" || !d.IsWrittenBy(record.Primary, record.VM) {
		return false
	}
	// Otherwise ask the primary's host. Held has no generation for a VM that has not started there.
	return r.exchangeWith(ctx, []string{record.Primary}, site.Exchange{ListsHeld: true})[0].Held[record.VM] == 0
}

// joinVM makes this host's entry of one VM from the primary's entry, checks it, and writes it into
// c. It returns the entry with the site's settings. others are this host's VMs.
func (r *Roster) joinVM(h *site.Host, c *site.Change, name, primary string, others []*config.Pair) (*config.Pair, error) {
	others = slices.DeleteFunc(slices.Clone(others), func(o *config.Pair) bool { return o.Name == name })
	taken, _ := r.findTaken(name)
	if taken == nil && r.Driver(name) != nil {
		return nil, errors.New("this host still serves an earlier VM of that name")
	}
	entry, resolved, err := h.Join(c.Description, name, site.Joiner{Self: r.Self(), Primary: primary, Taken: taken, Others: others})
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(r.checkOthers(resolved), checkVacant(resolved, r.cfg.StateDir), preflight.FindFault(preflight.CheckNew(resolved))); err != nil {
		return nil, err
	}
	return resolved, h.Serve(c, entry, others)
}

// listUnjoined returns the VMs that this member could not join, with the reasons.
func (r *Roster) listUnjoined() []api.ConfigChange {
	if open := r.unjoined.Load(); open != nil {
		return *open
	}
	return nil
}
