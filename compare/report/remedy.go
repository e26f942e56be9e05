package report

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"colod/compare"
	"colod/internal/frame"
	"colod/internal/util/lazyre"
)

// This file proposes tolerances, here called rules, for the response of one divergence. It tries
// each rule on both copies' bytes with package compare, so a proposal is known to hide the
// difference. suggest.go adds up the proposals of many reports.

// Remedy is the result of trying tolerances on a response, with the code that would apply them.
type Remedy struct {
	Rules    []Rule `json:"rules,omitempty"`    // that together hide all differences that were seen
	Whole    bool   `json:"whole,omitempty"`    // the response was seen to its end
	Obstacle string `json:"obstacle,omitempty"` // what else differs, so that a rule for the first difference would not help
}

// Rule is a proposed tolerance.
type Rule struct {
	Name    string `json:"name"`
	Entry   string `json:"entry"`             // for the list tolerances, as YAML
	Warning string `json:"warning,omitempty"` // what it risks

	header, pattern string
}

func (r Rule) hasPattern() bool { return strings.Contains(r.Entry, ", pattern: ") }

// maxRules bounds the tolerances that are proposed for one response.
const maxRules = 6

// maxRuleName is the configuration's limit.
const maxRuleName = 48

// valueClasses are the patterns of classOf, and what a rule's name says about each.
var valueClasses = map[string]string{digitsClass: "json-", hexClass: "json-hex-", wordClass: "json-word-"}

const (
	digitsClass = `[0-9]+`
	hexClass    = `[0-9a-f]+`
	wordClass   = `[-0-9A-Za-z_+/=.:]+`
)

// findRemedy adds a rule for one difference after the other, until none is left or no rule hides
// it.
func findRemedy(r *Report, v *compare.Divergence, inForce []compare.Tolerance) *Remedy {
	if rules := propose(r); len(rules) == 1 && rules[0].header+rules[0].pattern == "" { // nothing is compared any more
		return &Remedy{Rules: rules, Whole: true}
	} else if r.Bytes == nil {
		return nil
	}
	mine, theirs, m := v.PrimaryAround, v.SecondaryAround, &Remedy{}
	for next, at := *r, v.Around; at >= 0; {
		next.Bytes, next.Position.Stream = &Bytes{At: at, Primary: mine, Secondary: theirs}, r.Position.Stream+uint64(at-v.Around)
		if len(m.Rules) > 0 {
			next.findCause(next.Bytes, MaxContext)
		}
		for _, rule := range propose(&next) {
			t := compare.Tolerance{Kind: v.Key.Kind, Header: rule.header}
			if rule.pattern != "" {
				t.Pattern = regexp.MustCompile(rule.pattern)
			}
			if left := compare.FindUntolerated(append(slices.Clip(inForce), t), v.Key, mine, theirs); (left < 0 || left > at) && len(m.Rules) < maxRules {
				at, inForce, m.Rules = left, append(slices.Clip(inForce), t), append(m.Rules, Rule{Name: rule.Name, Entry: rule.Entry, Warning: rule.Warning})
				break
			}
		}
		if at == next.Bytes.At && len(m.Rules) == 0 {
			return &Remedy{}
		} else if at == next.Bytes.At {
			return &Remedy{Obstacle: next.Cause.Title}
		}
	}
	if v.Detail != compare.DetailLaterSegments {
		m.Whole = r.Flow.Kind == "udp" || endsResponse(mine, r) || slices.ContainsFunc(m.Rules, Rule.isForStatus)
	} else if !slices.ContainsFunc(m.Rules, Rule.hasPattern) { // a pattern may hide that difference too
		return &Remedy{Obstacle: "later segments"}
	}
	return m
}

// tryStoredBytes is findRemedy on the bytes that a report has stored.
func tryStoredBytes(r *Report) *Remedy {
	b := r.Bytes
	if b == nil || b.Payload != string(PayloadFull) || !r.evidence().hasBytes() {
		return &Remedy{}
	}
	m := findRemedy(r, &compare.Divergence{PrimaryAround: b.Primary, SecondaryAround: b.Secondary, Around: b.At}, nil)
	m.Whole = m.Whole && r.Detail != compare.DetailLaterSegments && r.Position.Offset-b.At+len(b.Primary) >= int(r.Position.Length)
	return m
}

// guessRemedy is for a report on which no tolerance was tried when it was written.
func guessRemedy(r *Report) *Remedy {
	if m := tryStoredBytes(r); len(m.Rules) > 0 || m.Obstacle != "" {
		return m
	}
	if rules := propose(r); len(rules) == 1 {
		return &Remedy{Rules: rules}
	}
	return &Remedy{}
}

var contentLength = lazyre.New(`(?i)\ncontent-length: *(\d+)`)

// endsResponse reports whether nothing of the response follows b.
func endsResponse(b []byte, r *Report) bool {
	head, body, hasHead := bytes.Cut(b, []byte("\r\n\r\n"))
	if hasHead && len(head) >= 12 && bytes.HasPrefix(head, []byte("HTTP/1.")) {
		if status := string(head[9:12]); status == "204" || status == "304" || strings.HasPrefix(r.Request, "HEAD") {
			return true
		} else if m := contentLength().FindSubmatch(head); m != nil {
			return string(m[1]) == strconv.Itoa(len(body))
		}
	}
	const lastChunk, readyForQuery = "\r\n0\r\n\r\n", "Z\x00\x00\x00\x05"
	return bytes.HasSuffix(b, []byte(lastChunk)) || bytes.HasSuffix(b[:len(b)-1], []byte(readyForQuery)) ||
		bytes.HasSuffix(bytes.TrimSpace(b), []byte("</html>")) || (b[0] == '{' || b[0] == '[') && json.Valid(b)
}

