package config

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"colod/internal/util/usertext"
)

// This file edits the list of VMs (the key pairs) in the text of a configuration file. It works on
// lines, so that comments and layout stay. It then decodes the result, and refuses the edit if
// anything else has changed.

// errByHand is for files whose layout the functions below do not understand.
var errByHand = errors.New("the pairs section is written in a form that colod does not change: change it yourself")

// AddPair appends a VM's entry, as colod import prints it, to the list pairs in the text of the
// file at path. All other text stays.
func AddPair(path string, text []byte, entry string) ([]byte, error) {
	l, err := listIn(path, text)
	if err != nil {
		return nil, err
	}
	item, err := readEntry(entry)
	if err != nil {
		return nil, err
	}
	var lines []string
	for _, line := range item {
		if !slices.Contains([]string{"---", endFollows, endOfEntry}, strings.TrimSpace(line)) {
			lines = append(lines, strings.Repeat(" ", l.indent)+line)
		}
	}
	l.lines[l.head] = l.title
	text, err = l.changed(path, slices.Insert(l.lines, l.end, lines...), func(was []Pair, is []Pair) bool {
		return len(is) == len(was)+1 && sameVMs(is[:len(was)], was)
	})
	// The entry is checked by itself only now, because it may use anchors of the file.
	if err != nil {
		if d := decode("the entry", []byte(strings.Join(item, "\n")), &Pair{}); d.broken {
			return nil, d.sorted()
		}
	}
	return text, err
}

// YAML that is cut off after a whole line is still valid, so these comments show that an entry is
// complete.
const (
	endFollows = "# colod config add expects the last line of this entry: " + endOfEntry
	endOfEntry = "# end of entry"
)

// MarkEnd adds comments to an entry, by which [AddPair] notices that its last lines were lost.
func MarkEnd(entry string) string {
	first, rest, _ := strings.Cut(entry, "\n")
	return first + "\n    " + endFollows + "\n" + rest + "    " + endOfEntry + "\n"
}

// readEntry returns the lines of one item of a list, without the indentation of its dash.
func readEntry(entry string) ([]string, error) {
	text, err := usertext.Decode([]byte(entry))
	if text == nil && err != nil {
		return nil, fmt.Errorf("read the entry: %w", err)
	}
	lines := strings.Split(strings.TrimRight(string(text), " \t\n"), "\n")
	indent, items, isCutOff := -1, 0, false
	for i, line := range lines {
		plain := strings.TrimSpace(line)
		// The entry counts as cut off from the comment endFollows on, until endOfEntry comes.
		isCutOff = plain == endFollows || isCutOff && plain != endOfEntry
		if plain == "" || plain[0] == '#' || plain == "---" {
			continue
		}
		depth := len(line) - len(strings.TrimLeft(line, " "))
		if indent < 0 && plain[0] != '-' {
			return nil, fmt.Errorf("line %d of the entry is %.40q: an entry begins with \"- name:\", as colod import prints it", i+1, plain)
		}
		if indent < 0 {
			indent = depth
		}
		if depth <= indent && plain[0] == '-' {
			items++
		}
	}
	switch {
	case items == 0:
		return nil, errors.New("the entry is empty: if colod import has failed, run it again")
	case items > 1:
		return nil, fmt.Errorf("there are %d entries: add one at a time", items)
	case isCutOff:
		return nil, fmt.Errorf("the entry is cut off, because its last line %q is missing: copy it again, or add that line if you have removed it", endOfEntry)
	}
	for i, line := range lines {
		lines[i] = line[min(indent, len(line)-len(strings.TrimLeft(line, " "))):]
	}
	return lines, nil
}

// RemovePair removes the named VM from the text of the file at path. All other text stays.
func RemovePair(path string, text []byte, name string) ([]byte, error) {
	l, err := listIn(path, text)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(l.was.Pairs, func(p Pair) bool { return p.Name == name })
	if i < 0 {
		return nil, fmt.Errorf("%s has no VM %q", path, name)
	}
	if len(l.items) != len(l.was.Pairs) {
		return nil, errByHand
	}
	end := l.end
	if i+1 < len(l.items) {
		end = l.back(l.items[i+1], l.indent)
	}
	if len(l.items) == 1 {
		l.lines[l.head] = strings.Replace(l.title, "pairs:", "pairs: []", 1)
	}
	return l.changed(path, slices.Delete(l.lines, l.items[i], end), func(was []Pair, is []Pair) bool {
		return sameVMs(is, slices.Delete(slices.Clone(was), i, i+1))
	})
}

