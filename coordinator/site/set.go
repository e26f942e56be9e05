package site

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/config/policy"
	"colod/internal/util/lazyre"
	"colod/internal/util/termsafe"
)

// This file turns a request, such as that of colod set, into settings, and checks the result for
// each host's entry. It also lists the settings for people.
//
// A setting is a value in the site's shared description that overrides the hosts' files. It is
// "active" if it applies now, and "pending" if it waits for the VM's next start. listTargets
// returns the pending settings laid over the active ones. ruleOf returns a key's flags, which
// rules.go explains. The VM name "" stands for the keys of the whole site.

// Refusal is an error in the request itself, so a retry would fail too.
type Refusal struct{ error }

func refusef(format string, a ...any) error { return Refusal{fmt.Errorf(format, a...)} }

var errAdopted = refusef("another program starts this VM (vm.adopt): change its machine there, and in colod.yaml on each host")

// tokenLine matches the name, the role, the hash and the optional end of a token of the API. It
// also matches the revocation of a client's certificates (NameRevocation).
var tokenLine = lazyre.New(`^(?:[A-Za-z0-9._@-]{1,64} (?:metrics|read|operate) [0-9a-f]{64}(?: (\S+))?|certificate:[A-Za-z0-9._~%+-]{1,800} revoked)$`)

// isTokenLine reports whether a line may go into the site's file of tokens, where one bad line
// would make all tokens invalid.
func isTokenLine(line string) bool {
	m := tokenLine().FindStringSubmatch(line)
	if m == nil || m[1] == "" {
		return m != nil
	}
	_, err := time.Parse(time.RFC3339, m[1])
	return err == nil
}

