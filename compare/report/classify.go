package report

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"

	"colod/compare"
	"colod/internal/frame"
)

// This file guesses why the two copies' output differs. Classify decides by the engine's reason,
// and for differing bytes it tries the finders, the functions named in..., one for each protocol or
// kind of value. A side is the output of one copy. cause(kind, field, sure) builds the result
// (cause.go), in which sure separates a proof from a guess.

// Evidence is what a cause is found by.
type Evidence struct {
	Reason string // of compare.Reason
	Detail string
	Flow   Flow
	// Overtaken and Passed are those of Report.
	Overtaken, Passed bool
	// Exact, Absolute, Stream, Seq and Length are those of Position.
	Exact, Absolute bool
	Stream          uint64
	Seq, Length     uint32
	// Primary and Secondary are the bytes of each side around the first difference, which is at At.
	Primary, Secondary []byte
	At                 int
}

// Classify names the cause of a divergence. Equal evidence gives equal answers; no evidence makes
// it panic.
func Classify(e *Evidence) Cause {
	switch e.Reason {
	case compare.ReasonSilenceSecondary.String():
		return e.silence(KindLag)
	case compare.ReasonSilencePrimary.String():
		return e.silence(KindAhead)
	case compare.ReasonOptions.String():
		if strings.HasPrefix(e.Detail, compare.DetailEnvelope) {
			return cause(KindHeader, "", true)
		}
		return cause(KindTCPOptions, "", true)
	case compare.ReasonFlags.String():
		return cause(KindClose, "", true)
	case compare.ReasonLength.String():
		if !e.hasBytes() {
			return cause(KindLength, "", true)
		}
	case compare.ReasonProtocol.String():
		return cause(KindProtocol, "", true)
	case compare.ReasonQueue.String():
		return cause(KindQueue, "", true)
	case compare.ReasonLost.String():
		if e.Detail == compare.DetailSecondaryFault { // its describer loses track only of too many gaps
			return cause(KindGap, "", false)
		}
		return cause(KindLost, "", true)
	case compare.ReasonManual.String():
		return cause(KindManual, "", true)
	case compare.ReasonTimer.String():
		return cause(KindTimer, "", true)
	}
	if !e.hasBytes() {
		return e.withoutBytes()
	}
	return e.data()
}

func (e *Evidence) hasBytes() bool {
	return e.Exact && e.At >= 0 && e.At < len(e.Primary) && e.At < len(e.Secondary)
}

// silence names the cause of output that only one copy has sent. A timeout proves nothing: the
// other copy may be slow, or may never send it.
func (e *Evidence) silence(otherwise string) Cause {
	opening := strings.Contains(e.Detail, compare.DetailNotOpened)
	switch {
	case e.Flow.Outgoing && e.Flow.Service == "dns" && (opening || e.Flow.Kind == "udp"):
		return cause(KindDNSID, "", false) // resolvers also draw ports below those of the kernel
	case e.waitsBehindGap():
		return cause(KindGap, "", false)
	case e.Flow.Outgoing && (opening || e.Flow.Kind == "udp" && e.Flow.GuestPort >= ephemeral):
		return cause(KindEphemeralPort, "", false)
	case e.Overtaken || e.Passed:
		return cause(KindOrder, "", e.Overtaken)
	}
	return cause(otherwise, "", false)
}

// waitsBehindGap reports whether both copies had sent the frame that waited, and both lacked
// bytes before it. Stored reports can have such a frame.
func (e *Evidence) waitsBehindGap() bool {
	agreed, from, to, ok := parseProgress(e.Detail)
	start := frame.Num(e.Seq)
	bothLack := start.After(frame.Num(agreed)) && frame.Num(from).After(frame.Num(agreed))
	return ok && bothLack && frame.Num(to).AtLeast(start.Add(e.Length))
}

func (e *Evidence) withoutBytes() Cause {
	switch {
	case strings.HasPrefix(e.Detail, compare.DetailHeader):
		return cause(KindHeader, "", true)
	case e.Flow.Service == "ssh":
		return cause(KindSSHKex, "", false)
	case e.Flow.usesTLS():
		return cause(KindTLSRecord, "", false)
	case e.Flow.Service == "quic" || e.Flow.Service == "wireguard":
		return cause(KindEncrypted, "", false)
	}
	return cause(KindUnknownData, "", false)
}

// finder names the cause of a difference in the bytes, if it knows their kind. The cause is sure
// only if the structure of a protocol shows it. What bytes merely look like is a guess.
type finder func(*Evidence) (Cause, bool)

