package site

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"colod/coordinator/config"
)

// This file records a host's colod.yaml in the description, and finds out what was edited since the
// last time. It compares three values of each key: what the file said last, what the file says now,
// and the site's setting.
//
// An edit counts if the key has no setting, or if the setting has the file's old or new value. If
// the setting has another value, the edit is a conflict, and the host keeps the setting.
//
// The description is the data that all hosts of the site share. A setting is a value in it that
// overrides the files of all hosts. A setting is "active" if it applies now, and "pending" if it
// waits for the VM's next start. A key's "target" is its pending setting, or else its active one.
// The description also has each host's last recorded file (the kind filed), and a mark for each VM
// that a host is no longer to serve (the kind removed).
//
// ruleOf returns the flags of a key (rules.go):
//   - local: only the host's own file can give the key a value.
//   - perHost: the files may differ in the key, so an edit of one file is not shared.
//   - atStart: the key changes the VM's machine, and waits for the VM's next start.
//
// For example, both hosts' files say vm.memory: 2G. An operator writes 4G into one file, and
// reloads. The description gets the active setting 2G, which the running VM keeps, and the pending
// setting 4G. Tidy drops a setting once all files have its value.
//
// The VM name "" stands for the keys of the whole site.

// Source says from where a host has a VM's entry.
type Source string

// The sources.
const (
	// FromFile: the entry is in this host's file, and the description has what the file said last.
	FromFile Source = "file"
	// FromSite: a command has written the entry, or this host has replaced the host that had it.
	FromSite Source = "site"
)

// Host is what this package needs to know of one host besides the description: its file, and the
// facts that Keeper.Look has gathered.
type Host struct {
	File     *config.Config
	Contents map[string]string // of the files that File names, by key; absent if unreadable
	Sources  map[string]Source // by VM
	Accepted []string          // values that stay allowed: see listTakenBefore
	// HasBridge reports whether this host has a bridge.
	HasBridge func(name string) bool
	// ListsOnDisk reports whether the file on the disk may have a VM's entry. It may have been
	// edited since File was read, as by colod config save.
	ListsOnDisk func(vm string) bool
}

// Conflict is a key that was edited in a host's file although the site has a setting for it. The
// edit is not used.
type Conflict struct {
	VM, Key string
	Text    string // both values, and how to decide
}

// listHostValues returns what the file says of the site's keys. For a key that names a file, the
// value is that file's content. last supplies the contents that cannot be read now.
func (h *Host) listHostValues(last values) values {
	v := h.File.ListValues()
	maps.DeleteFunc(v, func(key, _ string) bool { return ruleOf("", key)&local != 0 })
	for key, path := range v {
		if TakesContent(key) && path != "" {
			v[key] = cmp.Or(h.Contents[key], last[key])
		}
	}
	return v
}

// edits are the differences between what a host's file said last and what it says now.
type edits struct {
	was, now  values   // by key; was is nil if there is no recorded file to compare with
	plain     []string // edited keys that have no setting
	followers []string // edited keys whose setting follows the edit
	conflicts []Conflict
}

