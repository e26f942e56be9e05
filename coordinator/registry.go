package coordinator

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/driver"
	"colod/coordinator/host/statedir"
	"colod/coordinator/pair/identity"
	"colod/coordinator/witness/registry"
	"colod/internal/util/bounded"
)

// This file writes this host's entries to the registry, and reads those of the other hosts. The
// registry is the part of the witness in which hosts publish information about themselves and their
// VMs. It shows the whole site to administrators, and lets spares and other hosts find each other.
//
// A spare is a host that may run the secondary of a VM that does not list it. A link is this host's
// control connection to another host. A view is the state of one VM as one host sees it.

// registryEvery is how often a host gives the registry a sign of life, writes what has changed, and
// reads which other hosts there are.
const registryEvery = 10 * time.Second

// registryAfterRefusal is the delay between a refused connection, which may be that of a new host,
// and the next reading of the registry. With the delay, a client that keeps connecting causes
// little load.
const registryAfterRefusal = time.Second

// registrySoon is the delay between a change of a VM's state and the writing of the registry.
// Several changes in a row then cause one write.
const registrySoon = 300 * time.Millisecond

// views returns the state of each VM as this host sees it.
func (d *Daemon) views() []registry.View {
	return makeViews(collectStatuses(d.roster.Drivers(), (*driver.Driver).Status))
}

func makeViews(vms []api.PairStatus) []registry.View {
	views := []registry.View{}
	for _, st := range vms {
		v := registry.View{
			Pair: st.Pair, Node: st.Node, State: st.State, Role: st.Role, Generation: st.Generation,
			Protected: st.Protected(), Reason: st.Reason, Since: st.Since, Updated: time.Now(),
		}
		if st.Problem != "" {
			v.Reason = st.Problem
		}
		views = append(views, v)
	}
	return views
}

// keepRegistry writes to the registry and learns of other hosts from it, until the daemon ends. No
// host's right to be the primary depends on the registry, so a failure is only logged once, and
// retried.
func (d *Daemon) keepRegistry() {
	r := d.registry
	if r == nil {
		return
	}
	t := time.NewTicker(registryEvery)
	defer t.Stop()
	failed := false
	for {
		err := d.writeRegistry(r)
		if err == nil {
			err = d.learnHosts(r)
		}
		switch {
		case d.ctx.Err() != nil:
			return
		case err != nil && !failed:
			d.log.Warn().Err(err).Msg("the registry cannot be reached; colod status --all is out of date until it can")
		case err == nil && failed:
			d.log.Info().Msg("the registry is up to date again")
		}
		failed = err != nil
		select {
		case <-d.ctx.Done():
			return
		case <-t.C:
		case <-d.changed:
			if bounded.Sleep(d.ctx, registrySoon) != nil {
				return
			}
		case <-d.unknownHost:
			if bounded.Sleep(d.ctx, registryAfterRefusal) != nil {
				return
			}
		}
		// The next round also covers the wake-ups that have arrived meanwhile.
		for _, ch := range []chan struct{}{d.changed, d.unknownHost} {
			select {
			case <-ch:
			default:
			}
		}
	}
}

func (d *Daemon) writeRegistry(r registry.Registry) error {
	if err := statedir.OpenInstallation(d.cfg.StateDir, d.cfg.Node).CheckReplaced(); err != nil {
		return err // the entries under this name belong to the machine that replaced this one
	}
	if d.roster.IsRemoved(d.cfg.Node) {
		return nil
	}
	if err := r.RegisterHost(d.ctx, d.entry()); err != nil {
		return err
	}
	return r.Publish(d.ctx, d.views()...)
}

// learnHosts makes links to hosts that the configuration does not name. A spare has links to all
// other hosts, and every host has links to all spares.
func (d *Daemon) learnHosts(r registry.Registry) error {
	hosts, err := r.Hosts(d.ctx)
	if err != nil {
		return err
	}
	for _, e := range hosts {
		if e.Spare || d.cfg.Spare.Bridge != "" {
			if d.peers.Add(config.PairNode{Name: e.Name, Address: e.Address, Paths: e.Paths}) {
				d.log.Info().Str("peer", e.Name).Str("address", e.Address).Bool("spare", e.Spare).Msg("host learned from the registry")
			}
		}
	}
	return nil
}

// ForgetVM removes a deleted VM from the registry.
func (d *Daemon) ForgetVM(name string) {
	if r := d.registry; r != nil {
		ctx, cancel := context.WithTimeout(d.ctx, d.cfg.Arbiter.Limit())
		defer cancel()
		if err := r.ForgetVM(ctx, name); err != nil {
			d.log.Warn().Err(err).Str("pair", name).Msg("the registry still has the deleted VM")
		}
	}
}

