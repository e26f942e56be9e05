package config

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"colod/qmp/disk"
)

// Single keys are addressed by their path, such as vm.memory or disks[1].size. The first network
// card is always network, and the others are networks[1] and so on. A value is text: a scalar as it
// is, without quotes, and a list in YAML's flow style.

// ListValues returns the value of each key of a VM.
func (p *Pair) ListValues() map[string]string {
	rest := *p
	rest.Network, rest.Networks = p.Cards()[0], nil
	values := map[string]string{}
	listValues(reflect.ValueOf(rest), "", values)
	for i, card := range p.Cards()[1:] {
		listValues(reflect.ValueOf(card), fmt.Sprintf("networks[%d]", i+1), values)
	}
	return values
}

// ListValues returns the value of each key of the host, without the VMs.
func (c *Config) ListValues() map[string]string {
	values := map[string]string{}
	listValues(reflect.ValueOf(*c), "", values)
	delete(values, "pairs")
	return values
}

// ListDefaults returns the default of each key of a VM with one disk and one network card.
func ListDefaults() map[string]string {
	p := Pair{Disks: make([]Disk, 1)}
	setDefaults(reflect.ValueOf(&p).Elem())
	setDefaults(reflect.ValueOf(&p.Disks[0]).Elem())
	return p.ListValues()
}

// listValues adds the value of v, whose path is key, to values. For a struct or the disks it adds
// each key below. It skips the witness (the pointers), and the lists of cards and of VMs.
func listValues(v reflect.Value, key string, values map[string]string) {
	switch {
	case v.Kind() == reflect.Pointer, v.Type() == reflect.TypeFor[[]Network](), v.Type() == reflect.TypeFor[[]Pair]():
	case v.Kind() == reflect.Struct:
		for _, f := range fieldsOf(v.Type()) {
			listValues(v.Field(f.index), join(key, f.name), values)
		}
	case v.Type() == reflect.TypeFor[[]Disk]():
		for i := range v.Len() {
			listValues(v.Index(i), fmt.Sprintf("%s[%d]", key, i), values)
		}
	default:
		values[key] = formatValue(v)
	}
}

// formatValue returns a key's value as text. An empty list or map is "". In a list of mappings,
// keys that have their default are left out.
func formatValue(v reflect.Value) string {
	if kind := v.Kind(); kind != reflect.Slice && kind != reflect.Map {
		return fmt.Sprint(plain(v))
	} else if v.Len() == 0 {
		return ""
	}
	if vlans, ok := v.Interface().(VLANs); ok {
		return vlans.String()
	}
	value := plain(v)
	if items, ok := value.([]any); ok && isMapping(items[0]) {
		unset := reflect.New(v.Type().Elem()).Elem()
		setDefaults(unset)
		defaults := plain(unset).(map[string]any)
		for _, item := range items {
			maps.DeleteFunc(item.(map[string]any), func(name string, x any) bool { return reflect.DeepEqual(x, defaults[name]) })
		}
	}
	var text strings.Builder
	enc := json.NewEncoder(&text)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(value) // plain returns only what can be encoded
	return strings.TrimSpace(text.String())
}

// SetValue changes one key of a VM. Setting a key of the disk after the last one adds that disk,
// and setting the tap of the network card after the last one adds that card. Other copies of *p are
// not affected. The result is not checked: see [Pair.FindProblems].
func (p *Pair) SetValue(key, text string) error {
	p.Disks, p.Networks = slices.Clone(p.Disks), slices.Clone(p.Networks)
	if n := len(p.Cards()); key == fmt.Sprintf("networks[%d].tap", n) && n < MaxCards {
		p.Networks = append(p.Cards(), Network{})
		setDefaults(reflect.ValueOf(&p.Networks[n]).Elem())
	}
	path := key
	if rest, ok := strings.CutPrefix(key, "network."); ok && len(p.Networks) > 0 {
		path = "networks[0]." + rest
	}
	if err := setValue(reflect.ValueOf(p).Elem(), path, text); err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	p.VM.completeAgent()
	p.completeCards()
	return nil
}

// SetValue changes one key of the host. The result is not checked: see [Config.FindProblems].
func (c *Config) SetValue(key, text string) error {
	if err := setValue(reflect.ValueOf(c).Elem(), key, text); err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	return nil
}

// UpdateValue returns what a stored value of a VM's key means now, which is mostly text itself. A
// stored setting is comparable with the result of [Pair.ListValues] only after this step.
func UpdateValue(key, text string) string {
	for _, f := range fieldsOf(reflect.TypeFor[Pair]()) { // no key of a section has the tag stored
		if f.name == key {
			return updateValue(f.sf, text)
		}
	}
	return text
}

var errUnknownKey = errors.New("there is no such key")

