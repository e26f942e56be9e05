package site

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"colod/coordinator/config"
	"colod/coordinator/config/policy"
)

// This file reads a host's recorded values from the description, and lays settings over a VM's
// entry (layOver) or over the host's own keys (layOverHost).
//
// A setting is a value in the site's shared description that overrides the hosts' files. To "lay it
// over" an entry is to return a copy of the entry with that value.

// values holds the values of one VM on one host, or of the site's keys there, by key.
type values map[string]string

// sortKeys returns the sorted keys. The devices of a list are in the order of their numbers, so
// disks[2] comes before disks[10].
func sortKeys[M ~map[string]string](m M) []string {
	return slices.SortedFunc(maps.Keys(m), func(a, b string) int {
		x, y := indexed().FindStringSubmatch(a), indexed().FindStringSubmatch(b)
		if x == nil || y == nil || x[1] != y[1] {
			return cmp.Compare(a, b)
		}
		return cmp.Or(cmp.Compare(len(x[2]), len(y[2])), cmp.Compare(a, b))
	})
}

// readVM returns a host's entry of a VM, as the description has recorded it. It returns nil if
// there is no entry that this colod can read.
func (d Description) readVM(host, vm string) *config.Pair {
	e, ok := d.get(filed, host, vm)
	if !ok {
		return nil
	}
	p, err := config.CheckPair(vm, []byte(e.Value))
	if err != nil || p.Name != vm {
		return nil
	}
	d.addNewerKeys(host, p)
	return p
}

// readFile returns what a host's file said last of a VM, or of the site's keys for "". It returns
// nil if nothing is recorded.
func (d Description) readFile(host, vm string) values {
	if vm != "" {
		if p := d.readVM(host, vm); p != nil {
			return listShared(p)
		}
		return nil
	}
	var v values
	if e, ok := d.get(filed, host, ""); ok && json.Unmarshal([]byte(e.Value), &v) == nil {
		return v
	}
	return nil
}

// listShared returns the values of a VM's entry that other hosts may know.
func listShared(p *config.Pair) values {
	v := p.ListValues()
	maps.DeleteFunc(v, func(key, _ string) bool { return key == "vm.env" || strings.HasPrefix(key, "fencing.") })
	return v
}

// listTargets returns the settings of a VM as they will be from its next start on: the present
// settings, with the pending ones laid over them.
func (d Description) listTargets(vm string) values {
	v := d.list(active, vm)
	maps.Copy(v, d.list(pending, vm))
	return v
}

func isDiskPath(key string) bool {
	return strings.HasPrefix(key, "disks[") && strings.HasSuffix(key, ".path")
}

// agrees reports whether a file's value is that of a setting. The setting of an added disk has only
// the name of its image.
func agrees(key, file, setting string) bool {
	return file == setting || isDiskPath(key) && filepath.Base(file) == setting
}

// defaultImages is the usual directory for an added disk of a VM that has no image file yet.
const defaultImages = "/var/lib/colod-images"

// findImageDir returns the directory for a disk that is added to p: the directory of its first
// image file, or otherwise if it has none.
func findImageDir(p *config.Pair, otherwise string) string {
	for _, d := range p.Disks {
		if d.Kind != "shared" && filepath.IsAbs(d.Path) && !strings.HasPrefix(d.Path, "/dev/") {
			return filepath.Dir(d.Path)
		}
	}
	return otherwise
}

