package config

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	yaml "github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/parser"
	"github.com/goccy/go-yaml/token"

	"colod/internal/util/usertext"
)

// This file decodes the YAML of a configuration into its Go types, and collects each problem with
// its position in the file.

// maxFile bounds the configuration file.
const maxFile = 1 << 20

// decoder walks a YAML tree and the configuration's types together. It replaces the library's own
// decoding, which stops at the first error, and has no position for values that a type's own method
// refuses.
type decoder struct {
	file     string
	problems Problems
	warnings Problems         // see Config.Warnings
	pos      map[string]place // position of each key path, for the later checks
	broken   bool             // the tree could not be read at all
}

// place is a position in the file. Both numbers begin at 1, and 0 means that it is not known.
type place struct{ line, column int }

var (
	durationType = reflect.TypeFor[Duration]()
	sizeType     = reflect.TypeFor[Size]()
	roomType     = reflect.TypeFor[Room]()
)

// decode fills out (with defaults first) and collects all problems.
func decode(file string, data []byte, out any) *decoder {
	d := &decoder{file: file, pos: map[string]place{}}
	v := reflect.ValueOf(out).Elem()
	setDefaults(v)
	body := d.parse(data)
	if body == nil {
		return d
	}
	d.value(body, v, "", reflect.StructField{})
	return d
}

// parse reads the text into a tree. A panic in the YAML library becomes a problem of the file.
func (d *decoder) parse(data []byte) (body ast.Node) {
	d.broken = true
	defer func() {
		if r := recover(); r != nil {
			body = nil
			d.broken = true
			d.add(place{}, "", fmt.Sprintf("the YAML reader gave up: %v", r), "simplify the file: plain mappings, lists and scalars are enough")
		}
	}()
	if len(data) > maxFile {
		d.add(place{}, "", fmt.Sprintf("the file has %d bytes, more than %d", len(data), maxFile), "is this the right file?")
		return nil
	}
	data, err := usertext.Decode(data)
	if unread, ok := errors.AsType[*usertext.Error](err); ok {
		p := d.problem(place{unread.Line, min(unread.Line, 1)}, "", unread.What, unread.Cure)
		if data == nil {
			d.problems = append(d.problems, p)
			return nil
		}
		// Only a warning: the bad bytes are in a comment, and a daemon has run with them.
		d.warnings = append(d.warnings, p)
	}
	f, err := parser.ParseBytes(data, 0, parser.AllowDuplicateMapKey())
	if err != nil {
		if se, ok := errors.AsType[*yaml.SyntaxError](err); ok {
			p := place{}
			if se.Token != nil && se.Token.Position != nil {
				p = place{se.Token.Position.Line, se.Token.Position.Column}
			}
			if at, ok := pastedSpace(data, p.line); ok {
				d.add(at, "", "there is a no-break space, as web pages and word processors have them", "replace it by an ordinary one")
				return nil
			}
			d.add(p, "", "this is not YAML: "+firstLine(se.Message), "check indentation and quotes of this line and the one above")
			return nil
		}
		d.add(place{}, "", "this is not YAML: "+firstLine(err.Error()), "check indentation and quotes")
		return nil
	}
	var bodies []ast.Node
	for _, doc := range f.Docs {
		if doc.Body != nil && doc.Body.Type() != ast.NullType && doc.Body.Type() != ast.CommentType {
			bodies = append(bodies, doc.Body)
		}
	}
	switch len(bodies) {
	case 0:
		d.add(place{}, "", "the file is empty", "colod config example prints one to start from")
		return nil
	case 1:
		d.broken = false
		return bodies[0]
	}
	d.add(at(bodies[1]), "", "the file has more than one document", "remove what follows the line ---")
	return nil
}

