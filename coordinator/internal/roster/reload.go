package roster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/driver"
	"colod/coordinator/internal/settings"
	"colod/coordinator/pair"
	"colod/coordinator/platform"
	"colod/internal/hardware"
	"colod/internal/site/witnessaddr"
	"colod/qmp"
)

// A node runs its file with the site's settings laid over it. The running driver takes most
// changes of its entry. For the others, see settings.ExplainNewSecondary, the pair gets a new driver, which
// takes its VM up as after a restart of colod. The new driver has a boot number of its own, and that
// tells the other nodes that the old one's session is gone. No other pair is touched.

// errStopping refuses a reload that comes too late.
var errStopping = errors.New("colod or its host is stopping; colod reads the file at its next start")

// needsRestart is the reason for keys that only a start of colod reads.
const needsRestart = "this needs systemctl restart colod"

// Reload reads the configuration file and applies what has changed. Edits of keys that the hosts have in
// common reach the other hosts too. After an error nothing has changed.
func (r *Roster) Reload(by string) (api.ReloadAnswer, error) {
	answer := api.ReloadAnswer{File: r.cfg.File, Changes: []api.ConfigChange{}}
	file, err := r.loadFile()
	if err != nil {
		return answer, err
	}
	r.askHosts(r.ctx, r.daemon.ListPeers(), settings.Exchange{})
	edit := settings.Edit{By: by, File: file, Share: !slices.ContainsFunc(r.daemon.ListPeers(), func(name string) bool {
		return r.daemon.Peer(name) != nil && !r.daemon.Offers(name, settings.Offer)
	})}
	touched, warnings, err := r.tryReload(edit)
	shared := len(touched) > 0
	if answer.Warnings = warnings; err != nil {
		return answer, err
	}
	var others sync.WaitGroup
	defer others.Wait() // without the lock, which an answer of this node to theirs needs
	r.changing.Lock()
	defer r.changing.Unlock()
	if r.resting || r.daemon.Departs() { // a new driver would take guests again
		return answer, errStopping
	}
	h, own := r.site.Look()
	before := h.Resolve(own.Description)
	if err := r.commitSite(r.ctx, edit); err != nil && shared && !errors.Is(err, errNoSite) {
		return answer, fmt.Errorf("%w; systemctl restart colod applies the file to this host alone", err)
	}
	r.site.UseFile(file)
	losses := map[string]string{}
	h, own = r.site.Look()
	after, _ := r.resolve(h, own.Description)
	for i, p := range after.Config.Pairs {
		losses[p.Name] = r.explainLoss(findPair(r.applied.Load().Pairs, p.Name), &after.Config.Pairs[i], slices.Contains(touched, p.Name))
	}
	others.Go(func() { r.askHosts(r.ctx, r.daemon.ListPeers(), settings.Exchange{Apply: shared}) })
	r.forgetFailures(file)
	answer.Changes = append(answer.Changes, r.applyLocked(SettleWait)...)
	for i, c := range answer.Changes {
		if c.Kind == api.ConfigChanged && c.Applied {
			answer.Changes[i].NewSecondary = losses[c.Pair]
		}
	}
	pending := r.site.outcome.Load().pending
	for _, name := range slices.Sorted(maps.Keys(pending)) {
		if keys := slices.DeleteFunc(slices.Clone(pending[name]), func(s string) bool { return slices.Contains(before.Pending[name], s) }); len(keys) > 0 {
			answer.Changes = append(answer.Changes, api.ConfigChange{Pair: name, Kind: api.ConfigPending, Keys: keys, Applied: true})
		}
	}
	return answer, nil
}

