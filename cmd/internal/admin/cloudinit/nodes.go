package cloudinit

import (
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// This file reads values from the nodes of a parsed YAML document.

// fields are the values of a YAML mapping, by their keys.
type fields map[string]field

type field struct {
	line  int // of the key
	value *yaml.Node
}

// resolve returns the node that an alias stands for, or n.
func resolve(n *yaml.Node) *yaml.Node {
	if n != nil && n.Alias != nil {
		return n.Alias
	}
	return n
}

func isKind(n *yaml.Node, kind yaml.Kind) bool { return n != nil && n.Kind == kind }

// readFields returns the fields of a mapping, and none for another node. As in PyYAML, the last of
// two equal keys counts, and merged mappings only fill gaps.
func readFields(n *yaml.Node) fields {
	all, seen := fields{}, map[*yaml.Node]bool{}
	var add func(n *yaml.Node)
	add = func(n *yaml.Node) {
		if !isKind(n, yaml.MappingNode) || seen[n] {
			return
		}
		seen[n] = true
		var merged []*yaml.Node
		for i := len(n.Content) - 2; i >= 0; i -= 2 {
			key, value := resolve(n.Content[i]), resolve(n.Content[i+1])
			if key.Tag == "!!merge" {
				merged = append(merged, listItems(value)...)
			} else if !all.has(key.Value) {
				all[key.Value] = field{key.Line, value}
			}
		}
		for _, m := range merged {
			add(m)
		}
	}
	add(n)
	return all
}

func (f fields) has(key string) bool { return f[key].value != nil }

// readMapping returns the fields of the mapping under key.
func (f fields) readMapping(key string) fields { return readFields(f[key].value) }

// readText returns the scalar under key, or "".
func (f fields) readText(key string) string {
	if n := f[key].value; isKind(n, yaml.ScalarNode) && n.Tag != "!!null" {
		return n.Value
	}
	return ""
}

// isTrue and isFalse know the words of YAML 1.1. Neither holds for a key that is absent.
func (f fields) isTrue(key string) bool {
	return slices.Contains([]string{"true", "yes", "on", "1"}, strings.ToLower(f.readText(key)))
}

func (f fields) isFalse(key string) bool {
	return slices.Contains([]string{"false", "no", "off", "0"}, strings.ToLower(f.readText(key)))
}

// listKeys returns the keys in the order of their lines.
func (f fields) listKeys() []string {
	keys := slices.Sorted(maps.Keys(f))
	slices.SortStableFunc(keys, func(a, b string) int { return f[a].line - f[b].line })
	return keys
}

// listItems returns the items of a list. Any other value but null is its own only item.
func listItems(n *yaml.Node) (items []*yaml.Node) {
	switch n = resolve(n); {
	case n == nil || n.Tag == "!!null":
		return nil
	case n.Kind != yaml.SequenceNode:
		return []*yaml.Node{n}
	}
	for _, item := range n.Content {
		items = append(items, resolve(item))
	}
	return items
}