// layOver returns p with these settings, and does not change p. images is the directory for an
// added disk if the VM has no image file yet. Settings that do not fit are left out, and named in
// the error.
func layOver(p *config.Pair, settings values, images string) (*config.Pair, error) {
	if len(settings) == 0 {
		return p, nil
	}
	p, settings, err := cutRemoved(p, settings)
	out, own, errs := *p, p.ListValues(), []error{}
	if err != nil {
		errs = append(errs, err)
	}
	for _, key := range sortKeys(settings) {
		if own[key] == "" && strings.HasSuffix(key, ".tap") && isAddedCard(key, settings[key]) {
			// Set the tap of an added card first, because the card's other keys fail without it.
			_ = out.SetValue(key, settings[key])
		}
	}
	for _, key := range sortKeys(settings) {
		value := settings[key]
		identity, _ := findIdentity(key)
		// For a key of a disk or card, identity is the key of its path or tap. added says that a
		// command has added the device, as name. has says that p itself has a device at that place.
		name, added := settings[identity]
		path, has := own[identity]
		var err error
		switch {
		case added && !isAddedCard(identity, name) && (!isDiskPath(identity) || !isImageName(p.Name, name)):
			// Only names of the form that colod makes are allowed, so that no setting can give the
			// VM another file or device of the host.
			err = fmt.Errorf("%s: %q is not the name of an added image or card", identity, name)
		case added && has && !agrees(identity, path, name):
			// The entry has another device at the added device's place.
			err = fmt.Errorf("%s: the file has %s there, and a command has added %s there", identity, path, name)
		case added && key == identity && isDiskPath(key):
			// The setting has only the image's name. The entry's own path wins, if it has one.
			err = out.SetValue(key, cmp.Or(path, filepath.Join(findImageDir(p, images), name)))
		case added && key == identity:
			// This is the tap of an added card, which the loop above has set.
		case ruleOf(p.Name, key)&local != 0:
			err = fmt.Errorf("%s: only the host's own file can say this", key)
		case identity != "" && !added && !has:
			err = fmt.Errorf("%s: the VM has no such device", key)
		default:
			err = out.SetValue(key, value)
		}
		if err != nil && !slices.ContainsFunc(errs, func(e error) bool { return e.Error() == err.Error() }) {
			errs = append(errs, err)
		}
	}
	return &out, errors.Join(errs...)
}

// isImageName reports whether name has the form that addDisk gives an image of this VM. The check
// keeps a setting from naming any other file.
func isImageName(vm, name string) bool {
	return strings.HasPrefix(name, vm+"-disk") && strings.HasSuffix(name, ".qcow2") && name == filepath.Base(name)
}

// findNewProblems returns the first problem of now that was does not have.
func findNewProblems(was, now []string) error {
	for _, line := range now {
		if !slices.Contains(was, line) {
			return errors.New(line)
		}
	}
	return nil
}

// layOverHost returns the host's configuration c with the settings of the site's keys. For a key
// whose setting is a file's content, place returns the path of a file with that content.
func layOverHost(c *config.Config, settings values, place func(key, content string) string) (*config.Config, error) {
	out := *c
	var errs []error
	refused := policy.Check[policy.Entry](c, policy.Setting, policy.Values(settings), policy.Values{}, nil)
	for _, key := range sortKeys(settings) {
		value := settings[key]
		at := slices.IndexFunc(refused, func(r *policy.Refusal) bool { return r.Key == key })
		switch r := ruleOf("", key); {
		// A token is no key of the configuration. resolveHost puts the tokens into a file.
		case strings.HasPrefix(key, tokenPrefix):
			continue
		case r&local != 0:
			errs = append(errs, fmt.Errorf("%s: only the host's own file can say this", key))
			continue
		case at >= 0:
			errs = append(errs, refused[at])
			continue
		case r&content != 0 && value != "":
			value = place(key, value)
		}
		errs = append(errs, out.SetValue(key, value))
	}
	// An empty receiver turns mail or the webhook off, whatever their other keys say.
	if to, is := settings["notify.mail.to"]; is && to == "" {
		out.Notify.Mail = config.Mail{}
	}
	if url, is := settings["notify.webhook.url"]; is && url == "" {
		out.Notify.Webhook = config.Webhook{}
	}
	return &out, errors.Join(append(errs, findNewProblems(c.FindProblems(policy.SiteSections...), out.FindProblems(policy.SiteSections...)))...)
}