// tryReload refuses a file that does not fit the site's settings, or with an edit that colod set would
// refuse. It returns the pairs that the file changes on other hosts too.
func (r *Roster) tryReload(edit settings.Edit) (touched []string, warnings []string, err error) {
	h, own := r.site.Look()
	before, _ := r.resolve(h, own.Description)
	h, draft, err := r.site.Draft(edit, own.Description, 0)
	if err != nil {
		return nil, nil, err
	}
	after := h.Resolve(draft.Description)
	for name, err := range after.Problems {
		if before.Problems[name] == nil {
			return nil, nil, fmt.Errorf("%s: %w; see colod site", cmp.Or(name, r.cfg.File), err)
		}
	}
	touched = draft.ListTouched()
	for _, name := range touched {
		var hosts []api.SiteHost
		if err = h.CheckResult(draft, name); err == nil {
			hosts = r.askHosts(r.ctx, r.daemon.ListPeers(), settings.Exchange{Pair: name, Try: draft.Description})
			err = findRefusal(hosts)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("%s: %w", cmp.Or(name, r.cfg.File), err)
		}
		for _, host := range hosts {
			for _, text := range listWarnings(host) {
				warnings = append(warnings, fmt.Sprintf("%s: host %s: %s", cmp.Or(name, r.cfg.File), host.Node, text))
			}
		}
	}
	here, err := r.tryFile(r.ctx, before, after)
	return touched, append(here, warnings...), err
}

func (r *Roster) loadFile() (*config.Config, error) {
	file, err := config.Load(r.cfg.File)
	if err == nil && file.Node != r.cfg.Node {
		err = fmt.Errorf("%s is for host %s, and this colod runs as host %s", file.File, file.Node, r.cfg.Node)
	}
	return file, err
}

// Apply makes the node run what its file and the description say. It waits up to patience for each
// pair that is changing its role.
func (r *Roster) Apply(patience time.Duration) {
	r.changing.Lock()
	defer r.changing.Unlock()
	if !r.resting && !r.daemon.Departs() {
		r.applyLocked(patience)
	}
}

func (r *Roster) applyLocked(patience time.Duration) (changes []api.ConfigChange) {
	digest := r.site.Digest()
	h, own := r.site.Look()
	v, held := r.resolve(h, own.Description)
	for i := range v.Config.Pairs {
		held = append(held, keepSizes(&v.Config.Pairs[i], r.cfg.StateDir)...)
	}
	if host, ok := r.platform.(interface{ AddPrivateFiles(*config.Config) }); ok {
		host.AddPrivateFiles(v.Config)
	}
	r.patience = patience
	changes = slices.Concat(r.reloadPairs(v.Config), r.reloadTaken(h, own.Description, v), r.cleanRemoved(h, own.Description, v), r.reloadNode(v), held)
	r.forgetRemoved()
	served := r.applied.Load().Pairs
	v.Inherited = slices.DeleteFunc(v.Inherited, func(name string) bool { return findPair(served, name) == nil })
	if err := r.site.NoteInherited(v.Inherited); err != nil {
		v.Problems[""], v.Inherited = err, nil
	}
	for _, c := range v.Conflicts {
		changes = append(changes, api.ConfigChange{Pair: c.Pair, Kind: api.ConfigConflict, Keys: []string{c.Key}, Reason: c.Text})
	}
	for _, name := range slices.Sorted(maps.Keys(v.Problems)) {
		changes = append(changes, api.ConfigChange{Pair: name, Kind: api.ConfigConflict, Reason: v.Problems[name].Error()})
	}
	last, now := r.site.outcome.Load(), &siteOutcome{digest: digest, pending: v.Pending, undone: own.Description.ListUndone(), next: v.Next}
	for _, c := range changes {
		log := r.log.Info()
		if !c.Applied {
			now.open = append(now.open, c)
			log = r.log.Warn().Str("reason", c.Reason)
		}
		if !slices.ContainsFunc(last.open, func(o api.ConfigChange) bool { return reflect.DeepEqual(o, c) }) {
			log.Str("pair", c.Pair).Str("kind", c.Kind).Strs("keys", c.Keys).Bool("applied", c.Applied).Msg("the configuration has changed")
		}
	}
	r.site.outcome.Store(now)
	if len(changes) > len(now.open) {
		r.daemon.WakeRegistry()
	}
	if slices.ContainsFunc(v.Inherited, func(name string) bool { return h.Sources[name] == "" }) {
		r.Wake() // the description is to say that this host serves it
	}
	return changes
}

