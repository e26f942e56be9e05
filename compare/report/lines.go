package report

import (
	"bytes"
	"cmp"
	"fmt"
	"hash/crc32"
	"regexp"
	"slices"
	"strings"

	"colod/internal/util/lazyre"
)

// This file works out the patterns of tolerances for the lines of text protocols, such as a
// duration in an IMAP status line. A tolerance is safe only for a value that the VM forgets
// (safe.go). What a number means decides whether the VM remembers it, and only the server's own
// words around the number can show that. So a pattern is as narrow as the line allows: it has the
// line's status, these words, the unit and the line's end. All its words come from the lists here,
// so it never quotes a secret.

// Fields of a cause that say what a value in a line is.
const (
	durationField   = "with a duration"
	identifierField = "with an identifier"
	greetingField   = "of a greeting"
)

// The groups of the patterns, which are all that may differ. Whole seconds are mostly a timeout or
// a lifetime that the VM keeps, so seconds need a fraction.
const (
	secondsGroup = `([0-9]+\.[0-9]+)`
	sumGroup     = `([0-9]+\.[0-9]+(?: \+ [0-9]+\.[0-9]+)+)`          // Dovecot's
	timesGroup   = `([0-9]+\.[0-9]+r [0-9]+\.[0-9]+u [0-9]+\.[0-9]+)` // dictd's real, user and system time
	rateGroup    = `([0-9]+\.[0-9]+ [kKMG]?)`
	millisGroup  = `([0-9]+(?:\.[0-9]+)?)`
	clockGroup   = `([0-9]{2}:[0-9]{2}:[0-9]{2})`
)

const (
	lineStart = `(?m)^`
	anyWords  = `[^\r\n]*`
	// tookForm has the words with which a status line introduces a duration.
	tookForm = `\b((?:[Cc]ompleted?|[Dd]one|[Ff]inished|[Pp]rocessed|[Ee]xecuted|[Tt]ransferred|sent|received|bytes)(?: in | \()|(?:[Tt]ook|[Ee]lapsed)(?: |: |=))`
	// amountForm has the number, the unit, and what closes them.
	amountForm  = `(\d+(?:\.\d+)?(?: \+ \d+\.\d+)*)( ?(?:s|secs?|seconds?|ms|msecs?|milliseconds?|us))\b` + closingForm
	closingForm = `([.)\]]{0,3})(\r?\n|<)?`
)

var (
	// statusDuration and pageDuration begin with words that say how long this response took.
	statusDuration = lazyre.New(tookForm + amountForm)
	pageDuration   = lazyre.New(`\b((?:[Pp]age (?:generated|created|built|rendered|served)|[Rr]endered|[Ss]erved) in )` + amountForm)
	greetingTime   = lazyre.New(lineStart + `220 ` + anyWords + ` [0-9]{4} ` + clockGroup + ` [-+][0-9]{4}`)
	// cutDuration is what is left of a statusDuration if the bytes end before its unit does.
	cutDuration = lazyre.New(tookForm + `\d+\.[\d. +]*[a-z]{0,6}$`)
)

// measureForm is a measurement that the words behind its number identify.
type measureForm struct {
	status string // how the line must begin, or "" for every status
	group  string
	find   func() *regexp.Regexp
}

func makeMeasureForm(status, group, words string) measureForm {
	return measureForm{status, group, lazyre.New(`\b` + group + `(` + words + `)` + closingForm)}
}

var measureForms = []measureForm{
	makeMeasureForm("", secondsGroup, ` ?(?:s|secs?|seconds?) (?:\(measured here\)|elapsed\b)`),
	makeMeasureForm("", timesGroup, `s\b`),
	// The rate of a finished transfer follows from its duration. Another rate may be a limit.
	makeMeasureForm("226 ", rateGroup, `(?:[Bb]ytes|B)(?: per second|/s|/sec)\b`),
}

