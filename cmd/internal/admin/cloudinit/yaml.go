package cloudinit

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"sort"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"colod/internal/util/lazyre"
)

// This file parses YAML as cloud-init will, and names the line of each mistake in the user's file.
// That is why cloud-init's files, and no others, are read with yaml/v3.

// text is a file, or a part of one, that knows its place for messages.
type text struct {
	body   string
	before int    // lines of the file that come before it
	within string // for a part whose lines are not the file's: " of the part at line 5"
}

func (t text) errorAt(line int, format string, a ...any) error {
	return fmt.Errorf("line %d%s: %s", t.before+line, t.within, fmt.Sprintf(format, a...))
}

// findLine returns the line of a byte of the body, from 1.
func (t text) findLine(offset int) int { return 1 + strings.Count(t.body[:offset], "\n") }

// cutPart returns the part that begins in a line of t.
func (t text) cutPart(line int, body string) text {
	return text{body: body, before: t.before + line - 1, within: t.within}
}

// decodePart returns the decoded form of a part that begins in a line of t.
func (t text) decodePart(line int, body string) text {
	return text{body: body, within: fmt.Sprintf(" of the part at line %d%s", t.before+line, t.within)}
}

// cloud-init reads with PyYAML. Our parser is a port of libyaml, which has the same grammar, but
// for tabs and three escapes. Before the text is parsed, these become marks from Unicode's private
// area that make the parser decide as PyYAML does. A tab is then a letter, so a tab that PyYAML
// refuses either breaks the syntax or ends up in a plain scalar.
const tabMark, escapeMark = "\U0010fff0", "\U0010fff1"

var (
	addMarks = strings.NewReplacer(
		"\\\t", `\t`+escapeMark+tabMark, "\t", tabMark, `\/`, `\_`+escapeMark, `\'`, `\`+escapeMark+`'`,
		"\n%YAML 1.2", "\n%YAML 1.1")
	removeMarks = strings.NewReplacer(
		`\t`+escapeMark+tabMark, "\\\t", tabMark, "\t", `\_`+escapeMark, `\/`, "\u00a0"+escapeMark, "/", escapeMark, "")
)

// parseYAML returns the document as cloud-init reads it, or nil for an empty one. It refuses what
// PyYAML's safe_load refuses, and spaces that only look like indentation.
func parseYAML(t text) (*yaml.Node, error) {
	if !utf8.ValidString(t.body) {
		return nil, t.errorAt(1, "this part is not UTF-8; save it as UTF-8")
	}
	if at := strings.IndexFunc(t.body, isForbiddenInYAML); at >= 0 {
		r, _ := utf8.DecodeRuneInString(t.body[at:])
		return nil, t.errorAt(t.findLine(at), "YAML forbids the character %U; delete it", r)
	}
	documents, err := decodeDocuments(t.body)
	switch {
	case err != nil:
		return nil, explainSyntax(t, err)
	case len(documents) == 0:
		return nil, nil
	case len(documents) > 1:
		return nil, t.errorAt(documents[1].Line, "a second document begins, and cloud-init would drop both; delete the line ---")
	}
	root := documents[0].Content[0]
	c := nodeChecker{text: t, anchors: map[string]bool{}}
	if err := c.checkNode(root, nil); err != nil || root.Tag == "!!null" {
		return nil, err
	}
	return root, nil
}

// isForbiddenInYAML follows section 5.1 of YAML 1.1.
func isForbiddenInYAML(r rune) bool {
	return unicode.IsControl(r) && !strings.ContainsRune("\t\n\r\u0085", r) || r == 0xfffe || r == 0xffff
}

// surrogate is half of a character, as JSON escapes it. PyYAML takes that, and libyaml does not.
var surrogate = lazyre.New(`\\u[dD][89a-fA-F]`)

func decodeDocuments(body string) (all []*yaml.Node, err error) {
	body = surrogate().ReplaceAllLiteralString(addMarks.Replace(body), `\u01`)
	for d := yaml.NewDecoder(strings.NewReader(body)); ; {
		document := new(yaml.Node)
		if err := d.Decode(document); errors.Is(err, io.EOF) {
			return all, nil
		} else if err != nil {
			return nil, err
		}
		all = append(all, document)
	}
}

var parserPlace = lazyre.New(`^yaml: (line \d+: )?`)

// explainSyntax names the line with which the error first appears. The parser's own number is
// often that of the enclosing mapping.
func explainSyntax(t text, fault error) error {
	lines := strings.SplitAfter(t.body, "\n")
	cause := parserPlace().ReplaceAllString(fault.Error(), "")
	last := sort.Search(len(lines)-1, func(n int) bool {
		_, err := decodeDocuments(strings.Join(lines[:n+1], ""))
		return err != nil && err.Error() == fault.Error()
	})
	// A line without a colon fails only when the parser sees the next line.
	for n := last; n >= max(last-1, 0); n-- {
		if r, found := findFalseSpace(falseIndentation(), lines[n]); found {
			return t.refuseSpace(n+1, r)
		}
	}
	if strings.Contains(lines[last], "\t") {
		return t.refuseSpace(last+1, '\t')
	}
	return t.errorAt(last+1, "this is no YAML (%s), so cloud-init would drop all of it; check the indentation, colons and quotes", cause)
}