// Apply makes the settings of a request, and returns their keys. atSocket says that the request has
// come over the unix socket. Errors are of the type Refusal.
func (h *Host) Apply(c *Change, q *api.SiteChange, atSocket bool) (keys []string, err error) {
	before, err := h.listOnHosts(c.Description, q.Pair)
	if err != nil {
		return nil, Refusal{err}
	}
	known := slices.Collect(maps.Keys(before[0]))
	// find returns the key that the user means by word, and adds it to keys, if this request may
	// set it.
	find := func(word string) (string, error) {
		key := word
		// The key of a token has a name that the user chooses, so it is not among the known keys.
		if q.Pair != "" || !strings.HasPrefix(word, tokenPrefix) {
			if key, err = config.FindKey(word, known); err != nil {
				if _, other := config.FindKey(word, sortKeys(new(config.Pair).ListValues())); q.Pair == "" && other == nil {
					err = fmt.Errorf("%s is a key of a VM: write its name first, as in colod set web1 %[1]s=VALUE", word)
				}
				return "", Refusal{err}
			}
		}
		switch r := ruleOf(q.Pair, key); {
		case key == "name" || key == "node":
			return "", refusef("a VM or a host cannot be renamed, because the witness, snapshots and backups know it by its name")
		case r&local != 0:
			return "", refusef("%s is each host's own: change it in colod.yaml there, and run colod reload", key)
		case r&socketOnly != 0 && !atSocket:
			return "", refusef("%s can be changed only on a host itself, with colod set", key)
		case r&atStart != 0 && before[0]["vm.adopt"] == "true":
			return "", errAdopted
		case slices.Contains(keys, key):
			return "", refusef("%s is given twice", key)
		}
		keys = append(keys, key)
		return key, nil
	}
	for _, word := range q.Unset {
		if deviceItem().MatchString(word) && q.Pair != "" {
			if err := c.unsetItem(q.Pair, word); err != nil {
				return nil, err
			}
			continue
		}
		key, err := find(word)
		if err != nil {
			return nil, err
		}
		// Otherwise the password of the host's file would be sent to the server that a setting
		// names.
		if q.Pair == "" && TakesContent(key) && !atSocket {
			return nil, refusef("%s can be unset only on a host itself, with colod set", key)
		}
		if err := h.unset(c, q.Pair, key); err != nil {
			return nil, err
		}
	}
	for _, words := range []map[string]string{q.Set, q.Append} {
		for _, word := range sortKeys(words) {
			key, err := find(word)
			if err != nil {
				return nil, err
			}
			value := words[word]
			_, appends := q.Append[word]
			if appends && acceptsSize(key, "1024K") { // size+=10G
				value, appends = "+"+strings.TrimPrefix(value, "+"), false
			}
			if value, err = resolveRelative(key, value, before); err == nil {
				value, err = h.normalize(c.Description, q.Pair, key, value)
			}
			if appends && err == nil {
				// With q.Once, an added CD image goes to the end of the list, even if the list has
				// it.
				value, err = h.appendItems(c.Description, q.Pair, key, before[0][key], value, q.Once && key == "cdroms")
			}
			if err != nil {
				return nil, Refusal{err}
			}
			// A setting for one start also stores the value to which the key goes back afterwards.
			// If such a value is stored already, it stays, because before has the earlier one-time
			// value.
			if c.set(q.Pair, key, value); q.Once {
				back, isKept := c.base.get(once, q.Pair, key)
				if !isKept {
					back.Value = before[0][key]
				}
				c.put(once, q.Pair, key, back.Value)
			}
		}
	}
	if q.Once && slices.ContainsFunc(keys, func(key string) bool { return ruleOf(q.Pair, key)&atStart == 0 }) {
		return nil, refusef("once goes only with keys that wait for the VM's next start")
	}
	if before[0]["vm.adopt"] == "true" && (q.AddDisk != "" || q.RemoveDisk != nil || q.AddCard != nil || q.RemoveCard != nil) {
		return nil, errAdopted
	}
	if q.AddCard != nil || q.RemoveCard != nil {
		var changed []string
		if q.RemoveCard == nil {
			changed, err = c.addCard(q.Pair, q.AddCard, before)
		} else {
			changed, err = c.removeCard(q.Pair, q.RemoveCard, before)
		}
		if keys = append(keys, changed...); err != nil {
			return nil, Refusal{err}
		}
	}
	if q.AddDisk != "" {
		added, err := c.addDisk(q.Pair, q.AddDisk, before)
		if err != nil {
			return nil, Refusal{err}
		}
		keys = append(keys, added...)
	}
	if q.RemoveDisk != nil {
		if len(keys)+len(q.Unset) > 0 {
			return nil, refusef("remove_disk goes with no other change")
		}
		if keys, err = c.removeDisk(q.Pair, *q.RemoveDisk, before); err != nil {
			return nil, Refusal{err}
		}
	}
	if err := h.CheckResult(c, q.Pair); err != nil {
		return nil, Refusal{err}
	}
	// A new change ends the status's note on settings that were taken back after a failed start.
	c.NoteUndone(q.Pair, "")
	if !atSocket && q.Pair == "" {
		err = checkSecrets(before[0], keys)
	}
	return keys, err
}

