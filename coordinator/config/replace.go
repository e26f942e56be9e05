package config

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// This file writes changed values into the text of a configuration file, as colod config save does.
// It works on lines, so that comments and layout stay. edit.go has the type list, which locates the
// VMs' entries in that text.

// ReplacePair replaces the named VM's entry in the text of the file at path. All other text stays.
func ReplacePair(path string, text []byte, name, entry string) ([]byte, error) {
	l, err := listIn(path, text)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(l.was.Pairs, func(p Pair) bool { return p.Name == name })
	if i < 0 {
		return nil, fmt.Errorf("%s has no VM %q", path, name)
	}
	item, err := readEntry(entry)
	if err != nil {
		return nil, err
	}
	if len(l.items) != len(l.was.Pairs) {
		return nil, errByHand
	}
	end := l.end
	if i+1 < len(l.items) {
		end = l.back(l.items[i+1], l.indent)
	}
	for j := range item {
		item[j] = strings.Repeat(" ", l.indent) + item[j]
	}
	return l.changed(path, slices.Replace(l.lines, l.items[i], end, item...), func(was, is []Pair) bool {
		return len(is) == len(was) && is[i].Name == name && sameVMs(is[:i], was[:i]) && sameVMs(is[i+1:], was[i+1:])
	})
}

// ReplaceNotify writes n in place of the key notify, or at the end of the text if that key is
// missing. All other text stays.
func ReplaceNotify(text []byte, n *Notify) []byte {
	sep := "\n"
	if strings.Contains(string(text), "\r\n") {
		sep = "\r\n"
	}
	l := list{lines: strings.Split(strings.TrimRight(strings.ReplaceAll(string(text), "\r\n", "\n"), "\n"), "\n")}
	var keys []string
	if below := formatKeys(reflect.ValueOf(*n)); len(below) > 0 {
		keys = append([]string{"notify:"}, indented(below)...)
	}
	// The lines from l.head up to l.end are replaced. They reach from the key notify to the next
	// top-level key, without the comments and blank lines before that key.
	l.head, l.end = len(l.lines), len(l.lines)
	if at := slices.IndexFunc(l.lines, func(s string) bool { return strings.HasPrefix(s, "notify:") }); at >= 0 {
		l.head = at
		if next := slices.IndexFunc(l.lines[at+1:], func(s string) bool { return s != "" && !strings.ContainsRune(" \t#}", rune(s[0])) }); next >= 0 {
			l.end = at + 1 + next
		}
		l.end = l.back(l.end, 0)
	}
	return []byte(strings.Join(slices.Replace(l.lines, l.head, l.end, keys...), sep) + sep)
}

// OmitDerived returns a VM of c without the values that follow from other keys, as a person would
// write it.
func (c *Config) OmitDerived(p Pair) *Pair {
	if reflect.DeepEqual(p.Fencing, c.Fencing) {
		p.Fencing = Fencing{}
	}
	p.Networks = slices.Clone(p.Networks)
	cards := []*Network{&p.Network}
	for i := range p.Networks {
		cards = append(cards, &p.Networks[i])
	}
	for _, n := range cards {
		if n.Uplink == n.Tap+"up" {
			n.Uplink = ""
		}
	}
	return &p
}
