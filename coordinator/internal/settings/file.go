package settings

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
// and the site's setting. "Files and settings" in docs/dev/site.md has the table of results.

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
	Accepted []string          // see listTakenBefore
	// HasBridge reports whether this host has a bridge.
	HasBridge func(name string) bool
}

// Conflict is a key that was edited in a host's file although the site has a setting for it. The
// edit is not used.
type Conflict struct {
	Pair, Key string
	Text      string // both values, and how to decide
}

// listNodeValues returns what the file says of the site's keys. For a key that names a file, the
// value is that file's content. last supplies the contents that cannot be read now.
func (h *Host) listNodeValues(last values) values {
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
	was, now  values
	plain     []string // edited keys that have no setting
	followers []string // edited keys whose setting follows the edit
	conflicts []Conflict
}

// findEdits compares now, the file's present values of a VM, with what the file said last. It sorts
// the edited keys by what the edit means for the site's settings.
func (h *Host) findEdits(d Description, pair string, now values) edits {
	e := edits{now: now}
	if h.Sources[pair] != FromFile {
		return e
	}
	e.was = d.readFile(h.File.Node, pair)
	targets, running := d.listTargets(pair), d.list(active, pair)
	for _, key := range sortKeys(now) {
		was, had := e.was[key]
		target, set := targets[key]
		current, runs := running[key]
		identity, _ := findIdentity(key)
		switch r := ruleOf(pair, key); {
		case e.was == nil || had && was == now[key]: // not edited
		case set && agrees(key, now[key], target): // the file now has the setting's value
			if had && r&atStart != 0 && !runs && e.was[identity] == now[identity] {
				e.followers = append(e.followers, key) // the running VM keeps the file's old value
			}
		case runs && agrees(key, now[key], current):
			// colod config save has written the present setting, while another value is pending.
		case set && had && (was == target || d.isUndo(pair, key)) && r&(local|perHost) == 0 && e.was[identity] == now[identity]:
			// The file had the setting's value, or an undo has made the setting. The key is common
			// to all hosts, and still belongs to the same device.
			e.followers = append(e.followers, key)
		case set:
			e.conflicts = append(e.conflicts, h.explainConflict(d, pair, key, now[key]))
		case had && e.was[identity] == now[identity]:
			e.plain = append(e.plain, key)
		}
	}
	moved := slices.ContainsFunc(sortKeys(e.was), func(key string) bool { return isDiskPath(key) && e.was[key] != now[key] })
	for _, key := range sortKeys(targets) {
		// Settings know a device by its place in the list. So it is a conflict if the edit gives a
		// setting to another device, or if an added disk would lose its place or its directory.
		identity, _ := findIdentity(key)
		name, added := targets[identity]
		if name == removedItem {
			// A file may drop a removed disk. The loop above reports another disk at its place.
			continue
		}
		movesAddedDisk := added && now[identity] == "" && moved && isDiskPath(identity)
		replacesDevice := !added && e.was != nil && e.was[identity] != now[identity]
		if (movesAddedDisk || replacesDevice) &&
			!slices.ContainsFunc(e.conflicts, func(c Conflict) bool { return c.Key == identity }) {
			e.conflicts = append(e.conflicts, Conflict{pair, identity, fmt.Sprintf(
				"the file has other disks or network cards than before, and the site has the setting %s: undo the edit, run colod config save on all hosts, and edit again", key)})
		}
	}
	return e
}

// explainConflict describes the conflict between a key's value in the file and its setting.
func (h *Host) explainConflict(d Description, pair, key, file string) Conflict {
	e, ok := d.get(pending, pair, key)
	if !ok {
		e, _ = d.get(active, pair, key)
	}
	cure := fmt.Sprintf("undo the edit, or use the file's value: colod set %s --unset %s", pair, key)
	if isDiskPath(key) {
		cure = "undo the edit, run colod config save on all hosts, and edit again"
	}
	return Conflict{pair, key, fmt.Sprintf("the file says %s=%s, but %s set it to %s on host %s at %s: %s", key, FormatValue(pair, key, file), cmp.Or(e.By, "colod"),
		FormatValue(pair, key, e.Value), e.Node, e.Time.UTC().Format(time.DateTime+" UTC"), strings.ReplaceAll(cure, "  ", " "))}
}