// reloadNode applies the keys outside pairs, as far as a running daemon can.
func (r *Roster) reloadNode(v *settings.View) (changes []api.ConfigChange) {
	file, next := v.Config, *r.applied.Load()
	live := slices.DeleteFunc(listChangedKeys(&next, file), func(key string) bool {
		return key != "notify" && key != "backup" && key != "accept" && key != "copy_rate"
	})
	if next.API.Listen != file.API.Listen {
		live = append(live, "api.listen")
	}
	next.Notify, next.Backup, next.API.Listen, next.Warnings = file.Notify, file.Backup, file.API.Listen, file.Warnings
	next.Accept, next.CopyRate = file.Accept, file.CopyRate
	if !reflect.DeepEqual(next.Arbiter, file.Arbiter) && reflect.DeepEqual(witnessaddr.Follow(&next).Arbiter, witnessaddr.Follow(file).Arbiter) {
		next.Arbiter = file.Arbiter // the file has caught up with the witness's address
	}
	r.applied.Store(&next)
	written, err := v.WriteFiles()
	if err != nil {
		v.Problems[""] = err
	}
	if slices.Contains(live, "notify") || slices.ContainsFunc(written, settings.TakesContent) {
		r.daemon.RestartNotify()
	}
	r.daemon.SetListen(next.API.Listen)
	if len(live) > 0 {
		changes = append(changes, api.ConfigChange{Kind: api.ConfigChanged, Keys: live, Applied: true})
	}
	if keys := slices.DeleteFunc(listChangedKeys(&next, file), func(key string) bool { return key == "pairs" }); len(keys) > 0 {
		changes = append(changes, api.ConfigChange{Kind: api.ConfigChanged, Keys: keys, Reason: needsRestart})
	}
	return changes
}

// noteOutcome completes a change with what came of it.
func noteOutcome(c api.ConfigChange, err error) api.ConfigChange {
	if c.Applied = err == nil; err != nil {
		c.Reason = err.Error()
	}
	return c
}

// reloadPairs removes pairs first, because a new one may use their taps.
func (r *Roster) reloadPairs(file *config.Config) (changes []api.ConfigChange) {
	running := r.applied.Load().Pairs
	for i := range running {
		if p := &running[i]; findPair(file.Pairs, p.Name) == nil {
			changes = append(changes, noteOutcome(api.ConfigChange{Pair: p.Name, Kind: api.ConfigRemoved}, r.removePair(p)))
		}
	}
	for i := range file.Pairs {
		p := &file.Pairs[i]
		if reflect.DeepEqual(p.Fencing, file.Fencing) {
			p.Fencing = r.cfg.Fencing // the node's key changes only with a restart
		}
		if old := findPair(running, p.Name); old == nil {
			changes = append(changes, noteOutcome(api.ConfigChange{Pair: p.Name, Kind: api.ConfigAdded}, r.addPair(p)))
		} else if keys := listChangedKeys(old, p); len(keys) > 0 {
			err := r.changePair(old, p)
			if err == nil {
				r.setApplied(p.Name, p)
			}
			changes = append(changes, noteOutcome(api.ConfigChange{Pair: p.Name, Kind: api.ConfigChanged, Keys: keys}, err))
		}
	}
	r.sortPairs(file.Pairs)
	return changes
}

// reloadTaken gives the pairs that this node runs as a spare their settings.
func (r *Roster) reloadTaken(h *settings.Host, d settings.Description, v *settings.View) (changes []api.ConfigChange) {
	for _, name := range r.PairNames() {
		old, g := r.findTaken(name)
		if old == nil || len(d.ListHosts(name)) == 0 { // a removed VM has lost its settings, and needs no new driver for that
			continue
		}
		entry := *h.ResolveTaken(d, g.Spec.Node, old, r.describeCards(g), v)
		p := &entry
		changes = append(changes, keepSizes(p, r.cfg.StateDir)...)
		if keys := listChangedKeys(old, p); len(keys) > 0 {
			err := r.changePair(old, p)
			if err == nil {
				err = r.keepTaken(p, g)
			}
			changes = append(changes, noteOutcome(api.ConfigChange{Pair: name, Kind: api.ConfigChanged, Keys: keys}, err))
		}
	}
	return changes
}

