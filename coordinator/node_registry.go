package coordinator

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/arbiter"
	"colod/coordinator/config"
	"colod/coordinator/driver"
	"colod/coordinator/internal/statedir"
	"colod/coordinator/pair"
	"colod/coordinator/registry"
	"colod/internal/site/identity"
)

// registryEvery is how often a node tells the registry that it is alive, writes
// what has changed, and reads which other nodes there are.
const registryEvery = 10 * time.Second

// registryStrange is how long after a connection of an unknown node was refused
// the registry is read: whoever connects again and again costs little.
const registryStrange = time.Second

// registrySoon is how long after a change of a pair's state the registry is
// written: several changes in a row are one.
const registrySoon = 300 * time.Millisecond

// Registry is the cluster's notice board, nil with an arbiter that has none.
func (n *Node) Registry() registry.Registry {
	r, _ := n.arb.(registry.Registry)
	return r
}

// views are what this node sees of its pairs.
func (n *Node) views() []registry.View {
	return makeViews(statuses(n.Drivers(), (*driver.Driver).Status))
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

// keepRegistry writes to the registry and learns other nodes from it, until
// the node ends. Nobody's right to speak depends on it, so failures are told
// once and it is tried again.
func (n *Node) keepRegistry() {
	r := n.Registry()
	if r == nil {
		return
	}
	t := time.NewTicker(registryEvery)
	defer t.Stop()
	failed := false
	var written writtenSpecs
	for {
		err := n.writeRegistry(r, &written)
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
		case <-n.strange:
			if !n.pause(registryStrange) {
				return
			}
		}
		// What has come meanwhile is dealt with by the next round, too.
		for _, ch := range []chan struct{}{n.changed, n.strange} {
			select {
			case <-ch:
			default:
			}
		}
	}
}

// pause waits; it reports false when the node ends meanwhile.
func (n *Node) pause(d time.Duration) bool {
	select {
	case <-n.ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// writtenSpecs are the descriptions that an arbiter has from this node.
type writtenSpecs struct {
	arbiterID string
	byPair    map[string]string
}

func (n *Node) writeRegistry(r registry.Registry, written *writtenSpecs) error {
	if err := statedir.OpenInstallation(n.cfg.StateDir, n.cfg.Node).CheckReplaced(); err != nil {
		return err // the entries of this name are those of the other machine
	}
	if n.roster.IsRemoved(n.cfg.Node) {
		return nil
	}
	if err := r.RegisterNode(n.ctx, n.entry()); err != nil {
		return err
	}
	// Only after a first answer: until then the arbiter has no identity, and would later count as a new one.
	if id := arbiter.IDOf(n.arb); written.byPair == nil || id != written.arbiterID {
		*written = writtenSpecs{arbiterID: id, byPair: map[string]string{}}
	}
	if err := r.Publish(n.ctx, n.views()...); err != nil {
		return err
	}
	// The speaker's description of a pair is the one that counts.
	for _, d := range n.Drivers() {
		if d.Role() != pair.Speaker {
			continue
		}
		text, err := config.EncodePair(d.Config())
		if err != nil {
			return err
		}
		if written.byPair[d.Name()] == string(text) {
			continue
		}
		if err := r.PutSpec(n.ctx, registry.Spec{Pair: d.Name(), Node: n.cfg.Node, Config: text, Updated: time.Now()}); err != nil {
			return err
		}
		written.byPair[d.Name()] = string(text)
	}
	return nil
}

// learnNodes makes links to nodes that the configuration does not name: a
// spare node has them with all others, and all others with it.
func (n *Node) learnNodes(r registry.Registry) error {
	nodes, err := r.Nodes(n.ctx)
	if err != nil {
		return err
	}
	for _, e := range nodes {
		if e.Spare || n.cfg.Spare.Bridge != "" {
			if n.know(config.PairNode{Name: e.Name, Address: e.Address, Paths: e.Paths}) {
				n.log.Info().Str("peer", e.Name).Str("address", e.Address).Bool("spare", e.Spare).Msg("host learned from the registry")
			}
		}
	}
	return nil
}

// ForgetPair removes what the registry has of a deleted pair, and this node's
// own driver if the pair does not list it.
func (n *Node) ForgetPair(name string) {
	if r := n.Registry(); r != nil {
		ctx, cancel := context.WithTimeout(n.ctx, n.cfg.Arbiter.Limit())
		defer cancel()
		if err := r.ForgetPair(ctx, name); err != nil {
			n.log.Warn().Err(err).Str("pair", name).Msg("the registry still has the deleted VM")
		}
	}
}

// Cluster asks the registry, or else puts together what is known here.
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
				c.Nodes = append(c.Nodes, api.ClusterNode{Node: n.newest(e)})
			}
		} else {
			c.Problem = err.Error()
		}
	}
	if c.Source == "links" {
		c.Nodes, c.Pairs = n.fromLinks()
	}
	// A removed host may have registered again before it learned of its removal.
	isGone := func(name string) bool { return name != n.cfg.Node && n.IsCutOff(name) }
	c.Nodes = slices.DeleteFunc(c.Nodes, func(e api.ClusterNode) bool { return isGone(e.Name) })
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

// newest is what a node says of itself now, if it is connected; else its entry in the registry, in which numbers that change
// all the time are older.
func (n *Node) newest(e registry.Node) registry.Node {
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

// fromLinks is what this node and those connected with it say.
func (n *Node) fromLinks() ([]api.ClusterNode, []registry.Pair) {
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
