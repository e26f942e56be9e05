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
)

// This file writes this host's entries to the registry, and reads those of the other hosts. The
// registry is the part of the witness in which hosts publish information about themselves and their
// VMs. It shows the whole site to administrators, and lets spares and other hosts find each other.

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

// Registry returns the witness's registry, or nil if this kind of witness has none.
func (n *Node) Registry() registry.Registry {
	r, _ := n.arb.(registry.Registry)
	return r
}

// views returns the state of each VM as this host sees it.
func (n *Node) views() []registry.View {
	return makeViews(collectStatuses(n.Drivers(), (*driver.Driver).Status))
}

func makeViews(pairs []api.PairStatus) []registry.View {
	views := []registry.View{}
	for _, st := range pairs {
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
func (n *Node) keepRegistry() {
	r := n.Registry()
	if r == nil {
		return
	}
	t := time.NewTicker(registryEvery)
	defer t.Stop()
	failed := false
	for {
		err := n.writeRegistry(r)
		if err == nil {
			err = n.learnNodes(r)
		}
		switch {
		case n.ctx.Err() != nil:
			return
		case err != nil && !failed:
			n.log.Warn().Err(err).Msg("the registry cannot be reached; colod status --all is out of date until it can")
		case err == nil && failed:
			n.log.Info().Msg("the registry is up to date again")
		}
		failed = err != nil
		select {
		case <-n.ctx.Done():
			return
		case <-t.C:
		case <-n.changed:
			if !n.pause(registrySoon) {
				return
			}
		case <-n.unknownHost:
			if !n.pause(registryAfterRefusal) {
				return
			}
		}
		// The next round also covers the wake-ups that have arrived meanwhile.
		for _, ch := range []chan struct{}{n.changed, n.unknownHost} {
			select {
			case <-ch:
			default:
			}
		}
	}
}

// pause waits for d. It returns false if the daemon ends meanwhile.
func (n *Node) pause(d time.Duration) bool {
	select {
	case <-n.ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

func (n *Node) writeRegistry(r registry.Registry) error {
	if err := statedir.OpenInstallation(n.cfg.StateDir, n.cfg.Node).CheckReplaced(); err != nil {
		return err // the entries under this name belong to the machine that replaced this one
	}
	if n.roster.IsRemoved(n.cfg.Node) {
		return nil
	}
	if err := r.RegisterNode(n.ctx, n.entry()); err != nil {
		return err
	}
	return r.Publish(n.ctx, n.views()...)
}

// learnNodes makes links to hosts that the configuration does not name. A spare has links to all
// other hosts, and every host has links to all spares.
func (n *Node) learnNodes(r registry.Registry) error {
	nodes, err := r.Nodes(n.ctx)
	if err != nil {
		return err
	}
	for _, e := range nodes {
		if e.Spare || n.cfg.Spare.Bridge != "" {
			if n.addHost(config.PairNode{Name: e.Name, Address: e.Address, Paths: e.Paths}) {
				n.log.Info().Str("peer", e.Name).Str("address", e.Address).Bool("spare", e.Spare).Msg("host learned from the registry")
			}
		}
	}
	return nil
}

// ForgetPair removes a deleted VM from the registry.
func (n *Node) ForgetPair(name string) {
	if r := n.Registry(); r != nil {
		ctx, cancel := context.WithTimeout(n.ctx, n.cfg.Arbiter.Limit())
		defer cancel()
		if err := r.ForgetPair(ctx, name); err != nil {
			n.log.Warn().Err(err).Str("pair", name).Msg("the registry still has the deleted VM")
		}
	}
}

// Cluster returns all hosts and VMs of the site. It reads them from the registry. Without a
// registry that answers, it uses what this host knows from its links.
func (n *Node) Cluster(ctx context.Context) api.Cluster {
	c := api.Cluster{Node: n.cfg.Node, Source: "links"}
	if r := n.Registry(); r != nil {
		ctx, cancel := context.WithTimeout(ctx, n.cfg.Arbiter.Limit())
		defer cancel()
		nodes, err := r.Nodes(ctx)
		if err == nil {
			c.Pairs, err = r.Pairs(ctx)
		}
		if err == nil {
			c.Source = "registry"
			for _, e := range nodes {
				c.Nodes = append(c.Nodes, api.ClusterNode{Node: n.findNewestEntry(e)})
			}
		} else {
			c.Problem = err.Error()
		}
	}
	if c.Source == "links" {
		c.Nodes, c.Pairs = n.collectFromLinks()
	}
	// A removed host may have registered again before it learned of its removal.
	isGone := func(name string) bool { return name != n.cfg.Node && n.IsCutOff(name) }
	c.Nodes = slices.DeleteFunc(c.Nodes, func(e api.ClusterNode) bool { return isGone(e.Name) })
	c.SiteHosts = n.listSiteHosts(c.Nodes)
	for i := range c.Pairs {
		c.Pairs[i].Views = slices.DeleteFunc(c.Pairs[i].Views, func(v registry.View) bool { return isGone(v.Node) })
	}
	for i := range c.Nodes {
		e := &c.Nodes[i]
		e.Up = e.Name == n.cfg.Node || n.Connected(e.Name)
		e.Linked = e.Name == n.cfg.Node || n.otherNode(e.Name) != nil
		e.Paths = n.paths(e.Name)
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
func (n *Node) listSiteHosts(registered []api.ClusterNode) []string {
	if n.roster.IsRemoved(n.cfg.Node) {
		return nil
	}
	hosts := append(n.peers(), n.cfg.Node)
	for _, e := range registered {
		if e.Name == n.cfg.Node || n.roster.Knows(e.Name) || n.hasDescribedItself(e.Name) {
			hosts = append(hosts, e.Name)
		} else {
			hosts = slices.DeleteFunc(hosts, func(name string) bool { return name == e.Name })
		}
	}
	slices.Sort(hosts)
	return slices.DeleteFunc(slices.Compact(hosts), func(name string) bool { return n.IsCutOff(name) && !n.Connected(name) })
}

// hasDescribedItself reports whether a host has sent its entry over a link since the daemon's start.
func (n *Node) hasDescribedItself(name string) bool {
	n.mu.RLock()
	defer n.mu.RUnlock()
	o := n.others[name]
	return o != nil && o.entry != nil
}

// findNewestEntry returns a host's current description of itself, if it is this host or connected.
// Otherwise it returns e, the host's entry in the registry, whose fast-changing numbers are older.
func (n *Node) findNewestEntry(e registry.Node) registry.Node {
	if e.Name == n.cfg.Node {
		return n.entry()
	}
	n.mu.RLock()
	defer n.mu.RUnlock()
	if o := n.others[e.Name]; o != nil && o.up && o.entry != nil {
		return *o.entry
	}
	return e
}

// collectFromLinks returns the hosts and VMs that this host knows of without the registry: its own,
// and those that other hosts have reported over their links.
func (n *Node) collectFromLinks() ([]api.ClusterNode, []registry.Pair) {
	nodes := []api.ClusterNode{{Node: n.entry()}}
	pairs := map[string]*registry.Pair{}
	add := func(views []registry.View) {
		for _, v := range views {
			if pairs[v.Pair] == nil {
				pairs[v.Pair] = &registry.Pair{Name: v.Pair}
			}
			pairs[v.Pair].Views = append(pairs[v.Pair].Views, v)
		}
	}
	add(n.views())
	n.mu.RLock()
	for _, name := range slices.Sorted(maps.Keys(n.others)) {
		o := n.others[name]
		e := registry.Node{Name: name, Address: o.node.Address, Paths: o.node.Paths}
		if o.entry != nil {
			e = *o.entry
		}
		nodes = append(nodes, api.ClusterNode{Node: e})
		add(o.views)
	}
	n.mu.RUnlock()
	for _, d := range n.Drivers() {
		if p := pairs[d.Name()]; p != nil {
			p.Record = d.LastRecord()
		}
	}
	slices.SortFunc(nodes, func(a, b api.ClusterNode) int { return strings.Compare(a.Name, b.Name) })
	all := []registry.Pair{}
	for _, name := range slices.Sorted(maps.Keys(pairs)) {
		p := pairs[name]
		slices.SortFunc(p.Views, func(a, b registry.View) int { return strings.Compare(a.Node, b.Node) })
		all = append(all, *p)
	}
	return nodes, all
}