// data looks at the bytes, the surest sign first.
func (e *Evidence) data() Cause {
	finders := []finder{inDNS, inWireGuard, inNFS, inTunnel, inTLS, inSSH, inHTTP, inSwap, inJSON, inClock, inCiphertext, inNumber, inToken}
	switch e.Flow.Kind {
	case "tcp":
		finders = []finder{inDNS, inSMB, inMQTT, inTLS, inBroker, inNFS, inSSH, inLogin, inRedisInfo, inHTTP, inSwap, inDatabase, inHTTP2,
			inChunk, inJSON, inClock, inCiphertext, inToken, inNumber}
	case "ip", "fragment", "other", "icmp":
		finders = []finder{inTunnel, inCiphertext}
	}
	for _, find := range finders {
		if c, ok := find(e); ok {
			return c
		}
	}
	if e.Reason == compare.ReasonLength.String() {
		return cause(KindLength, "", true)
	}
	return cause(KindPlainData, "", false)
}

// inDNS: a DNS message's id are its first two bytes (RFC 1035 section 4.1.1). In TCP its length is
// in front of it (4.2.2).
func inDNS(e *Evidence) (Cause, bool) {
	f := &e.Flow
	if f.Kind == "tcp" && f.Service == "dns" {
		if e.Absolute && (e.Stream == 2 || e.Stream == 3) {
			return classifyDNSID(e, int(e.Stream)-2), true
		}
		return cause(KindDNSData, "", true), true
	}
	if f.Kind != "udp" || f.GuestPort != 53 && f.PeerPort != 53 && f.GuestPort != 5353 && f.PeerPort != 5353 {
		return Cause{}, false
	}
	if e.Stream < 2 {
		return classifyDNSID(e, int(e.Stream)), true
	}
	return cause(KindDNSData, "", true), true
}

// classifyDNSID names a difference at this offset of the id. A query's id is drawn. A response
// repeats that of its query, so the copies have answered different queries.
func classifyDNSID(e *Evidence, offset int) Cause {
	flags := e.At - offset + 2
	if flags < len(e.Primary) && e.Primary[flags]&0x80 != 0 {
		return cause(KindOrder, "", false)
	}
	return cause(KindDNSID, "", flags < len(e.Primary))
}

// inTunnel: an IPv4 packet with TCP inside of what is not parsed: IP in IP, GRE, a fragment, an
// ICMP error.
func inTunnel(e *Evidence) (Cause, bool) {
	b := e.Primary
	for s := 0; s+40 <= len(b) && s <= e.At; s++ {
		if b[s]>>4 != 4 || b[s]&15 < 5 || b[s+9] != 6 {
			continue
		}
		l4 := s + int(b[s]&15)*4
		if total := int(binary.BigEndian.Uint16(b[s+2:])); total < l4-s+20 || e.At >= s+total || l4+20 > len(b) || !ipv4Sum(b[s:l4]) {
			continue
		}
		at := e.At
		for at >= l4+16 && at < l4+18 || at+1 < min(len(b), len(e.Secondary)) && b[at] == e.Secondary[at] {
			at++ // the checksum only follows
		}
		switch off := at - l4; {
		case off >= 4 && off < 12:
			return cause(KindTCPISN, "", true), true
		case off >= 20 && off < int(b[l4+12]>>4)*4:
			return cause(KindTCPTimestamp, "", true), true
		}
	}
	return Cause{}, false
}

func ipv4Sum(h []byte) bool {
	var s uint32
	for i := 0; i+1 < len(h); i += 2 {
		s += uint32(binary.BigEndian.Uint16(h[i:]))
	}
	for s>>16 != 0 {
		s = s>>16 + s&0xffff
	}
	return s == 0xffff
}

// inSSH: packets after the version line are length, padding length, message number (RFC 4253
// section 6), not encrypted until the keys are exchanged.
func inSSH(e *Evidence) (Cause, bool) {
	b := e.Primary
	s := 0
	version := bytes.LastIndex(b[:e.At], []byte("SSH-2.0-"))
	if version >= 0 {
		end := bytes.IndexByte(b[version:], '\n')
		if end < 0 || version+end >= e.At {
			return cause(KindSSHKex, "version", true), true
		}
		s = version + end + 1
	} else if e.Flow.Service != "ssh" {
		return Cause{}, false
	}
	for s+6 <= len(b) {
		n := int(binary.BigEndian.Uint32(b[s:]))
		if n < 5 || n > 35000 || int(b[s+4]) >= n {
			break
		}
		if e.At >= s+4+n {
			s += 4 + n
			continue
		}
		switch t := b[s+5]; {
		case t == 20 && e.At < s+22:
			return cause(KindSSHKex, "KEXINIT cookie", true), true
		case t == 20:
			return cause(KindSSHKex, "KEXINIT", true), true
		case t >= 30 && t <= 49:
			return cause(KindSSHKex, "key exchange reply", true), true
		}
		break
	}
	return cause(KindSSHPacket, "", false), true
}