// pastedSpace finds a Unicode space that YAML does not accept as a space, in the given line or next
// to it. One behind a key or in the indentation counts in any line before, because the reader takes
// the lines that follow it for one text.
func pastedSpace(text []byte, line int) (place, bool) {
	for i, l := range strings.Split(string(text), "\n") {
		at := strings.IndexAny(l, "\u00a0\u2007\u202f\u3000")
		if at < 0 || i > line {
			continue
		}
		before := strings.TrimLeft(l[:at], " -")
		isSyntax := before == "" || strings.HasSuffix(before, ":") && !strings.ContainsAny(before, " #")
		if isSyntax || i+1 >= line-1 {
			return place{i + 1, 1 + len([]rune(l[:at]))}, true
		}
	}
	return place{}, false
}

func firstLine(s string) string {
	s, _, _ = strings.Cut(s, "\n")
	return s
}

// at returns the position of a YAML node.
func at(n ast.Node) place {
	if n == nil {
		return place{}
	}
	// A mapping's own token is its first colon; its place is its first key.
	switch m := n.(type) {
	case *ast.MappingNode:
		if !m.IsFlowStyle && len(m.Values) > 0 {
			return at(m.Values[0].Key)
		}
	case *ast.MappingValueNode:
		return at(m.Key)
	}
	return tokenPlace(n.GetToken())
}

func tokenPlace(t *token.Token) place {
	if t == nil || t.Position == nil {
		return place{}
	}
	return place{t.Position.Line, t.Position.Column}
}

func (d *decoder) add(p place, key, what, cure string) {
	d.problems = append(d.problems, d.problem(p, key, what, cure))
}

func (d *decoder) problem(p place, key, what, cure string) Problem {
	return Problem{File: d.file, Line: p.line, Column: p.column, Key: key, What: what, Cure: cure}
}

// value reads the YAML node n into v, whose key path is key and whose struct field is sf.
func (d *decoder) value(n ast.Node, v reflect.Value, key string, sf reflect.StructField) {
	if _, seen := d.pos[key]; !seen {
		d.pos[key] = at(n)
	}
	switch n := n.(type) {
	case *ast.AnchorNode, *ast.AliasNode, *ast.MergeKeyNode:
		d.add(at(n), key, "anchors, aliases and merge keys are not used here", "write the value out")
		return
	case *ast.TagNode:
		d.add(at(n), key, "tags are not used here", "write the plain value")
		return
	}
	switch v.Type() {
	case durationType, sizeType, roomType:
		d.scalar(n, v, key, sf)
		return
	case vlansType:
		d.vlans(n, v, key)
		return
	}
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
			setDefaults(v.Elem())
		}
		d.value(n, v.Elem(), key, sf)
	case reflect.Struct:
		d.mapping(n, v, key)
	case reflect.Slice:
		d.sequence(n, v, key, sf)
	case reflect.Map:
		d.stringMap(n, v, key)
	default:
		d.scalar(n, v, key, sf)
	}
}

// addWrongKind reports a YAML node of the wrong kind for its key. Below notify it leaves out the
// value, which may hold a token.
func (d *decoder) addWrongKind(n ast.Node, key, want, cure string) {
	what := want + " is expected here"
	if _, isValue := scalarText(n); !isValue || !isBelowNotify(key) {
		what += ", not " + describe(n)
	}
	d.add(at(n), key, what, cure)
}

// entries returns the key-value nodes of a mapping. If n is no mapping, it adds a problem and
// returns false.
func (d *decoder) entries(n ast.Node, key, want string) ([]*ast.MappingValueNode, bool) {
	switch m := n.(type) {
	case *ast.MappingNode:
		return m.Values, true
	case *ast.MappingValueNode:
		return []*ast.MappingValueNode{m}, true
	}
	d.addWrongKind(n, key, "a mapping", want)
	return nil, false
}

