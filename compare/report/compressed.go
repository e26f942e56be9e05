package report

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"io"
	"net/http"
	"slices"
	"strings"
)

// This file completes the cause of a report. It unpacks a compressed HTTP response, so that
// Classify's finders (classify.go) can examine the text, and it chooses the advice. It also selects
// the bytes that views show. A side is the output of one copy, and a head is a response's status
// line and headers.

// maxUnpacked bounds the text of each side, because 64 KiB of gzip can hold 64 MiB.
const maxUnpacked = 256 << 10

// findCause sets the cause of r, and the unpacked text if the response is compressed.
// seen is all that is known of both sides. Of the text, context bytes are kept around the
// difference.
func (r *Report) findCause(seen *Bytes, context int) {
	r.classifyResponse(seen, context)
	if r.Bytes != nil {
		r.refineCause(seen)
	}
	r.Cause.Advice = r.chooseAdvice()
}

// classifyResponse is the part of findCause that looks into a compressed body.
func (r *Report) classifyResponse(seen *Bytes, context int) {
	r.Cause = Classify(r.evidence())
	if r.Flow.Kind != "tcp" || r.Bytes == nil {
		return
	}
	start := findResponse(seen)
	encoding, mine := openResponse(seen.Primary[start:])
	if encoding == "" {
		if r.Cause.Kind == KindEncrypted && (r.Flow.Service == "http" || strings.Contains(r.Request, " /")) {
			r.Cause = cause(KindCompressed, "", false) // the head was in an earlier segment
		}
		return
	}
	_, theirs := openResponse(seen.Secondary[min(start, len(seen.Secondary)):])
	if head := cutHead(seen.Primary[start:]); seen.At < start+len(head) && r.Cause.Kind != KindLength {
		if text := unpack(encoding, mine, context); len(text) > 0 && theirs != nil {
			r.Unpacked = cutAround(slices.Concat(head, text), slices.Concat(cutHead(seen.Secondary[start:]), unpack(encoding, theirs, context)), seen.At-start, context)
		}
		return
	}
	a, b := unpack(encoding, mine, maxUnpacked), unpack(encoding, theirs, maxUnpacked)
	n := min(len(a), len(b)) // the rest of the shorter side may be out of sight
	if ranges := differences(a[:n], b[:n]); len(ranges) > 0 {
		r.Unpacked = cutAround(a, b, ranges[0][0], context)
		r.Cause = classifyText(r.Unpacked)
		r.Cause.Title = encoding + " body: " + r.Cause.Title
	} else {
		r.Cause = cause(KindCompressed, encoding, true)
	}
	r.Cause.Encoding = encoding
}

// findResponse returns where the last HTTP/1 response before the difference begins, or 0.
func findResponse(b *Bytes) (start int) {
	for _, m := range statusLine().FindAllIndex(b.Primary[:min(b.At+len("HTTP/1.1 200 "), len(b.Primary))], -1) {
		start = m[0]
	}
	return start
}

// cutHead returns the head of a response, with the empty line behind it.
func cutHead(b []byte) []byte {
	return b[:min(len(b), bytes.Index(b, []byte("\r\n\r\n"))+4)]
}

// openResponse returns how a response is compressed, and its body without the sizes of chunks.
// Both are zero if b has no whole head of a compressed response.
func openResponse(b []byte) (encoding string, body io.Reader) {
	resp, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(b)), nil)
	if err != nil {
		return "", nil
	}
	encoding = strings.TrimPrefix(strings.ToLower(resp.Header.Get("Content-Encoding")), "x-")
	if !slices.Contains([]string{"gzip", "deflate", "br", "zstd"}, encoding) {
		return "", nil
	}
	return encoding, resp.Body
}

// unpack returns the text of a body up to its end, its first fault or the limit. It returns nothing
// for br and zstd.
func unpack(encoding string, body io.Reader, limit int) []byte {
	if body == nil {
		return nil
	}
	packed, _ := io.ReadAll(body) // most bodies are cut off
	var r io.Reader
	var err error
	switch encoding {
	case "gzip":
		r, err = gzip.NewReader(bytes.NewReader(packed))
	case "deflate": // some servers leave zlib's wrapper out (RFC 9110 section 8.4.1.2)
		if r, err = zlib.NewReader(bytes.NewReader(packed)); err != nil {
			r, err = flate.NewReader(bytes.NewReader(packed)), nil
		}
	}
	if r == nil || err != nil {
		return nil
	}
	text, _ := io.ReadAll(io.LimitReader(r, int64(limit))) // what came before a fault is still right
	return text
}

// classifyText names a difference in the body of a response.
func classifyText(b *Bytes) Cause {
	for _, find := range []finder{inJSON, inClock, inToken, inNumber} {
		if c, ok := find(&Evidence{Primary: b.Primary, Secondary: b.Secondary, At: b.At}); ok {
			return c
		}
	}
	return cause(KindPlainData, "", false)
}

// chooseAdvice returns the advice of the cause's kind, unless the service, the value or a
// compressed body calls for another one.
func (r *Report) chooseAdvice() string {
	switch c := &r.Cause; {
	case r.Flow.Service == "quic": // datagrams that differ also show as silence or as another order
		return quicAdvice
	case c.Encoding != "" && (c.Kind == KindClock || c.Kind == KindJSONField && passingMember().MatchString(c.Field)):
		return advice[KindCompressed].advice
	case c.Kind == KindPlainData && c.Field == durationField:
		return durationAdvice
	case c.Kind == KindPlainData && c.Field == identifierField:
		return identifierAdvice
	case c.Kind == KindClock && c.Field != greetingField && r.Flow.servesStored():
		return storedTimeAdvice
	// A stored report may no longer have the bytes that showed the body.
	case c.Kind == KindHTTPHeader && (c.Advice == bodyAdvice || cmp.Or(r.Unpacked, r.Bytes).hasDifferingBody()):
		return bodyAdvice
	}
	return advice[r.Cause.Kind].advice
}

// hasDifferingBody reports whether the bodies differ behind a head that has the first difference,
// as far as both are in sight. b may be nil.
func (b *Bytes) hasDifferingBody() bool {
	if b == nil {
		return false
	}
	cutBody := func(side []byte) []byte {
		_, body, _ := bytes.Cut(side[min(max(b.At, 0), len(side)):], []byte("\r\n\r\n"))
		body, _, _ = bytes.Cut(body, []byte("HTTP/1.")) // the next response
		return body
	}
	mine, theirs := cutBody(b.Primary), cutBody(b.Secondary)
	return !bytes.HasPrefix(mine, theirs) && !bytes.HasPrefix(theirs, mine)
}

// showBytes returns the bytes that views for people show, or nil.
func (r *Report) showBytes() *Bytes {
	if r = r.Conceal(); r.Unpacked != nil {
		return r.Unpacked
	}
	return r.Bytes
}

// showExcerpt is showBytes for a report that may be nil. It returns nil if no bytes are stored.
func (r *Report) showExcerpt() *Bytes {
	if r == nil {
		return nil
	}
	if b := r.showBytes(); b != nil && len(b.Primary)+len(b.Secondary) > 0 {
		return b
	}
	return nil
}