// Cluster returns all hosts and VMs of the site. It reads them from the registry. Without a
// registry that answers, it uses what this host knows from its links.
func (d *Daemon) Cluster(ctx context.Context) api.Cluster {
	c := api.Cluster{Node: d.cfg.Node, Source: "links"}
	if r := d.registry; r != nil {
		ctx, cancel := context.WithTimeout(ctx, d.cfg.Arbiter.Limit())
		defer cancel()
		hosts, err := r.Hosts(ctx)
		if err == nil {
			c.Pairs, err = r.VMs(ctx)
		}
		if err == nil {
			c.Source = "registry"
			for _, e := range hosts {
				c.Nodes = append(c.Nodes, api.ClusterNode{Node: d.findNewestEntry(e)})
			}
		} else {
			c.Problem = err.Error()
		}
	}
	if c.Source == "links" {
		c.Nodes, c.Pairs = d.collectFromLinks()
	}
	// A removed host may have registered again before it learned of its removal.
	isGone := func(name string) bool { return name != d.cfg.Node && d.peers.IsCutOff(name) }
	c.Nodes = slices.DeleteFunc(c.Nodes, func(e api.ClusterNode) bool { return isGone(e.Name) })
	c.SiteHosts = d.listSiteHosts(c.Nodes)
	for i := range c.Pairs {
		c.Pairs[i].Views = slices.DeleteFunc(c.Pairs[i].Views, func(v registry.View) bool { return isGone(v.Node) })
	}
	for i := range c.Nodes {
		e := &c.Nodes[i]
		e.Up = e.Name == d.cfg.Node || d.peers.Connected(e.Name)
		_, hasLink := d.peers.Lookup(e.Name)
		e.Linked = e.Name == d.cfg.Node || hasLink
		e.Paths = d.describePaths(e.Name)
	}
	for i := range c.Pairs {
		c.Pairs[i].Record.Reason = identity.StripMark(c.Pairs[i].Record.Reason)
	}
	if c.Nodes == nil {
		c.Nodes = []api.ClusterNode{}
	}
	if c.Pairs == nil {
		c.Pairs = []registry.Pair{}
	}
	return c
}

// listSiteHosts returns api.Cluster.SiteHosts. A removed host counts while it is connected, because
// a VM then still uses it. The registry may also list the hosts of another group, which shares the
// prefix. Those have never connected, and the site's description does not name them.
func (d *Daemon) listSiteHosts(registered []api.ClusterNode) []string {
	if d.roster.IsRemoved(d.cfg.Node) {
		return nil
	}
	hosts := append(d.peers.Names(), d.cfg.Node)
	for _, e := range registered {
		if e.Name == d.cfg.Node || d.roster.Knows(e.Name) || d.peers.LastEntry(e.Name) != nil {
			hosts = append(hosts, e.Name)
		} else {
			hosts = slices.DeleteFunc(hosts, func(name string) bool { return name == e.Name })
		}
	}
	slices.Sort(hosts)
	return slices.DeleteFunc(slices.Compact(hosts), func(name string) bool { return d.peers.IsCutOff(name) && !d.peers.Connected(name) })
}

// findNewestEntry returns a host's current description of itself, if it is this host or connected.
// Otherwise it returns e, the host's entry in the registry, whose fast-changing numbers are older.
func (d *Daemon) findNewestEntry(e registry.Node) registry.Node {
	if e.Name == d.cfg.Node {
		return d.entry()
	}
	if newest := d.peers.Peer(e.Name); newest != nil {
		return *newest
	}
	return e
}

// collectFromLinks returns the hosts and VMs that this host knows of without the registry: its own,
// and those that other hosts have reported over their links.
func (d *Daemon) collectFromLinks() ([]api.ClusterNode, []registry.Pair) {
	hosts := []api.ClusterNode{{Node: d.entry()}}
	vms := map[string]*registry.Pair{}
	add := func(views []registry.View) {
		for _, v := range views {
			if vms[v.Pair] == nil {
				vms[v.Pair] = &registry.Pair{Name: v.Pair}
			}
			vms[v.Pair].Views = append(vms[v.Pair].Views, v)
		}
	}
	add(d.views())
	entries, views := d.peers.ListLastReports()
	for _, e := range entries {
		hosts = append(hosts, api.ClusterNode{Node: e})
	}
	add(views)
	for _, drv := range d.roster.Drivers() {
		if p := vms[drv.Name()]; p != nil {
			p.Record = drv.LastRecord()
		}
	}
	slices.SortFunc(hosts, func(a, b api.ClusterNode) int { return strings.Compare(a.Name, b.Name) })
	all := []registry.Pair{}
	for _, name := range slices.Sorted(maps.Keys(vms)) {
		p := vms[name]
		slices.SortFunc(p.Views, func(a, b registry.View) int { return strings.Compare(a.Node, b.Node) })
		all = append(all, *p)
	}
	return hosts, all
}
