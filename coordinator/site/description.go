// Package site is the description that all hosts of a site share. The description has the settings,
// and what each host's file (colod.yaml) says. A setting is a value for one key that overrides the
// files of all hosts, such as the value that colod set has given. A host runs its file with the
// settings laid over it. So a command takes effect on all hosts, although the daemon never writes
// colod.yaml.
//
// Any host of the site can write the description. So its marks guard against mistakes, and not
// against a hostile host.
//
// A Description is a map that two hosts can merge in any order. A Keeper stores this host's copy,
// and changes it through the witness. Host.Record writes a file into the description, Host.Apply
// makes the settings of a command, and Host.Resolve returns what a host is to run. Package roster
// acts on that result.
//
// The VM name "" stands for the keys of the whole site, such as notify and backup. "A VM's entry"
// is its configuration (config.Pair), while the type Entry is one value of the description.
//
// Only keeper.go, lost.go and state.go have I/O. docs/dev/formats.md has the stored layout.
package site

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/config/policy"
)

// Entry is one value of the description. An entry that was dropped stays as Gone, so that a host
// that was off does not bring it back.
type Entry struct {
	Value    string    `json:"value,omitempty"`
	Gone     bool      `json:"gone,omitempty"`
	Revision uint64    `json:"revision"` // of the change that wrote it
	Time     time.Time `json:"time"`
	Host     string    `json:"node"`         // the host that made the change
	By       string    `json:"by,omitempty"` // the author; "" if colod itself made the change
}

// makeRevision returns the revision of a change that follows the revision after. The result is also
// at least the time, in ticks of 100 µs since 2026. So a change wins over all changes that its host
// knew, whatever the clocks say. Changes of two separate histories, as after the witness was
// restored, are ordered by their time, and not by how many changes each history has had.
func makeRevision(after uint64, now time.Time) uint64 {
	// The ticks stay far below maxRevision, because a Duration ends at 292 years.
	ticks := now.Sub(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)) / (100 * time.Microsecond)
	return max(after+1, uint64(max(ticks, 0)))
}

// compareEntries orders two writes: by revision, then by time, then by host. The greater one is
// newer.
func compareEntries(a, b Entry) int {
	return cmp.Or(cmp.Compare(a.Revision, b.Revision), a.Time.Compare(b.Time), cmp.Compare(a.Host, b.Host))
}

// Description holds the entries by their path, KIND/OWNER/NAME. It is not changed once it is
// shared.
type Description map[string]Entry

// The kinds of entries, which begin their paths. In a path, VM is a VM's name, or "" for the keys
// of the whole site, and HOST is a host's name. Other files of this package add more kinds.
const (
	active  = "set"     // set/VM/KEY: a setting
	pending = "next"    // next/VM/KEY: a setting from the VM's next start on
	once    = "once"    // once/VM/KEY: the value that becomes pending at that start
	filed   = "file"    // file/HOST/VM: what that host's file says
	removed = "removed" // removed/HOST/VM: that host no longer serves the VM; a Removal
	undone  = "undone"  // undone/VM/: what was taken back after a failed start, and why
)

// joinPath returns the path of an entry. The settings of newer keys have their own kinds: see
// newer.go.
func joinPath(kind, owner, name string) string {
	if (kind == active || kind == pending) && policy.IsNewer(name) {
		kind = newer + kind
	}
	return kind + "/" + owner + "/" + name
}

// get returns an entry, and whether it exists and was not dropped.
func (d Description) get(kind, owner, name string) (Entry, bool) {
	e, ok := d[joinPath(kind, owner, name)]
	e.Value = readValue(kind, name, e.Value)
	return e, ok && !e.Gone
}

// readValue returns the value that a stored entry stands for. The entry itself stays as it is,
// because the hosts compare their descriptions by a digest.
func readValue(kind, name, value string) string {
	if kind == active || kind == pending {
		return config.UpdateValue(name, value)
	}
	return value
}

// list returns the values of one kind and owner, by name. The owner is a VM or a host.
func (d Description) list(kind, owner string) map[string]string {
	values := map[string]string{}
	if kind == active || kind == pending {
		values = d.list(newer+kind, owner)
		// Leave out the keys that this colod does not know.
		maps.DeleteFunc(values, func(key, _ string) bool { return !policy.IsNewer(key) })
	}
	for path, e := range d {
		if name, ok := strings.CutPrefix(path, joinPath(kind, owner, "")); ok && !e.Gone {
			values[name] = readValue(kind, name, e.Value)
		}
	}
	return values
}