// falseSpace is a tab, or a character that web pages and word processors put in place of a space.
const falseSpace = `([\t\x{a0}\x{2000}-\x{200b}\x{202f}\x{3000}\x{feff}])`

var (
	falseIndentation = lazyre.New(`^[ -]*(?:[\w-]+:)?` + falseSpace)
	falseSeparator   = lazyre.New(`^(?:-|[\w-]+:)?` + falseSpace)
	falseStart       = lazyre.New(`^` + falseSpace)
)

func findFalseSpace(pattern *regexp.Regexp, s string) (r rune, found bool) {
	m := pattern.FindStringSubmatch(s)
	if m == nil {
		return 0, false
	}
	r, _ = utf8.DecodeRuneInString(m[1])
	return r, true
}

func (t text) refuseSpace(line int, r rune) error {
	if r == '\t' {
		return t.errorAt(line, "YAML takes no tab here, so cloud-init would drop all of it; use spaces")
	}
	return t.errorAt(line, "%U only looks like a space, so cloud-init would misread this; use plain spaces", r)
}

// nodeChecker refuses what has the syntax of YAML, but gives PyYAML no value. It also takes the
// marks out of the scalars.
type nodeChecker struct {
	text
	anchors map[string]bool
}

var (
	safeTags = strings.Fields("!!null !!bool !!int !!float !!binary !!timestamp !!omap !!pairs !!set !!str !!seq !!map")
	date     = lazyre.New(`^(\d{4}-\d\d-\d\d)(?:$|[Tt ]+\d\d?:\d\d:\d\d[-+:.\dZ ]*$)`)
)

// checkNode checks n and all below it. key is that of the mapping whose value n is, or nil.
func (c nodeChecker) checkNode(n, key *yaml.Node) error {
	if n.Anchor != "" && c.anchors[n.Anchor] {
		return c.errorAt(n.Line, "the anchor &%s is defined twice; rename one", n.Anchor)
	}
	c.anchors[n.Anchor] = true
	if n.Style&yaml.TaggedStyle != 0 && !slices.Contains(safeTags, n.Tag) {
		if strings.Contains(n.Tag, tabMark) {
			return c.refuseSpace(n.Line, '\t')
		}
		return c.errorAt(n.Line, "cloud-init knows no tag %s; put a text that begins with ! in quotes", n.Tag)
	}
	switch n.Kind {
	case yaml.ScalarNode:
		n.Value = removeMarks.Replace(n.Value)
		return c.checkScalar(n, key)
	case yaml.MappingNode:
		return c.checkMapping(n)
	}
	for _, item := range n.Content {
		if err := c.checkNode(item, nil); err != nil {
			return err
		}
	}
	return nil
}

func (c nodeChecker) checkMapping(n *yaml.Node) error {
	for i := 0; i < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		if resolve(key).Kind != yaml.ScalarNode {
			return c.errorAt(key.Line, "a key is a list or a mapping; put the text in quotes, or begin a template with the line ## template: jinja")
		}
		isMerge := key.Tag == "!!merge"
		isNoMapping := func(m *yaml.Node) bool { return m.Kind != yaml.MappingNode }
		if isMerge && (value.Tag == "!!null" || slices.ContainsFunc(listItems(value), isNoMapping)) {
			return c.errorAt(key.Line, "<< merges only mappings; name one, as in <<: *defaults")
		}
		if !isMerge && key.Value != "=" {
			if err := c.checkNode(key, nil); err != nil {
				return err
			}
		}
		if err := c.checkNode(value, key); err != nil {
			return err
		}
	}
	return nil
}

func (c nodeChecker) checkScalar(n, key *yaml.Node) error {
	if n.Tag == "!!binary" && !isWholeBase64(n.Value) {
		return c.errorAt(n.Line, "this base64 is damaged or cut short, so cloud-init would drop all of the text; encode the data again")
	}
	if n.Style&^yaml.TaggedStyle != 0 { // in quotes, or a block
		return nil
	}
	if strings.Contains(n.Value, "\t") {
		lines := strings.Split(c.body, "\n")
		lines = lines[min(n.Line, len(lines))-1:]
		return c.refuseSpace(n.Line+max(0, slices.IndexFunc(lines, func(l string) bool { return strings.Contains(l, "\t") })), '\t')
	}
	pattern := falseSeparator()
	if key != nil && key.Line == n.Line { // no other key can follow in this line
		pattern = falseStart()
	}
	if r, found := findFalseSpace(pattern, n.Value); found {
		return c.refuseSpace(n.Line, r)
	}
	if n.Style != 0 {
		return nil
	}
	if n.Value == "=" || n.Value == "<<" {
		return c.errorAt(n.Line, "a lone %s is no text in YAML 1.1; put it in quotes", n.Value)
	}
	if m := date().FindStringSubmatch(n.Value); m != nil {
		if day, err := time.Parse(time.DateOnly, m[1]); err != nil || day.Year() == 0 {
			return c.errorAt(n.Line, "%s is no date; correct it, or put it in quotes", m[1])
		}
	}
	return nil
}

// isWholeBase64 follows Python, which skips other characters of ASCII, and needs the padding.
func isWholeBase64(s string) bool {
	missing := -len(notBase64().ReplaceAllString(s, "")) & 3
	return missing < 3 && strings.Count(s, "=") >= missing && len(s) == utf8.RuneCountInString(s)
}