// setValue follows the key's path from the struct v down, and sets the value there from text.
func setValue(v reflect.Value, key, text string) error {
	var sf reflect.StructField
	for step := range strings.SplitSeq(key, ".") {
		name, index, indexed := strings.Cut(step, "[")
		if v.Kind() != reflect.Struct {
			return errUnknownKey
		}
		fields := fieldsOf(v.Type())
		at := slices.IndexFunc(fields, func(f field) bool { return f.name == name })
		if at < 0 {
			return errUnknownKey
		}
		if v, sf = v.Field(fields[at].index), fields[at].sf; !indexed {
			continue
		}
		i, err := strconv.Atoi(strings.TrimSuffix(index, "]"))
		// The index after the last disk adds a disk.
		if disks, ok := v.Interface().([]Disk); ok && err == nil && i == len(disks) && i < disk.MaxDisks {
			v.Set(reflect.Append(v, reflect.Zero(v.Type().Elem())))
			setDefaults(v.Index(i))
		}
		if err != nil || v.Kind() != reflect.Slice || i < 0 || i >= v.Len() {
			return errUnknownKey
		}
		v = v.Index(i)
	}
	return readValue(v, sf, text)
}

// readValue replaces v with the value that text describes. A list with one item may be written as
// just that item, and most lists of strings may be written with commas.
func readValue(v reflect.Value, sf reflect.StructField, text string) error {
	// source is the YAML that the file's decoder gets. It is text in quotes, unless a case below
	// knows better.
	quoted, _ := json.Marshal(text) // never fails
	source := string(quoted)
	switch kind, trimmed := v.Kind(), strings.TrimSpace(text); {
	case kind == reflect.Struct, kind == reflect.Pointer: // a section has no value
		return errUnknownKey
	case kind != reflect.Slice && kind != reflect.Map: // a scalar
	case trimmed == "":
		v.SetZero()
		return nil
	case kind == reflect.Map, v.Type() == vlansType, strings.HasPrefix(trimmed, "["): // YAML
		source = text
	case v.Type().Elem().Kind() == reflect.Struct: // mappings without the list's brackets
		source = "[" + text + "]"
	case sf.Tag.Get("list") == "verbatim": // one item, whatever commas it has
		source = "[" + source + "]"
	}
	d := &decoder{pos: map[string]place{}}
	fresh := reflect.New(v.Type()).Elem()
	if body := d.parse([]byte(source)); body != nil {
		d.value(body, fresh, "", sf)
	}
	if len(d.problems) > 0 {
		p := d.problems[0]
		return errors.New(strings.TrimPrefix(p.Key+": ", ": ") + p.What + "; " + p.Cure)
	}
	v.Set(fresh)
	return nil
}

// FindProblems checks a VM's configuration as [Check] does. Each problem is a line that begins with
// its key.
func (p *Pair) FindProblems() []string {
	text, err := EncodePair(p)
	if err != nil {
		return []string{err.Error()}
	}
	read := &Pair{}
	d := decode("", text, read)
	if !d.broken {
		d = wrapAsFirstEntry(d)
		checker{d}.vms(&Config{Pairs: []Pair{*read}})
	}
	return formatProblems(d, func(key string) string { return strings.TrimPrefix(key, "pairs[0].") })
}

// FindProblems checks the host's keys below the given keys as [Check] does. Each problem is a line
// that begins with its key.
func (c *Config) FindProblems(below ...string) []string {
	host := *c
	host.Pairs, host.API = nil, API{Listen: c.API.Listen}
	_, d := parse(c.File, []byte(strings.Join(formatKeys(reflect.ValueOf(host)), "\n")))
	return slices.DeleteFunc(formatProblems(d, func(key string) string { return key }), func(line string) bool {
		return !slices.ContainsFunc(below, func(key string) bool { return strings.HasPrefix(line, key) })
	})
}

func formatProblems(d *decoder, rename func(key string) string) (lines []string) {
	for _, p := range slices.Concat(d.problems, d.warnings) {
		lines = append(lines, rename(p.Key)+": "+p.What+"; "+p.Cure)
	}
	return lines
}

// FindKey returns the key that word stands for: the key itself, or its unique end, such as memory
// for vm.memory. Case does not matter, and a dash stands for an underscore.
func FindKey(word string, keys []string) (string, error) {
	word = strings.ReplaceAll(strings.ToLower(word), "-", "_")
	word = strings.Replace(word, "networks[0].", "network.", 1)
	// ends are the keys that end in word, and below those in the section that word names. names are
	// all keys and their last parts, for a suggestion.
	var ends, below, names []string
	for _, key := range slices.Sorted(slices.Values(keys)) {
		switch {
		case key == word:
			return key, nil
		case strings.HasSuffix(key, "."+word):
			ends = append(ends, key)
		case strings.HasPrefix(key, word+"."), strings.HasPrefix(key, word+"["):
			below = append(below, key)
		}
		names = append(names, key, key[strings.LastIndex(key, ".")+1:])
	}
	switch {
	case len(ends) == 1:
		return ends[0], nil
	case len(ends)+len(below) > 0:
		return "", fmt.Errorf("%q stands for several keys: write one of %s", word, strings.Join(append(ends, below...), ", "))
	}
	return "", fmt.Errorf("there is no key %q; %s", word, cmp.Or(suggestKey(word, names), "colod config example shows all keys"))
}
