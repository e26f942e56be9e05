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
	"colod/coordinator/config"
	"colod/coordinator/host/vmfiles"
	"colod/coordinator/pair"
	"colod/coordinator/site"
	"colod/coordinator/witness"
)

// This file keeps this host's copy of the site's description equal to those of the witness and the
// other hosts. It also carries out the commands that change the description: see ChangeSite.
//
// The description is the data that all hosts of the site share (package site). Its settings
// override each host's file. In an "exchange", two hosts merge their descriptions, and the receiver
// may be asked to try or to apply a change. A "draft" is a description with a change that the
// witness has not confirmed. A change is "open" on a host that has not applied it.
//
// An "entry" is a VM's configuration on one host. A "spare" is a host that may run a VM whose entry
// does not list it. A "member" is a host that colod host add has asked to serve all VMs. A member
// "joins" a VM by writing its own entry of that VM into the description (add_host.go).

// siteCopy is this host's copy of the site's description, and the results of applying it.
type siteCopy struct {
	*site.Keeper
	wake    chan struct{}
	outcome atomic.Pointer[siteOutcome]
	needs   atomic.Pointer[[]vmfiles.VM] // see saveNeeds

	// Guarded by Roster.changing.
	failed  map[string]failedEntry // by VM
	deleted map[string]cleaning    // by removed VM
}

// siteOutcome is the result of the last time that this host applied a description.
type siteOutcome struct {
	digest  string                  // of that description
	pending map[string][]string     // by VM; see ListPending
	undone  map[string]string       // by VM; see DescribeUndone
	next    map[string]*config.Pair // by VM, the entry with its pending settings
	open    []api.ConfigChange      // the changes that could not be applied
}

// siteEvery is how often this host catches up with the site, and retries what it could not apply.
var siteEvery = 10 * time.Second

// openSite reads the stored description, and returns the configuration with which this host starts.
func (r *Roster) openSite(file *config.Config) *config.Config {
	keeper, err := site.Open(file)
	if err != nil {
		r.log.Error().Err(err).Msg("no VM starts here until colod has the site's settings from the witness or another host")
	}
	r.site = siteCopy{Keeper: keeper, wake: make(chan struct{}, 1), failed: map[string]failedEntry{}, deleted: map[string]cleaning{}}
	return r.resolveAtStart()
}

// resolveAtStart returns the configuration from which the first drivers are made.
func (r *Roster) resolveAtStart() *config.Config {
	h, own := r.site.Look()
	v, _ := r.resolve(h, own.Description)
	for i := range v.Config.Pairs {
		keepSizes(&v.Config.Pairs[i], h.File.StateDir)
	}
	// Leave out the entries from the description that this host has not served yet. It may run such
	// a VM as a spare, with other devices. Apply adds these entries later.
	v.Config.Pairs = slices.DeleteFunc(v.Config.Pairs, func(p config.Pair) bool {
		return slices.Contains(v.Inherited, p.Name) && h.Sources[p.Name] != site.FromSite
	})
	r.site.outcome.Store(&siteOutcome{pending: v.Pending, undone: own.Description.ListUndone()})
	return v.Config
}

// Wake makes keepSite catch up and apply now. It does not wait.
func (r *Roster) Wake() {
	select {
	case r.site.wake <- struct{}{}:
	default:
	}
}