// undoConflicts returns the file's entry of a VM without the edits that are in conflict.
func (h *Host) undoConflicts(d Description, p *config.Pair, conflicts []Conflict) *config.Pair {
	if len(conflicts) == 0 {
		return p
	}
	out, last := *p, d.readPair(h.File.Node, p.Name)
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
// have in common become settings too.
func (h *Host) Record(c *Change, share bool) error {
	node := h.File.Node
	if c.IsRemoved(node) {
		return nil
	}
	for i := range h.File.Pairs {
		p := &h.File.Pairs[i]
		if h.findOwn(c.Description, p.Name) == nil {
			continue
		}
		if _, is := c.get(removed, node, p.Name); is && !h.isRemoved(c.Description, p) {
			c.drop(removed, node, p.Name)
		}
		e := h.findEdits(c.Description, p.Name, listShared(p))
		used := h.undoConflicts(c.Description, p, e.conflicts)
		text, err := config.EncodePair(used)
		if err != nil {
			return err
		}
		c.shareEdits(node, p.Name, e, share)
		if last, _ := c.get(filed, node, p.Name); share && last.Value != string(text) {
			c.NoteUndone(p.Name, "") // the edit may be the correction
		}
		c.put(filed, node, p.Name, string(text))
		c.fileNewerKeys(node, used)
	}
	// Drop what the description has of VMs that have left the file, unless this host still has to
	// delete their images.
	for _, pair := range append(sortKeys(c.list(filed, node)), sortKeys(c.list(removed, node))...) {
		if _, gone := c.get(removed, node, pair); pair != "" && h.findOwn(c.Description, pair) == nil &&
			(h.findSource(c.Description, pair) == FromFile || gone) && !c.awaitsCleaning(node, pair) {
			c.drop(filed, node, pair)
			c.drop(filedNewer, node, pair)
			c.drop(removed, node, pair)
		}
	}
	for pair := range c.list(leftover, node) {
		if h.findOwn(c.Description, pair) != nil || findPair(h.File, pair) == nil && h.Sources[pair] != FromFile {
			c.drop(leftover, node, pair)
		}
	}
	if err := h.recordServed(c); err != nil {
		return err
	}
	h.recordPlaces(c)
	now := h.listNodeValues(c.readFile(node, ""))
	e := h.findEdits(c.Description, "", now)
	c.shareEdits(node, "", e, share)
	for _, conflict := range e.conflicts {
		now[conflict.Key] = e.was[conflict.Key]
	}
	text, err := json.Marshal(now)
	c.put(filed, node, "", string(text))
	return err
}

// shareEdits turns the edits of a host's file into settings, so that they reach the other hosts. An
// edit that changes the VM's machine becomes a pending setting.
func (c *Change) shareEdits(node, pair string, e edits, share bool) {
	keys := e.followers
	for _, key := range e.plain {
		sharedDisk := e.now[strings.TrimSuffix(key, "size")+"kind"] == "shared"
		if share && !sharedDisk && ruleOf(pair, key)&(local|perHost) == 0 && c.isCommon(node, pair, key, e) {
			keys = append(keys, key)
		}
	}
	for _, key := range keys {
		if ruleOf(pair, key)&atStart != 0 && e.now["vm.adopt"] == "true" {
			continue // another program starts this VM
		}
		if ruleOf(pair, key)&atStart == 0 {
			c.put(active, pair, key, e.now[key])
			continue
		}
		if _, is := c.get(active, pair, key); !is {
			// The running VM keeps the old value, which no file may have any more.
			c.put(active, pair, key, e.was[key])
		}
		c.put(pending, pair, key, e.now[key])
	}
}

// isCommon reports whether another host's file has the key's old value, and no file has a third
// value besides the old and the new one.
func (c *Change) isCommon(node, pair, key string, e edits) (common bool) {
	for _, other := range c.ListHosts(pair) {
		if other == node {
			continue
		}
		file := c.readFile(other, pair)
		if pair == "" && !hasSection(file, sectionOf(key)) {
			continue // a host without the section follows another host's file anyway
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
	last := d.readPair(h.File.Node, p.Name)
	return last == nil || last.Network.MAC == p.Network.MAC
}

// Tidy drops the needless settings: those whose value all hosts' files have, and those of a VM that
// no host describes.
func (c *Change) Tidy() {
	for pair := range c.ListUndone() {
		if len(c.ListHosts(pair)) == 0 {
			c.NoteUndone(pair, "")
		}
	}
	for _, pair := range c.listOwners(nil, active, pending, once) {
		hosts := c.ListHosts(pair)
		for key := range c.list(once, pair) {
			if len(hosts) == 0 {
				c.drop(once, pair, key)
			}
		}
		files := make([]values, len(hosts))
		for i, node := range hosts {
			files[i] = c.readFile(node, pair)
		}
		if pair != "" && len(hosts) > 0 && !c.hasAllHosts(pair) {
			continue
		}
		inAllFiles := func(key, value string) bool {
			return !slices.ContainsFunc(files, func(file values) bool {
				has, ok := file[key]
				return !ok || !agrees(key, has, value)
			})
		}
		c.tidyRemoved(pair)
		running := c.list(active, pair)
		for key, value := range c.list(pending, pair) {
			if now, set := running[key]; set && now == value || !set && inAllFiles(key, value) {
				c.drop(pending, pair, key)
			}
		}
		for key, value := range running {
			// The api keys always stay, because a new host gets its API address and tokens only
			// from the site. The settings of an added disk stay until all files list its image.
			identity, _ := findIdentity(key)
			name, added := running[identity]
			_, waits := c.get(pending, pair, key)
			mustStay := waits || strings.HasPrefix(key, "api.")
			filesHaveIt := !mustStay && inAllFiles(key, value) && (!added || inAllFiles(identity, name))
			if filesHaveIt && (pair != "" || len(hosts) > 0) {
				c.drop(active, pair, key)
			}
		}
	}
}

// hasAllHosts reports whether each host in a VM's list of hosts has recorded its entry.
func (d Description) hasAllHosts(pair string) bool {
	hosts := d.ListHosts(pair)
	p := d.readPair(hosts[0], pair)
	return p != nil && !slices.ContainsFunc(d.ListNodes(p), func(n config.PairNode) bool { return !slices.Contains(hosts, n.Name) })
}

func findPair(c *config.Config, name string) *config.Pair {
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
