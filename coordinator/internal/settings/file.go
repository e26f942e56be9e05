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

// Source says from where a host has a pair.
type Source string

// The sources.
const (
	FromFile Source = "file" // the description has what this host's file said last
	FromSite Source = "site" // a command has written the entry, or this host has replaced the one that had it
)

// Host is what one host brings to the description.
type Host struct {
	File     *config.Config
	Contents map[string]string // of the files that File names, by key; absent if unreadable
	Sources  map[string]Source // by pair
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

// listNodeValues returns what the file says of the site's keys. last has contents that cannot be read now.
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
	plain     []string // keys without a setting
	followers []string // keys whose setting the file had: the edit is the newer word
	conflicts []Conflict
}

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
		case e.was == nil || had && was == now[key]:
		case set && agrees(key, now[key], target):
			if had && r&atStart != 0 && !runs && e.was[identity] == now[identity] {
				e.followers = append(e.followers, key) // the running guest keeps what the file said
			}
		case runs && agrees(key, now[key], current): // colod config save, while another value is pending
		case set && had && (was == target || d.isUndo(pair, key)) && r&(local|perHost) == 0 && e.was[identity] == now[identity]:
			e.followers = append(e.followers, key)
		case set:
			e.conflicts = append(e.conflicts, h.explainConflict(d, pair, key, now[key]))
		case had && e.was[identity] == now[identity]:
			e.plain = append(e.plain, key)
		}
	}
	moved := slices.ContainsFunc(sortKeys(e.was), func(key string) bool { return isDiskPath(key) && e.was[key] != now[key] })
	for _, key := range sortKeys(targets) {
		// A setting would reach another device, or an added disk would lose its place or its directory.
		identity, _ := findIdentity(key)
		name, added := targets[identity]
		if name == removedItem {
			continue // a file may drop the disk, and another one at its place is a conflict above
		}
		if (added && now[identity] == "" && moved && isDiskPath(identity) || !added && e.was != nil && e.was[identity] != now[identity]) &&
			!slices.ContainsFunc(e.conflicts, func(c Conflict) bool { return c.Key == identity }) {
			e.conflicts = append(e.conflicts, Conflict{pair, identity, fmt.Sprintf(
				"the file has other disks or network cards than before, and the site has the setting %s: undo the edit, run colod config save on all hosts, and edit again", key)})
		}
	}
	return e
}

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

// undoConflicts returns the file's entry of a pair without the edits that are in conflict.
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
			_ = out.SetValue(c.Key, was[c.Key]) // it was read from such an entry
		}
	}
	return &out
}

// Record writes what the host's file says into the description. An edit of a key whose setting the
// file had changes the setting. With share, other edits of keys that all hosts have in common become
// settings too.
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
		c.passOn(node, p.Name, e, share)
		if last, _ := c.get(filed, node, p.Name); share && last.Value != string(text) {
			c.NoteUndone(p.Name, "") // the edit may be the correction
		}
		c.put(filed, node, p.Name, string(text))
		c.fileNewerKeys(node, used)
	}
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
	c.passOn(node, "", e, share)
	for _, conflict := range e.conflicts {
		now[conflict.Key] = e.was[conflict.Key]
	}
	text, err := json.Marshal(now)
	c.put(filed, node, "", string(text))
	return err
}

// passOn makes settings of a file's edits.
func (c *Change) passOn(node, pair string, e edits, share bool) {
	keys := e.followers
	for _, key := range e.plain {
		sharedDisk := e.now[strings.TrimSuffix(key, "size")+"kind"] == "shared"
		if share && !sharedDisk && ruleOf(pair, key)&(local|perHost) == 0 && c.isCommon(node, pair, key, e) {
			keys = append(keys, key)
		}
	}
	for _, key := range keys {
		if ruleOf(pair, key)&atStart != 0 && e.now["vm.adopt"] == "true" {
			continue // colod does not start this guest
		}
		if ruleOf(pair, key)&atStart == 0 {
			c.put(active, pair, key, e.now[key])
			continue
		}
		if _, is := c.get(active, pair, key); !is {
			c.put(active, pair, key, e.was[key]) // no file may have it any more
		}
		c.put(pending, pair, key, e.now[key])
	}
}

// isCommon reports whether another host has the value that was edited, and none has a third one.
func (c *Change) isCommon(node, pair, key string, e edits) (common bool) {
	for _, other := range c.ListHosts(pair) {
		if other == node {
			continue
		}
		file := c.readFile(other, pair)
		if pair == "" && !hasSection(file, sectionOf(key)) {
			continue // it follows this host's file anyway
		}
		if file[key] != e.was[key] && file[key] != e.now[key] {
			return false
		}
		common = common || file[key] == e.was[key]
	}
	return common
}

// isRemoved reports whether the file's entry is that of a guest which was removed. An entry with
// another MAC address is a new guest of the same name.
func (h *Host) isRemoved(d Description, p *config.Pair) bool {
	if _, is := d.get(removed, h.File.Node, p.Name); !is {
		return false
	}
	last := d.readPair(h.File.Node, p.Name)
	return last == nil || last.Network.MAC == p.Network.MAC
}

// Tidy drops the settings that say nothing: those that all files have, or whose guest no host describes.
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
			// A new host has no address and no tokens but the site's. An added disk stays until all files have its image.
			identity, _ := findIdentity(key)
			name, added := running[identity]
			_, waits := c.get(pending, pair, key)
			if !waits && !strings.HasPrefix(key, "api.") && inAllFiles(key, value) && (!added || inAllFiles(identity, name)) && (pair != "" || len(hosts) > 0) {
				c.drop(active, pair, key)
			}
		}
	}
}

// hasAllHosts reports whether each host in a pair's list has recorded its entry.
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

// hasSection reports whether a file uses notify or backup.
func hasSection(file values, section string) bool {
	switch section {
	case "notify":
		return file["notify.mail.to"] != "" || file["notify.webhook.url"] != ""
	case "backup":
		return file["backup.to"] != ""
	}
	return true
}