// statusForms are how the line begins with which a server confirms a command: IMAP's (RFC 9051
// section 7.1), POP3's, and the reply codes of SMTP, FTP and NNTP.
var statusForms = []struct {
	pattern  string
	services []string
}{
	{`[\w.-]+ OK `, []string{"imap"}},
	{`\+OK `, []string{"pop3"}},
	{`2[0-9]{2} `, []string{"smtp", "ftp", "nntp"}},
}

var statusStarts = func() (all []func() *regexp.Regexp) {
	for _, form := range statusForms {
		all = append(all, lazyre.New(`^`+form.pattern))
	}
	return all
}()

// lineReach bounds the part of a line that is read on each side of a difference.
const lineReach = 256

// cutLine returns the line of b that has the byte at, with its end, and that byte's place in it.
func cutLine(b []byte, at int) (line []byte, offset int) {
	from := max(bytes.LastIndexByte(b[:at], '\n')+1, at-lineReach)
	line = b[from:min(len(b), at+lineReach)]
	if end := bytes.IndexByte(line[at-from:], '\n'); end >= 0 {
		line = line[:at-from+end+1]
	}
	return line, at - from
}

// findLinePattern returns a pattern for the first difference in b, and the field that says what it
// hides. Both are "" unless the VM forgets the value. A line whose end is missing has only a field.
// The pattern has not been tried yet.
func (r *Report) findLinePattern(b *Bytes) (pattern, field string) {
	if b == nil || b.At < 0 || b.At >= min(len(b.Primary), len(b.Secondary)) || r.Flow.Kind != "tcp" || r.Flow.Outgoing || r.Cause.Encoding != "" {
		return "", ""
	}
	line, at := cutLine(b.Primary, b.At)
	if r.Flow.Service == "http" || strings.Contains(r.Request, " /") || r.Flow.mayUseHTTP() && bytes.Contains(b.Primary, []byte("HTTP/1.")) {
		if pattern = buildDurationPattern(pageDuration(), line, at); pattern == "" || r.mayQuoteStored() {
			return "", ""
		}
		return pattern, durationField
	}
	for i, form := range statusForms {
		if !statusStarts[i]().Match(line) || r.Flow.Service != "" && !slices.Contains(form.services, r.Flow.Service) {
			continue
		}
		if m := greetingTime().FindSubmatchIndex(line); m != nil && m[2] <= at && at < m[3] {
			pattern, field = greetingTime().String(), greetingField
		} else if pattern = buildDurationPattern(statusDuration(), line, at); pattern != "" {
			pattern, field = lineStart+form.pattern+anyWords+pattern, durationField
		} else if pattern = buildMeasurePattern(form.pattern, line, at); pattern != "" {
			field = durationField
		}
		if isCut := !bytes.HasSuffix(line, []byte("\n")) && len(line)-at < lineReach; isCut {
			if m := cutDuration().FindSubmatchIndex(line); m != nil && m[3] <= at {
				field = durationField
			}
			return "", field
		}
		// A line of a mail or a file can look like a status, but it does not end the response.
		last, _ := cutLine(b.Primary, len(b.Primary)-1)
		if pattern != "" && bytes.HasSuffix(last, []byte("\n")) && regexp.MustCompile(pattern).Match(last) {
			return pattern, field
		}
	}
	return "", ""
}

// buildDurationPattern returns a pattern for the duration of this form that has the byte at, or "".
func buildDurationPattern(form *regexp.Regexp, line []byte, at int) string {
	for _, m := range form.FindAllSubmatchIndex(line, -1) {
		part := func(i int) string { return string(line[max(m[2*i], 0):max(m[2*i+1], 0)]) }
		words, amount, unit, closing, end := part(1), part(2), part(3), part(4), part(5)
		group := millisGroup
		switch {
		case at < m[4] || at >= m[5]:
			continue
		case strings.Contains(amount, "+"):
			group = sumGroup
		case !strings.HasPrefix(strings.TrimSpace(unit), "s"):
		case strings.Contains(amount, "."):
			group = secondsGroup
		default:
			continue
		}
		return `\b` + regexp.QuoteMeta(words) + group + quoteEnding(unit+closing+end)
	}
	return ""
}