// listOnHosts returns the values that each host of a VM will use from the VM's next start on. For
// "", it returns this host's values of the site's keys.
func (h *Host) listOnHosts(d Description, vm string) (all []values, err error) {
	if vm == "" {
		return []values{h.Resolve(d).Config.ListValues()}, nil
	}
	for _, host := range d.ListHosts(vm) {
		if p := d.readVM(host, vm); p != nil {
			// Ignore settings that do not fit, because the request may be about to correct them.
			p, _ = layOver(p, d.listTargets(vm), defaultImages)
			all = append(all, p.ListValues())
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("the site has no VM %q; it has %s", vm, termsafe.List(d.ListVMs()))
	}
	return all, nil
}

// ListVMs returns the sorted names of the site's VMs.
func (d Description) ListVMs() (names []string) {
	for _, host := range d.listOwners(nil, filed) {
		for name := range d.list(filed, host) {
			if _, gone := d.get(removed, host, name); name != "" && !gone && !d.IsRemoved(host) {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// normalize returns a value as colod writes it, so that equal values are equal texts.
func (h *Host) normalize(d Description, vm, key, text string) (string, error) {
	switch {
	case vm == "" && TakesContent(key):
		return text, nil
	case vm == "" && strings.HasPrefix(key, tokenPrefix):
		if !isTokenLine(strings.TrimPrefix(key, tokenPrefix) + " " + text) {
			return "", errors.New("this is no token: make one with colod access create NAME")
		}
		return text, nil
	case vm == "":
		c := *h.File
		err := c.SetValue(key, text)
		if key == "api.listen" && text != "" && !slices.ContainsFunc([]string{":", "0.0.0.0:", "[::]:", "127.0.0.1:", "localhost:"}, func(all string) bool { return strings.HasPrefix(text, all) }) {
			err = fmt.Errorf("api.listen: all hosts get this value, so leave the address out: write for example :7443, not %q", text)
		}
		return c.ListValues()[key], err
	}
	for _, host := range d.ListHosts(vm) {
		if p := d.readVM(host, vm); p != nil {
			p, _ = layOver(p, d.listTargets(vm), defaultImages)
			err := p.SetValue(key, text)
			return p.ListValues()[key], err
		}
	}
	return text, nil
}

// appendItems returns list with the items of more at its end. Both are JSON arrays. With
// mustBeLast, an item that the list has already moves to the end.
func (h *Host) appendItems(d Description, vm, key, list, more string, mustBeLast bool) (string, error) {
	var items, added []json.RawMessage
	if json.Unmarshal([]byte(cmp.Or(list, "[]")), &items) != nil || json.Unmarshal([]byte(more), &added) != nil || strings.HasSuffix(key, ".vlan") {
		return "", fmt.Errorf("nothing can be added to %s: write = in place of +=", key)
	}
	// Only QEMU's arguments may repeat. For other lists, a repeated command adds nothing.
	for _, item := range added {
		isSame := func(old json.RawMessage) bool { return bytes.Equal(old, item) }
		if mustBeLast {
			items = slices.DeleteFunc(items, isSame)
		}
		if key == "vm.args" || !slices.ContainsFunc(items, isSame) {
			items = append(items, item)
		}
	}
	text, err := json.Marshal(items)
	if err != nil {
		return "", err
	}
	return h.normalize(d, vm, key, string(text))
}

// set writes a setting. It is pending if a running VM cannot take it, or if its device is pending.
func (c *Change) set(vm, key, value string) {
	c.drop(once, vm, key)
	identity, _ := findIdentity(key)
	if _, diskWaits := c.get(pending, vm, identity); diskWaits || ruleOf(vm, key)&atStart != 0 {
		c.put(pending, vm, key, value)
		return
	}
	c.put(active, vm, key, value)
}

// unset gives a key the value of this host's file again. For most keys of a VM, it writes that
// value as a setting, because other hosts' files may differ, and a running VM keeps its machine.
// Tidy drops that setting when it is needless.
func (h *Host) unset(c *Change, vm, key string) error {
	if _, is := c.listTargets(vm)[key]; !is {
		return refusef("%s has no setting: see colod site", key)
	}
	// The setting is simply dropped for a key of the site, and for a key in which the files may
	// differ and that a running VM can take.
	if vm == "" || ruleOf(vm, key)&(perHost|atStart) == perHost {
		c.drop(active, vm, key)
		return nil
	}
	p := h.findOwn(c.Description, vm)
	if p == nil {
		p = c.readVM(c.ListHosts(vm)[0], vm)
	}
	value, has := "", false
	if p != nil {
		value, has = p.ListValues()[key]
	}
	if !has && strings.HasSuffix(key, "].size") {
		return refusef("colod disk add has made this disk, so no file has its size: give it one with colod disk resize %s SIZE --disk %s", vm, strings.Trim(key, "disk[].ze"))
	}
	if !has {
		return refusef("this host's file has no value for %s", key)
	}
	c.set(vm, key, value)
	return nil
}

func checkNamed(vm string) error {
	if vm == "" {
		return errors.New("name the VM")
	}
	return nil
}

// CheckResult refuses a change with which some host's entry would be invalid, now or at the next
// start. Each host itself checks what depends on that host, such as the size of an image.
func (h *Host) CheckResult(c *Change, vm string) error {
	if vm == "" {
		if err := h.Resolve(c.Description).Problems[""]; err != nil {
			return errors.Unwrap(err)
		}
		return nil
	}
	for _, host := range c.ListHosts(vm) {
		p := c.readVM(host, vm)
		if p == nil {
			continue
		}
		was, _ := layOver(p, c.base.list(active, vm), defaultImages)
		for _, settings := range []values{c.list(active, vm), c.listTargets(vm)} {
			now, err := layOver(p, settings, defaultImages)
			if err == nil {
				err = findNewProblems(p.FindProblems(), now.FindProblems())
			}
			if err != nil {
				return err
			}
			for i, d := range was.Disks {
				if i < len(now.Disks) && now.Disks[i].Size != d.Size && d.Kind == "shared" {
					return fmt.Errorf("disk %d is shared, and colod does not enlarge it: shut the VM down, and change its size in colod.yaml", i)
				}
			}
		}
	}
	return nil
}

// checkSecrets keeps a remote client from having a password sent to a server of its choice.
func checkSecrets(before values, keys []string) error {
	for secret, receivers := range map[string][]string{
		"notify.mail.password_file":  {"notify.mail.server", "notify.mail.oauth_url", "notify.ca"},
		"notify.webhook.header_file": {"notify.webhook.url"},
	} {
		for _, key := range receivers {
			if before[secret] != "" && slices.Contains(keys, key) && !slices.Contains(keys, secret) {
				return refusef("%s decides who gets %s: give both together", key, secret)
			}
		}
	}
	return nil
}

// HasSettings reports whether a VM has settings, and whether some are pending.
func (d Description) HasSettings(vm string) (some, waiting bool) {
	return len(d.listTargets(vm)) > 0, len(d.list(pending, vm)) > 0
}

// StartPending makes the pending settings of a VM take effect. Where a setting lasts for one start,
// the former value becomes pending. The VM must not be running.
func (c *Change) StartPending(vm string) {
	for key, value := range c.list(pending, vm) {
		c.put(active, vm, key, value)
		c.drop(pending, vm, key)
	}
	for key, value := range c.list(once, vm) {
		c.set(vm, key, value)
	}
	c.tidyRemoved(vm)
}

// DescribeKeys returns the values that these keys of a VM have, or will have from its next start
// on.
func (h *Host) DescribeKeys(d Description, vm string, keys []string) []api.Setting {
	all := []api.Setting{}
	hosts, err := h.listOnHosts(d, vm)
	if err != nil {
		return all
	}
	targets := d.listTargets(vm)
	for _, key := range keys {
		value, set := targets[key]
		if !set && !TakesContent(key) {
			value = hosts[0][key]
		}
		_, waits := d.get(pending, vm, key)
		when := policy.FindEffect(key).When
		if waits {
			when = policy.NextStart
		} else if when == policy.NextStart { // the VM has this value already
			when = policy.AtOnce
		}
		all = append(all, api.Setting{Pair: vm, Key: key, Value: FormatValue(vm, key, value), Pending: waits, Effect: string(when)})
	}
	return all
}

// ListSettings returns the settings of all VMs and of the site, for people.
func (d Description) ListSettings() []api.Setting {
	all := []api.Setting{}
	for _, vm := range d.listOwners(nil, active, pending) {
		for _, kind := range []string{active, pending} {
			for _, key := range sortKeys(d.list(kind, vm)) {
				e, _ := d.get(kind, vm, key)
				all = append(all, api.Setting{
					Pair: vm, Key: key, Value: FormatValue(vm, key, e.Value), Pending: kind == pending, Time: e.Time, Node: e.Host, By: e.By,
				})
			}
		}
	}
	return all
}

// ListDifferences returns the keys that all hosts should have in common, and in which their files
// differ.
func (d Description) ListDifferences() []api.Difference {
	all := []api.Difference{}
	for _, vm := range append([]string{""}, d.ListVMs()...) {
		byKey := map[string]values{}
		for _, host := range d.ListHosts(vm) {
			file := d.readFile(host, vm)
			for key, value := range file {
				// It is no difference if a setting overrides the files, if the files may differ in
				// the key, or if this file does not use the key's section.
				if _, set := d.get(active, vm, key); set || ruleOf(vm, key)&(local|perHost) != 0 || vm == "" && !hasSection(file, sectionOf(key)) {
					continue
				}
				if byKey[key] == nil {
					byKey[key] = values{}
				}
				byKey[key][host] = value
			}
		}
		for _, key := range slices.Sorted(maps.Keys(byKey)) {
			if v := byKey[key]; len(slices.Compact(slices.Sorted(maps.Values(v)))) > 1 {
				for host := range v {
					v[host] = FormatValue(vm, key, v[host])
				}
				all = append(all, api.Difference{Pair: vm, Key: key, Values: v})
			}
		}
	}
	return all
}
