package compare

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"colod/internal/frame"
)

// Tolerance is a rule that declares a difference between the two copies' bytes harmless. Exactly
// one of Header, Pattern and Uncompared must be set.
//
// A rule cannot corrupt a stream. Both copies must send the same number of bytes, so all stream
// positions stay equal. The primary's bytes are those that are released, also in retransmissions.
// Nothing may differ outside of what the rule names.
type Tolerance struct {
	// Name identifies the rule in counters and reports.
	Name string
	// Kind is frame.KindTCP or frame.KindUDP.
	Kind frame.Kind
	// Port is the VM's port, and PeerPort the other end's port. 0 matches any port, but at least
	// one must be set.
	Port, PeerPort uint16
	// Header is the name of a header field of an HTTP/1 response, such as Date. For Date, both
	// values must be dates of RFC 9110 section 5.6.7, at most MaxDateSkew seconds apart.
	Header string
	// Pattern must match both sides at the same place and with the same length. It has one group,
	// and only the group's bytes may differ. The match must also have bytes outside of the group.
	Pattern *regexp.Regexp
	// Uncompared releases the flow's datagrams without comparison, and ignores the secondary's.
	Uncompared bool
}

// Bounds of tolerances.
const (
	// MaxDateSkew is how far apart two Date headers may be, in seconds. More means that one copy's
	// clock is wrong.
	MaxDateSkew = 60
	// MaxToleratedRun bounds what one header or one match of a pattern may hide, in bytes.
	MaxToleratedRun = 512
	// leastAnchor is how many bytes of a match must lie outside of its group.
	leastAnchor = 3
	// maxRuns bounds the separate differences that are examined in one range.
	maxRuns = 256
	// maxLook bounds the bytes on each side of a difference that a pattern is tried on.
	maxLook = 1024
	// maxHead bounds the size of a response's head, in bytes.
	maxHead = 16384
)

// Check returns what makes t invalid in itself, or "" if it is valid.
func (t *Tolerance) Check() string {
	kinds := 0
	for _, on := range [3]bool{t.Header != "", t.Pattern != nil, t.Uncompared} {
		if on {
			kinds++
		}
	}
	switch {
	case kinds != 1:
		return "exactly one of header, pattern and uncompared is needed"
	case t.Kind != frame.KindTCP && t.Kind != frame.KindUDP:
		return "only tcp and udp can be tolerated"
	case t.Port == 0 && t.PeerPort == 0:
		return "a port is needed"
	case t.Uncompared && t.Kind != frame.KindUDP:
		return "only udp can go uncompared: the positions of a stream must stay equal"
	case t.Header != "" && t.Kind != frame.KindTCP:
		return "a header is part of a tcp stream"
	case t.Header != "" && strings.ContainsAny(t.Header, ": \t\r\n"):
		return fmt.Sprintf("%q is not a header's name", t.Header)
	case isFramingHeader(t.Header):
		return fmt.Sprintf("header %s says how the body is cut: a difference there is one of the body", t.Header)
	case t.Pattern != nil && t.Pattern.NumSubexp() != 1:
		return fmt.Sprintf("the pattern has %d groups; put the part that may differ into one (...)", t.Pattern.NumSubexp())
	case t.Pattern != nil && t.Pattern.MatchString(""):
		return "the pattern matches nothing at all too"
	}
	return ""
}

// isFramingHeader reports whether the header determines how a client delimits a response's body.
func isFramingHeader(header string) bool {
	for _, h := range [...]string{"Content-Length", "Transfer-Encoding", "Content-Range", "Connection", "Upgrade"} {
		if strings.EqualFold(header, h) {
			return true
		}
	}
	return false
}

// appliesTo reports whether the rule applies to the flow with key k.
func (t *Tolerance) appliesTo(k *frame.FlowKey) bool {
	return t.Kind == k.Kind && (t.Port == 0 || t.Port == k.GuestPort) && (t.PeerPort == 0 || t.PeerPort == k.PeerPort)
}

