package site

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"colod/coordinator/config"
	"colod/coordinator/config/policy"
)

// This file computes what a host is to run, from its file and the description: see Host.Resolve. It
// changes nothing. Package roster applies the result.
//
// The description is the data that all hosts of the site share. Its settings override the host's
// file (colod.yaml), and pending settings do so from the VM's next start on. The description also
// has each host's entry of each VM. A host "inherits" such an entry if its file lacks the VM.
//
// An entry is the configuration of one VM. The calls d.get and d.list read one kind of value
// (description.go): active for settings, pending for pending settings, filed for the hosts'
// entries, and removed for the VMs that a host is no longer to run. The VM name "" stands for the
// keys of the whole site. A spare is a host with the key spare.bridge, which may run secondaries of
// VMs that do not list it. given.go explains given entries, served entries and leftovers.

// View is what one host is to run. Its maps are by VM, except for Files.
type View struct {
	Config    *config.Config               // the host's file with the settings laid over it
	Next      map[string]*config.Pair      // the entry for the next start, if settings are pending
	Pending   map[string][]string          // the pending settings as KEY=VALUE
	Files     map[string]string            // by path, the content of files that Config names
	Listed    map[string][]config.PairNode // the hosts that the entry itself lists
	Inherited []string                     // VMs whose entry comes from the description
	Removed   map[string]*config.Pair      // VMs that are no longer served, with their last entry
	Leftovers []string                     // removed VMs in the file whose names new VMs have
	// Conflicts are the edits of the file that are not used, because they contradict a setting.
	Conflicts []Conflict
	Problems  map[string]error // settings that do not fit this host

	imagesDir string
}

// FilesDir is the directory of View.Files.
func FilesDir(c *config.Config) string { return filepath.Join(c.StateDir, "site-files") }

// imagesDir returns this host's directory for an added disk of a VM that has no image file yet.
func (h *Host) imagesDir() string {
	if h.File.StateDir != "/var/lib/colod" { // several hosts may share a machine
		return filepath.Join(h.File.StateDir, "images")
	}
	return defaultImages
}

func newView(h *Host) *View {
	return &View{
		Next: map[string]*config.Pair{}, Pending: map[string][]string{}, Files: map[string]string{}, Removed: map[string]*config.Pair{}, Problems: map[string]error{},
		Listed: map[string][]config.PairNode{}, imagesDir: h.imagesDir(),
	}
}

// Resolve lays the description over the host's file.
func (h *Host) Resolve(d Description) *View {
	v := newView(h)
	v.Config = h.resolveHost(d, v)
	v.Config.Pairs = nil
	var entries []*config.Pair
	for i := range h.File.Pairs {
		p := &h.File.Pairs[i]
		if h.findOwn(d, p.Name) == nil {
			v.Leftovers = append(v.Leftovers, p.Name)
			continue
		}
		if h.isRemoved(d, p) {
			v.Removed[p.Name] = p
			continue
		}
		conflicts := h.findEdits(d, p.Name, listShared(p)).conflicts
		v.Conflicts = append(v.Conflicts, conflicts...)
		entries = append(entries, h.undoConflicts(d, p, conflicts))
	}
	for _, name := range sortKeys(d.list(filed, h.File.Node)) {
		if p := h.inherit(d, name, entries, v); p != nil {
			entries, v.Inherited = append(entries, p), append(v.Inherited, name)
		}
	}
	if d.IsRemoved(h.File.Node) {
		entries, v.Inherited = nil, nil
	}
	for _, p := range entries {
		v.Listed[p.Name] = p.Nodes
		v.Config.Pairs = append(v.Config.Pairs, *h.ResolveVM(d, p, entries, v))
	}
	return v
}