// keepSite catches up with the other hosts and the witness, and applies what is new, until the
// daemon ends.
func (r *Roster) keepSite() {
	t := time.NewTicker(siteEvery)
	defer t.Stop()
	for last := ""; ; {
		r.askHosts(r.ctx, r.peers.ListDiffering(r.site.Digest()), site.Exchange{})
		err := r.commitSite(r.ctx, site.Edit{})
		if r.ctx.Err() != nil {
			return
		}
		// Log each new error once. The supervisor reports a witness that fails.
		isNew := err != nil && err.Error() != last
		if isNew && !errors.As(err, new(*site.WitnessError)) {
			last = err.Error()
			r.log.Error().Err(err).Msg("the description of the site is not up to date")
		}
		if err == nil {
			r.joinVMs(r.ctx)
		}
		// Apply if the description is new, a change is still open, or a removed host is still in
		// use.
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

// commitSite carries out an edit through the witness: see site.Keeper.Commit. An empty edit
// only catches up with the witness, and records this host's file.
func (r *Roster) commitSite(ctx context.Context, e site.Edit) error {
	return r.site.Commit(ctx, r.arb, r.cfg.Arbiter.Limit(), e)
}

// exchangeWait bounds an exchange in which the other host tries or applies a change. A VM's driver
// may take 25 s to finish a change of role and come to rest.
const exchangeWait = 40 * time.Second

// askHosts sends q and this host's description to the named hosts, all at once, and merges their
// descriptions into this host's copy. It returns their answers in the order of names.
func (r *Roster) askHosts(ctx context.Context, names []string, q site.Exchange) []api.SiteHost {
	hosts := make([]api.SiteHost, len(names))
	for i, answer := range r.exchangeWith(ctx, names, q) {
		hosts[i] = answer.Host
	}
	return hosts
}

// exchangeWith is askHosts, but returns the complete answers.
func (r *Roster) exchangeWith(ctx context.Context, names []string, q site.Exchange) []site.Exchanged {
	limit := r.cfg.Arbiter.Limit()
	if q.Apply || q.Try != nil || q.New != "" {
		limit = exchangeWait
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_, q.Shared = r.site.Look()
	answers := make([]site.Exchanged, len(names))
	var wg sync.WaitGroup
	for i, name := range names {
		wg.Go(func() {
			var answer site.Exchanged
			var err error
			if !r.peers.Connected(name) {
				err = errors.New("it is not connected")
			} else if answer, err = r.sendExchange(ctx, name, q); err == nil {
				r.site.Learn(answer.Shared)
			}
			if answers[i] = answer; err != nil {
				answers[i] = site.Exchanged{Host: api.SiteHost{Unreached: err.Error()}}
			}
			answers[i].Host.Node = name
		})
	}
	wg.Wait()
	return answers
}

// ExchangeSite answers the request that askHosts of another host has sent.
func (r *Roster) ExchangeSite(q site.Exchange) (site.Exchanged, error) {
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
	answer := site.Exchanged{Shared: own, Host: host}
	if q.ListsHeld {
		answer.Held = r.listHeld()
	}
	return answer, nil
}

// answerAsHost does what an exchange asks for. It returns the result of a trial, or else this
// host's revision and the changes that it has not applied.
func (r *Roster) answerAsHost(q site.Exchange) api.SiteHost {
	host := api.SiteHost{Node: r.cfg.Node}
	if q.Try != nil || q.New != "" {
		try := r.trySite
		if q.New != "" {
			try = r.tryEntry
		}
		if err := try(r.ctx, q, &host); err != nil {
			host.Open = []api.ConfigChange{{Pair: q.VM, Kind: api.ConfigChanged, Reason: err.Error()}}
		}
		return host
	}
	// The sender wants this host's file recorded in the description first. An empty edit does that.
	if q.Records {
		_ = r.commitSite(r.ctx, site.Edit{}) // keepSite retries after an error
	}
	if q.Joins {
		r.joinVMs(r.ctx)
	}
	if q.Apply {
		r.Apply(SettleWait)
		r.changing.Lock()
		// If there is a driver, another VM has the removed VM's name by now.
		if c := r.site.deleted[q.VM]; r.Driver(q.VM) == nil {
			host.Deleted, host.Kept = c.deleted, c.kept
		}
		delete(r.site.deleted, q.VM)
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

// askAllHosts asks this host and all other hosts. This host's answer comes first.
func (r *Roster) askAllHosts(ctx context.Context, q site.Exchange) []api.SiteHost {
	others := make(chan []api.SiteHost, 1)
	go func() { others <- r.askHosts(ctx, r.peers.Names(), q) }()
	own := r.answerAsHost(q)
	return append([]api.SiteHost{own}, <-others...)
}

// Site returns the newest description that this host can get, as colod site shows it.
func (r *Roster) Site(ctx context.Context) api.Site {
	s := api.Site{Node: r.cfg.Node}
	r.askHosts(ctx, r.peers.Names(), site.Exchange{})
	var failed *site.WitnessError
	if err := r.commitSite(ctx, site.Edit{}); errors.As(err, &failed) {
		s.Problem = api.WitnessIsSilent + ": " + failed.Err.Error()
	} else if err != nil {
		s.Problem = err.Error()
	}
	r.Wake()
	s.Hosts = r.askAllHosts(ctx, site.Exchange{})
	_, own := r.site.Look()
	d := own.Description
	s.Revision, s.Pairs, s.Settings, s.Differences = d.Revision(), append([]string{}, d.ListVMs()...), d.ListSettings(), d.ListDifferences()
	return s
}

// ChangeSite carries out a request that changes the site. For a change of settings, the connected
// hosts first try a draft. Then the witness confirms the change, and only then do the hosts store
// and apply it. by is the author, and atSocket says that the request has come over this host's unix
// socket.
func (r *Roster) ChangeSite(ctx context.Context, q *api.SiteChange, by string, atSocket bool) (*api.SiteAnswer, error) {
	switch {
	case r.IsRemoved(r.cfg.Node) && q.RemoveHost != r.cfg.Node:
		return nil, errors.New(r.explainOwnRemoval())
	case (q.AddHost != "" || q.RemoveHost != "") && !atSocket:
		return nil, errors.New("a host can be added or removed only on a host itself")
	case q.RemoveHost != "":
		return r.removeHost(ctx, q, by)
	case q.AddHost != "" && q.HostAddress != "": // from a machine that is being set up
		return r.readmitHost(ctx, q, by)
	case q.AddHost != "":
		return r.addHost(ctx, q.AddHost, by)
	}
	// A VM that was restored from a backup gets the ID of the VM from which the backup was made.
	if q.RestoredID != "" {
		return r.inheritIdentity(ctx, q, by)
	}
	// q.Entry is the entry of a new VM. With Check the hosts only try that entry. With Here it is
	// given to this host instead of the VM's other hosts.
	if (q.Check || q.Here) && q.Entry == "" || q.Entry != "" && !atSocket {
		return nil, errors.New("check and here go only with entry, and a VM can be added only on a host itself")
	}
	if q.Entry != "" {
		return r.giveEntry(ctx, q, by)
	}
	if q.Keep {
		return r.keepEntry(ctx, q.Pair, by)
	}
	r.askHosts(ctx, r.peers.Names(), site.Exchange{})
	if err := r.commitSite(ctx, site.Edit{}); err != nil {
		return nil, err
	}
	answer := &api.SiteAnswer{Changed: []api.Setting{}}
	edit := site.Edit{By: by, Do: func(h *site.Host, c *site.Change) error {
		if q.Remove {
			return r.draftRemoval(ctx, c, q)
		}
		keys, err := h.Apply(c, q, atSocket)
		c.Tidy()
		answer.Changed = h.DescribeKeys(c.Description, q.Pair, keys)
		return err
	}}
	_, own := r.site.Look()
	// The edit runs here on a copy, which the hosts try, and again in commitSite, on the
	// description that the witness has by then.
	_, draft, err := r.site.Draft(edit, own.Description, 0)
	if err != nil {
		return nil, err
	}
	tried := r.askAllHosts(ctx, site.Exchange{VM: q.Pair, Try: draft.Description, Thin: q.Thin, Fetches: true})
	if err := cmp.Or(findRefusal(tried), findMissingCD(tried)); err != nil {
		return nil, err
	}
	for _, host := range tried { // ask all, because this host may not serve the VM
		answer.NewSecondary = cmp.Or(answer.NewSecondary, host.NewSecondary)
	}
	if err := r.commitSite(ctx, edit); err != nil {
		return nil, err
	}
	_, own = r.site.Look()
	answer.Revision = own.Description.Revision()
	answer.Hosts = r.askAllHosts(r.ctx, site.Exchange{VM: q.Pair, Apply: true})
	for i := range answer.Hosts {
		h := &answer.Hosts[i]
		if at := slices.IndexFunc(tried, func(t api.SiteHost) bool { return t.Node == h.Node }); at >= 0 {
			// The warning of a host that was not reached is about carrying the VM. It does not
			// apply to a removal, or to the site's keys.
			if h.Warnings = listWarnings(tried[at]); q.Remove || q.Pair == "" {
				h.Warnings = tried[at].Warnings
			}
		}
		// Report only what is open of this VM, and not the keys that wait for a restart of colod.
		h.Open = slices.DeleteFunc(slices.Clone(h.Open), func(c api.ConfigChange) bool { return c.Pair != q.Pair || c.Reason == needsRestart })
	}
	return answer, nil
}

// listWarnings returns a host's warnings from its trial of a draft, or a warning that the host was
// not reached.
func listWarnings(host api.SiteHost) []string {
	if host.Unreached != "" {
		return []string{"it has not tried the change. If it cannot carry the VM with it, the VM stays unprotected, and colod status says why"}
	}
	return host.Warnings
}

// findRefusal returns the first host's refusal of a draft, or nil.
func findRefusal(hosts []api.SiteHost) error {
	for _, host := range hosts {
		if len(host.Open) > 0 {
			return fmt.Errorf("nothing was changed: host %s: %s", host.Node, host.Open[0].Reason)
		}
	}
	return nil
}

// keepEntry lifts the removal of a VM on this host, because the file's entry is that of a new VM.
// The file is read first, so that the removed VM's entry is not served meanwhile.
func (r *Roster) keepEntry(ctx context.Context, name, by string) (*api.SiteAnswer, error) {
	file, err := r.loadFile()
	if err != nil {
		return nil, err
	}
	err = r.commitSite(ctx, site.Edit{By: by, File: file, Do: func(_ *site.Host, c *site.Change) error {
		c.LiftRemoval(r.cfg.Node, name)
		return nil
	}})
	_, own := r.site.Look()
	return &api.SiteAnswer{Revision: own.Description.Revision(), Changed: []api.Setting{}, Hosts: []api.SiteHost{}}, err
}

// draftRemoval writes the removal of a VM into c. The VM must be deleted. A new VM that could not
// be added or started may be removed too, but without its images.
func (r *Roster) draftRemoval(ctx context.Context, c *site.Change, q *api.SiteChange) error {
	if len(q.Set)+len(q.Append)+len(q.Unset) > 0 || q.AddDisk != "" || q.RemoveDisk != nil || q.AddCard != nil || q.RemoveCard != nil || q.Pair == "" {
		return errors.New("remove needs a VM, and goes with no other change")
	}
	record, err := r.readRecord(ctx, q.Pair)
	// A VM is unused if a command on this host has only given its entry to other hosts
	// (isAbandoned), or has added a VM that does not start (failsToStart).
	isUnused := r.isAbandoned(c.Description, record, q.Pair) || r.failsToStart(c.Description, record, q.Pair)
	isOver := pair.IsDeleted(record) || !q.Images && isUnused
	if err == nil && !isOver && slices.Contains(c.ListVMs(), q.Pair) {
		err = fmt.Errorf("VM %s is not deleted: run colod delete %[1]s", q.Pair)
	}
	if err != nil {
		return err
	}
	// The spares that have a part in the VM need the removal too, although its entry lacks them.
	var spares []string
	for _, host := range append(r.peers.Names(), r.cfg.Node) {
		if d := r.Driver(q.Pair); d != nil && d.Config().NodeOf(host).Name == "" && (host == r.cfg.Node || d.HasPart(host)) {
			spares = append(spares, host)
		}
	}
	return c.Remove(q.Pair, q.Images, spares)
}

// readRecord reads a VM's ownership record from the witness.
func (r *Roster) readRecord(ctx context.Context, name string) (witness.Record, error) {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.Arbiter.Limit())
	defer cancel()
	return r.arb.Get(ctx, name)
}

// ListWarnings returns the changes that are not applied, for the host's status.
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
