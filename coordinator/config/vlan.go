package config

import (
	"fmt"
	"maps"
	"reflect"
	"strconv"
	"strings"

	"github.com/goccy/go-yaml/ast"

	"colod/internal/util/usertext"
)

// VLANs are the VLANs of a VM's port on a VLAN-aware bridge. In the file they are a number, for a
// VM that sends no tags, or a list, for a VM that tags its frames itself.
type VLANs []VLANRange

// VLANRange is one VLAN or several in a row.
type VLANRange struct {
	First, Last int
	Untagged    bool // the VM's frames without a tag belong to this VLAN; First equals Last
}

var vlansType = reflect.TypeFor[VLANs]()

const maxVLAN = 4094

const vlanForms = "write a number from 1 to 4094, such as 100, or for a VM that tags its frames a list such as [10, 20-29, 5 untagged]"

// ParseVLAN reads an item of the list.
func ParseVLAN(s string) (VLANRange, error) {
	bad := fmt.Errorf("%q is not a VLAN; %s", s, vlanForms)
	var r VLANRange
	text, untagged := strings.CutSuffix(strings.ToLower(strings.TrimSpace(s)), " untagged")
	first, last, several := strings.Cut(strings.TrimSpace(text), "-")
	if !several {
		last = first
	}
	for _, e := range []struct {
		text string
		to   *int
	}{{first, &r.First}, {last, &r.Last}} {
		n, err := strconv.ParseUint(strings.TrimSpace(e.text), 10, 16)
		if err != nil || n < 1 || n > maxVLAN {
			return r, bad
		}
		*e.to = int(n)
	}
	switch r.Untagged = untagged; {
	case r.Last < r.First:
		return r, fmt.Errorf("%q begins with its higher end; write %d-%d", s, r.Last, r.First)
	case r.Untagged && r.First != r.Last:
		return r, fmt.Errorf("%q are several VLANs, but frames without a tag can belong to one only; name only that one", s)
	}
	return r, nil
}

func (r VLANRange) String() string {
	s := strconv.Itoa(r.First)
	if r.Last != r.First {
		s += "-" + strconv.Itoa(r.Last)
	}
	if r.Untagged {
		s += " untagged"
	}
	return s
}

// String is the value as it stands in the file.
func (v VLANs) String() string {
	if len(v) == 1 && v[0].Untagged {
		return strconv.Itoa(v[0].First)
	}
	items := make([]string, len(v))
	for i, r := range v {
		items[i] = r.String()
	}
	return "[" + strings.Join(items, ", ") + "]"
}

// Equal reports whether two lists name the same VLANs.
func (v VLANs) Equal(o VLANs) bool { return maps.Equal(v.each(), o.each()) }

// each returns all VLANs by number. The value is true for the untagged VLAN.
func (v VLANs) each() map[int]bool {
	all := map[int]bool{}
	for _, r := range v {
		for id := r.First; id <= r.Last; id++ {
			all[id] = r.Untagged
		}
	}
	return all
}

// MarshalText writes the item as it stands in the list.
func (r VLANRange) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// vlans reads a number or a list.
func (d *decoder) vlans(n ast.Node, v reflect.Value, key string) {
	items, isList := []ast.Node{n}, false
	if s, ok := n.(*ast.SequenceNode); ok {
		items, isList = s.Values, true
	} else if text, _ := scalarText(n); len(usertext.SplitList(text)) > 1 {
		items, isList = nil, true
		for _, item := range usertext.SplitList(text) {
			items = append(items, &ast.StringNode{Token: n.GetToken(), Value: item})
		}
	}
	var out VLANs
	for i, item := range items {
		path := key
		if isList {
			path = fmt.Sprintf("%s[%d]", key, i)
		}
		text, ok := scalarText(item)
		if !ok {
			d.addWrongKind(item, path, "a VLAN", vlanForms)
			continue
		}
		r, err := ParseVLAN(text)
		if err == nil && !isList && (r.First != r.Last || r.Untagged) {
			err = fmt.Errorf("%q is an item of a list; write [%s]", text, text)
		}
		for _, o := range out {
			switch {
			case err != nil:
			case r.First <= o.Last && o.First <= r.Last:
				err = fmt.Errorf("%q names a VLAN again that is in %q; name each of them once", text, o)
			case r.Untagged && o.Untagged:
				err = fmt.Errorf("%q is the second untagged VLAN, after %q; frames without a tag can be of one only", text, o)
			}
		}
		if err != nil {
			what, cure, _ := strings.Cut(err.Error(), "; ")
			d.add(at(item), path, what, cure)
			continue
		}
		// A single number is for a VM that sends no tags.
		r.Untagged = r.Untagged || !isList
		out = append(out, r)
	}
	v.Set(reflect.ValueOf(out))
}

// vlansSchema returns the JSON schema of the key vlan, for editors.
func vlansSchema() map[string]any {
	number := map[string]any{"type": "integer", "minimum": 1, "maximum": maxVLAN}
	item := map[string]any{"type": "string", "pattern": `^[0-9]+( *- *[0-9]+| untagged)?$`}
	return map[string]any{"anyOf": []any{number, map[string]any{"type": "array", "items": map[string]any{"anyOf": []any{number, item}}}}}
}
