package vmimport

import (
	"cmp"
	"encoding/xml"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/text/encoding/charmap"

	"colod/internal/util/usertext"
)

// The description of an appliance (DMTF DSP0243) is read as a tree of elements without their
// namespaces: tools differ in their prefixes, and old ones in the addresses too.

// parseEnvelope reads the description of an appliance.
func parseEnvelope(data []byte) (*element, error) {
	text, err := decodeText(data)
	if err != nil {
		return nil, fmt.Errorf("this is no description of an appliance: %w", err)
	}
	var envelope element
	if err := xml.Unmarshal(declaration().ReplaceAll(text, nil), &envelope); err != nil {
		return nil, fmt.Errorf("the description of the appliance cannot be read: %w", err)
	}
	if envelope.XMLName.Local != "Envelope" {
		return nil, fmt.Errorf("the description of the appliance begins with <%s>, not with <Envelope>", envelope.XMLName.Local)
	}
	return &envelope, nil
}

// decodeText reads a text as UTF-8 or UTF-16, or else in the code page that Windows has for western
// languages.
func decodeText(data []byte) ([]byte, error) {
	text, err := usertext.Decode(data)
	if text == nil || err == nil {
		return text, err
	}
	return charmap.Windows1252.NewDecoder().Bytes(text)
}

// kind is the element's name. OVF 0.9 writes <Section xsi:type="ovf:DiskSection_Type"> for
// <DiskSection>, and <Content> in the same way.
func (e *element) kind() string {
	name := e.XMLName.Local
	if name != "Section" && name != "Content" {
		return name
	}
	typed := e.attribute("type")
	return cmp.Or(strings.TrimSuffix(typed[strings.LastIndex(typed, ":")+1:], "_Type"), name)
}

// all returns the elements at the end of a path of kinds.
func (e *element) all(path ...string) []*element {
	found := []*element{e}
	for _, kind := range path {
		var below []*element
		for _, parent := range found {
			for i := range parent.Elements {
				if k := &parent.Elements[i]; k.kind() == kind {
					below = append(below, k)
				}
			}
		}
		found = below
	}
	return found
}

// first is the first of all; an empty element if there is none.
func (e *element) first(path ...string) *element {
	if found := e.all(path...); len(found) > 0 {
		return found[0]
	}
	return &element{}
}

// text is the text of the first element at the end of a path.
func (e *element) text(path ...string) string { return strings.TrimSpace(e.first(path...).Text) }

// walk calls visit for the element and all within it.
func (e *element) walk(visit func(*element)) {
	visit(e)
	for i := range e.Elements {
		e.Elements[i].walk(visit)
	}
}

// isTrue reads a boolean of XML Schema, also as oVirt spells it.
func isTrue(text string) bool {
	return slices.Contains([]string{"true", "1"}, strings.ToLower(strings.TrimSpace(text)))
}
