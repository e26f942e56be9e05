package report

import (
	"encoding/hex"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"colod/internal/util/lazyre"
)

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
	namedValue = lazyre.New(`\r\n(` + headerForm + `): |[{,]\s*"(` + nameForm + `)"\s*:`)
)

// findHarmless returns the ranges of b that may be shown.
func findHarmless(b []byte) (ranges [][]int) {
	for _, m := range statusLine().FindAllSubmatchIndex(b, -1) {
		code, _ := strconv.Atoi(string(b[m[2]:m[3]])) // three digits
		if text := http.StatusText(code); strings.HasPrefix(string(b[m[1]:min(m[1]+len(text), len(b))]), text) {
			ranges = append(ranges, []int{m[0], m[1] + len(text)})
		}
	}
	for _, m := range namedValue().FindAllSubmatchIndex(b, -1) {
		ranges = append(ranges, []int{max(m[2], m[4]), max(m[3], m[5])})
	}
	ranges = append(ranges, httpDate().FindAllIndex(b, -1)...)
	return append(ranges, timeForms()[0].FindAllIndex(b, -1)...)
}

var httpDate = lazyre.New(`(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun), [0-3]\d `)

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
