package config

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
)

// FormatEntry writes a VM as an item of the list pairs, for [AddPair]. Keys that have their default
// are left out.
func FormatEntry(p *Pair) string {
	one := *p
	if len(one.Networks) > 0 {
		one.Network = Network{}
	}
	return "  " + strings.Join(asItem(formatKeys(reflect.ValueOf(one))), "\n  ") + "\n"
}

// formatKeys returns the lines of a mapping. Values are written as JSON, which is YAML.
func formatKeys(v reflect.Value) (lines []string) {
	defaults := reflect.New(v.Type()).Elem()
	setDefaults(defaults)
	for _, f := range fieldsOf(v.Type()) {
		fv := v.Field(f.index)
		value := plain(fv)
		kind := fv.Kind()
		switch mapping := isMapping(value); {
		case reflect.DeepEqual(fv.Interface(), defaults.Field(f.index).Interface()):
			// The key has its default, and is left out.
		case (kind == reflect.Slice || kind == reflect.Map) && fv.Len() == 0, kind == reflect.Struct && mapping && fv.IsZero():
			// So is an empty list or map, and a section in which nothing is set.
		case kind == reflect.Struct && mapping:
			if keys := formatKeys(fv); len(keys) > 0 {
				lines = slices.Concat(lines, []string{f.name + ":"}, indented(keys))
			}
		case kind == reflect.Slice && isMapping(plain(fv.Index(0))):
			lines = append(lines, f.name+":")
			for i := range fv.Len() {
				lines = append(lines, indented(asItem(formatKeys(fv.Index(i))))...)
			}
		default:
			var text strings.Builder
			enc := json.NewEncoder(&text)
			enc.SetEscapeHTML(false)
			_ = enc.Encode(value) // plain returns only what can be encoded
			lines = append(lines, f.name+": "+strings.TrimSpace(text.String()))
		}
	}
	return lines
}

func isMapping(value any) bool {
	_, yes := value.(map[string]any)
	return yes
}

func indented(lines []string) []string {
	for i := range lines {
		lines[i] = "  " + lines[i]
	}
	return lines
}

// asItem turns the lines of a mapping into an item of a list, with a dash before the first line.
func asItem(lines []string) []string {
	if lines = indented(lines); len(lines) > 0 {
		lines[0] = "-" + lines[0][1:]
	}
	return lines
}