// inherit returns the description's entry of a VM that this host's file lacks, or nil if this host
// is not to use it. A command has given that entry to this host, or a former host of this name had
// it. inherit notes a removed VM or a problem in v.
func (h *Host) inherit(d Description, name string, others []*config.Pair, v *View) *config.Pair {
	if name == "" || h.findOwn(d, name) != nil {
		return nil
	}
	p := d.readVM(h.File.Node, name)
	if p == nil {
		return nil
	}
	_, gone := d.get(removed, h.File.Node, name)
	// Only a spare inherits the VMs that a former host of its name had in its file. If its bridges
	// or addresses differ from the entry's, it remains a mere spare.
	isGivenOrServed := d.IsGiven(h.File.Node, name) || d.IsServed(h.File.Node, name)
	unwelcome := h.checkWelcome(p)
	fits := unwelcome == nil && (isGivenOrServed || h.File.Spare.Bridge != "" && len(d.ListHosts(name)) > 1)
	// source is where this host has had the entry from so far:
	//   - FromFile: somebody has taken the VM out of this host's file, so it is not inherited.
	//   - "": the VM is new to this host, and is inherited only if it fits.
	//   - FromSite: this host has inherited the VM before, and keeps it even if fits is false.
	//
	// A removed VM passes in each case, because v.Removed needs its last entry.
	if source := h.findSource(d, name); !gone && (source == FromFile || source == "" && !fits) {
		// This host has served the VM, but has lost its state_dir. The problem makes it try again.
		if source == "" && d.IsServed(h.File.Node, name) {
			v.Problems[name] = fmt.Errorf("this host cannot use its entry in the site's description: %w", unwelcome)
		}
		return nil
	}
	if err := h.makeOwn(p, others); err != nil {
		if !gone {
			v.Problems[name] = fmt.Errorf("this host cannot use its entry in the site's description: %w", err)
		}
		return nil
	}
	if gone {
		v.Removed[name] = p
		return nil
	}
	return p
}

// ResolveVM returns an entry with its present hosts and settings. It notes in v which settings
// are pending, and which do not fit. others are the entries of the host's VMs.
func (h *Host) ResolveVM(d Description, p *config.Pair, others []*config.Pair, v *View) *config.Pair {
	listed := *p
	listed.Nodes, p = d.ListHostsOf(p), &listed
	settings := d.list(active, p.Name)
	now, err := h.applyChecked(p, settings, others)
	if err != nil {
		// Keep the settings of the disks, whatever else is wrong, because the VM has these disks.
		maps.DeleteFunc(settings, func(key, _ string) bool { return !strings.HasPrefix(key, "disks[") })
		if now, _ = layOver(p, settings, h.imagesDir()); len(now.FindProblems()) > len(p.FindProblems()) {
			now = p
		}
		v.Problems[p.Name] = fmt.Errorf("the site's settings do not fit this host's file: %w", err)
	}
	waiting := d.list(pending, p.Name)
	for _, key := range sortKeys(waiting) {
		v.Pending[p.Name] = append(v.Pending[p.Name], key+"="+waiting[key])
	}
	if len(waiting) > 0 && err == nil {
		if v.Next[p.Name], err = h.applyChecked(p, d.listTargets(p.Name), others); err != nil {
			delete(v.Next, p.Name)
			v.Problems[p.Name] = fmt.Errorf("the pending settings do not fit this host's file: %w", err)
		}
	}
	return now
}

// applyChecked is layOver, and also fails if the settings make the entry invalid, or if package
// policy refuses them.
func (h *Host) applyChecked(p *config.Pair, settings values, others []*config.Pair) (*config.Pair, error) {
	out, err := layOver(p, settings, h.imagesDir())
	if err != nil || out == p {
		return out, err
	}
	if err := findNewProblems(p.FindProblems(), out.FindProblems()); err != nil {
		return out, err
	}
	return out, h.checkSettings(p, out, others)
}

// checkSettings has package policy check the values in which now, the entry with its settings,
// differs from own, the entry without them. Any host can write settings, so they are trusted less
// than this host's file. chosen has the values that this host has chosen itself.
func (h *Host) checkSettings(own, now *config.Pair, others []*config.Pair) error {
	chosen := policy.Values(own.ListValues())
	for key, value := range now.ListValues() {
		// layOver has chosen these values for an added device, so they count as the host's own.
		if indexed().MatchString(key) && ruleOf(now.Name, key)&local != 0 {
			chosen[key] = value
		}
	}
	for i := range h.File.Pairs {
		others = append(slices.Clip(others), &h.File.Pairs[i])
	}
	return policy.Check(h.addAccepted(), policy.Setting, now, chosen, others).Err()
}

// addAccepted returns a copy of the file that also accepts the values in h.Accepted.
func (h *Host) addAccepted() *config.Config {
	file := *h.File
	file.Accept.Values = slices.Concat(file.Accept.Values, h.Accepted)
	return &file
}

