package report

import (
	"bytes"
	"encoding/binary"
)

// This file names the cause of a divergence in TLS, without any key. inTLS is a finder
// (classify.go): it looks at the Evidence, both copies' bytes around the first difference at e.At,
// and returns a cause and whether it applies.

// A record is its type, the version 3.x, its length and its content (RFC 8446 section 5.1).
const (
	tlsHeaderLen = 5
	tlsTagLen    = 16 // ends an encrypted record, and differs whenever anything in it does

	tlsChangeCipherSpec = 20
	tlsHandshake        = 22
	tlsApplicationData  = 23

	// handshakeReach is more than a server sends for a handshake with its certificates and tickets.
	handshakeReach = 8 << 10

	newSessionTicket = "NewSessionTicket"
)

// inTLS names a difference in a TLS record whose header is in sight.
func inTLS(e *Evidence) (Cause, bool) {
	for start := 0; start <= e.At; start++ {
		record, end, ok := findTLSRecord(e.Primary, start, e.At)
		if !ok {
			continue
		}
		if _, ok := tlsRecordLen(e.Secondary, record); !ok {
			continue
		}
		// A header's few fixed bytes can occur by chance, but hardly at a border or twice.
		sure := start == 0 || record != start || e.Flow.usesTLS()
		kind, content := e.Primary[record], record+tlsHeaderLen
		switch {
		case kind == tlsHandshake && e.At < content:
			return cause(KindTLSHello, "", sure), true
		case kind == tlsHandshake:
			field := handshakeField(e.Primary, content, e.At)
			if field == newSessionTicket {
				return cause(KindTLSTicket, "", sure), true
			}
			return cause(KindTLSHello, field, sure), true
		case kind != tlsApplicationData && e.Flow.Service == "":
			continue
		case e.At == record:
			return cause(KindTLSRecord, "", sure), true
		case e.At < content:
			return cause(KindTLSLength, "", sure), true
		}
		if c, ok := inEncryptedHandshake(e, content); ok {
			return c, true
		}
		return classifyTLSContent(e, end-tlsTagLen, e.At-content > 12), true
	}
	return Cause{}, false
}

// inEncryptedHandshake guesses at the messages that TLS 1.3 encrypts, by where they differ. A
// NewSessionTicket has 8 fixed bytes, 4 random ones and a counted nonce (RFC 8446 section 4.6.1).
// OpenSSL's has blocks of 16 random or encrypted bytes from byte 39 on. A CertificateVerify has 8
// fixed bytes before its signature.
func inEncryptedHandshake(e *Evidence, content int) (Cause, bool) {
	n, offset := min(len(e.Primary), len(e.Secondary)), e.At-content
	if e.Flow.Outgoing || e.Absolute && e.Stream > handshakeReach || content+23 > n || offset < 8 {
		return Cause{}, false
	}
	differing := func(from, length int) int { return countDiffering(e, from, from+length) }
	switch {
	case differing(content+8, 4) >= 3 && bytes.Equal(e.Primary[content+12:content+23], e.Secondary[content+12:content+23]):
		return cause(KindTLSTicket, "", false), true
	case !e.Absolute || differing(e.At, 16) < 14:
		return Cause{}, false
	case offset >= 39 && (offset-39)%16 == 0:
		return cause(KindTLSTicket, "", false), true
	}
	return cause(KindTLSHello, "", false), offset == 8 && e.Primary[content-tlsHeaderLen] == tlsApplicationData
}

// classifyTLSContent guesses why encrypted content differs, from the bytes before end. Under the
// same keys, the ciphers of TLS leave a difference in its place and keep its bits. So two times
// show as a few bytes that differ in their low four bits, as digits do.
func classifyTLSContent(e *Evidence, end int, sameKeys bool) Cause {
	end = min(end, e.At+32, len(e.Primary), len(e.Secondary))
	differing, digits := countDiffering(e, e.At, end), true
	for i := e.At; i < end; i++ {
		digits = digits && e.Primary[i]^e.Secondary[i] < 16
	}
	equal := end - e.At - differing
	switch {
	case digits && differing > 0 && differing <= 6 && equal >= 4:
		return cause(KindTLSDate, "", false)
	case sameKeys || equal > 8:
		return cause(KindTLSRecord, "content under the same keys", false)
	}
	return cause(KindTLSRecord, "", false)
}

// countDiffering counts the bytes in [from, to) that both sides have and that differ.
func countDiffering(e *Evidence, from, to int) (n int) {
	for i := from; i < min(to, len(e.Primary), len(e.Secondary)); i++ {
		if e.Primary[i] != e.Secondary[i] {
			n++
		}
	}
	return n
}

// findTLSRecord follows the records from start on to the one that contains at.
func findTLSRecord(b []byte, start, at int) (record, end int, ok bool) {
	for record = start; ; record = end {
		n, ok := tlsRecordLen(b, record)
		if end = record + tlsHeaderLen + n; !ok || at < end {
			return record, end, ok
		}
	}
}

// tlsRecordLen is the length of the content of the record at s, if there can be one.
func tlsRecordLen(b []byte, s int) (n int, ok bool) {
	if s+tlsHeaderLen > len(b) || b[s] < tlsChangeCipherSpec || b[s] > tlsApplicationData || b[s+1] != 3 || b[s+2] > 4 {
		return 0, false
	}
	n = int(binary.BigEndian.Uint16(b[s+3:]))
	return n, n > 0 && n <= 1<<14+256
}

// handshakeField names the part of the handshake message that at lies in; messages begin at s (RFC
// 8446 section 4).
func handshakeField(b []byte, s, at int) string {
	for s+4 <= len(b) {
		n := int(b[s+1])<<16 | int(b[s+2])<<8 | int(b[s+3])
		if at >= s+4+n {
			s += 4 + n
			continue
		}
		name, off := "", at-s
		switch b[s] {
		case 1:
			name = "ClientHello"
		case 2:
			name = "ServerHello"
		case 4:
			return newSessionTicket
		case 11:
			return "Certificate"
		case 12:
			return "ServerKeyExchange"
		default:
			return ""
		}
		sid := 0
		if s+38 < len(b) {
			sid = int(b[s+38])
		}
		switch {
		case off >= 6 && off < 38:
			return name + " random"
		case off >= 38 && off < 39+sid:
			return name + " session id"
		}
		return name + " key share"
	}
	return ""
}
