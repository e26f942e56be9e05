package report

import (
	"bytes"
	"encoding/hex"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"colod/internal/util/lazyre"
)

// This file masks the VM's bytes when a stored report is shown, because they may contain secrets.
// Only what is harmless stays readable: HTTP status lines, names of headers and JSON members, and
// times. The rest is reduced to its shape, in which a letter is a or A and a digit is 0
// (redact.go). A view is any rendering of a report for people.

// ShapeNote tells the reader of a view what it shows.
const ShapeNote = "Of what the VM sent, only status lines, names and times are shown. Other letters are a or A, digits 0, and other bytes ?. colod report export --raw shows the bytes."

// explainHiding says why a view lacks the real bytes and how to get them, or "" if it has them.
func (b *Bytes) explainHiding() string {
	const shape = "letters are a or A, digits 0, other bytes ?"
	switch {
	case b.Payload == string(PayloadFull):
		return ""
	case b.isMasked:
		return "masked: " + shape + "; --raw shows them"
	case b.Payload == string(PayloadRedact):
		return "only their shape, because reports.payload is redact: " + shape
	}
	return "not stored, because reports.payload is none"
}

// The forms of what is harmless. A name consists of short words without digits, which a random
// secret does not. Only the parts of a header's name may also be abbreviations, as in Content-MD5.
const (
	nameForm   = `[A-Za-z][a-z]{0,13}(?:[-_ ][A-Za-z][a-z]{0,13}|[A-Z][a-z]{1,13}){0,4}(?:[-_]?ID)?|[A-Z]{1,8}ID`
	headerPart = `(?:[A-Za-z][a-z]{0,13}(?:[A-Z][a-z]{1,13})?|[A-Z]{2,4})\d{0,3}`
	headerForm = nameForm + `|` + headerPart + `(?:-(?:` + headerPart + `|\d)){1,4}`
)

var (
	wholeName  = lazyre.New(`^(?:` + nameForm + `)$`)
	headerName = lazyre.New(`^(?:` + headerForm + `)$`)
	statusLine = lazyre.New(`HTTP/1\.[01] ([1-5]\d\d) `)
	httpDate   = lazyre.New(`(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun), [0-3]\d `)
)

// findHarmless returns the ranges of b that may be shown.
func findHarmless(b []byte) (ranges [][]int) {
	for _, m := range statusLine().FindAllSubmatchIndex(b, -1) {
		code, _ := strconv.Atoi(string(b[m[2]:m[3]])) // three digits
		if text := http.StatusText(code); strings.HasPrefix(string(b[m[1]:min(m[1]+len(text), len(b))]), text) {
			ranges = append(ranges, []int{m[0], m[1] + len(text)})
		}
	}
	// A regular expression that has no fixed beginning takes long for each byte. So the others see
	// only the places at which they can match.
	for at, c := range b {
		if name, ok := findName(b, at); ok {
			ranges = append(ranges, name)
		}
		if c == ',' && hasShape(b[at:], ", 00 ") {
			ranges = appendMatches(ranges, httpDate(), b, max(at-len("Mon"), 0), at+len(", 00 "))
		}
	}
	for _, near := range listNearTimes(b) {
		ranges = appendMatches(ranges, timeForms()[0], b, near[0], near[1])
	}
	return ranges
}

// findName returns the range of the name of a header or of a JSON member, if the separator before
// such a name begins at b[at].
func findName(b []byte, at int) (_ []int, ok bool) {
	const space = " \t\n\f\r"
	var name, rest []byte
	switch b[at] {
	case '\r':
		if rest, ok = bytes.CutPrefix(b[at:], []byte("\r\n")); ok {
			name, _, _ = bytes.Cut(rest, []byte(":"))
			ok = bytes.HasPrefix(rest[len(name):], []byte(": ")) && headerName().Match(name)
		}
	case '{', ',':
		if rest, ok = bytes.CutPrefix(bytes.TrimLeft(b[at+1:], space), []byte(`"`)); ok {
			var after []byte
			name, after, _ = bytes.Cut(rest, []byte(`"`))
			ok = bytes.HasPrefix(bytes.TrimLeft(after, space), []byte(":")) && wholeName().Match(name)
		}
	}
	if !ok {
		return nil, false
	}
	from := len(b) - len(rest)
	return []int{from, from + len(name)}, true
}

