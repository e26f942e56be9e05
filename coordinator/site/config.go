package site

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"reflect"
	"slices"

	"colod/coordinator/config"
)

// This file gives the commands the configuration that the daemon runs with: the host's
// configuration file, overridden by the site's settings (colod set).

// LoadConfig returns the configuration that this host's daemon runs with, given its file. The file may
// still be without a VM. Only root and the daemon's user may read the site's settings, so other
// users get the file alone.
func LoadConfig(path string) (*config.Config, error) {
	file, err := config.LoadToExtend(path)
	if err != nil {
		return nil, err
	}
	return LayOver(file)
}

// LayOver is LoadConfig for a file that was read already.
func LayOver(file *config.Config) (*config.Config, error) {
	v, err := Load(file)
	if err != nil && !errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("read the site's settings: %w; colod writes them again when it reaches another host", err)
	}
	return v.Config, nil
}

// ListRemoved returns the names of the VMs that the file still lists, although they were removed
// from the site.
func ListRemoved(file *config.Config) (names []string) {
	v, _ := Load(file) // without a description nothing was removed
	for _, p := range file.Pairs {
		if v.Removed[p.Name] != nil || slices.Contains(v.Leftovers, p.Name) {
			names = append(names, p.Name)
		}
	}
	return names
}

// ResolveValue returns the content of the file that value names, if the site stores a file's content
// for this key. Otherwise it returns value. key may be the short form.
func ResolveValue(key, value string) (string, error) {
	full, err := config.FindKey(key, slices.Collect(maps.Keys(new(config.Config).ListValues())))
	if err != nil || value == "" || !TakesContent(full) {
		return value, nil
	}
	return ReadContent(value)
}

// FormatFile returns the text of a configuration file with the site's settings for the VMs and for
// notify written into it, and the names of what has changed. Pending settings are left out, because
// no VM has them yet. An entry with a conflict stays as it is. The error then names that entry, and
// the text has all other changes.
func FormatFile(path string) (text []byte, changed []string, err error) {
	if text, err = os.ReadFile(path); err != nil {
		return nil, nil, fmt.Errorf("read configuration: %w", err)
	}
	file, err := config.LoadToExtend(path)
	if err != nil {
		return nil, nil, err
	}
	v, err := Load(file)
	if err != nil {
		return nil, nil, err
	}
	for _, c := range v.Conflicts {
		v.Problems[c.VM] = errors.New(c.Text)
	}
	for _, p := range v.Config.Pairs {
		at := slices.IndexFunc(file.Pairs, func(o config.Pair) bool { return o.Name == p.Name })
		// A boot from the CD that ends at the next start does not belong in the file.
		if slices.Contains(v.Pending[p.Name], "vm.boot_cd=false") {
			p.VM.BootCD = at >= 0 && file.Pairs[at].VM.BootCD
		}
		// A file must list two hosts. A removed host has no effect in that list.
		if len(p.Nodes) < 2 {
			p.Nodes = v.Listed[p.Name]
		}
		if v.Problems[p.Name] != nil || at >= 0 && reflect.DeepEqual(p, file.Pairs[at]) {
			continue
		}
		if entry := config.FormatEntry(file.OmitDerived(p)); at < 0 {
			text, err = config.AddPair(path, text, entry)
		} else {
			text, err = config.ReplacePair(path, text, p.Name, entry)
		}
		if changed = append(changed, p.Name); err != nil {
			return nil, nil, err
		}
	}
	for _, name := range ListRemoved(file) {
		if len(v.Config.Pairs) == 0 && file.Spare.Bridge == "" {
			break // a file without spare needs at least one VM
		}
		if slices.Contains(changed, name) {
			continue // the new VM of this name has its place
		}
		if text, err = config.RemovePair(path, text, name); err != nil {
			return nil, nil, err
		}
		changed = append(changed, name)
	}
	if v.Problems[""] == nil && !reflect.DeepEqual(v.Config.Notify, file.Notify) {
		text, changed = config.ReplaceNotify(text, &v.Config.Notify), append(changed, "notify")
	}
	if moved := FollowWitness(file); moved != file {
		text = bytes.ReplaceAll(text, []byte(file.Arbiter.Etcd.Endpoints[0]), []byte(moved.Arbiter.Etcd.Endpoints[0]))
		changed = append(changed, "arbiter")
	}
	if _, err := config.Parse(path, text); err != nil && len(changed) > 0 {
		return nil, nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(v.Problems)) {
		err = errors.Join(err, fmt.Errorf("the settings of %s are not saved: %w", cmp.Or(name, "the site"), v.Problems[name]))
	}
	return text, changed, err
}
