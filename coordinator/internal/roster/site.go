package roster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/arbiter"
	"colod/coordinator/config"
	"colod/coordinator/internal/settings"
	"colod/coordinator/pair"
	"colod/internal/site/vmfiles"
)

// siteCopy is this node's part in the description of the site.
type siteCopy struct {
	*settings.Keeper
	wake    chan struct{}
	outcome atomic.Pointer[siteOutcome]
	needs   atomic.Pointer[[]vmfiles.VM] // see saveNeeds

	// Guarded by Roster.changing.
	failed  map[string]failedEntry // by pair
	deleted map[string]cleaning    // by removed pair
}

// siteOutcome is what the node has made of a description.
type siteOutcome struct {
	digest  string
	pending map[string][]string
	undone  map[string]string
	next    map[string]*config.Pair
	open    []api.ConfigChange // not applied
}

// siteEvery is how often the node catches up, and tries again what it could not apply.
var siteEvery = 10 * time.Second

// openSite reads the kept description, and returns the configuration with which the node starts.
func (r *Roster) openSite(file *config.Config) *config.Config {
	keeper, err := settings.Open(file)
	if err != nil {
		r.log.Error().Err(err).Msg("no VM starts here until colod has the site's settings from the witness or another host")
	}
	r.site = siteCopy{Keeper: keeper, wake: make(chan struct{}, 1), failed: map[string]failedEntry{}, deleted: map[string]cleaning{}}
	return r.resolveAtStart()
}

func (r *Roster) resolveAtStart() *config.Config {
	h, own := r.site.Look()
	v, _ := r.resolve(h, own.Description)
	for i := range v.Config.Pairs {
		keepSizes(&v.Config.Pairs[i], h.File.StateDir)
	}
	// As a spare, the node may run such a guest with other devices. Apply takes care of that.
	v.Config.Pairs = slices.DeleteFunc(v.Config.Pairs, func(p config.Pair) bool {
		return slices.Contains(v.Inherited, p.Name) && h.Sources[p.Name] != settings.FromSite
	})
	r.site.outcome.Store(&siteOutcome{pending: v.Pending, undone: own.Description.ListUndone()})
	return v.Config
}

func (r *Roster) Wake() {
	select {
	case r.site.wake <- struct{}{}:
	default:
	}
}

// keepSite catches up with the other nodes and the arbiter, until the node ends.
func (r *Roster) keepSite() {
	t := time.NewTicker(siteEvery)
	defer t.Stop()
	for last := ""; ; {
		r.askHosts(r.ctx, r.daemon.ListDifferingPeers(r.site.Digest()), settings.Exchange{})
		err := r.commitSite(r.ctx, settings.Edit{})
		if r.ctx.Err() != nil {
			return
		}
		if err != nil && err.Error() != last && !errors.As(err, new(*settings.ArbiterError)) && !errors.Is(err, errNoSite) { // the arbiter is supervised
			last = err.Error()
			r.log.Error().Err(err).Msg("the description of the site is not up to date")
		}
		if err == nil {
			r.joinVMs(r.ctx)
		}
		if o := r.site.outcome.Load(); o.digest != r.site.Digest() || len(o.open) > 0 || r.hasRemovedPeer() {
			r.Apply(0)
		}
		r.fetchCDs()
		_ = r.saveNeeds() // Apply has logged why it cannot
		select {
		case <-r.ctx.Done():
			return
		case <-t.C:
		case <-r.site.wake:
		}
	}
}

var errNoSite = errors.New("this witness cannot hold the description of a site")

func (r *Roster) commitSite(ctx context.Context, e settings.Edit) error {
	keeper, ok := r.arb.(arbiter.SiteKeeper)
	if !ok {
		return errNoSite
	}
	return r.site.Commit(ctx, keeper, r.cfg.Arbiter.Limit(), e)
}

// exchangeWait bounds an exchange in which the other node tries or applies a change: a pair may take
// 25 s to settle and rest.
const exchangeWait = 40 * time.Second

// askHosts exchanges the description with these nodes, all at once.
func (r *Roster) askHosts(ctx context.Context, names []string, q settings.Exchange) []api.SiteHost {
	hosts := make([]api.SiteHost, len(names))
	for i, answer := range r.exchangeWith(ctx, names, q) {
		hosts[i] = answer.Host
	}
	return hosts
}

