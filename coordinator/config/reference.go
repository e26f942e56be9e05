package config

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// This file makes the reference of all keys from the struct tags of Config (config.go).

// Reference is the content of docs/reference/config.md: all keys with their defaults and sentences.
func Reference() string {
	var b strings.Builder
	b.WriteString(`# Configuration

This page lists all keys of ` + "`/etc/colod/colod.yaml`" + `. Among the keys, ` + "`pairs`" + ` is the list of VMs, a ` + "`node`" + ` is a host, and ` + "`arbiter`" + ` is the witness.

colod reads the file when it starts, and on ` + "`colod reload`" + `. [Settings](../hosts.md#settings-and-the-file) made with ` + "`colod set`" + ` override the file.
` + "`colod config example`" + ` prints a file with all keys, and ` + "`colod config schema`" + ` a JSON Schema for editors.
` + "`man colod.yaml`" + ` shows the keys on a host.
<!-- generated: go test ./coordinator/config -update -->

Each host has its own file, and the files of a VM's hosts must describe the same virtual hardware.

` + "`colod config check`" + ` reports every mistake with its place and the correction:

` + "```console" + `
$ cp wrong.yaml colod.yaml
$ colod config check colod.yaml
colod.yaml:4:1: hartbeat: unknown key; did you mean heartbeat?
colod.yaml:12:18: pairs[0].vm.memory: "lots" is not a size; write a number with its unit, for example 256M or 4G
[exit status 2]
$ cp right.yaml colod.yaml
$ colod config check colod.yaml
colod.yaml: correct (host a, 1 VM)
` + "```" + `

Durations are written like 250ms, 10s or 7d, and sizes like 256M or 1.5G. All sizes are binary, so 1G and 1GB are 1024 MiB. colod refuses a value that could mean two things, such as 4096 without a unit.

`)
	all := Sections()
	for n, s := range all {
		if s.Name != "" {
			fmt.Fprintf(&b, "## `%s`\n\n%s\n\n", s.Name, s.Doc)
		}
		if same := slices.IndexFunc(all[:n], s.hasKeysOf); same >= 0 {
			fmt.Fprintf(&b, "The keys are those of `%s`.\n\n", all[same].Name)
			continue
		}
		for i, k := range s.Keys {
			if i == 0 {
				b.WriteString("| key | default | meaning |\n|---|---|---|\n")
			}
			def := "`" + k.Default + "`"
			switch {
			case k.Required:
				def = "required"
			case k.Default == "":
				def = "-"
			}
			doc := k.Doc
			if len(k.Enum) > 0 {
				doc += " One of `" + strings.Join(k.Enum, "`, `") + "`."
			}
			if k.Example != "" {
				doc += " Example: `" + k.Example + "`."
			}
			fmt.Fprintf(&b, "| `%s` | %s | %s |\n", k.Name, def, strings.ReplaceAll(doc, "|", `\|`))
		}
		if len(s.Keys) > 0 {
			b.WriteString("\n")
		}
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// Section has the keys below one key of the file.
type Section struct {
	// Name is the section's key path, with [] after a list. It is "" for the keys at the top level.
	Name string
	Doc  string
	Keys []Key // none if the previous section has the same keys
}

// hasKeysOf reports whether s has keys, and the other section has the same ones.
func (s Section) hasKeysOf(other Section) bool {
	return len(s.Keys) > 0 && reflect.DeepEqual(s.Keys, other.Keys)
}

// Key describes a key that holds a value, and not further keys.
type Key struct {
	Name, Default, Doc, Example string
	Required                    bool
	Enum                        []string // all valid values, if there is a fixed set
}

// Sections are all keys of the file.
func Sections() []Section { return sections(Section{}, reflect.TypeFor[Config]()) }

// sections fills in the keys of s, which are those of t, and appends the sections below it.
func sections(s Section, t reflect.Type) []Section {
	var blocks []field
	for _, f := range fieldsOf(t) {
		if inner(f.sf.Type) != nil {
			blocks = append(blocks, f)
			continue
		}
		tag := f.sf.Tag.Get
		k := Key{Name: f.name, Default: tag("default"), Doc: tag("doc"), Example: tag("example"), Required: tag("required") == "true"}
		if enum := tag("enum"); enum != "" {
			k.Enum = strings.Split(enum, ",")
		}
		s.Keys = append(s.Keys, k)
	}
	all := []Section{s}
	for i, f := range blocks {
		below := Section{Name: strings.TrimPrefix(s.Name+"."+f.name, "."), Doc: f.sf.Tag.Get("doc")}
		if f.sf.Type.Kind() == reflect.Slice {
			below.Name += "[]"
		}
		if other := f.sf.Tag.Get("unless"); other != "" {
			below.Doc += " Required without `" + other + "`."
		} else if f.sf.Tag.Get("required") == "true" {
			below.Doc += " Required."
		}
		// Two sections in a row with the same keys, such as network and networks, list them once.
		if i > 0 && inner(blocks[i-1].sf.Type) == inner(f.sf.Type) {
			all = append(all, below)
			continue
		}
		all = append(all, sections(below, inner(f.sf.Type))...)
	}
	return all
}

// inner is the type of the keys below a key; nil if it holds a value.
func inner(t reflect.Type) reflect.Type {
	if k := t.Kind(); t != vlansType && (k == reflect.Pointer || k == reflect.Slice) {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return nil
	}
	return t
}
