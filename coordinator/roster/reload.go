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
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/coordinator/site"
	"colod/internal/hardware"
	"colod/qmp"
)

// This file makes the drivers follow the configuration, which is the host's file with the site's
// settings laid over it. Reload reads the file again. Apply adds, changes and removes drivers.
//
// A running driver takes most changes of its entry. For the other changes (see
// site.ExplainNewSecondary), the VM gets a new driver, which adopts the running QEMU as after a
// restart of colod. The new driver has a boot number of its own, from which the other hosts learn
// that the old driver's session has ended. No other VM is affected.
//
// An entry is the configuration of one VM, and a driver runs one VM on this host. Settings are
// values in the description, the data that all hosts of the site share. A VM is "taken" if this
// host serves it as a spare (spare.go), and "idle" if it has no driver (idle.go). A change is
// "open" while it is not applied.

// errStopping refuses a change while colod or its host is stopping.
var errStopping = errors.New("colod or its host is stopping; colod reads the file at its next start")

// needsRestart is the reason given for changed keys that colod reads only at its start.
const needsRestart = "this needs systemctl " + api.RestartAdvice

// Reload reads the configuration file and applies what has changed. Edits of keys that the hosts
// have in common reach the other hosts too. After an error nothing has changed.
func (r *Roster) Reload(by string) (api.ReloadAnswer, error) {
	answer := api.ReloadAnswer{File: r.cfg.File, Changes: []api.ConfigChange{}}
	file, err := r.loadFile()
	if err != nil {
		return answer, err
	}
	// An empty exchange only merges the hosts' descriptions.
	r.askHosts(r.ctx, r.peers.Names(), site.Exchange{})
	edit := site.Edit{By: by, File: file, Share: true}
	touched, warnings, err := r.tryReload(edit)
	shared := len(touched) > 0
	if answer.Warnings = warnings; err != nil {
		return answer, err
	}
	var others sync.WaitGroup
	// Wait only after r.changing is released. The other hosts may send this host a request
	// meanwhile, and its answer needs that lock.
	defer others.Wait()
	r.changing.Lock()
	defer r.changing.Unlock()
	if r.resting || r.daemon.Departs() { // a new driver would accept copies of VMs again
		return answer, errStopping
	}
	h, own := r.site.Look()
	before := h.Resolve(own.Description)
	// A change for other hosts needs the witness. A change for this host alone is applied without
	// it.
	if err := r.commitSite(r.ctx, edit); err != nil && shared {
		return answer, fmt.Errorf("%w; systemctl restart colod applies the file to this host alone", err)
	}
	r.site.UseFile(file)
	losses := map[string]string{}
	h, own = r.site.Look()
	after, _ := r.resolve(h, own.Description)
	for i, p := range after.Config.Pairs {
		losses[p.Name] = r.explainLoss(findVM(r.applied.Load().Pairs, p.Name), &after.Config.Pairs[i], slices.Contains(touched, p.Name))
	}
	others.Go(func() { r.askHosts(r.ctx, r.peers.Names(), site.Exchange{Apply: shared}) })
	r.forgetFailures(file)
	answer.Changes = append(answer.Changes, r.applyLocked(SettleWait)...)
	for i, c := range answer.Changes {
		if c.Kind == api.ConfigChanged && c.Applied {
			answer.Changes[i].NewSecondary = losses[c.Pair]
		}
	}
	// Report the settings that this reload has made pending.
	pending := r.site.outcome.Load().pending
	for _, name := range slices.Sorted(maps.Keys(pending)) {
		if keys := slices.DeleteFunc(slices.Clone(pending[name]), func(s string) bool { return slices.Contains(before.Pending[name], s) }); len(keys) > 0 {
			answer.Changes = append(answer.Changes, api.ConfigChange{Pair: name, Kind: api.ConfigPending, Keys: keys, Applied: true})
		}
	}
	return answer, nil
}

// tryReload refuses a file that does not fit the site's settings, or that has an edit which colod
// set would refuse. It returns the VMs that the file changes on other hosts too.
func (r *Roster) tryReload(edit site.Edit) (touched []string, warnings []string, err error) {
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
			hosts = r.askHosts(r.ctx, r.peers.Names(), site.Exchange{VM: name, Try: draft.Description})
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
	ownWarnings, err := r.tryFile(r.ctx, before, after)
	return touched, append(ownWarnings, warnings...), err
}

