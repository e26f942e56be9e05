package config

import (
	"encoding"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"strings"

	"colod/coordinator/config/policy"
	"colod/internal/hardware"
)

// This file writes and reads one VM's configuration (its "entry" or "description") as JSON, for
// other hosts and for backups. The site's description is the data that all hosts share (package
// site). A "newer" key is one that an older release would refuse, so it is stored apart from the
// entry.

// EncodePair writes the description of a VM as JSON with the keys of the file, so that another host
// can read it with DecodePair. It omits the fencing command, because each host has its own, and the
// values of the environment. Both may hold passwords, and other hosts use neither.
//
// The text is a stored format: the site's description and backups hold it, and colod compares
// stored entries with new ones to find edits. So the same entry must always give the same bytes.
func EncodePair(p *Pair) ([]byte, error) {
	described := *p
	described.VM.Env = maps.Clone(p.VM.Env)
	for name := range described.VM.Env {
		described.VM.Env[name] = ""
	}
	out := plain(reflect.ValueOf(described))
	if keys, ok := out.(map[string]any); ok {
		delete(keys, "fencing")
		omitNewerKeys(keys, "")
		if len(p.Networks) > 0 {
			delete(keys, "network") // it is the first of networks
		}
	}
	return json.Marshal(out)
}

// omitNewerKeys deletes the keys of policy.IsNewer from the section at path, because the site's
// description stores them apart from the entry. A section that has only such keys is deleted too.
func omitNewerKeys(section map[string]any, path string) {
	maps.DeleteFunc(section, func(name string, value any) bool {
		key := join(path, name)
		if inner, ok := value.(map[string]any); ok && len(inner) > 0 && !policy.IsNewer(key) {
			omitNewerKeys(inner, key)
			return len(inner) == 0
		}
		return policy.IsNewer(key)
	})
}

// CopyNewerKeys gives p the values that from has for the keys of policy.IsNewer, which EncodePair
// leaves out.
func (p *Pair) CopyNewerKeys(from *Pair) {
	copyNewerKeys(reflect.ValueOf(p).Elem(), reflect.ValueOf(from).Elem(), "")
}

func copyNewerKeys(to, from reflect.Value, key string) {
	if policy.IsNewer(key) {
		to.Set(from)
	} else if to.Kind() == reflect.Struct {
		for _, f := range fieldsOf(to.Type()) {
			copyNewerKeys(to.Field(f.index), from.Field(f.index), join(key, f.name))
		}
	}
}

// plain turns a value into what encoding/json writes with the file's keys.
func plain(v reflect.Value) any {
	if m, ok := v.Interface().(encoding.TextMarshaler); ok {
		if b, err := m.MarshalText(); err == nil {
			return string(b)
		}
	}
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			return nil
		}
		return plain(v.Elem())
	case reflect.Struct:
		out := map[string]any{}
		for _, f := range fieldsOf(v.Type()) {
			fv := v.Field(f.index)
			if k := fv.Kind(); (k == reflect.Pointer || k == reflect.Slice || k == reflect.Map) && fv.IsNil() {
				continue
			}
			value := plain(fv)
			// A key with the tag encode:"set" is left out while it has its default.
			if f.sf.Tag.Get("encode") == "set" && (fv.IsZero() || fmt.Sprint(value) == f.sf.Tag.Get("default")) {
				continue
			}
			if keys, ok := value.(map[string]any); ok && len(keys) == 0 && f.sf.Tag.Get("encode") == "set" {
				continue
			}
			out[f.name] = value
		}
		return out
	case reflect.Slice:
		out := make([]any, 0, v.Len())
		for i := range v.Len() {
			out = append(out, plain(v.Index(i)))
		}
		return out
	case reflect.Map:
		out := map[string]any{}
		for _, k := range v.MapKeys() {
			out[k.String()] = plain(v.MapIndex(k))
		}
		return out
	}
	return v.Interface()
}

// DecodePair reads what EncodePair wrote on another host, and checks it as strictly as a file. This
// host need not be in the VM's list of hosts. Problems show name in place of a file name. bridge
// and tap replace the network devices of the other host, but a VM on the bridge colod-test stays on
// that bridge.
func DecodePair(name string, data []byte, bridge, tap string) (*Pair, error) {
	return decodeVM(name, data, func(p *Pair) error {
		if n := len(p.Networks); n > 1 {
			return fmt.Errorf("%s: the VM has %d network cards, and a host that the VM does not list offers one bridge; add the host to the key nodes of the VM", name, n)
		}
		if len(p.Networks) == 1 {
			p.Network, p.Networks = p.Networks[0], nil
		}
		p.Network.Bridge, p.Network.Tap, p.Network.Uplink = hardware.ChooseSpareBridge(p.Network.Bridge, bridge), tap, tap+"up"
		return nil
	})
}

// CheckPair reads one VM's entry of the list pairs, and checks it as strictly as a file. Problems
// show name in place of a file name.
func CheckPair(name string, data []byte) (*Pair, error) {
	return decodeVM(name, data, func(*Pair) error { return nil })
}

// decodeVM decodes and checks one VM's entry. Between the two steps it calls place, which may
// adapt the entry to this host.
func decodeVM(name string, data []byte, place func(*Pair) error) (*Pair, error) {
	p := &Pair{}
	d := decode(name, data, p)
	if !d.broken {
		if err := place(p); err != nil {
			return nil, err
		}
		c := &Config{Pairs: []Pair{*p}}
		ck := checker{wrapAsFirstEntry(d)}
		ck.vms(c)
		d.problems = ck.d.problems
	}
	if len(d.problems) > 0 {
		return nil, d.sorted()
	}
	p.completeCards()
	if strings.TrimSpace(p.Name) == "" {
		return nil, fmt.Errorf("%s: the VM has no name", name)
	}
	return p, nil
}

// wrapAsFirstEntry takes the decoder of a single VM's entry, and returns one in which that entry is
// pairs[0], as the checks expect.
func wrapAsFirstEntry(d *decoder) *decoder {
	s := &decoder{file: d.file, problems: d.problems, pos: map[string]place{"pairs": {}}}
	for key, at := range d.pos {
		if key == "" {
			s.pos["pairs[0]"] = at
		} else {
			s.pos["pairs[0]."+key] = at
		}
	}
	return s
}
