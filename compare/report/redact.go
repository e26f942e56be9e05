package report

import (
	"fmt"
	"slices"
	"strings"

	"colod/compare"
)

// Payload says how much of the VMs' payload may leave the memory of the data path: in reports, in
// the status, and in recordings. Logs never hold any payload. All code that passes on what a VM has
// sent must ask this type.
type Payload string

// What of the payload is written.
const (
	// PayloadFull: the bytes as they are.
	PayloadFull Payload = "full"
	// PayloadRedact: the shape of the bytes: letters become a or A, digits 0, what is not ASCII a
	// question mark; punctuation and line ends stay.
	PayloadRedact Payload = "redact"
	// PayloadNone: nothing but which offsets differ.
	PayloadNone Payload = "none"
)

// Divergence is v as the status may show it. The bytes of v itself stay as they are: its report is
// made of them.
func (p Payload) Divergence(v compare.Divergence) compare.Divergence {
	v.PrimaryAround, v.SecondaryAround = nil, nil
	v.Primary, v.Secondary = p.bytes(slices.Clone(v.Primary)), p.bytes(slices.Clone(v.Secondary))
	return v
}

// Recording says why no recording may be made, nil if one may: its frames are of no use without
// their bytes.
func (p Payload) Recording() error {
	if p.full() {
		return nil
	}
	return fmt.Errorf("a recording holds all that the VM sends, and reports.payload is %s: set it to full and restart colod to record", p)
}

// Report removes from r the payload that p does not allow to be stored. The cause of r must have
// been found before, because that needs the bytes.
func (p Payload) Report(r *Report) {
	if p.full() {
		return
	}
	if !p.names(&r.Cause) {
		r.Cause.Field = ""
	}
	if r.Request, _, _ = strings.Cut(r.Request, " "); p == PayloadNone {
		r.Request = ""
	}
	if r.Remedy != nil && slices.ContainsFunc(r.Remedy.Rules, func(rule Rule) bool {
		isFixed := strings.HasSuffix(rule.Entry, "header: Date}") || strings.HasSuffix(rule.Entry, "header: Set-Cookie}")
		isNamed := r.Cause.Field != "" && strings.HasSuffix(rule.Entry, "header: "+r.Cause.Field+"}")
		isQuoting := rule.hasPattern() && !rule.isForLine()
		return !isFixed && !isNamed && (p == PayloadNone || isQuoting || strings.Contains(rule.Entry, "header: "))
	}) {
		r.Remedy = nil // its rules quote the payload
	}
	for _, b := range []*Bytes{r.Bytes, r.Unpacked} {
		if b != nil && b.Payload != string(PayloadNone) {
			b.Payload, b.Primary, b.Secondary = string(p), p.bytes(b.Primary), p.bytes(b.Secondary)
		}
	}
}

func (p Payload) full() bool { return p == PayloadFull || p == "" }

// names reports whether a report may keep Cause.Field, the name of what differs. A header's name
// may be kept. But a JSON member or a cookie may be named after a person, and what only looks like
// a name may be a part of a value.
func (p Payload) names(c *Cause) bool {
	switch c.Kind {
	case KindSession, KindHTTPCookie, KindJSONField:
		return false
	case KindHTTPHeader:
		return p == PayloadRedact && c.Sure
	}
	return p == PayloadRedact
}

// bytes is what may be shown of b, which is changed.
func (p Payload) bytes(b []byte) []byte {
	switch {
	case p.full():
		return b
	case p == PayloadRedact:
		redact(b)
		return b
	}
	return nil
}

func redact(b []byte) {
	for i, c := range b {
		switch {
		case c >= '0' && c <= '9':
			b[i] = '0'
		case c >= 'a' && c <= 'z':
			b[i] = 'a'
		case c >= 'A' && c <= 'Z':
			b[i] = 'A'
		case c >= 0x7f || c < ' ' && c != '\r' && c != '\n' && c != '\t':
			b[i] = '?'
		}
	}
}

// valid says what is wrong with p, nil when nothing is.
func (p Payload) valid() error {
	switch p {
	case PayloadFull, PayloadRedact, PayloadNone:
		return nil
	}
	return fmt.Errorf("payload %q is not known: use full, redact or none", p)
}