// window holds both copies' bytes of a differing range, with the context that rules need.
type window struct {
	mine   []byte // the primary's bytes
	theirs []byte // the secondary's: as long as mine, and equal to it outside of [from, to)
	from   int    // the start of the compared range
	to     int    // its end
	starts []int  // the offsets at which the primary's segments begin
}

// run is a range of differing bytes.
type run struct{ from, to int }

// findRuns returns the ranges that differ, or nil if there are none or more than maxRuns.
func (w *window) findRuns() []run {
	var all []run
	for i := w.from; i < w.to; i++ {
		if w.mine[i] == w.theirs[i] {
			continue
		}
		if n := len(all); n > 0 && all[n-1].to == i {
			all[n-1].to++
			continue
		}
		if len(all) == maxRuns {
			return nil
		}
		all = append(all, run{i, i + 1})
	}
	return all
}

// coverDifferences reports whether the rules cover every difference in w. If so, by[i] is the
// number of bytes that rules[i] has hidden. If not, first is the offset of the first uncovered
// difference within the compared range.
func coverDifferences(all []Tolerance, rules []int, w *window) (by []int, first int, ok bool) {
	left := w.findRuns()
	if len(left) == 0 {
		return nil, 0, false
	}
	by = make([]int, len(rules))
	for i, r := range rules {
		t := &all[r]
		rest := left[:0]
		for _, d := range left {
			if t.coversRun(w, d) {
				by[i] += d.to - d.from
			} else {
				rest = append(rest, d)
			}
		}
		if left = rest; len(left) == 0 {
			return by, 0, true
		}
	}
	return nil, left[0].from - w.from, false
}

// FindUntolerated returns the offset of the first difference that the rules would not hide in a
// flow, or -1 if there is none. Both sides must begin with a segment.
func FindUntolerated(all []Tolerance, key frame.FlowKey, mine, theirs []byte) int {
	var rules []int
	for i := range all {
		if all[i].appliesTo(&key) {
			rules = append(rules, i)
		}
	}
	n := min(len(mine), len(theirs))
	_, first, ok := coverDifferences(all, rules, &window{mine: mine[:n], theirs: theirs[:n], to: n, starts: []int{0}})
	switch {
	case !ok:
		for first < n && mine[first] == theirs[first] { // there were too many differences, or none
			first++
		}
		return first
	case len(mine) != len(theirs):
		return n
	}
	return -1
}

func (t *Tolerance) coversRun(w *window, d run) bool {
	switch {
	case t.Header != "":
		return t.coversHeader(w, d)
	case t.Pattern != nil:
		return t.coversPattern(w, d)
	}
	return false
}

// coversPattern reports whether a match has the same place and length on both sides, with d inside
// its group.
func (t *Tolerance) coversPattern(w *window, d run) bool {
	lo, hi := max(0, d.from-maxLook), min(len(w.mine), d.to+maxLook)
	theirs := findMatches(t.Pattern, w.theirs[lo:hi])
	for _, m := range findMatches(t.Pattern, w.mine[lo:hi]) {
		a, b := m[2]+lo, m[3]+lo
		if d.from < a || d.to > b || b-a > MaxToleratedRun || (m[1]-m[0])-(m[3]-m[2]) < leastAnchor {
			continue
		}
		if slices.Contains(theirs, m) {
			return true
		}
	}
	return false
}

// findMatches returns the matches of re in b, each as the offsets of the match and of its group.
// Each byte is treated as a Latin-1 character, so that a pattern such as \x81 matches a byte.
func findMatches(re *regexp.Regexp, b []byte) [][4]int {
	chars, at := make([]byte, 0, 2*len(b)), make([]int, 0, 2*len(b)+1)
	for i, c := range b {
		if at = append(at, i); c < 0x80 {
			chars = append(chars, c)
			continue
		}
		chars, at = append(chars, 0xc0|c>>6, 0x80|c&0x3f), append(at, i)
	}
	at = append(at, len(b))
	var all [][4]int
	for _, m := range re.FindAllSubmatchIndex(chars, maxRuns) {
		if m[2] >= 0 {
			all = append(all, [4]int{at[m[0]], at[m[1]], at[m[2]], at[m[3]]})
		}
	}
	return all
}

