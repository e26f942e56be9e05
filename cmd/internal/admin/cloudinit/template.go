package cloudinit

import (
	"strings"

	"colod/internal/util/lazyre"
)

// This file checks user-data that is a Jinja template, which cloud-init fills in inside the VM. A
// text is a part of the user-data that knows its line numbers (yaml.go).

// computed stands in a template for a value that only the VM knows.
const computed = "computed-by-the-template"

var (
	templateLine = lazyre.New(`(?i)^## template: jinja\s*$`)
	// templateTag matches raw text, a statement, an expression, a comment, or a tag without an end.
	templateTag = lazyre.New(`(?s)\{%[-+]?\s*raw\s*-?%\}.*?\{%[-+]?\s*endraw\s*[-+]?%\}|\{%.*?%\}|\{\{.*?\}\}|\{#.*?#\}|\{[%{#]`)
	// valueStart matches a line up to a place in the value of a key or in an item of a list.
	valueStart = lazyre.New(`^ *(- |[^\s#]+: )`)
	// plainExpression only names a value, which is one word in all data that cloud-init offers.
	plainExpression = lazyre.New(`^\{\{ *[\w.\[\]'"-]+ *\}\}$`)
)

// readTemplate reads a template of jinja as far as it can be known without the VM's data.
func (u *userData) readTemplate(t text) error {
	first, rest, _ := strings.Cut(t.body, "\n")
	if !templateLine().MatchString(first) {
		return t.errorAt(1, "cloud-init would ignore this template; its very first line must be ## template: jinja")
	}
	t = t.cutPart(2, rest)
	filled, isExact, err := fillTemplate(t)
	if err != nil {
		return err
	}
	kind := detectType(filled.body)
	switch {
	case kind == typeScript || kind == typeBoothook:
		return u.readPart(filled, kind)
	case kind == typeConfig && isExact:
		return u.readConfig(filled)
	case kind == typeConfig:
		// All branches together need not be YAML, so a fault in the syntax proves nothing.
		u.isIncomplete = true
		root, _ := parseYAML(filled)
		return refuseNetwork(filled, readFields(root))
	case kind == typePatch || strings.HasPrefix(strings.TrimSpace(filled.body), computed):
		u.isIncomplete = true
		return nil
	}
	return u.readPart(filled, "") // a template can yield no other type
}

// fillTemplate returns the text with a word for each expression, and with each line in its place.
// isExact says that the VM's text has the same structure.
func fillTemplate(t text) (_ text, isExact bool, err error) {
	var filled strings.Builder
	isExact, done := true, 0
	for _, at := range templateTag().FindAllStringIndex(t.body, -1) {
		tag := t.body[at[0]:at[1]]
		if len(tag) == 2 {
			return t, false, t.errorAt(t.findLine(at[0]), "jinja finds no end of %s, so cloud-init would drop all of it; close it, or put it between {%% raw %%} and {%% endraw %%}", tag)
		}
		filled.WriteString(t.body[done:at[0]])
		done = at[1]
		switch tag[1] {
		case '{':
			filled.WriteString(computed)
			isExact = isExact && plainExpression().MatchString(tag) && valueStart().MatchString(findLineBefore(t.body, at[0]))
		case '#': // a dash or a plus sign in it changes the spaces around it
			isExact = isExact && !strings.ContainsAny(tag[2:3]+tag[len(tag)-3:len(tag)-2], "-+") && !strings.Contains(tag, "\n")
		default:
			isExact = false
		}
		filled.WriteString(strings.Repeat("\n", strings.Count(tag, "\n")))
	}
	t.body = filled.String() + t.body[done:]
	return t, isExact, nil
}

// findLineBefore returns the line of a byte up to that byte, or its last 256 bytes.
func findLineBefore(body string, offset int) string {
	body = body[max(0, offset-256):offset]
	return body[strings.LastIndexByte(body, '\n')+1:]
}