// buildMeasurePattern returns a pattern for the status line whose measurement has the byte at, or "".
func buildMeasurePattern(status string, line []byte, at int) string {
	for _, form := range measureForms {
		for _, m := range form.find().FindAllSubmatchIndex(line, -1) {
			if m[2] <= at && at < m[3] && bytes.HasPrefix(line, []byte(form.status)) {
				return lineStart + cmp.Or(form.status, status) + anyWords + `\b` + form.group + quoteEnding(string(line[m[3]:m[1]]))
			}
		}
	}
	return ""
}

// quoteEnding returns a pattern for the text behind a number. Its last word must end there.
func quoteEnding(text string) string {
	pattern := strings.NewReplacer("\r", `\r`, "\n", `\n`).Replace(regexp.QuoteMeta(text))
	if letter(text[len(text)-1]) {
		pattern += `\b`
	}
	return pattern
}

// nameLineRule gives each pattern a name of its own, because a service can need several.
func nameLineRule(pattern, field string) string {
	name := "duration"
	if field == greetingField {
		name = "greeting"
	} else if hidesRate(pattern) {
		name = "rate"
	}
	return fmt.Sprintf("%s-%04x", name, uint16(crc32.ChecksumIEEE([]byte(pattern))))
}

// hidesRate reports whether a rule's entry has the pattern for a transfer rate.
func hidesRate(entry string) bool { return strings.Contains(entry, rateGroup) }

// hidesDuration reports whether a rule's entry has a pattern for a duration.
func hidesDuration(entry string) bool {
	return slices.ContainsFunc([]string{secondsGroup, sumGroup, timesGroup, millisGroup}, func(group string) bool { return strings.Contains(entry, group) })
}

// isForStatus reports whether the rule matches only the line that ends a response.
func (r Rule) isForStatus() bool { return strings.Contains(r.Entry, ", pattern: '"+lineStart) }

// isForLine reports whether the rule has a pattern of findLinePattern.
func (r Rule) isForLine() bool {
	return hidesDuration(r.Entry) || hidesRate(r.Entry) || strings.HasSuffix(r.Entry, ", pattern: '"+greetingTime().String()+"'}")
}

var (
	identifierWords = lazyre.New(`(?i)(?:queued as|\b(?:id|uid|tag|token|nonce|branch))[ =:]+[\w-]*$`)
	wholeWord       = lazyre.New(`[0-9A-Za-z]+`)
)

// looksLikeIdentifier reports whether the first difference in b lies in a word that is introduced
// as an identifier, or in a long word of both letters and digits.
func looksLikeIdentifier(b *Bytes) bool {
	if b.At < 0 || b.At >= len(b.Primary) {
		return false
	}
	line, at := cutLine(b.Primary, b.At)
	for _, m := range wholeWord().FindAllIndex(line, -1) {
		if word := line[m[0]:m[1]]; m[0] <= at && at < m[1] {
			isMixed := len(word) >= 8 && slices.ContainsFunc(word, digit) && slices.ContainsFunc(word, letter)
			return isMixed || identifierWords().Match(line[:at])
		}
	}
	return false
}

// refineCause says what the value is, if the line of the first difference in b shows that.
func (r *Report) refineCause(b *Bytes) {
	c := &r.Cause
	if c.Encoding != "" || !slices.Contains([]string{KindPlainData, KindCounter, KindClock}, c.Kind) {
		return
	}
	switch _, field := r.findLinePattern(b); {
	case field == durationField:
		*c = cause(KindPlainData, field, false)
	case field == greetingField:
		*c = cause(KindClock, field, false)
	case c.Kind == KindPlainData && looksLikeIdentifier(b):
		c.Field = identifierField
	}
}