// inHTTP: a header line of a response or request whose head is in sight.
func inHTTP(e *Evidence) (Cause, bool) {
	b := e.Primary
	line := bytes.LastIndexByte(b[:e.At], '\n') + 1
	if bytes.HasPrefix(b[line:e.At], []byte("HTTP/1.")) {
		return cause(KindHTTPStatus, "", line == 0), true
	}
	colon := bytes.IndexByte(b[line:e.At], ':')
	if colon <= 0 {
		return inHeaderName(e, line)
	}
	name := string(b[line : line+colon])
	if !token(name) {
		return Cause{}, false
	}
	sure, plausible := headAbove(b, line)
	if !plausible || !sure && !e.Flow.mayUseHTTP() {
		return Cause{}, false
	}
	switch strings.ToLower(name) {
	case "date":
		return cause(KindHTTPDate, "Date", sure), true
	case "set-cookie", "cookie":
		if bytes.IndexByte(b[line:e.At], ';') >= 0 { // behind the value: when it expires
			if c, ok := inClock(e); ok {
				return cause(c.Kind, name, c.Sure), true
			}
		}
		value := strings.TrimLeft(string(b[line+colon+1:]), " ")
		field, _, _ := strings.Cut(value, "=")
		if !token(field) {
			field = name
		}
		return cause(KindHTTPCookie, field, sure), true
	}
	if strings.EqualFold(name, "content-length") {
		return cause(KindLength, "Content-Length", sure), true // of the body, which follows
	}
	return cause(KindHTTPHeader, name, sure), true
}

// inChunk: a response without a length has one in front of each part, in hexadecimal digits (RFC
// 9112 section 7.1).
func inChunk(e *Evidence) (Cause, bool) {
	line := bytes.LastIndexByte(e.Primary[:e.At], '\n') + 1
	digits, _, ok := bytes.Cut(e.Primary[line:], []byte("\r\n"))
	if !ok || len(digits) == 0 || len(digits) > 8 || len(bytes.Trim(digits, "0123456789abcdefABCDEF")) > 0 ||
		!bytes.Contains(bytes.ToLower(e.Primary[:line]), []byte("transfer-encoding: chunked")) {
		return Cause{}, false
	}
	return cause(KindLength, "", true), true
}

// inHeaderName: the copies have different headers in this place, or the same ones in another order.
func inHeaderName(e *Evidence, line int) (Cause, bool) {
	sure, plausible := headAbove(e.Primary, line)
	if !plausible || !sure && !e.Flow.mayUseHTTP() {
		return Cause{}, false
	}
	var names [2]string
	for i, side := range [2][]byte{e.Primary[line:], e.Secondary[line:]} {
		name, _, ok := bytes.Cut(side, []byte(":"))
		if !ok || !token(string(name)) {
			return Cause{}, false
		}
		names[i] = string(name)
	}
	return cause(KindHTTPHeader, names[0]+" or "+names[1], sure), true
}

// headAbove says whether the lines above line are those of an HTTP/1 head: plausible when they are
// header fields as far as they can be seen, sure when the status or request line is there.
func headAbove(b []byte, line int) (sure, plausible bool) {
	fields := 0
	for line > 0 {
		end := line - 1
		start := bytes.LastIndexByte(b[:end], '\n') + 1
		text := strings.TrimSuffix(string(b[start:end]), "\r")
		if strings.HasPrefix(text, "HTTP/1.") || strings.HasSuffix(text, " HTTP/1.1") || strings.HasSuffix(text, " HTTP/1.0") {
			return true, true
		}
		if strings.Contains(text, "SIP/2.0") {
			return false, false
		}
		name, _, ok := strings.Cut(text, ": ") // servers write the space; Redis's INFO has none
		if !ok || !token(name) {
			return false, start == 0 && fields > 0 // the first line in sight may be cut
		}
		fields++
		line = start
	}
	return false, fields > 0
}

// token says whether s can be the name of a header field (RFC 9110 section 5.6.2).
func token(s string) bool {
	for i := range len(s) {
		if c := s[i]; c <= ' ' || c >= 0x7f || strings.IndexByte(`"(),/:;<=>?@[\]{}`, c) >= 0 {
			return false
		}
	}
	return s != ""
}

// inJSON: the member's name in front of the value.
func inJSON(e *Evidence) (Cause, bool) {
	b := e.Primary[max(0, e.At-200):e.At]
	// Back to the colon in front of the value; a string may hold anything but a quote.
	i := len(b)
	quoted := false
	if q := bytes.LastIndexByte(b, '"'); q >= 0 && strings.HasSuffix(strings.TrimRight(string(b[:q]), " \t"), ":") {
		i, quoted = q, true
	}
	for i > 0 && b[i-1] != ':' {
		if c := b[i-1]; !quoted && (c == ',' || c == '"' || c == '{' || c == '}' || c == ']' || c == '\n') {
			return Cause{}, false
		}
		i--
	}
	if i == 0 {
		return Cause{}, false
	}
	head := strings.TrimRight(string(b[:i-1]), " \t")
	if !strings.HasSuffix(head, `"`) {
		return Cause{}, false
	}
	head = head[:len(head)-1]
	q := strings.LastIndexByte(head, '"')
	if q < 0 {
		return Cause{}, false
	}
	before := strings.TrimRight(head[:q], " \t\r\n")
	return cause(KindJSONField, head[q+1:], false), before == "" || strings.HasSuffix(before, "{") || strings.HasSuffix(before, ",")
}

