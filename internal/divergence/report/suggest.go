package report

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

func itoa(n uint16) string { return strconv.Itoa(int(n)) }

// Suggestion is a tolerance that reports speak for.
type Suggestion struct {
	// Rule is the entry for the list tolerances of the configuration, as YAML.
	Rule string `json:"rule"`
	Name string `json:"name"`
	// Saves is what the divergences cost that it would have hidden.
	Saves   Cost     `json:"saves"`
	Reports []uint64 `json:"reports"` // their numbers, at most ten
	// Sure is false if the cause of one of them is a guess.
	Sure bool `json:"sure"`
	// Warning says what is risked, "" when nothing is known to be.
	Warning string `json:"warning,omitempty"`
}

// Suggest proposes tolerances from reports, which are in order of time. Only differences of equal length within one line are
// proposed, and none whose bytes are not known.
func Suggest(all iter.Seq[*Report]) []Suggestion {
	groups := map[string]*Suggestion{}
	var order []*Suggestion
	var first, last time.Time
	var back SetBack
	for r := range all {
		if first.IsZero() {
			first = r.Time
		}
		last = r.Time
		back.Next(last)
		name, rule, warning := propose(r)
		if rule == "" {
			continue
		}
		g := groups[rule]
		if g == nil {
			g = &Suggestion{Rule: rule, Name: name, Warning: warning, Sure: true, Reports: []uint64{}}
			groups[rule] = g
			order = append(order, g)
		}
		g.Saves.add(r)
		g.Sure = g.Sure && r.Cause.Sure
		if len(g.Reports) < 10 {
			g.Reports = append(g.Reports, r.Number)
		}
	}
	hours := (last.Sub(first) + back.By).Hours()
	out := []Suggestion{}
	for _, g := range order {
		g.Saves.rate(max(hours, g.Saves.lostMS()/3600e3))
		out = append(out, *g)
	}
	slices.SortStableFunc(out, func(a, b Suggestion) int {
		return cmp.Or(cmp.Compare(b.Saves.lostMS(), a.Saves.lostMS()), b.Saves.Count-a.Saves.Count)
	})
	return out
}

// propose is the rule that would have hidden r, if one can.
func propose(r *Report) (name, rule, warning string) {
	f := &r.Flow
	if f.Kind != "tcp" && f.Kind != "udp" || r.Bytes != nil && !r.Bytes.sameLength() {
		return "", "", ""
	}
	where := fmt.Sprintf("protocol: %s, port: %d", f.Kind, f.GuestPort)
	if f.Outgoing {
		where = fmt.Sprintf("protocol: %s, peer_port: %d", f.Kind, f.PeerPort)
	}
	port := f.GuestPort
	if f.Outgoing {
		port = f.PeerPort
	}
	switch k := r.Cause.Kind; {
	case f.Kind == "udp" && !f.Outgoing && slices.Contains([]string{"ssdp", "mdns"}, f.Service):
		return fmt.Sprintf("%s-%d", f.Service, port), fmt.Sprintf("- {name: %s-%d, %s, uncompared: true}", f.Service, port, where),
			"these datagrams are not compared at all any more"
	case k == KindHTTPDate:
		return fmt.Sprintf("date-%d", port), fmt.Sprintf("- {name: date-%d, %s, header: Date}", port, where), ""
	case k == KindHTTPHeader && simpleName(r.Cause.Field):
		n := fmt.Sprintf("%s-%d", strings.ToLower(r.Cause.Field), port)
		return n, fmt.Sprintf("- {name: %s, %s, header: %s}", n, where, r.Cause.Field), "make sure that no client acts on this header"
	case k == KindHTTPCookie:
		n := fmt.Sprintf("set-cookie-%d", port)
		return n, fmt.Sprintf("- {name: %s, %s, header: Set-Cookie}", n, where),
			"the secondary does not know the primary's session: the next request with this cookie diverges, and after a takeover the session is lost"
	case k == KindJSONField && simpleName(r.Cause.Field) && r.Bytes != nil:
		class := classOf(r.Bytes)
		if class == "" {
			return "", "", ""
		}
		n := fmt.Sprintf("json-%s-%d", strings.ToLower(r.Cause.Field), port)
		pattern := fmt.Sprintf(`"%s"\s*:\s*"?(%s)`, regexp.QuoteMeta(r.Cause.Field), class)
		return n, fmt.Sprintf("- {name: %s, %s, pattern: '%s'}", n, where, pattern), "make sure that no client acts on this value"
	}
	return "", "", ""
}

// sameLength says whether the line with the difference is as long on both sides, as far as it can be seen: no tolerance hides more
// bytes on one side.
func (b *Bytes) sameLength() bool {
	if b.At >= min(len(b.Primary), len(b.Secondary)) {
		return true
	}
	p, s := bytes.IndexByte(b.Primary[b.At:], '\n'), bytes.IndexByte(b.Secondary[b.At:], '\n')
	return p < 0 || s < 0 || p == s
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
		return `[0-9]+`
	case hex:
		return `[0-9a-f]+`
	case word:
		return `[-0-9A-Za-z_+/=.:]+`
	}
	return ""
}