// failedEntry is an entry for which no driver could be made. Each attempt costs the guest its
// protection, so only a reload or another entry makes the next one.
type failedEntry struct {
	entry *config.Pair
	err   error
}

func (r *Roster) findFailure(p *config.Pair) error {
	if f, ok := r.site.failed[p.Name]; ok && reflect.DeepEqual(f.entry, p) {
		return f.err
	}
	delete(r.site.failed, p.Name)
	return nil
}

// addPair also takes over a VM in which this host takes part as a spare. That needs a new driver only
// if the entries differ in more than a running one can follow.
func (r *Roster) addPair(p *config.Pair) error {
	if err := cmp.Or(r.findFailure(p), r.checkFit(p)); err != nil {
		return err
	}
	if h, own := r.site.Look(); h.Sources[p.Name] == "" && own.Description.IsGiven(r.cfg.Node, p.Name) && !own.Description.IsServed(r.cfg.Node, p.Name) {
		if err := checkVacant(p, r.cfg.StateDir); err != nil {
			return err
		}
	}
	var idle *idlePair
	r.mu.Lock()
	d, making := r.drivers[p.Name], r.making[p.Name]
	if d == nil && !making {
		idle = r.park(p)
	}
	r.mu.Unlock()
	if making {
		return errors.New("this host is just joining or leaving the VM as a spare")
	}
	if d != nil {
		var err error
		keepsCopy := settings.ExplainNewSecondary(d.Config(), p) == ""
		if keepsCopy {
			err = r.reconfigure(d, p)
		} else {
			idle, err = r.closePair(p, refusePrimary("it runs here by another host's description: run colod migrate "+p.Name))
		}
		if err != nil {
			return err
		}
		if err := r.removeTaken(p.Name); err != nil {
			r.log.Warn().Err(err).Str("pair", p.Name).Msg("the other host's description of the VM stays on disk until the next start")
		}
		if keepsCopy {
			r.setApplied(p.Name, p)
			return nil
		}
	}
	if err := r.serve(idle, MakeBoot()); err != nil {
		r.unpark(idle)
		r.site.failed[p.Name] = failedEntry{p, err}
		return err
	}
	r.setApplied(p.Name, p)
	return nil
}

// refusePrimary returns the rule for closePair that keeps the driver of a primary.
func refusePrimary(why string) func(pair.Role) error {
	return func(role pair.Role) error {
		if role == pair.Speaker {
			return errors.New(why)
		}
		return nil
	}
}

// changePair goes back to the old entry if the new one cannot be served.
func (r *Roster) changePair(old, p *config.Pair) error {
	if err := cmp.Or(r.findFailure(p), r.checkFit(p)); err != nil {
		return err
	}
	if d := r.Driver(p.Name); d != nil && settings.ExplainNewSecondary(old, p) == "" {
		return r.reconfigure(d, p)
	}
	if err := r.checkUndisturbed(p.Name); err != nil {
		return err
	}
	has := *old
	if r.Driver(p.Name) == nil && len(old.Cards()) == len(p.Cards()) && r.hasWorkingCards(p) { // the VM has never had those of old
		has.Network, has.Networks = p.Network, p.Networks
	}
	idle, err := r.closePair(old, func(role pair.Role) error {
		if role != pair.NoRole && !hasSameDevices(&has, p) {
			return fmt.Errorf("a running VM keeps its network cards and disks: it gets the change after colod shutdown %s", p.Name)
		}
		return nil
	})
	if err != nil {
		return err
	}
	r.setIdleConfig(idle, p)
	if err = r.serve(idle, MakeBoot()); err == nil {
		return nil
	}
	r.site.failed[p.Name] = failedEntry{p, err}
	r.setIdleConfig(idle, old)
	if again := r.serve(idle, MakeBoot()); again != nil {
		r.reportIdle(idle, again)
	}
	return err
}