// exchangeWith is askHosts with the whole answers.
func (r *Roster) exchangeWith(ctx context.Context, names []string, q settings.Exchange) []settings.Exchanged {
	limit := r.cfg.Arbiter.Limit()
	if q.Apply || q.Try != nil || q.New != "" {
		limit = exchangeWait
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_, q.Shared = r.site.Look()
	answers := make([]settings.Exchanged, len(names))
	var wg sync.WaitGroup
	for i, name := range names {
		wg.Go(func() {
			var answer settings.Exchanged
			var err error
			switch peer := r.daemon.Peer(name); {
			case !r.daemon.Connected(name):
				err = errors.New("it is not connected")
			case peer != nil && !slices.Contains(peer.Answers, settings.Offer):
				err = fmt.Errorf("its colod %s knows no description of the site", peer.Colod)
			default:
				if answer, err = r.daemon.Exchange(ctx, name, q); err == nil {
					r.site.Learn(answer.Shared)
				}
			}
			if answers[i] = answer; err != nil {
				answers[i] = settings.Exchanged{Host: api.SiteHost{Unreached: err.Error()}}
			}
			answers[i].Host.Node = name
		})
	}
	wg.Wait()
	return answers
}

// ExchangeSite answers askHosts of another node.
func (r *Roster) ExchangeSite(q settings.Exchange) (settings.Exchanged, error) {
	before := r.site.Digest()
	r.site.Learn(q.Shared)
	if q.Starts != "" {
		r.prepareImages(q.Starts)
	}
	host := r.answerAsHost(q)
	_, own := r.site.Look()
	if r.site.Digest() != before {
		r.Wake()
	}
	answer := settings.Exchanged{Shared: own, Host: host}
	if q.ListsHeld {
		answer.Held = r.listHeld()
	}
	return answer, nil
}

// answerAsHost does what an exchange asks for, and says where this node stands.
func (r *Roster) answerAsHost(q settings.Exchange) api.SiteHost {
	host := api.SiteHost{Node: r.cfg.Node}
	if q.Try != nil || q.New != "" {
		try := r.trySite
		if q.New != "" {
			try = r.tryEntry
		}
		if err := try(r.ctx, q, &host); err != nil {
			host.Open = []api.ConfigChange{{Pair: q.Pair, Kind: api.ConfigChanged, Reason: err.Error()}}
		}
		return host
	}
	if q.Records {
		_ = r.commitSite(r.ctx, settings.Edit{}) // keepSite does it later
	}
	if q.Joins {
		r.joinVMs(r.ctx)
	}
	if q.Apply {
		r.Apply(SettleWait)
		r.changing.Lock()
		if c := r.site.deleted[q.Pair]; r.Driver(q.Pair) == nil { // else another VM has the name now
			host.Deleted, host.Kept = c.deleted, c.kept
		}
		delete(r.site.deleted, q.Pair)
		r.changing.Unlock()
	}
	h, own := r.site.Look()
	if q.Removed != "" {
		if left := h.ExplainLeftEntries(own.Description, q.Removed); left != "" {
			host.Warnings = []string{left}
		}
	}
	host.Fetching, host.Open = r.fetchCDs()
	host.Revision, host.Open = own.Description.Revision(), append(host.Open, r.site.outcome.Load().open...)
	if q.Joins {
		host.Open = append(host.Open, r.listUnjoined()...)
	}
	return host
}

// askAllHosts is askHosts with this node, which comes first.
func (r *Roster) askAllHosts(ctx context.Context, q settings.Exchange) []api.SiteHost {
	others := make(chan []api.SiteHost, 1)
	go func() { others <- r.askHosts(ctx, r.daemon.ListPeers(), q) }()
	own := r.answerAsHost(q)
	return append([]api.SiteHost{own}, <-others...)
}

// Site returns the newest description that this node can get.
func (r *Roster) Site(ctx context.Context) api.Site {
	s := api.Site{Node: r.cfg.Node}
	r.askHosts(ctx, r.daemon.ListPeers(), settings.Exchange{})
	var failed *settings.ArbiterError
	if err := r.commitSite(ctx, settings.Edit{}); errors.As(err, &failed) {
		s.Problem = "the witness does not answer: " + failed.Err.Error()
	} else if err != nil {
		s.Problem = err.Error()
	}
	r.Wake()
	s.Hosts = r.askAllHosts(ctx, settings.Exchange{})
	_, own := r.site.Look()
	d := own.Description
	s.Revision, s.Pairs, s.Settings, s.Differences = d.Revision(), append([]string{}, d.ListPairs()...), d.ListSettings(), d.ListDifferences()
	return s
}

// ChangeSite has the connected hosts check a change, orders it through the arbiter, and has it applied.
func (r *Roster) ChangeSite(ctx context.Context, q *api.SiteChange, by string, atSocket bool) (*api.SiteAnswer, error) {
	switch {
	case r.IsRemoved(r.cfg.Node) && q.RemoveHost != r.cfg.Node:
		return nil, errors.New(r.explainOwnRemoval())
	case (q.AddHost != "" || q.RemoveHost != "") && !atSocket:
		return nil, errors.New("a host can be added or removed only on a host itself")
	case q.RemoveHost != "":
		return r.removeHost(ctx, q, by)
	case q.AddHost != "" && q.HostAddress != "":
		return r.readmitHost(ctx, q, by)
	case q.AddHost != "":
		return r.addHost(ctx, q.AddHost, by)
	}
	if q.RestoredID != "" {
		return r.inheritIdentity(ctx, q, by)
	}
	if (q.Check || q.Here) && q.Entry == "" || q.Entry != "" && !atSocket {
		return nil, errors.New("check and here go only with entry, and a VM can be added only on a host itself")
	}
	if q.Entry != "" {
		return r.giveEntry(ctx, q, by)
	}
	if q.Keep {
		return r.keepEntry(ctx, q.Pair, by)
	}
	r.askHosts(ctx, r.daemon.ListPeers(), settings.Exchange{})
	if err := r.commitSite(ctx, settings.Edit{}); err != nil {
		return nil, err
	}
	offer := settings.Offer
	if q.RemoveDisk != nil {
		offer = settings.OfferDiskRemoval
	}
	_, bootsCD := q.Set["vm.boot_cd"]
	if q.AddCard != nil || q.RemoveCard != nil || q.Once || bootsCD {
		offer = settings.OfferEntries
	}
	if err := r.checkVersions(ctx, q.Pair, offer); err != nil {
		return nil, err
	}
	answer := &api.SiteAnswer{Changed: []api.Setting{}}
	edit := settings.Edit{By: by, Do: func(h *settings.Host, c *settings.Change) error {
		if q.Remove {
			return r.draftRemoval(ctx, c, q)
		}
		keys, err := h.Apply(c, q, atSocket)
		c.Tidy()
		answer.Changed = h.DescribeKeys(c.Description, q.Pair, keys)
		return err
	}}
	_, own := r.site.Look()
	_, draft, err := r.site.Draft(edit, own.Description, 0)
	if err != nil {
		return nil, err
	}
	tried := r.askAllHosts(ctx, settings.Exchange{Pair: q.Pair, Try: draft.Description, Thin: q.Thin, Fetches: true})
	if err := cmp.Or(findRefusal(tried), findMissingCD(tried)); err != nil {
		return nil, err
	}
	for _, host := range tried { // this host may have no part in the VM
		answer.NewSecondary = cmp.Or(answer.NewSecondary, host.NewSecondary)
	}
	if err := r.commitSite(ctx, edit); err != nil {
		return nil, err
	}
	_, own = r.site.Look()
	answer.Revision = own.Description.Revision()
	answer.Hosts = r.askAllHosts(r.ctx, settings.Exchange{Pair: q.Pair, Apply: true})
	for i := range answer.Hosts {
		h := &answer.Hosts[i]
		if at := slices.IndexFunc(tried, func(t api.SiteHost) bool { return t.Node == h.Node }); at >= 0 {
			if h.Warnings = listWarnings(tried[at]); q.Remove || q.Pair == "" {
				h.Warnings = tried[at].Warnings
			}
		}
		h.Open = slices.DeleteFunc(slices.Clone(h.Open), func(c api.ConfigChange) bool { return c.Pair != q.Pair || c.Reason == needsRestart })
	}
	return answer, nil
}

// listWarnings returns what a host has warned of in its trial of a draft, or that it made none.
func listWarnings(host api.SiteHost) []string {
	if host.Unreached != "" {
		return []string{"it has not tried the change. If it cannot carry the VM with it, the VM stays unprotected, and colod status says why"}
	}
	return host.Warnings
}

// findRefusal returns the first objection to a draft.
func findRefusal(hosts []api.SiteHost) error {
	for _, host := range hosts {
		if len(host.Open) > 0 {
			return fmt.Errorf("nothing was changed: host %s: %s", host.Node, host.Open[0].Reason)
		}
	}
	return nil
}

// keepEntry lifts the removal of a pair on this node. The file is read first, so that the entry of the
// removed guest is not served meanwhile.
func (r *Roster) keepEntry(ctx context.Context, name, by string) (*api.SiteAnswer, error) {
	file, err := r.loadFile()
	if err != nil {
		return nil, err
	}
	err = r.commitSite(ctx, settings.Edit{By: by, File: file, Do: func(_ *settings.Host, c *settings.Change) error {
		c.LiftRemoval(r.cfg.Node, name)
		return nil
	}})
	_, own := r.site.Look()
	return &api.SiteAnswer{Revision: own.Description.Revision(), Changed: []api.Setting{}, Hosts: []api.SiteHost{}}, err
}

// checkVersions refuses a change that a node of an earlier release would ignore.
func (r *Roster) checkVersions(ctx context.Context, name, offer string) error {
	var concerned []string
	if d := r.Driver(name); d != nil {
		concerned = d.Config().Peers(r.cfg.Node)
	}
	for _, node := range r.daemon.Cluster(ctx).Nodes {
		isPart := slices.Contains(concerned, node.Name) || node.Up && (name == "" || slices.Contains(node.Pairs, name))
		if isPart && node.Colod != "" && !slices.Contains(node.Answers, settings.Offer) {
			return fmt.Errorf("host %s has colod %s, which reads only its own file: upgrade it, or edit colod.yaml on each host", node.Name, node.Colod)
		}
		if isPart && node.Colod != "" && !slices.Contains(node.Answers, offer) {
			return fmt.Errorf("host %s has colod %s, which does not know this change: upgrade it first", node.Name, node.Colod)
		}
	}
	return nil
}

// draftRemoval takes a deleted guest from the site.
func (r *Roster) draftRemoval(ctx context.Context, c *settings.Change, q *api.SiteChange) error {
	if len(q.Set)+len(q.Append)+len(q.Unset) > 0 || q.AddDisk != "" || q.RemoveDisk != nil || q.AddCard != nil || q.RemoveCard != nil || q.Pair == "" {
		return errors.New("remove needs a VM, and goes with no other change")
	}
	record, err := r.readRecord(ctx, q.Pair)
	isUnused := r.isAbandoned(c.Description, record, q.Pair) || r.failsToStart(c.Description, record, q.Pair)
	isOver := pair.IsDeleted(record) || !q.Images && isUnused
	if err == nil && !isOver && slices.Contains(c.ListPairs(), q.Pair) {
		err = fmt.Errorf("VM %s is not deleted: run colod delete %[1]s", q.Pair)
	}
	if err != nil {
		return err
	}
	var spares []string
	for _, node := range append(r.daemon.ListPeers(), r.cfg.Node) {
		if d := r.Driver(q.Pair); d != nil && d.Config().NodeOf(node).Name == "" && (node == r.cfg.Node || d.HasPart(node)) {
			spares = append(spares, node)
		}
	}
	return c.Remove(q.Pair, q.Images, spares)
}

func (r *Roster) readRecord(ctx context.Context, name string) (arbiter.Record, error) {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.Arbiter.Limit())
	defer cancel()
	return r.arb.Get(ctx, name)
}

// ListWarnings returns what is not applied, for the node's status.
func (r *Roster) ListWarnings() (all config.Problems) {
	if r.IsRemoved(r.cfg.Node) {
		all = append(all, config.Problem{File: r.cfg.File, Key: "node", What: r.explainOwnRemoval()})
	}
	for _, c := range slices.Concat(r.site.outcome.Load().open, r.listUnjoined()) {
		what := "NOT " + c.Kind
		if c.Kind == api.ConfigConflict {
			what = c.Kind
		}
		all = append(all, config.Problem{File: r.cfg.File, Key: cmp.Or(c.Pair, strings.Join(c.Keys, ", ")), What: what + ": " + c.Reason})
	}
	return all
}
