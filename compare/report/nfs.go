package report

import "encoding/binary"

// This file names the cause of a divergence in NFS, mostly a file's time. inNFS is a finder
// (classify.go): it looks at the Evidence, both copies' bytes around the first difference at e.At,
// and returns a cause and whether it applies.

// inNFS names a difference in a reply of an NFS server. All of it is words of four bytes (RFC
// 4506).
func inNFS(e *Evidence) (Cause, bool) {
	if e.Flow.Service != "nfs" {
		return Cause{}, false
	}
	n := min(len(e.Primary), len(e.Secondary))
	p, s := e.Primary[:n], e.Secondary[:n]
	for from := max(0, e.At-7); from <= e.At && from+8 <= n; from++ {
		if e.Absolute && (e.Stream-uint64(e.At-from))%4 != 0 {
			continue
		}
		if isRPCReply(p[from:]) && isRPCReply(s[from:]) && word(p, from+4) != word(s, from+4) {
			return cause(KindOrder, "", false), true // replies to different calls
		}
		// A time is seconds and nanoseconds (RFC 1813 section 2.5; RFC 7530 section 2.2.1).
		if closeTimes(word(p, from), word(s, from)) && word(p, from+4) < 1e9 && word(s, from+4) < 1e9 {
			return cause(KindFileTime, "", inAttributes3(p, from)), true
		}
		// Linux makes the change attribute of version 4 of the file's time, with the seconds from
		// bit 30 on.
		if closeTimes(int64(binary.BigEndian.Uint64(p[from:])>>30), int64(binary.BigEndian.Uint64(s[from:])>>30)) {
			return cause(KindFileTime, "", false), true
		}
	}
	return cause(KindPlainData, "", false), true
}

func word(b []byte, at int) int64 { return int64(binary.BigEndian.Uint32(b[at:])) }

// isRPCReply reports whether b begins with the mark of a last fragment, a transaction identifier,
// REPLY and MSG_ACCEPTED (RFC 5531 sections 9 and 11).
func isRPCReply(b []byte) bool {
	return len(b) >= 16 && b[0] == 0x80 && word(b, 8) == 1 && word(b, 12) == 0
}

// inAttributes3 reports whether the time at this place is one of the three that end an fattr3,
// which begins 60 bytes before them with the file's type, mode and number of links.
func inAttributes3(b []byte, at int) bool {
	for start := at - 60; start >= max(0, at-76); start -= 8 {
		kind, mode, links := word(b, start), word(b, start+4), word(b, start+8)
		if kind >= 1 && kind <= 7 && mode > 7 && mode <= 0o177777 && links >= 1 && links < 1<<16 {
			return true
		}
	}
	return false
}