// listOwners returns the sorted owners of the entries of these kinds. If name is not nil, only
// entries with that name count.
func (d Description) listOwners(name *string, kinds ...string) []string {
	owners := map[string]bool{}
	for path, e := range d {
		kind, rest, _ := strings.Cut(path, "/")
		owner, entryName, _ := strings.Cut(rest, "/")
		if kind == newer+active || kind == newer+pending {
			kind = strings.TrimPrefix(kind, newer)
		}
		if !e.Gone && slices.Contains(kinds, kind) && (name == nil || *name == entryName) {
			owners[owner] = true
		}
	}
	return slices.Sorted(maps.Keys(owners))
}

// ListHosts returns the hosts that have recorded an entry of a VM, and for which the VM was not
// removed. For "", it returns the hosts that have recorded the site's keys. A host that was removed
// from the site is never listed.
func (d Description) ListHosts(vm string) []string {
	return slices.DeleteFunc(d.listOwners(&vm, filed), func(host string) bool {
		_, is := d.get(removed, host, vm)
		return is || d.IsRemoved(host)
	})
}

// Merge returns the newer entry of each path. Any order of merges has the same result. So hosts,
// and a witness that was emptied or restored, can catch up in any order, and a witness gains
// nothing by serving an old description.
func Merge(a, b Description) Description {
	all := Description{}
	maps.Copy(all, a)
	for path, e := range b {
		if old, ok := all[path]; !ok || compareEntries(e, old) > 0 {
			all[path] = e
		}
	}
	return all
}

// Equal reports whether two descriptions have the same writes.
func Equal(a, b Description) bool {
	return maps.EqualFunc(a, b, func(x, y Entry) bool { return compareEntries(x, y) == 0 })
}

// Revision returns the revision of the newest change.
func (d Description) Revision() (newest uint64) {
	for _, e := range d {
		newest = max(newest, e.Revision)
	}
	return newest
}

// Change is a description with writes that are not confirmed yet.
type Change struct {
	Description
	// base is the description before the change. The embedded Description is base with the writes.
	base Description
	// stamp has the revision, time, host and author that each write of this change gets.
	stamp Entry
}

// BeginChange starts a change of base. Its writes get the revision, time and author of stamp.
func BeginChange(base Description, stamp Entry) *Change {
	return &Change{Description: Merge(base, nil), base: base, stamp: stamp}
}

func (c *Change) put(kind, owner, name, value string) {
	c.write(joinPath(kind, owner, name), value, false)
}

// putAnew is put, but the entry gets this change's stamp also if its value stays the same.
func (c *Change) putAnew(kind, owner, name, value string) {
	e := c.stamp
	e.Value = value
	c.Description[joinPath(kind, owner, name)] = e
}

func (c *Change) drop(kind, owner, name string) { c.write(joinPath(kind, owner, name), "", true) }

// write sets or drops an entry. If the result equals the base's entry, that entry keeps its
// revision.
func (c *Change) write(path, value string, gone bool) {
	switch old, had := c.base[path]; {
	case had && old.Gone == gone && old.Value == value:
		// Nothing changes. A new revision would let the old value win over another host's change.
		c.Description[path] = old
	case !had && gone:
		// The base has never had this entry, so no Gone entry is needed.
		delete(c.Description, path)
	default:
		e := c.stamp
		e.Value, e.Gone = value, gone
		c.Description[path] = e
	}
}

// isIn reports whether d has a write of this change.
func (c *Change) isIn(d Description) bool {
	for _, e := range d {
		if compareEntries(e, c.stamp) == 0 {
			return true
		}
	}
	return false
}

// ListTouched returns the VMs for which the change makes a setting, and "" if it sets a key of the
// site.
func (c *Change) ListTouched() []string {
	written := maps.Clone(c.Description)
	maps.DeleteFunc(written, func(_ string, e Entry) bool { return compareEntries(e, c.stamp) != 0 })
	return written.listOwners(nil, active, pending)
}