func (r *Roster) loadFile() (*config.Config, error) {
	file, err := config.Load(r.cfg.File)
	if err == nil && file.Node != r.cfg.Node {
		err = fmt.Errorf("%s is for host %s, and this colod runs as host %s", file.File, file.Node, r.cfg.Node)
	}
	return file, err
}

// Apply makes this host run what its file and the description say. It waits up to patience for each
// VM whose role on this host is changing.
func (r *Roster) Apply(patience time.Duration) {
	r.changing.Lock()
	defer r.changing.Unlock()
	if !r.resting && !r.daemon.Departs() {
		r.applyLocked(patience)
	}
}

// applyLocked is Apply for a caller that holds r.changing. It returns all changes, applied or not,
// and stores the outcome for the status.
func (r *Roster) applyLocked(patience time.Duration) (changes []api.ConfigChange) {
	digest := r.site.Digest()
	h, own := r.site.Look()
	// heldBack reports the values that this host does not use: those with which a VM did not start,
	// and sizes that its images cannot have.
	v, heldBack := r.resolve(h, own.Description)
	for i := range v.Config.Pairs {
		heldBack = append(heldBack, keepSizes(&v.Config.Pairs[i], r.cfg.StateDir)...)
	}
	r.platform.AddPrivateFiles(v.Config)
	r.patience = patience
	changes = slices.Concat(r.reloadVMs(v.Config), r.reloadTaken(h, own.Description, v), r.cleanRemoved(h, own.Description, v), r.reloadHost(v), heldBack)
	r.deleteReports(own.Description)
	r.forgetRemoved()
	served := r.applied.Load().Pairs
	v.Inherited = slices.DeleteFunc(v.Inherited, func(name string) bool { return findVM(served, name) == nil })
	if err := r.site.NoteInherited(v.Inherited); err != nil {
		v.Problems[""], v.Inherited = err, nil
	}
	for _, c := range v.Conflicts {
		changes = append(changes, api.ConfigChange{Pair: c.VM, Kind: api.ConfigConflict, Keys: []string{c.Key}, Reason: c.Text})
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
	if len(changes) > len(now.open) { // something was applied
		r.daemon.WakeRegistry()
	}
	if slices.ContainsFunc(v.Inherited, func(name string) bool { return h.Sources[name] == "" }) {
		r.Wake() // so that keepSite records in the description that this host serves the VM
	}
	return changes
}

// reloadHost applies the host's own keys, those outside the section "pairs", as far as a running
// daemon can.
func (r *Roster) reloadHost(v *site.View) (changes []api.ConfigChange) {
	file, next := v.Config, *r.applied.Load()
	appliedKeys := slices.DeleteFunc(listChangedKeys(&next, file), func(key string) bool {
		return key != "notify" && key != "backup" && key != "accept" && key != "copy_rate"
	})
	if next.API.Listen != file.API.Listen {
		appliedKeys = append(appliedKeys, "api.listen")
	}
	next.Notify, next.Backup, next.API.Listen, next.Warnings = file.Notify, file.Backup, file.API.Listen, file.Warnings
	next.Accept, next.CopyRate = file.Accept, file.CopyRate
	// FollowWitness gives the witness's address that the host really uses. An edit that leads to
	// the same address needs no restart.
	if !reflect.DeepEqual(next.Arbiter, file.Arbiter) && reflect.DeepEqual(site.FollowWitness(&next).Arbiter, site.FollowWitness(file).Arbiter) {
		next.Arbiter = file.Arbiter // the file has caught up with the witness's address
	}
	r.applied.Store(&next)
	written, err := v.WriteFiles()
	if err != nil {
		v.Problems[""] = err
	}
	if slices.Contains(appliedKeys, "notify") || slices.ContainsFunc(written, site.TakesContent) {
		r.daemon.RestartNotify()
	}
	r.onListen(next.API.Listen)
	if len(appliedKeys) > 0 {
		changes = append(changes, api.ConfigChange{Kind: api.ConfigChanged, Keys: appliedKeys, Applied: true})
	}
	if keys := slices.DeleteFunc(listChangedKeys(&next, file), func(key string) bool { return key == "pairs" }); len(keys) > 0 {
		changes = append(changes, api.ConfigChange{Kind: api.ConfigChanged, Keys: keys, Reason: needsRestart})
	}
	return changes
}

// noteOutcome marks a change as applied, or gives it err as the reason why it is not.
func noteOutcome(c api.ConfigChange, err error) api.ConfigChange {
	if c.Applied = err == nil; err != nil {
		c.Reason = err.Error()
	}
	return c
}

// reloadVMs removes, adds and changes drivers until they match the entries of file. It removes
// VMs first, because a new VM may use their taps.
func (r *Roster) reloadVMs(file *config.Config) (changes []api.ConfigChange) {
	running := r.applied.Load().Pairs
	for i := range running {
		if p := &running[i]; findVM(file.Pairs, p.Name) == nil {
			changes = append(changes, noteOutcome(api.ConfigChange{Pair: p.Name, Kind: api.ConfigRemoved}, r.removeVM(p)))
		}
	}
	for i := range file.Pairs {
		p := &file.Pairs[i]
		if reflect.DeepEqual(p.Fencing, file.Fencing) {
			p.Fencing = r.cfg.Fencing // the host's own fencing changes only with a restart
		}
		if old := findVM(running, p.Name); old == nil {
			changes = append(changes, noteOutcome(api.ConfigChange{Pair: p.Name, Kind: api.ConfigAdded}, r.addVM(p)))
		} else if keys := listChangedKeys(old, p); len(keys) > 0 {
			err := r.changeVM(old, p)
			if err == nil {
				r.setApplied(p.Name, p)
			}
			changes = append(changes, noteOutcome(api.ConfigChange{Pair: p.Name, Kind: api.ConfigChanged, Keys: keys}, err))
		}
	}
	r.sortVMs(file.Pairs)
	return changes
}

// reloadTaken applies the site's settings to the VMs that this host serves as a spare.
func (r *Roster) reloadTaken(h *site.Host, d site.Description, v *site.View) (changes []api.ConfigChange) {
	for _, name := range r.VMNames() {
		old, g := r.findTaken(name)
		// A removed VM has lost its settings, but needs no new driver for that.
		if old == nil || len(d.ListHosts(name)) == 0 {
			continue
		}
		entry := *h.ResolveTaken(d, g.Spec.Host, old, r.describeCards(g), v)
		p := &entry
		changes = append(changes, keepSizes(p, r.cfg.StateDir)...)
		if keys := listChangedKeys(old, p); len(keys) > 0 {
			err := r.changeVM(old, p)
			if err == nil {
				err = r.keepTaken(p, g)
			}
			changes = append(changes, noteOutcome(api.ConfigChange{Pair: name, Kind: api.ConfigChanged, Keys: keys}, err))
		}
	}
	return changes
}

// failedEntry is an entry for which no driver could be made. Each attempt leaves the VM
// unprotected, so colod tries again only after a reload, or with a different entry.
type failedEntry struct {
	entry *config.Pair
	err   error
}

// findFailure returns the error of an earlier attempt with the same entry. It forgets the failure
// of a different entry. The caller holds r.changing.
func (r *Roster) findFailure(p *config.Pair) error {
	if f, ok := r.site.failed[p.Name]; ok && reflect.DeepEqual(f.entry, p) {
		return f.err
	}
	delete(r.site.failed, p.Name)
	return nil
}

// addVM serves a VM that is new in the configuration. If this host already serves the VM as a
// spare, the driver is replaced only if a running driver cannot follow the differences between the
// entries.
func (r *Roster) addVM(p *config.Pair) error {
	if err := cmp.Or(r.findFailure(p), r.checkFit(p)); err != nil {
		return err
	}
	// Another host has chosen the paths of this entry, and this host has never run the VM. So files
	// at these paths are not the VM's, and must not be overwritten.
	if h, own := r.site.Look(); h.Sources[p.Name] == "" && own.Description.IsGiven(r.cfg.Node, p.Name) && !own.Description.IsServed(r.cfg.Node, p.Name) {
		if err := checkVacant(p, r.cfg.StateDir); err != nil {
			return err
		}
	}
	var idle *idleVM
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
		keepsCopy := site.ExplainNewSecondary(d.Config(), p) == ""
		if keepsCopy {
			err = r.reconfigure(d, p)
		} else {
			idle, err = r.closeVM(p, refusePrimary("it runs here by another host's description: run colod migrate "+p.Name))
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

// refusePrimary returns an allow function for closeVM that refuses to close the driver of a
// primary.
func refusePrimary(why string) func(pair.Role) error {
	return func(role pair.Role) error {
		if role == pair.Primary {
			return errors.New(why)
		}
		return nil
	}
}

// changeVM gives a VM the entry p, with a new driver if necessary. It goes back to the entry old
// if no driver can be made with p.
func (r *Roster) changeVM(old, p *config.Pair) error {
	if err := cmp.Or(r.findFailure(p), r.checkFit(p)); err != nil {
		return err
	}
	if d := r.Driver(p.Name); d != nil && site.ExplainNewSecondary(old, p) == "" {
		return r.reconfigure(d, p)
	}
	if err := r.checkUndisturbed(p.Name); err != nil {
		return err
	}
	present := *old
	// If QEMU was started with the network cards of p, the VM has never had the cards of old.
	if r.Driver(p.Name) == nil && len(old.Cards()) == len(p.Cards()) && r.hasWorkingCards(p) {
		present.Network, present.Networks = p.Network, p.Networks
	}
	idle, err := r.closeVM(old, func(role pair.Role) error {
		if role != pair.NoRole && !hasSameDevices(&present, p) {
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
	for _, host := range p.Nodes {
		r.peers.Add(host)
	}
	return d.Reconfigure(r.ctx, p)
}

// checkUndisturbed returns an error if a VM's driver must not be replaced now. A new driver would
// resume a paused VM, and would end a backup or a rollback.
func (r *Roster) checkUndisturbed(name string) error {
	d := r.Driver(name)
	switch st, _ := r.daemon.VMStatus(name); {
	case d != nil && d.ReadWish().RollsBack && findStartFailure(d) == "":
		return errors.New("the VM is being rolled back or restored, and gets the change after that")
	case st.Paused && st.VM != nil && st.Role == pair.Primary.String():
		return fmt.Errorf("the VM is paused: run colod resume %s first", name)
	case st.Backup != nil && st.Backup.Phase != api.BackupComplete && st.Backup.Phase != api.BackupFailed:
		return errors.New("the VM is being backed up: wait until that has ended")
	}
	return nil
}

// removeVM stops serving a VM that has left the configuration. It refuses if the primary runs
// here.
func (r *Roster) removeVM(p *config.Pair) error {
	idle, err := r.closeVM(p, refusePrimary("it runs here: end it with colod delete "+p.Name+", or move it to another host"))
	if err != nil {
		return err
	}
	r.unpark(idle)
	r.setApplied(p.Name, nil)
	if board := r.registry; board != nil {
		ctx, cancel := context.WithTimeout(r.ctx, r.cfg.Arbiter.Limit())
		defer cancel()
		if err := board.Forget(ctx, p.Name, r.cfg.Node); err != nil {
			r.log.Warn().Err(err).Str("pair", p.Name).Msg("colod status --all still shows the removed VM")
		}
	}
	return nil
}

// SettleWait is how long a reload waits for a VM whose role on this host is changing. Tests shorten
// it.
var SettleWait = 10 * time.Second

// closeVM ends a VM's driver as the end of colod does, and makes the VM idle. The QEMU of a
// primary keeps running. allow gets this host's role, and may refuse.
func (r *Roster) closeVM(p *config.Pair, allow func(pair.Role) error) (*idleVM, error) {
	d := r.Driver(p.Name)
	if d == nil {
		if _, alive := qmp.RegisteredTaps(platform.VMDir(r.cfg.RunDir, p.Name)); alive {
			if allow(pair.Primary) != nil {
				return nil, errors.New("a QEMU of the VM runs here without a driver, so this needs systemctl restart colod")
			}
		}
		r.mu.RLock()
		defer r.mu.RUnlock()
		return r.findIdle(p.Name), nil
	}
	if err := r.restVM(d, allow); err != nil {
		return nil, err
	}
	r.mu.Lock()
	// Take the driver out only now, because it needs the other host's messages to come to rest.
	r.takeOut(p.Name)
	idle := r.park(p)
	r.mu.Unlock()
	if err := d.Close(false); err != nil {
		r.log.Warn().Err(err).Str("pair", p.Name).Msg("the VM was not closed in order")
	}
	return idle, nil
}

// restVM brings a VM's driver to rest (see driver.Driver.RestIf), unless that could interrupt the
// VM's service or end its last copy. It retries for r.patience while the VM is busy.
func (r *Roster) restVM(d *driver.Driver, allow func(pair.Role) error) error {
	_, witnessErr := r.readRecord(r.ctx, d.Name())
	for end := time.Now().Add(r.patience); !r.daemon.Departs(); time.Sleep(50 * time.Millisecond) {
		err := d.RestIf(r.ctx, func(role pair.Role) error {
			// A new driver blocks the VM's output until it has read the ownership record.
			if role != pair.NoRole && witnessErr != nil {
				return fmt.Errorf("a running VM's entry changes only while the witness answers: %w", witnessErr)
			}
			return allow(role)
		})
		if !errors.Is(err, driver.ErrUnsettled) || time.Now().After(end) {
			return err
		}
	}
	return errStopping
}

// checkFit refuses an entry that conflicts with what the daemon runs. The file was checked when it
// was loaded, but the daemon may run something else, because some changes may not have been
// applied.
func (r *Roster) checkFit(p *config.Pair) error {
	own, now := p.NodeOf(r.cfg.Node), r.Self()
	// The host's network paths never change while colod runs. Its address is compared only if it
	// has a VM, because Self otherwise may know nothing but the address on which colod listens.
	if own.Name != "" && (!slices.Equal(own.Paths, now.Paths) || own.Address != now.Address && len(r.applied.Load().Pairs) > 0) {
		return errors.New("the addresses of this host have changed, which needs systemctl restart colod")
	}
	for _, host := range p.Nodes {
		if known, ok := r.peers.Lookup(host.Name); ok && !slices.Equal(known.Addresses(), host.Addresses()) {
			return fmt.Errorf("the addresses of host %s have changed, which needs systemctl restart colod", host.Name)
		}
	}
	return r.checkOthers(p)
}

// checkOthers refuses an entry with a tap, a MAC address or an image that another VM of this host
// uses.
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

// hasSameDevices reports whether two entries have the same network cards and disks, apart from the
// disks' sizes.
func hasSameDevices(a, b *config.Pair) bool {
	return reflect.DeepEqual(a.Cards(), b.Cards()) && slices.EqualFunc(a.Disks, b.Disks, func(x, y config.Disk) bool {
		x.Size = y.Size
		return x == y
	})
}

// setApplied records the entry with which a VM runs. With nil, it removes the VM's entry.
func (r *Roster) setApplied(name string, p *config.Pair) {
	next := *r.applied.Load()
	next.Pairs = slices.Clone(next.Pairs)
	switch at := indexVM(next.Pairs, name); {
	case p == nil:
		next.Pairs = slices.Delete(next.Pairs, at, at+1)
	case at < 0:
		next.Pairs = append(next.Pairs, *p)
	default:
		next.Pairs[at] = *p
	}
	r.applied.Store(&next)
}

// sortVMs brings the drivers into the order of the given entries. The drivers of other VMs come
// last, because their index -1 is the largest uint.
func (r *Roster) sortVMs(vms []config.Pair) {
	r.mu.Lock()
	defer r.mu.Unlock()
	slices.SortStableFunc(r.order, func(a, b string) int { return cmp.Compare(uint(indexVM(vms, a)), uint(indexVM(vms, b))) })
}

func indexVM(vms []config.Pair, name string) int {
	return slices.IndexFunc(vms, func(p config.Pair) bool { return p.Name == name })
}

func findVM(vms []config.Pair, name string) *config.Pair {
	if at := indexVM(vms, name); at >= 0 {
		return &vms[at]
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