// mapping reads a YAML mapping into the struct v. It reports keys that are unknown, given twice,
// empty or missing.
func (d *decoder) mapping(n ast.Node, v reflect.Value, key string) {
	fields := fieldsOf(v.Type())
	names := make([]string, 0, len(fields))
	for _, f := range fields {
		names = append(names, f.name)
	}
	entries, ok := d.entries(n, key, "with the keys "+strings.Join(names, ", "))
	if !ok {
		return
	}
	seen := map[string]place{}
	for _, e := range entries {
		name, kp, ok := d.key(e, key)
		if !ok {
			continue
		}
		path := join(key, name)
		if first, dup := seen[name]; dup {
			d.add(kp, path, fmt.Sprintf("the key is given twice, first in line %d", first.line), "remove one of them")
			continue
		}
		seen[name] = kp
		i := slices.Index(names, name)
		if i < 0 {
			d.add(kp, path, "unknown key", cmp.Or(suggestKey(name, names), "the keys here are "+strings.Join(names, ", ")))
			continue
		}
		d.pos[path] = kp
		f := fields[i]
		if e.Value == nil || e.Value.Type() == ast.NullType {
			d.add(kp, path, "the key has no value", "give one or remove the key")
			continue
		}
		d.value(e.Value, v.Field(f.index), path, f.sf)
	}
	for _, f := range fields {
		if f.sf.Tag.Get("required") == "true" {
			// The tag unless names a key that may be given in place of this one.
			if _, other := seen[f.sf.Tag.Get("unless")]; other {
				continue
			}
			if _, ok := seen[f.name]; !ok {
				cure := "add it"
				if ex := f.sf.Tag.Get("example"); ex != "" {
					cure = fmt.Sprintf("add it, for example %s: %s", f.name, ex)
				}
				p := d.pos[key]
				if key == "" {
					p = place{1, 1}
				}
				d.add(p, join(key, f.name), "the key is missing", cure)
			}
		}
	}
}

// key returns the name and the position of an entry of a mapping.
func (d *decoder) key(e *ast.MappingValueNode, parent string) (string, place, bool) {
	p := at(e.Key)
	switch k := e.Key.(type) {
	case *ast.MergeKeyNode, *ast.MappingKeyNode:
		d.add(p, parent, "merge keys and complex keys are not used here", "write the keys out")
		return "", p, false
	case ast.ScalarNode:
		return k.GetToken().Value, p, true
	}
	d.add(p, parent, "the key is not a plain word", "write a plain key")
	return "", p, false
}

// splitItems reads a list of strings that is written as one scalar with commas. The struct tag list
// is "paths" for a list of files, and "verbatim" for a list that is never split, because its items
// have commas of their own.
func splitItems(n ast.Node, sf reflect.StructField) (items []string) {
	text, ok := scalarText(n)
	switch form := sf.Tag.Get("list"); {
	case !ok, sf.Type != reflect.TypeFor[[]string](), form == "verbatim", strings.TrimSpace(text) == "":
		return nil
	case form == "paths":
		return usertext.SplitPaths(text)
	}
	return usertext.SplitList(text)
}

func (d *decoder) sequence(n ast.Node, v reflect.Value, key string, sf reflect.StructField) {
	if items := splitItems(n, sf); len(items) > 0 {
		for i := range items {
			d.pos[fmt.Sprintf("%s[%d]", key, i)] = at(n)
		}
		v.Set(reflect.ValueOf(items))
		return
	}
	s, ok := n.(*ast.SequenceNode)
	if !ok {
		d.addWrongKind(n, key, "a list", "begin each item with a dash")
		return
	}
	for i, item := range s.Values {
		path := fmt.Sprintf("%s[%d]", key, i)
		e := reflect.New(v.Type().Elem()).Elem()
		setDefaults(e)
		if item == nil || item.Type() == ast.NullType {
			d.add(tokenPlace(s.Start), path, "the item has no value", "give one or remove the dash")
		} else {
			d.value(item, e, path, reflect.StructField{})
		}
		v.Set(reflect.Append(v, e))
	}
}