// listNearTimes returns the ranges of b in which a time of day can be, with its date and zone. They
// do not overlap.
func listNearTimes(b []byte) (near [][2]int) {
	// The longest time that timeForms()[0] matches.
	const date, clock, rest = "31 Dec 2026: ", "00:00:00", ".123456789 +01:00"
	for at := range b {
		if !digit(b[at]) || !hasShape(b[at:], clock) {
			continue
		}
		from, to := max(at-len(date), 0), min(at+len(clock+rest), len(b))
		if last := len(near) - 1; last >= 0 && from <= near[last][1] {
			near[last][1] = to
		} else {
			near = append(near, [2]int{from, to})
		}
	}
	return near
}

// hasShape reports whether b begins with shape, in which 0 stands for any digit.
func hasShape(b []byte, shape string) bool {
	for i := range len(shape) {
		if i == len(b) || b[i] != shape[i] && (shape[i] != '0' || !digit(b[i])) {
			return false
		}
	}
	return true
}

// appendMatches adds the ranges of b that form matches within b[from:to].
func appendMatches(ranges [][]int, form *regexp.Regexp, b []byte, from, to int) [][]int {
	for _, m := range form.FindAllIndex(b[from:to], -1) {
		ranges = append(ranges, []int{from + m[0], from + m[1]})
	}
	return ranges
}

// keepHarmless returns the shape of b, with what is harmless left as it is.
func keepHarmless(b []byte) []byte {
	shown := slices.Clone(b)
	redact(shown)
	for _, r := range findHarmless(b) {
		copy(shown[r[0]:r[1]], b[r[0]:])
	}
	return shown
}

// MaskHex returns the shape of bytes that are written in hexadecimal.
func MaskHex(digits string) string {
	b, _ := hex.DecodeString(digits) // what follows a wrong digit is dropped
	redact(b)
	return hex.EncodeToString(b)
}

// Reveal makes all views of the report show its bytes as they are stored.
func (r *Report) Reveal() { r.isRevealed, r.Cause.isRevealed = true, true }

// Conceal returns the report as it may be passed on.
func (r *Report) Conceal() *Report {
	if r.isRevealed {
		return r
	}
	shown := r.reconsiderCopy()
	shown.Cause.Field, shown.Request = r.Cause.showField(), r.showRequest()
	shown.Bytes, shown.Unpacked = r.Bytes.conceal(), r.Unpacked.conceal()
	return shown
}

func (b *Bytes) conceal() *Bytes {
	if b == nil || b.Payload != string(PayloadFull) {
		return b
	}
	shown := *b
	shown.Payload, shown.Primary, shown.Secondary = string(PayloadRedact), keepHarmless(b.Primary), keepHarmless(b.Secondary)
	shown.isMasked = true
	return &shown
}

// ConcealFields hides the names in the causes that may be secret. It is for a summary that is only
// encoded afterwards.
func (s *Summary) ConcealFields() {
	for i := range s.Causes {
		s.Causes[i].Cause.Field = s.Causes[i].Cause.showField()
	}
}

// showField returns the field, or its shape if it comes from the payload and may be a secret.
func (c *Cause) showField() string {
	isFromPayload := slices.Contains([]string{KindHTTPHeader, KindHTTPCookie, KindJSONField, KindSession}, c.Kind)
	isName := wholeName().MatchString(c.Field) || c.Kind == KindHTTPHeader && headerName().MatchString(c.Field)
	if c.isRevealed || !isFromPayload || isName && (c.Kind != KindSession || slices.Contains([]string{"token", "session", "id", "key"}, strings.ToLower(c.Field))) {
		return c.Field
	}
	shape := []byte(c.Field)
	redact(shape)
	return string(shape)
}

// plainStart matches an HTTP request up to the end of its path's first part, if that part consists
// of plain words.
var plainStart = lazyre.New(`^[A-Z]+ /(?:(?:v\d|[a-z]{0,14}(?:[-_.][a-z]{1,14}){0,2})(?:/|$))?`)

// showRequest returns the request with only the shape of most of its path. A link that grants
// access often has a short token there, which no rule can tell from a word.
func (r *Report) showRequest() string {
	shown := len(plainStart().FindString(r.Request))
	if r.isRevealed || shown == 0 {
		return r.Request
	}
	rest := []byte(r.Request[shown:])
	redact(rest)
	return r.Request[:shown] + string(rest)
}