// list is the position of the list pairs in a text.
type list struct {
	was    *Config // the text before the edit, decoded
	lines  []string
	crlf   bool
	head   int    // line of the key
	title  string // that line without the value []
	items  []int  // first line of each item
	indent int    // of the items
	end    int    // line after the last item
}

// listIn finds the list pairs in the text of the file at path. If the text lacks that key, listIn
// adds it to the lines.
func listIn(path string, text []byte) (*list, error) {
	l := &list{was: &Config{}, crlf: strings.Contains(string(text), "\r\n"), head: -1, indent: 2}
	// Other problems do not prevent an edit, but it must be known which VMs the file has.
	if d := decode(path, text, l.was); d.broken || len(l.was.Pairs) == 0 && d.hasIn("pairs[") {
		return nil, d.sorted()
	}
	l.lines = strings.Split(strings.TrimRight(strings.ReplaceAll(string(text), "\r\n", "\n"), "\n"), "\n")
	l.head = slices.IndexFunc(l.lines, func(s string) bool { return strings.HasPrefix(s, "pairs:") })
	if l.head < 0 {
		if len(l.was.Pairs) > 0 {
			return nil, errByHand
		}
		l.lines = append(l.lines, "pairs:")
		l.head = len(l.lines) - 1
	}
	value, comment, _ := strings.Cut(strings.TrimPrefix(l.lines[l.head], "pairs:"), "#")
	switch strings.TrimSpace(value) {
	case "":
		l.title = l.lines[l.head]
	case "[]":
		if l.title = "pairs:"; comment != "" {
			l.title += " #" + comment
		}
	default:
		return nil, errByHand
	}
	// The list ends before the next top-level key: a line that is neither indented, nor a comment,
	// nor an item.
	next := slices.IndexFunc(l.lines[l.head+1:], func(s string) bool { return s != "" && !strings.ContainsRune(" \t#-", rune(s[0])) })
	if next < 0 {
		next = len(l.lines) - l.head - 1
	}
	l.end = l.back(l.head+1+next, 0)
	for i := l.head + 1; i < l.end; i++ {
		plain := strings.TrimLeft(l.lines[i], " ")
		indent := len(l.lines[i]) - len(plain)
		// A dash at another depth than the first item's belongs to a list within an entry.
		if !strings.HasPrefix(plain, "-") || len(l.items) > 0 && indent != l.indent {
			continue
		}
		l.indent = indent
		l.items = append(l.items, i)
	}
	return l, nil
}

// back returns the first of the blank lines and comments that precede a line. It stops at a comment
// that is indented deeper than indent, because that comment belongs to the lines above it.
func (l *list) back(line, indent int) int {
	for line > l.head+1 {
		plain := strings.TrimLeft(l.lines[line-1], " \t")
		if plain != "" && (plain[0] != '#' || len(l.lines[line-1])-len(plain) > indent) {
			break
		}
		line--
	}
	return line
}

// changed joins the lines into the new text. It fails unless right accepts the new list of VMs, and
// all other keys have kept their values.
func (l *list) changed(path string, lines []string, right func(was, is []Pair) bool) ([]byte, error) {
	sep := "\n"
	if l.crlf {
		sep = "\r\n"
	}
	text := []byte(strings.Join(lines, sep) + sep)
	is := &Config{}
	if d := decode(path, text, is); d.broken {
		return nil, errByHand
	}
	was, vms := *l.was, is.Pairs
	was.Pairs, is.Pairs = nil, nil
	if !right(l.was.Pairs, vms) || !reflect.DeepEqual(&was, is) {
		return nil, errByHand
	}
	return text, nil
}

func sameVMs(a, b []Pair) bool {
	return slices.EqualFunc(a, b, func(a, b Pair) bool { return reflect.DeepEqual(a, b) })
}

// hasIn reports whether there is a problem in a key with the given prefix.
func (d *decoder) hasIn(key string) bool {
	return slices.ContainsFunc(d.problems, func(p Problem) bool { return strings.HasPrefix(p.Key, key) })
}
