// Package policy decides which settings a host accepts from a backup, an import, another host or a
// client of its API.
//
// Anyone who controls one of these sources must not be able to choose which program the host runs,
// or which files QEMU reads and writes there. So the package lists what is allowed, and refuses
// everything else: keys (keys.go), QEMU's arguments (args.go) and files (files.go). The table of
// keys also says when a change takes effect (effects.go).
//
// The package works on keys and values as text, as package config lists them. It cannot use the
// types of package config, because that package imports this one.
package policy

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Way is a set of the ways by which values come to a host.
type Way uint8

const (
	// Description is a VM's whole entry: of a backup, of an import, or of another host.
	Description Way = 1 << iota
	// Setting is a value in the site's description, which every host can write.
	Setting
	// Operator is a setting that a client with the role operate asks for.
	Operator
)

// Entry is a VM's entry, or a host's colod.yaml.
type Entry interface{ ListValues() map[string]string }

// Values is an Entry of single values, by key.
type Values map[string]string

// ListValues returns v.
func (v Values) ListValues() map[string]string { return v }

// Refusal is a value that a host does not accept, with the reason.
type Refusal struct {
	Key   string
	Value string // the value or the item of a list, as accept.values would have it
	File  string // the file that causes the refusal, or ""
	Why   string // continues the sentence "KEY: VALUE"
	// Final says that accept.values cannot allow the value: the key must not come this way, or the
	// file belongs to the host or to another VM.
	Final bool
}

func (r *Refusal) Error() string {
	text := fmt.Sprintf("%s: %.200q %s", r.Key, r.Value, r.Why)
	switch {
	case r.Final:
		return text
	case r.File != "":
		return text + ": move the file there, or add its directory to accept.files in colod.yaml on each host"
	}
	return text + ": to accept it, add it to accept.values in colod.yaml on each host"
}

// Refusals is the error of [Check].
type Refusals []*Refusal

func (all Refusals) Error() string {
	lines := make([]string, len(all))
	for i, r := range all {
		lines[i] = r.Error()
	}
	return strings.Join(lines, "; ")
}

// Err returns nil if nothing is refused.
func (all Refusals) Err() error {
	if len(all) == 0 {
		return nil
	}
	return all
}

// Check returns the values in given that a host refuses when they come by this way. file is the
// host's colod.yaml. own has the values that the host's administrator has chosen, which need no
// check. others are the host's VMs.
func Check[E Entry](file Entry, way Way, given, own Entry, others []E) Refusals {
	c := &check{host: newHost(file.ListValues()), given: given.ListValues(), own: own.ListValues()}
	c.listOthers = func() (all []Values) {
		for _, other := range others {
			if v := other.ListValues(); v["name"] != c.given["name"] {
				all = append(all, v)
			}
		}
		return all
	}
	for _, key := range slices.Sorted(maps.Keys(c.given)) {
		value, rule := c.given[key], findRule(key)
		switch {
		case value == "" || value == c.own[key]:
		case rule.ways&way == 0:
			if key == "vm.env" || strings.HasPrefix(key, "fencing.") || key == "notify.command" {
				value = "..." // it may hold a password
			}
			c.refused = append(c.refused, &Refusal{Key: key, Value: value, Why: "can come only from the host's own colod.yaml", Final: true})
		case rule.check != nil:
			c.checkItems(key, rule)
		}
	}
	return c.refused
}

// check is one run of [Check].
type check struct {
	*host
	given, own Values
	listOthers func() []Values
	others     []Values // see otherVMs
	refused    Refusals
}

// otherVMs lists the other VMs once, and only for an entry that names a file.
func (c *check) otherVMs() []Values {
	if c.listOthers != nil {
		c.others, c.listOthers = c.listOthers(), nil
	}
	return c.others
}

// checkItems checks a list item by item. It skips the items that the host's own value has too, so
// that they do not cause an addition to the list to be refused.
func (c *check) checkItems(key string, r rule) {
	split := r.split
	if split == nil {
		split = func(value string) []string { return []string{value} }
	}
	own := split(c.own[key])
	for _, item := range split(c.given[key]) {
		if slices.Contains(own, item) {
			continue
		}
		refusal := r.check(c, key, item)
		if refusal != nil && (refusal.Final || !slices.Contains(c.acceptedValues, item)) {
			refusal.Key, refusal.Value = key, item
			c.refused = append(c.refused, refusal)
		}
	}
}

// splitList returns the items of a JSON list. Any other value is returned as one item, which no
// check accepts.
func splitList(value string) (items []string) {
	if value != "" && json.Unmarshal([]byte(value), &items) != nil {
		return []string{value}
	}
	return items
}

// WasTaken reports whether a host may be using the value from a stored description that this
// package has never checked. Of such a description, a host has refused only its private files and,
// in QEMU's arguments, files other than images.
func (r *Refusal) WasTaken() bool {
	if r.Final || !slices.Contains([]string{"vm.args", "vm.machine", "vm.cpu", "vm.reach"}, r.Key) {
		return !r.Final
	}
	text := strings.NewReplacer("http://", "", "https://", "").Replace(r.Value)
	if r.Value == "everything" || strings.Contains(text, `\`) || strings.Contains(text, "..") || strings.Contains(strings.ToLower(text), "%2f") {
		return false
	}
	return !slices.ContainsFunc(listPaths(text), func(path string) bool {
		return !slices.Contains(harmlessDevices, path) && !isWithinAny(path, slices.Concat(imageDirs, packageDirs))
	})
}