func (d *decoder) stringMap(n ast.Node, v reflect.Value, key string) {
	entries, ok := d.entries(n, key, "with one NAME: value a line")
	if !ok {
		return
	}
	out := reflect.MakeMap(v.Type())
	for _, e := range entries {
		name, kp, ok := d.key(e, key)
		if !ok {
			continue
		}
		path := join(key, name)
		d.pos[path] = kp
		if out.MapIndex(reflect.ValueOf(name)).IsValid() {
			d.add(kp, path, "the key is given twice", "remove one of them")
			continue
		}
		val := reflect.New(v.Type().Elem()).Elem()
		d.value(e.Value, val, path, reflect.StructField{})
		out.SetMapIndex(reflect.ValueOf(name), val)
	}
	v.Set(out)
}

func (d *decoder) scalar(n ast.Node, v reflect.Value, key string, sf reflect.StructField) {
	text, ok := scalarText(n)
	if !ok {
		d.addWrongKind(n, key, "a single value", "write it on the same line as the key")
		return
	}
	text = updateValue(sf, text)
	// The tag unit is a suffix, such as /s or %, that a person may write or leave out.
	if bare, has := strings.CutSuffix(strings.TrimSpace(text), sf.Tag.Get("unit")); has && v.Kind() != reflect.String {
		text = bare
	}
	if err := setText(v, text); err != nil {
		what, cure, _ := strings.Cut(err.Error(), "; ")
		d.add(at(n), key, what, cure)
		return
	}
	if sf.Name == "Description" && len(text) > MaxDescription {
		d.add(at(n), key, fmt.Sprintf("the text has %d bytes", len(text)), fmt.Sprintf("write at most %d", MaxDescription))
	}
	// The tag refused names a value that colod knows and does not offer, with the reason.
	if word, why, ok := strings.Cut(sf.Tag.Get("refused"), "="); ok && strings.EqualFold(text, word) {
		what, cure, _ := strings.Cut(why, "; ")
		d.add(at(n), key, what, cure)
		return
	}
	if enum := sf.Tag.Get("enum"); enum != "" {
		words := strings.Split(enum, ",")
		if word, known := usertext.FindChoice(text, words); known {
			v.SetString(word)
		} else {
			cure := "write one of " + strings.Join(words, ", ")
			if len(words) == 1 {
				cure = "write " + words[0]
			}
			d.add(at(n), key, fmt.Sprintf("%q is not known", text), cure)
		}
	}
	if v.Kind() == reflect.Int {
		if lo, hi, ok := bounds(sf); ok && (v.Int() < lo || v.Int() > hi) {
			d.add(at(n), key, fmt.Sprintf("%d is out of range", v.Int()), fmt.Sprintf("write a number from %d to %d", lo, hi))
		}
	}
}

// updateValue returns text, or the value that the tag stored reads it as.
func updateValue(sf reflect.StructField, text string) string {
	if was, now, ok := strings.Cut(sf.Tag.Get("stored"), "="); ok && strings.EqualFold(strings.TrimSpace(text), was) {
		return now
	}
	return text
}

// bounds returns the range that the tags min and max give a number. ok is false without them.
func bounds(sf reflect.StructField) (lo, hi int64, ok bool) {
	lo, err1 := strconv.ParseInt(sf.Tag.Get("min"), 10, 64)
	hi, err2 := strconv.ParseInt(sf.Tag.Get("max"), 10, 64)
	return lo, hi, err1 == nil && err2 == nil
}

// scalarText is the text of a scalar as it was written, without quotes.
func scalarText(n ast.Node) (string, bool) {
	switch s := n.(type) {
	case *ast.LiteralNode:
		if s.Value == nil {
			return "", true
		}
		return s.Value.Value, true
	case *ast.StringNode:
		return s.Value, true
	case *ast.IntegerNode, *ast.FloatNode, *ast.BoolNode, *ast.InfinityNode, *ast.NanNode:
		return n.GetToken().Value, true
	}
	return "", false
}

