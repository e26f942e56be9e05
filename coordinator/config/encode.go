package config

import (
	"encoding"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"strings"

	"colod/internal/hardware"
)

// EncodePair writes the description of a pair as JSON with the keys of the
// file, so that another node can read it with DecodePair. It holds no fencing
// command, because each node has its own, and of the environment only the
// names: both may hold passwords, and other nodes use neither.
func EncodePair(p *Pair) ([]byte, error) {
	told := *p
	told.VM.Env = maps.Clone(p.VM.Env)
	for name := range told.VM.Env {
		told.VM.Env[name] = ""
	}
	out := plain(reflect.ValueOf(told))
	if keys, ok := out.(map[string]any); ok {
		delete(keys, "fencing")
		delete(keys, "start")               // 0011e8a6 refuses it
		delete(keys, "keep_slow_secondary") // bbf56c3f does
		delete(keys["vm"].(map[string]any), "boot_cd")
		if len(p.Networks) > 0 {
			delete(keys, "network") // it is the first of networks
		}
	}
	return json.Marshal(out)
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
			if f.sf.Tag.Get("encode") == "set" && (fv.IsZero() || fmt.Sprint(value) == f.sf.Tag.Get("default")) { // older nodes refuse the key, and are as it says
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

// DecodePair reads what EncodePair wrote on another node, and checks it as
// strictly as a file, for use on a node that need not be in its list. name is
// shown in problems in the place of a file's. The devices that belong to the
// other node are replaced by bridge and tap. A VM on the bridge colod-test stays on it.
func DecodePair(name string, data []byte, bridge, tap string) (*Pair, error) {
	return decodePair(name, data, func(p *Pair) error {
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

// CheckPair reads an entry of the list pairs, and checks it as strictly as a file. name is shown in problems in the place of a file's.
func CheckPair(name string, data []byte) (*Pair, error) {
	return decodePair(name, data, func(*Pair) error { return nil })
}

func decodePair(name string, data []byte, place func(*Pair) error) (*Pair, error) {
	p := &Pair{}
	d := decode(name, data, p)
	if !d.broken {
		if err := place(p); err != nil {
			return nil, err
		}
		c := &Config{Pairs: []Pair{*p}}
		ck := checker{shifted(d)}
		ck.pairs(c)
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

// shifted is the decoder of one pair in the place of a list of one.
func shifted(d *decoder) *decoder {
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