// coversHeader reports whether d lies in the value of the rule's header, in the head of a response.
func (t *Tolerance) coversHeader(w *window, d run) bool {
	line := d.from
	for line > 0 && w.mine[line-1] != '\n' {
		line--
	}
	end := d.to
	for end < len(w.mine) && w.mine[end] != '\n' && w.mine[end] != '\r' {
		end++
	}
	value := line + len(t.Header) + 1
	if end-value > MaxToleratedRun || d.from < value || !strings.EqualFold(string(w.mine[line:value-1]), t.Header) || w.mine[value-1] != ':' {
		return false
	}
	// White space around the value is not part of it (RFC 9110 section 5.5).
	for value < end && isBlank(w.mine[value]) {
		value++
	}
	for end > value && isBlank(w.mine[end-1]) {
		end--
	}
	if d.from < value || d.to > end {
		return false
	}
	for i := d.from; i < d.to; i++ {
		if !isText(w.mine[i]) || !isText(w.theirs[i]) {
			return false
		}
	}
	if !w.isInHead(line) {
		return false
	}
	if !strings.EqualFold(t.Header, "date") {
		return true
	}
	a, aok := parseHTTPDate(w.mine[value:end])
	b, bok := parseHTTPDate(w.theirs[value:end])
	return aok && bok && max(a-b, b-a) <= MaxDateSkew
}

// isInHead reports whether the line at offset line is in the head of a response whose status line
// begins a segment.
func (w *window) isInHead(line int) bool {
	for at := line; at > 0 && line-at < maxHead; {
		prev := at - 1
		if w.mine[prev] != '\n' {
			return false
		}
		from := prev
		for from > 0 && w.mine[from-1] != '\n' {
			from--
		}
		for _, s := range w.starts {
			if from == s && strings.HasPrefix(string(w.mine[from:min(from+7, prev)]), "HTTP/1.") {
				return true
			}
		}
		if !isHeaderLine(w.mine[from:prev]) {
			return false
		}
		at = from
	}
	return false
}

// isHeaderLine reports whether b, a line without its end, can be a header field: token characters
// followed by a colon.
func isHeaderLine(b []byte) bool {
	for i, c := range b {
		switch {
		case c == ':':
			return i > 0
		case c <= ' ' || c >= 0x7f || strings.IndexByte(`"(),/;<=>?@[\]{}`, c) >= 0:
			return false
		}
	}
	return false
}

func isText(c byte) bool { return c >= ' ' && c != 0x7f || c == '\t' }

func isBlank(c byte) bool { return c == ' ' || c == '\t' }

const (
	weekdays = "SunMonTueWedThuFriSat"
	months   = "JanFebMarAprMayJunJulAugSepOctNovDec"
)

// parseHTTPDate parses an IMF-fixdate such as "Sun, 06 Nov 1994 08:49:37 GMT". It returns seconds
// since an arbitrary day.
func parseHTTPDate(b []byte) (int64, bool) {
	const form = "aaa, 00 aaa 0000 00:00:00 GMT"
	if len(b) != len(form) {
		return 0, false
	}
	for i := range form {
		switch c := b[i]; form[i] {
		case '0':
			if c < '0' || c > '9' {
				return 0, false
			}
		case 'a':
		default:
			if c != form[i] {
				return 0, false
			}
		}
	}
	num := func(i, n int) (v int64) {
		for _, c := range b[i : i+n] {
			v = v*10 + int64(c-'0')
		}
		return v
	}
	month := strings.Index(months, string(b[8:11]))
	if month < 0 || month%3 != 0 || strings.Index(weekdays, string(b[:3]))%3 != 0 {
		return 0, false
	}
	y, m, day := num(12, 4), int64(month/3+1), num(5, 2)
	hour, minute, sec := num(17, 2), num(20, 2), num(23, 2)
	if day < 1 || day > 31 || hour > 23 || minute > 59 || sec > 60 {
		return 0, false
	}
	if m <= 2 { // count years from March, so that the leap day comes last
		y, m = y-1, m+12
	}
	days := 365*y + y/4 - y/100 + y/400 + (153*(m-3)+2)/5 + day
	return days*86400 + hour*3600 + minute*60 + sec, true
}
