package coordinator

import (
	"context"
	"fmt"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/driver"
	"colod/coordinator/site"
	"colod/coordinator/trial"
	"colod/coordinator/witness/registry"
)

// This file connects the daemon to the roster, which keeps the VMs' drivers and applies changes of
// the settings. Most methods here only pass a call on, in one direction or the other.

// Drivers returns the VMs' drivers, in the order of the configuration. The drivers of VMs that do
// not list this host come last.
func (n *Node) Drivers() []*driver.Driver { return n.roster.Drivers() }

// Driver returns the driver of the named VM, or nil.
func (n *Node) Driver(name string) *driver.Driver { return n.roster.Driver(name) }

// PairNames returns the names of this host's VMs.
func (n *Node) PairNames() []string { return n.roster.PairNames() }

// Reload reads the configuration file and applies what has changed. Edits of keys that the hosts
// have in common reach the other hosts too. After an error nothing has changed.
func (n *Node) Reload(by string) (api.ReloadAnswer, error) {
	a, err := n.roster.Reload(by)
	n.timeline.recordReload(a.Changes)
	return a, err
}

// Site returns the newest description of the site that this host can get.
func (n *Node) Site(ctx context.Context) api.Site { return n.roster.Site(ctx) }

// ChangeSite changes the site's settings. The connected hosts check the change, the witness orders
// it among other changes, and then the hosts apply it.
func (n *Node) ChangeSite(ctx context.Context, q *api.SiteChange, by string, atSocket bool) (*api.SiteAnswer, error) {
	a, err := n.roster.ChangeSite(ctx, q, by, atSocket)
	if err == nil {
		// A disk whose addition was still pending leaves no setting that could be listed.
		if q.RemoveDisk != nil && len(a.Changed) == 0 {
			a.Changed = []api.Setting{{Pair: q.Pair, Key: fmt.Sprintf("disks[%d]", *q.RemoveDisk), Value: "(removed)"}}
		}
		if q.RemoveCard != nil && len(a.Changed) == 0 {
			a.Changed = []api.Setting{{Pair: q.Pair, Key: fmt.Sprintf("networks[%d]", *q.RemoveCard), Value: "(removed)"}}
		}
		n.timeline.recordChange(q.Pair, a.Changed)
	}
	return a, err
}

// ExchangeSite answers another host that sends its description of the site.
func (n *Node) ExchangeSite(q settings.Exchange) (settings.Exchanged, error) {
	return n.roster.ExchangeSite(q)
}

// PrepareStart applies the pending settings of a VM that is not running. That may replace the VM's
// driver.
func (n *Node) PrepareStart(ctx context.Context, name, by string) error {
	return n.roster.PrepareStart(ctx, name, by)
}

// CheckRestart refuses to shut down a VM that would not start again with its pending settings.
func (n *Node) CheckRestart(ctx context.Context, name string) error {
	return n.roster.CheckRestart(ctx, name)
}

// IsNextCD reports whether path is a CD image that the VM gets at its next start.
func (n *Node) IsNextCD(name, path string) bool { return n.roster.IsNextCD(name, path) }

// ListUncarried returns why this host could not run a copy of a VM, by the VM's name.
func (n *Node) ListUncarried() map[string]string { return n.roster.ListUncarried() }

// RecoverStart returns the driver with the last working settings that has replaced d, or nil.
func (n *Node) RecoverStart(ctx context.Context, d *driver.Driver) *driver.Driver {
	return n.roster.RecoverStart(ctx, d)
}

// rosterDaemon is the Node as a roster.Daemon.
type rosterDaemon struct{ *Node }

func (n rosterDaemon) Boot() uint64             { return n.boot }
func (n rosterDaemon) Departs() bool            { return n.departs() }
func (n rosterDaemon) WakeRegistry()            { n.wakeRegistry() }
func (n rosterDaemon) SetListen(address string) { n.server.SetListen(address) }
func (n rosterDaemon) ListPeers() []string      { return n.peers() }
func (n rosterDaemon) Know(p config.PairNode)   { n.addHost(p) }
func (n rosterDaemon) Forget(name string)       { n.forget(name) }

func (n rosterDaemon) NewDriver(p *config.Pair, boot uint64) (*driver.Driver, error) {
	return n.newDriver(p, boot)
}

func (n rosterDaemon) RestartNotify() {
	n.closeNotify()
	n.openNotify()
}

func (n rosterDaemon) FindPeer(name string) (config.PairNode, bool) {
	if o := n.otherNode(name); o != nil {
		return o.node, true
	}
	return config.PairNode{}, false
}

func (n rosterDaemon) WithStatuses(pair string, use func(map[string][]byte)) {
	n.mu.RLock()
	defer n.mu.RUnlock()
	statuses := map[string][]byte{}
	for from, o := range n.others {
		if body := o.statuses[pair]; body != nil && o.up {
			statuses[from] = body
		}
	}
	use(statuses)
}

func (n rosterDaemon) ListDifferingPeers(digest string) (names []string) {
	n.mu.RLock()
	defer n.mu.RUnlock()
	for name, o := range n.others {
		if o.up && o.site != "" && o.site != digest {
			names = append(names, name)
		}
	}
	return names
}

func (n rosterDaemon) Exchange(ctx context.Context, host string, q settings.Exchange) (settings.Exchanged, error) {
	return n.server.ExchangeSite(ctx, host, q)
}

func (n rosterDaemon) FetchSpec(ctx context.Context, host, pair string) (registry.Spec, error) {
	return n.server.Described(ctx, host, pair)
}

func (n driverNetwork) ExplainUnknownSettings(ctx context.Context, p *config.Pair, hasVM bool) string {
	if trial.Is(p.Name) { // a trial's VM has no settings
		return ""
	}
	return n.roster.ExplainUnknownSettings(ctx, p, hasVM)
}

func (n driverNetwork) ExplainStartOrder(p *config.Pair) string {
	if trial.Is(p.Name) {
		return ""
	}
	return n.roster.ExplainStartOrder(p)
}

// HasBackupDirectory reports whether backup.to is set.
func (n *Node) HasBackupDirectory() bool { return n.roster.Applied().Backup.To != "" }