// listTakenBefore returns the values of an unguarded state's description that were in use, and
// that package policy would refuse. They stay accepted, because a VM must not lose its settings or
// its entry.
func listTakenBefore(file *config.Config, d Description) (taken []string) {
	var refused policy.Refusals
	for _, name := range d.ListVMs() {
		for _, kind := range []string{active, pending} {
			refused = append(refused, policy.Check[policy.Entry](file, policy.Setting, policy.Values(d.list(kind, name)), policy.Values{}, nil)...)
		}
		if findVM(file, name) != nil {
			continue
		}
		// This host has inherited one of these entries, or is a spare for the VM.
		for _, host := range d.ListHosts(name) {
			if p := d.readVM(host, name); p != nil {
				refused = append(refused, policy.Check[policy.Entry](file, policy.Description, p, policy.Values{}, nil)...)
			}
		}
	}
	for _, r := range refused {
		if r.WasTaken() {
			taken = append(taken, r.Value)
		}
	}
	slices.Sort(taken)
	return slices.Compact(taken)
}

// resolveHost returns the host's file with the settings of the site's keys. A file without the
// section notify or backup gets that section from another host's file, so that a new host sends
// notifications too.
func (h *Host) resolveHost(d Description, v *View) *config.Config {
	own := h.listHostValues(d.readFile(h.File.Node, ""))
	v.Conflicts = h.findEdits(d, "", own).conflicts
	settings := values{}
	for _, section := range []string{"notify", "backup"} {
		if hasSection(own, section) || section == "notify" && h.File.Notify.Used() {
			continue
		}
		for key, value := range d.findSection(h.File.Node, section) {
			// Take the section's keys, except those in which hosts may differ. The sender of mail
			// is taken all the same.
			if sectionOf(key) == section && ruleOf("", key)&perHost == 0 || key == "notify.mail.from" && section == "notify" {
				settings[key] = value
			}
		}
	}
	maps.DeleteFunc(settings, func(key, value string) bool { return own[key] == value })
	maps.Copy(settings, d.list(active, ""))
	var tokens strings.Builder
	for _, key := range sortKeys(settings) {
		if name, is := strings.CutPrefix(key, tokenPrefix); is && isTokenLine(name+" "+settings[key]) {
			fmt.Fprintln(&tokens, FormatTokenLine(name, settings[key]))
		}
	}
	if tokens.Len() > 0 {
		v.Files[filepath.Join(FilesDir(h.File), "api.tokens")] = tokens.String()
	}
	paths := h.File.ListValues()
	// Some keys name a file, and the description holds that file's content. Each host writes its
	// own copy into FilesDir. colod config save may have written the path of such a copy into
	// colod.yaml, so that copy must stay even without a setting.
	for key, path := range paths {
		if TakesContent(key) && filepath.Dir(path) == FilesDir(h.File) && own[key] != "" {
			v.Files[path] = own[key]
		}
	}
	out, err := layOverHost(h.File, settings, func(key, content string) string {
		if h.Contents[key] == content {
			return paths[key]
		}
		path := filepath.Join(FilesDir(h.File), key)
		v.Files[path] = content
		return path
	})
	if err != nil {
		v.Problems[""] = fmt.Errorf("the site's settings do not fit this host's file: %w", err)
		file := *h.File
		return &file
	}
	return out
}

// findSection returns the values of the other host's file that uses a section and was recorded
// last, or nil if there is none.
func (d Description) findSection(self, section string) (newest values) {
	var at Entry
	// A removed host counts too, or the notifications would end with its removal.
	for _, host := range d.listOwners(new(""), filed) {
		e, _ := d.get(filed, host, "")
		if file := d.readFile(host, ""); host != self && hasSection(file, section) && compareEntries(e, at) > 0 {
			newest, at = file, e
		}
	}
	return newest
}

// ResolveTaken returns the entry with which a spare is to run a VM that the host from has
// described. running is the spare's present entry, which stays if the other host's entry is missing
// or refused.
func (h *Host) ResolveTaken(d Description, from string, running *config.Pair, cards SpareCards, v *View) *config.Pair {
	p := d.readVM(from, running.Name)
	if p == nil || h.addAccepted().MakeOwn(p) != nil {
		return running
	}
	p.VM.QEMU, p.VM.Env, p.Fencing = running.VM.QEMU, running.VM.Env, running.Fencing
	now := h.ResolveVM(d, p, nil, v)
	if err := cards.checkCards(slices.Concat(now.Cards(), cmp.Or(v.Next[p.Name], now).Cards())); err != nil {
		v.Problems[p.Name] = err
		delete(v.Next, p.Name)
		return running
	}
	if next := v.Next[p.Name]; next != nil {
		v.Next[p.Name] = cards.Place(next)
	}
	return cards.Place(now)
}