func digit(c byte) bool { return c >= '0' && c <= '9' }

// inNumber: decimal numbers on both sides.
func inNumber(e *Evidence) (Cause, bool) {
	p, s := number(e.Primary, e.At), number(e.Secondary, e.At)
	if p == "" || s == "" && e.Reason != compare.ReasonLength.String() {
		return Cause{}, false
	}
	if s != "" && len(p) != len(s) {
		return cause(KindLength, "", false), true // no tolerance hides it
	}
	if len(p) > 19 {
		return cause(KindSession, "", false), true
	}
	return cause(KindCounter, neighbours(p, s), false), s != ""
}

// NeighbouringNumbers is the field of a counter of which each copy gave a number that is close to
// the other's: both count the same requests, but served them in another order. Threads on several
// processors do that a little more often.
const NeighbouringNumbers = "neighbouring numbers"

// closeNumbers is the largest distance at which two numbers count as close: the number of requests
// that a VM serves at once.
const closeNumbers = 64

func neighbours(p, s string) string {
	a, aerr := strconv.ParseInt(p, 10, 64)
	b, berr := strconv.ParseInt(s, 10, 64)
	if aerr != nil || berr != nil || max(a, b)-min(a, b) > closeNumbers {
		return ""
	}
	return NeighbouringNumbers
}

// number is the whole number around at. It stands in text or behind its length, so that a binary
// value with a byte that happens to be a digit is none. Nor is a part of a word or of a decimal
// fraction.
func number(b []byte, at int) string {
	if !digit(b[at]) {
		return ""
	}
	from, to := at, at+1
	for from > 0 && digit(b[from-1]) {
		from--
	}
	for to < len(b) && digit(b[to]) {
		to++
	}
	if from > 0 && letter(b[from-1]) || to < len(b) && letter(b[to]) {
		return ""
	}
	if from > 1 && b[from-1] == '.' && digit(b[from-2]) || to+1 < len(b) && b[to] == '.' && digit(b[to+1]) {
		return ""
	}
	behindLength := from > 0 && int(b[from-1]) == to-from
	if !behindLength && (from > 0 && !isText(b[from-1]) || to < len(b) && !isText(b[to])) {
		return ""
	}
	return string(b[from:to])
}

func letter(c byte) bool { return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' }

// inToken: a long word of letters and digits of which most differs.
func inToken(e *Evidence) (Cause, bool) {
	in := func(c byte) bool { return digit(c) || letter(c) || c == '-' || c == '_' || c == '+' || c == '/' }
	from, to := e.At, e.At
	for from > 0 && in(e.Primary[from-1]) {
		from--
	}
	for to < len(e.Primary) && to < len(e.Secondary) && in(e.Primary[to]) && in(e.Secondary[to]) {
		to++
	}
	differ, letters := 0, 0
	for i := from; i < to; i++ {
		if e.Primary[i] != e.Secondary[i] {
			differ++
		}
		if letter(e.Primary[i]) {
			letters++
		}
	}
	if to-from < 12 || 2*differ < to-from || letters == 0 {
		return Cause{}, false
	}
	digits := 0
	for _, c := range e.Primary[from:to] {
		if digit(c) {
			digits++
		}
	}
	if digits == 0 && to-from < 24 {
		return Cause{}, false // a word
	}
	field := ""
	if from > 1 && (e.Primary[from-1] == '=' || e.Primary[from-1] == ':') {
		k := from - 1
		for k > 0 && (letter(e.Primary[k-1]) || digit(e.Primary[k-1]) || e.Primary[k-1] == '_') {
			k--
		}
		field = string(e.Primary[k : from-1])
	}
	return cause(KindSession, field, false), true
}

// parseProgress reads the detail of a timeout in a TCP stream. It returns the sequence number up to
// which both copies agreed, and the range of the secondary's output that was not compared yet.
func parseProgress(detail string) (agreed, from, to uint32, ok bool) {
	_, rest, _ := strings.Cut(detail, ", agreed to ")
	var sent uint32
	_, err := fmt.Sscanf(rest, "%d, sent to %d, described from %d to %d", &agreed, &sent, &from, &to)
	return agreed, from, to, err == nil
}