// findEdits compares now, the file's present values of a VM, with what the file said last. It sorts
// the edited keys by what the edit means for the site's settings.
func (h *Host) findEdits(d Description, vm string, now values) edits {
	e := edits{now: now}
	// If the recorded entry did not come from this host's file, a difference is no edit.
	if h.Sources[vm] != FromFile {
		return e
	}
	e.was = d.readFile(h.File.Node, vm)
	targets, actives := d.listTargets(vm), d.list(active, vm)
	for _, key := range sortKeys(now) {
		was, wasInFile := e.was[key]
		target, hasTarget := targets[key]
		current, hasActive := actives[key]
		identity, _ := findIdentity(key)
		// identity is the key that tells a disk or card from the others: its path or its tap. If
		// its value is unchanged, key still belongs to the same device. For a key of no device,
		// identity is "", and the two values are always equal.
		switch r := ruleOf(vm, key); {
		case e.was == nil || wasInFile && was == now[key]: // not edited
		case hasTarget && agrees(key, now[key], target): // the file now has the setting's value
			// The key changes the VM's machine, and its setting is only pending. So the running VM
			// has had its value from the file, which no longer says it. As a follower, the key gets
			// the old value as its active setting (see shareEdits), and the running VM keeps it.
			if wasInFile && r&atStart != 0 && !hasActive && e.was[identity] == now[identity] {
				e.followers = append(e.followers, key)
			}
		case hasActive && agrees(key, now[key], current):
			// colod config save has written the present setting, while another value is pending.
		case hasTarget && wasInFile && (was == target || d.isUndo(vm, key)) && r&(local|perHost) == 0 && e.was[identity] == now[identity]:
			// The file had the setting's value, or an undo has made the setting. The key is common
			// to all hosts, and still belongs to the same device.
			e.followers = append(e.followers, key)
		case hasTarget:
			// The edit and the setting disagree, and colod cannot know which of them is wanted.
			e.conflicts = append(e.conflicts, h.explainConflict(d, vm, key, now[key]))
		case wasInFile && e.was[identity] == now[identity]:
			// The key has no setting. The keys of a new or replaced device match no case, so such
			// an edit stays in this host's file.
			e.plain = append(e.plain, key)
		}
	}
	diskPathsChanged := slices.ContainsFunc(sortKeys(e.was), func(key string) bool { return isDiskPath(key) && e.was[key] != now[key] })
	for _, key := range sortKeys(targets) {
		// Settings know a device by its place in the list. So it is a conflict if the edit gives a
		// setting to another device, or if an added disk would lose its place or its directory.
		identity, _ := findIdentity(key)
		name, added := targets[identity]
		if name == removedItem {
			// A file may drop a removed disk. The loop above reports another disk at its place.
			continue
		}
		// added says that colod disk add or colod network add has made the device. If the file does
		// not list an added disk, the disk's place and directory follow from the file's disks.
		movesAddedDisk := added && now[identity] == "" && diskPathsChanged && isDiskPath(identity)
		// The setting is for a device of the file, and the file now has another device there.
		replacesDevice := !added && e.was != nil && e.was[identity] != now[identity]
		if (movesAddedDisk || replacesDevice) &&
			!slices.ContainsFunc(e.conflicts, func(c Conflict) bool { return c.Key == identity }) {
			e.conflicts = append(e.conflicts, Conflict{vm, identity, fmt.Sprintf(
				"the file has other disks or network cards than before, and the site has the setting %s: undo the edit, run colod config save on all hosts, and edit again", key)})
		}
	}
	return e
}

// explainConflict describes the conflict between a key's value in the file and its setting.
func (h *Host) explainConflict(d Description, vm, key, file string) Conflict {
	e, ok := d.get(pending, vm, key)
	if !ok {
		e, _ = d.get(active, vm, key)
	}
	cure := fmt.Sprintf("undo the edit, or use the file's value: colod set %s --unset %s", vm, key)
	if isDiskPath(key) {
		cure = "undo the edit, run colod config save on all hosts, and edit again"
	}
	// ReplaceAll removes the second space that an empty VM name leaves in the command.
	return Conflict{vm, key, fmt.Sprintf("the file says %s=%s, but %s set it to %s on host %s at %s: %s", key, FormatValue(vm, key, file), cmp.Or(e.By, "colod"),
		FormatValue(vm, key, e.Value), e.Host, e.Time.UTC().Format(time.DateTime+" UTC"), strings.ReplaceAll(cure, "  ", " "))}
}

// undoConflicts returns the file's entry of a VM without the edits that are in conflict.
func (h *Host) undoConflicts(d Description, p *config.Pair, conflicts []Conflict) *config.Pair {
	if len(conflicts) == 0 {
		return p
	}
	out, last := *p, d.readVM(h.File.Node, p.Name)
	was := last.ListValues()
	for _, c := range conflicts {
		switch identity, _ := findIdentity(c.Key); {
		case strings.HasPrefix(identity, "disks"):
			out.Disks = last.Disks
		case identity != "":
			out.Network, out.Networks = last.Network, last.Networks
		default:
			_ = out.SetValue(c.Key, was[c.Key]) // cannot fail: the value comes from a valid entry
		}
	}
	return &out
}