// setText sets v from text; the error has the form "what; cure".
func setText(v reflect.Value, text string) error {
	switch v.Type() {
	case durationType:
		x, err := ParseDuration(text)
		if err != nil {
			return err
		}
		v.SetInt(int64(x))
		return nil
	case sizeType:
		x, err := ParseSize(text)
		if err != nil {
			return err
		}
		v.SetUint(uint64(x))
		return nil
	case roomType:
		x, err := ParseRoom(text)
		if err != nil {
			return err
		}
		v.SetInt(int64(x))
		return nil
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString(text)
	case reflect.Bool:
		x, err := usertext.ParseBool(text)
		if err != nil {
			return err
		}
		v.SetBool(x)
	case reflect.Int:
		x, err := strconv.Atoi(strings.TrimSpace(text))
		if err != nil {
			return fmt.Errorf("%q is not a whole number; write digits only", text)
		}
		v.SetInt(int64(x))
	default:
		return fmt.Errorf("values of type %s are not supported; report this", v.Type())
	}
	return nil
}

// describe names a YAML node in a message.
func describe(n ast.Node) string {
	switch n.(type) {
	case *ast.MappingNode, *ast.MappingValueNode:
		return "a mapping"
	case *ast.SequenceNode:
		return "a list"
	}
	if t, ok := scalarText(n); ok {
		if len(t) > 40 {
			t = t[:40] + "..."
		}
		return fmt.Sprintf("the value %q", t)
	}
	return "this"
}

// join returns the key path of name below parent.
func join(parent, name string) string {
	if parent == "" {
		return name
	}
	return parent + "." + name
}

// sorted is the problems in the order of the file.
func (d *decoder) sorted() Problems { return sorted(d.problems) }

func sorted(ps Problems) Problems {
	slices.SortStableFunc(ps, func(a, b Problem) int { return cmp.Or(a.Line-b.Line, a.Column-b.Column) })
	return ps
}

// field is one key of a mapping.
type field struct {
	name  string
	index int
	sf    reflect.StructField
}

// fieldsOf lists the keys that a struct type stands for, in its order.
func fieldsOf(t reflect.Type) []field {
	var out []field
	for i := range t.NumField() {
		sf := t.Field(i)
		name := sf.Tag.Get("yaml")
		if name == "" || name == "-" {
			continue
		}
		out = append(out, field{name, i, sf})
	}
	return out
}

// setDefaults fills v with the values of its default tags. A default that
// does not parse is a mistake in this package, which TestDefaults finds.
func setDefaults(v reflect.Value) {
	if v.Kind() != reflect.Struct {
		return
	}
	for _, f := range fieldsOf(v.Type()) {
		fv := v.Field(f.index)
		if def, ok := f.sf.Tag.Lookup("default"); ok {
			if err := setText(fv, def); err != nil {
				panic(fmt.Sprintf("default of %s: %v", f.name, err))
			}
		} else if fv.Kind() == reflect.Struct {
			setDefaults(fv)
		}
	}
}

// nearest returns the name that is closest to s and at most two edits away, or "".
func nearest(s string, names []string) string {
	best, bestD := "", 3
	for _, n := range names {
		if dist := editDistance(s, n); dist < bestD && dist < len(n) {
			best, bestD = n, dist
		}
	}
	return best
}

// editDistance is the Levenshtein distance of two short words.
func editDistance(a, b string) int {
	prev := make([]int, len(b)+1)
	for j := range prev {
		prev[j] = j
	}
	for i := 1; i <= len(a); i++ {
		cur := make([]int, len(b)+1)
		cur[0] = i
		for j := 1; j <= len(b); j++ {
			cost := 1
			if a[i-1] == b[j-1] {
				cost = 0
			}
			cur[j] = min(prev[j]+1, cur[j-1]+1, prev[j-1]+cost)
		}
		prev = cur
	}
	return prev[len(b)]
}