// reconfigure gives a running driver another entry, which may list further hosts.
func (r *Roster) reconfigure(d *driver.Driver, p *config.Pair) error {
	for _, node := range p.Nodes {
		r.daemon.Know(node)
	}
	return driver.Reconfigure(r.ctx, d, p)
}

// checkUndisturbed refuses a new driver for a guest that it would resume, or whose backup or rollback it would end.
func (r *Roster) checkUndisturbed(name string) error {
	d := r.Driver(name)
	switch st, _ := r.daemon.PairStatus(name); {
	case d != nil && driver.ReadWish(d).RollsBack && findStartFailure(d) == "":
		return errors.New("the VM is being rolled back or restored, and gets the change after that")
	case st.Paused && st.VM != nil && st.Role == pair.Speaker.String():
		return fmt.Errorf("the VM is paused: run colod resume %s first", name)
	case st.Backup != nil && st.Backup.Phase != api.BackupComplete && st.Backup.Phase != api.BackupFailed:
		return errors.New("the VM is being backed up: wait until that has ended")
	}
	return nil
}

func (r *Roster) removePair(p *config.Pair) error {
	idle, err := r.closePair(p, refusePrimary("it runs here: end it with colod delete "+p.Name+", or move it to another host"))
	if err != nil {
		return err
	}
	r.unpark(idle)
	r.setApplied(p.Name, nil)
	if board := r.daemon.Registry(); board != nil {
		ctx, cancel := context.WithTimeout(r.ctx, r.cfg.Arbiter.Limit())
		defer cancel()
		if err := board.Forget(ctx, p.Name, r.cfg.Node); err != nil {
			r.log.Warn().Err(err).Str("pair", p.Name).Msg("colod status --all still shows the removed VM")
		}
	}
	return nil
}

// SettleWait is how long a reload waits for a pair that is changing its role. Tests have less.
var SettleWait = 10 * time.Second

// closePair ends a pair's driver as the end of colod does, and leaves the pair idle. A guest whose
// primary is here keeps running. allow gets this node's role, and may refuse.
func (r *Roster) closePair(p *config.Pair, allow func(pair.Role) error) (*idlePair, error) {
	d := r.Driver(p.Name)
	if d == nil {
		if _, alive := qmp.RegisteredTaps(platform.VMDir(r.cfg.RunDir, p.Name)); alive {
			if allow(pair.Speaker) != nil {
				return nil, errors.New("a QEMU of the VM runs here without a driver, so this needs systemctl restart colod")
			}
		}
		r.mu.RLock()
		defer r.mu.RUnlock()
		return r.findIdle(p.Name), nil
	}
	if err := r.restPair(d, allow); err != nil {
		return nil, err
	}
	r.mu.Lock()
	r.takeOut(p.Name) // only now: the pair needs the other node's messages to come to rest
	idle := r.park(p)
	r.mu.Unlock()
	if err := d.Close(false); err != nil {
		r.log.Warn().Err(err).Str("pair", p.Name).Msg("the VM was not closed in order")
	}
	return idle, nil
}

// restPair brings a pair to rest, unless that could cost its guest the service or its last copy.
func (r *Roster) restPair(d *driver.Driver, allow func(pair.Role) error) error {
	_, unread := r.readRecord(r.ctx, d.Name())
	for end := time.Now().Add(r.patience); !r.daemon.Departs(); time.Sleep(50 * time.Millisecond) {
		err := d.RestIf(r.ctx, func(role pair.Role) error {
			if role != pair.NoRole && unread != nil { // a new driver lets no guest speak without the record
				return fmt.Errorf("a running VM's entry changes only while the witness answers: %w", unread)
			}
			return allow(role)
		})
		if !errors.Is(err, driver.ErrUnsettled) || time.Now().After(end) {
			return err
		}
	}
	return errStopping
}