// Record writes what the host's file says into the description. If the file agreed with a key's
// setting, an edit of that key changes the setting. With share, other edits of keys that all hosts
// have in common become settings too. A reload passes share.
func (h *Host) Record(c *Change, share bool) error {
	host := h.File.Node
	if c.IsRemoved(host) {
		return nil
	}
	for i := range h.File.Pairs {
		p := &h.File.Pairs[i]
		// Skip a leftover. That is the entry of a removed VM which is still in this host's file,
		// while a new VM has its name. The description marks it with the kind leftover.
		if h.findOwn(c.Description, p.Name) == nil {
			continue
		}
		// If the file has a new VM under a removed VM's name, the host serves that name again.
		if _, is := c.get(removed, host, p.Name); is && !h.isRemoved(c.Description, p) {
			c.drop(removed, host, p.Name)
		}
		e := h.findEdits(c.Description, p.Name, listShared(p))
		used := h.undoConflicts(c.Description, p, e.conflicts)
		text, err := config.EncodePair(used)
		if err != nil {
			return err
		}
		c.shareEdits(host, p.Name, e, share)
		if last, _ := c.get(filed, host, p.Name); share && last.Value != string(text) {
			// The status may say that settings were taken back after a failed start. Drop that
			// note, because this edit may correct the value that failed.
			c.NoteUndone(p.Name, "")
		}
		c.put(filed, host, p.Name, string(text))
		// Some keys are recorded apart from the entry (newer.go).
		c.fileNewerKeys(host, used)
	}
	// Drop what the description has of VMs that have left the file, unless this host still has to
	// delete their images. A removal also stays while the next reload would bring the entry back.
	for _, vm := range append(sortKeys(c.list(filed, host)), sortKeys(c.list(removed, host))...) {
		if _, gone := c.get(removed, host, vm); vm != "" && h.findOwn(c.Description, vm) == nil &&
			(h.findSource(c.Description, vm) == FromFile || gone) && !c.awaitsCleaning(host, vm) && !(gone && h.ListsOnDisk(vm)) {
			c.drop(filed, host, vm)
			c.drop(filedNewer, host, vm)
			c.drop(removed, host, vm)
		}
	}
	// A leftover's mark ends when the file's entry has become that of the new VM. It also ends when
	// the file has lost the entry, on the disk too, and h.Sources no longer names it as the source.
	for vm := range c.list(leftover, host) {
		if h.findOwn(c.Description, vm) != nil || findVM(h.File, vm) == nil && h.Sources[vm] != FromFile && !h.ListsOnDisk(vm) {
			c.drop(leftover, host, vm)
		}
	}
	// Record the VMs that this host runs without an entry in its file.
	if err := h.recordServed(c); err != nil {
		return err
	}
	// Record this host's spare.bridge and its directory of images.
	h.recordPlaces(c)
	// The keys of the whole site take the same steps as those of a VM.
	now := h.listHostValues(c.readFile(host, ""))
	e := h.findEdits(c.Description, "", now)
	c.shareEdits(host, "", e, share)
	for _, conflict := range e.conflicts {
		now[conflict.Key] = e.was[conflict.Key]
	}
	text, err := json.Marshal(now)
	c.put(filed, host, "", string(text))
	return err
}

// shareEdits turns the edits of a host's file into settings, so that they reach the other hosts. An
// edit that changes the VM's machine becomes a pending setting.
func (c *Change) shareEdits(host, vm string, e edits, share bool) {
	keys := e.followers
	for _, key := range e.plain {
		// colod does not enlarge a shared disk, so its size never becomes a setting: see
		// CheckResult.
		sharedDisk := e.now[strings.TrimSuffix(key, "size")+"kind"] == "shared"
		if share && !sharedDisk && ruleOf(vm, key)&(local|perHost) == 0 && c.isCommon(host, vm, key, e) {
			keys = append(keys, key)
		}
	}
	for _, key := range keys {
		if ruleOf(vm, key)&atStart != 0 && e.now["vm.adopt"] == "true" {
			continue // another program starts this VM
		}
		if ruleOf(vm, key)&atStart == 0 {
			c.put(active, vm, key, e.now[key])
			continue
		}
		if _, is := c.get(active, vm, key); !is {
			// The running VM keeps the old value, which no file may have any more.
			c.put(active, vm, key, e.was[key])
		}
		c.put(pending, vm, key, e.now[key])
	}
}