type timePattern struct{ name, pattern string }

// timePatterns hide the time of day. Each needs some bytes outside of its group. None is for
// seconds since 1970, because many identifiers look like those.
var timePatterns = []timePattern{
	{"iso-time", `[0-9]{4}-[0-9]{2}-[0-9]{2}[ T]([0-9:.]+)`},
	{"dated-time", `[A-Z][a-z]{2}[- /][0-9]{4}[ :]([0-9:.]+)`},
	{"time", `[0-9]{2}:([0-9]{2}:[0-9]{2}[.0-9]*)`},
}

// propose returns safe rules that may hide the first difference of r, the narrowest first.
func propose(r *Report) (all []Rule) {
	f := &r.Flow
	isDiscovery := f.Kind == "udp" && !f.Outgoing && slices.Contains([]string{"ssdp", "mdns"}, f.Service)
	// The rule for discovery compares nothing, so it also hides lines of two lengths.
	hasTwoLengths := r.Bytes != nil && !r.Bytes.sameLength() && !isDiscovery
	if f.Kind != "tcp" && f.Kind != "udp" || r.Cause.Encoding != "" || hasTwoLengths {
		return nil
	}
	// Rules that differ need different names, or the configuration refuses the second one.
	key, port, prefix := "port", f.GuestPort, ""
	if f.Outgoing {
		key, port, prefix = "peer_port", f.PeerPort, "to-"
	}
	add := func(name, header, pattern, warning string) {
		what := "uncompared: true"
		if header != "" {
			what = "header: " + header
		} else if pattern != "" {
			what = "pattern: '" + pattern + "'"
		}
		if f.Kind == "udp" && pattern != "" {
			name = "udp-" + name
		}
		name = fmt.Sprintf("%.*s-%d", maxRuleName-len("-65535"), prefix+strings.ToLower(name), port)
		if rule := (Rule{name, fmt.Sprintf("{name: %s, protocol: %s, %s: %d, %s}", name, f.Kind, key, port, what), warning, header, pattern}); rule.isSafe() {
			all = append(all, rule)
		}
	}
	switch k, field := r.Cause.Kind, r.Cause.Field; {
	case k == KindPlainData && field == durationField, k == KindClock && field == greetingField:
		if pattern, field := r.findLinePattern(r.Bytes); pattern != "" {
			add(nameLineRule(pattern, field), "", pattern, "it also hides this number in stored text of the same form on this port, which a client may then read differently after a takeover")
		}
	case isDiscovery:
		add(f.Service, "", "", "these datagrams are not compared at all any more")
	case k == KindHTTPDate:
		add("date", "Date", "", "")
	case k == KindHTTPHeader && simpleName(field):
		if (&compare.Tolerance{Kind: frame.KindTCP, Port: 1, Header: field}).Check() == "" {
			add(field, field, "", "make sure that no client acts on this header")
		}
	case r.Bytes == nil, r.mayQuoteStored():
	case k == KindJSONField && simpleName(field) && classOf(r.Bytes) != "":
		add(valueClasses[classOf(r.Bytes)]+field, "", fmt.Sprintf(`"%s"\s*:\s*"?(%s)`, regexp.QuoteMeta(field), classOf(r.Bytes)), "it hides every member of this name on this port: if the VM stores one, a client may read another value after a takeover")
		if _, isTime := inClock(r.evidence()); !isTime || len(all) == 0 {
			break
		}
		fallthrough // the member's pattern ends at a space between date and time
	case k == KindClock:
		for _, t := range timePatterns {
			add(t.name, "", t.pattern, "it hides every time of this form on this port: if the VM stores one, a client may read another value after a takeover")
		}
	}
	return all
}

// sameLength says whether the line with the difference is as long on both sides, as far as it can
// be seen: no tolerance hides more bytes on one side.
func (b *Bytes) sameLength() bool {
	if b.At >= min(len(b.Primary), len(b.Secondary)) {
		return true
	}
	end := min(len(b.Primary), len(b.Secondary))
	return bytes.IndexByte(b.Primary[b.At:end], '\n') == bytes.IndexByte(b.Secondary[b.At:end], '\n')
}

// simpleName says whether s can stand in YAML and in a pattern without quoting.
func simpleName(s string) bool {
	if s == "" || len(s) > 40 {
		return false
	}
	for i := range len(s) {
		if c := s[i]; !letter(c) && !digit(c) && c != '-' && c != '_' {
			return false
		}
	}
	return true
}

// classOf is a pattern for the characters of the word in which the first difference lies.
func classOf(b *Bytes) string {
	in := func(c byte) bool { return digit(c) || letter(c) || strings.IndexByte("-_+/=.:", c) >= 0 }
	digits, hex, word := true, true, true
	end := 0
	for _, side := range [2][]byte{b.Primary, b.Secondary} {
		if b.At >= len(side) || !in(side[b.At]) {
			return ""
		}
		from, to := b.At, b.At
		for from > 0 && side[from-1] != ':' && in(side[from-1]) {
			from--
		}
		for to < len(side) && in(side[to]) {
			to++
		}
		if end != 0 && to != end {
			return "" // no tolerance hides values of two lengths
		}
		end = to
		for _, c := range side[from:to] {
			digits = digits && digit(c)
			hex = hex && (digit(c) || c >= 'a' && c <= 'f')
			word = word && in(c)
		}
	}
	switch {
	case digits:
		return digitsClass
	case hex:
		return hexClass
	case word:
		return wordClass
	}
	return ""
}