// checkFit refuses an entry that conflicts with what the daemon runs. The file itself was checked,
// but changes that were not applied are not in it.
func (r *Roster) checkFit(p *config.Pair) error {
	own, now := p.NodeOf(r.cfg.Node), r.Self()
	if own.Name != "" && (!slices.Equal(own.Paths, now.Paths) || own.Address != now.Address && len(r.applied.Load().Pairs) > 0) {
		return errors.New("the addresses of this host have changed, which needs systemctl restart colod")
	}
	for _, node := range p.Nodes {
		if known, ok := r.daemon.FindPeer(node.Name); ok && !slices.Equal(known.Addresses(), node.Addresses()) {
			return fmt.Errorf("the addresses of host %s have changed, which needs systemctl restart colod", node.Name)
		}
	}
	return r.checkOthers(p)
}

// checkOthers refuses an entry with a device that another pair has.
func (r *Roster) checkOthers(p *config.Pair) error {
	for _, other := range r.listServed() {
		if other.Name == p.Name {
			continue
		}
		for _, card := range p.Cards() {
			if slices.ContainsFunc(other.Cards(), func(c config.Network) bool { return c.Tap == card.Tap }) {
				return fmt.Errorf("VM %s still uses the tap %s", other.Name, card.Tap)
			}
			mac := hardware.ScopeMAC(card.Bridge, card.HardwareAddr())
			if slices.ContainsFunc(other.Cards(), func(c config.Network) bool { return hardware.ScopeMAC(c.Bridge, c.HardwareAddr()) == mac }) {
				return fmt.Errorf("VM %s has the MAC address %s", other.Name, card.MAC)
			}
		}
		for _, disk := range p.Disks {
			if slices.ContainsFunc(other.Disks, func(d config.Disk) bool { return d.Path == disk.Path && (d.Kind != "shared" || disk.Kind != "shared") }) {
				return fmt.Errorf("VM %s still uses %s", other.Name, disk.Path)
			}
		}
	}
	return nil
}

// hasSameDevices reports whether two entries have the same network cards and disks, apart from the disks' sizes.
func hasSameDevices(a, b *config.Pair) bool {
	return reflect.DeepEqual(a.Cards(), b.Cards()) && slices.EqualFunc(a.Disks, b.Disks, func(x, y config.Disk) bool {
		x.Size = y.Size
		return x == y
	})
}

// setApplied records the entry with which a pair runs, or nil for none.
func (r *Roster) setApplied(name string, p *config.Pair) {
	next := *r.applied.Load()
	next.Pairs = slices.Clone(next.Pairs)
	switch at := indexPair(next.Pairs, name); {
	case p == nil:
		next.Pairs = slices.Delete(next.Pairs, at, at+1)
	case at < 0:
		next.Pairs = append(next.Pairs, *p)
	default:
		next.Pairs[at] = *p
	}
	r.applied.Store(&next)
}

// sortPairs brings the drivers into the order of the file. Those that it does not list come last.
func (r *Roster) sortPairs(pairs []config.Pair) {
	r.mu.Lock()
	defer r.mu.Unlock()
	slices.SortStableFunc(r.order, func(a, b string) int { return cmp.Compare(uint(indexPair(pairs, a)), uint(indexPair(pairs, b))) })
}

func indexPair(pairs []config.Pair, name string) int {
	return slices.IndexFunc(pairs, func(p config.Pair) bool { return p.Name == name })
}

func findPair(pairs []config.Pair, name string) *config.Pair {
	if at := indexPair(pairs, name); at >= 0 {
		return &pairs[at]
	}
	return nil
}

// listChangedKeys returns the keys of the file in which two structs of the configuration differ.
func listChangedKeys[T any](a, b *T) (keys []string) {
	x, y := reflect.ValueOf(a).Elem(), reflect.ValueOf(b).Elem()
	for i := range x.NumField() {
		key := x.Type().Field(i).Tag.Get("yaml")
		if key != "" && key != "-" && !reflect.DeepEqual(x.Field(i).Interface(), y.Field(i).Interface()) {
			keys = append(keys, key)
		}
	}
	return keys
}