// isCommon reports whether another host's file has the key's old value, and no file has a third
// value besides the old and the new one.
func (c *Change) isCommon(host, vm, key string, e edits) (common bool) {
	for _, other := range c.ListHosts(vm) {
		if other == host {
			continue
		}
		file := c.readFile(other, vm)
		if vm == "" && !hasSection(file, sectionOf(key)) {
			continue // that host takes the section from another host's file: see resolveHost
		}
		if file[key] != e.was[key] && file[key] != e.now[key] {
			return false
		}
		common = common || file[key] == e.was[key]
	}
	return common
}

// isRemoved reports whether p, an entry of the file, belongs to a VM that was removed. An entry
// with another MAC address is a new VM with the same name.
func (h *Host) isRemoved(d Description, p *config.Pair) bool {
	if _, is := d.get(removed, h.File.Node, p.Name); !is {
		return false
	}
	last := d.readVM(h.File.Node, p.Name)
	return last == nil || last.Network.MAC == p.Network.MAC
}

// Tidy drops the needless settings: those whose value all hosts' files have, and those of a VM that
// no host describes. Such a VM also loses its note of settings that were undone after a failed
// start, and its values of the kind once, which become pending again after a setting for one start.
func (c *Change) Tidy() {
	for vm := range c.ListUndone() {
		if len(c.ListHosts(vm)) == 0 {
			c.NoteUndone(vm, "")
		}
	}
	for _, vm := range c.listOwners(nil, active, pending, once) {
		hosts := c.ListHosts(vm)
		for key := range c.list(once, vm) {
			if len(hosts) == 0 {
				c.drop(once, vm, key)
			}
		}
		files := make([]values, len(hosts))
		for i, host := range hosts {
			files[i] = c.readFile(host, vm)
		}
		// Keep all settings while a host of the VM has not recorded its file, which may differ.
		if vm != "" && len(hosts) > 0 && !c.hasAllHosts(vm) {
			continue
		}
		inAllFiles := func(key, value string) bool {
			return !slices.ContainsFunc(files, func(file values) bool {
				has, ok := file[key]
				return !ok || !agrees(key, has, value)
			})
		}
		c.tidyRemoved(vm)
		actives := c.list(active, vm)
		for key, value := range c.list(pending, vm) {
			// A pending setting is needless if the VM has that value already, from the active
			// setting or from all files.
			if now, set := actives[key]; set && now == value || !set && inAllFiles(key, value) {
				c.drop(pending, vm, key)
			}
		}
		for key, value := range actives {
			// The api keys always stay, because a new host gets its API address and tokens only
			// from the site. The settings of an added disk stay until all files list its image.
			identity, _ := findIdentity(key)
			name, added := actives[identity]
			_, waits := c.get(pending, vm, key)
			mustStay := waits || strings.HasPrefix(key, "api.")
			filesHaveIt := !mustStay && inAllFiles(key, value) && (!added || inAllFiles(identity, name))
			// A VM without hosts loses its settings. The site's keys stay until a file is recorded.
			if filesHaveIt && (vm != "" || len(hosts) > 0) {
				c.drop(active, vm, key)
			}
		}
	}
}

// hasAllHosts reports whether each host in a VM's list of hosts has recorded its entry.
func (d Description) hasAllHosts(vm string) bool {
	hosts := d.ListHosts(vm)
	p := d.readVM(hosts[0], vm)
	return p != nil && !slices.ContainsFunc(d.ListHostsOf(p), func(n config.PairNode) bool { return !slices.Contains(hosts, n.Name) })
}

func findVM(c *config.Config, name string) *config.Pair {
	if at := slices.IndexFunc(c.Pairs, func(p config.Pair) bool { return p.Name == name }); at >= 0 {
		return &c.Pairs[at]
	}
	return nil
}

func sectionOf(key string) string {
	section, _, _ := strings.Cut(key, ".")
	return section
}

// hasSection reports whether a file uses the section notify or backup. Any other section counts as
// used.
func hasSection(file values, section string) bool {
	switch section {
	case "notify":
		return file["notify.mail.to"] != "" || file["notify.webhook.url"] != ""
	case "backup":
		return file["backup.to"] != ""
	}
	return true
}
