package report

import "encoding/binary"

// This file recognizes a divergence in the headers of HTTP/2. inHTTP2 is a finder (classify.go): it
// looks at the VM's bytes around the first difference, which is at e.At, and returns a cause and
// whether it applies.

// inHTTP2: a frame is its length in three bytes, type, flags, stream and content (RFC 9113 section
// 4.1). Headers are packed, so that their bytes look like random ones. So bytes count as a frame
// only if another valid frame precedes them, or if they begin the evidence and a valid frame
// follows.
func inHTTP2(e *Evidence) (Cause, bool) {
	for s := 0; s <= e.At; s++ {
		for f, first := s, true; ; first = false {
			kind, n, ok := http2Frame(e.Primary, f)
			if !ok {
				break
			}
			if e.At < f+9+n {
				_, _, more := http2Frame(e.Primary, f+9+n)
				if headers := kind == 1 || kind == 5 || kind == 9; headers && (!first || s == 0 && more) {
					return cause(KindHTTP2Header, "", false), true
				}
				break
			}
			f += 9 + n
		}
	}
	return Cause{}, false
}

// http2Frame is the type and length of the frame at s, if there can be one.
func http2Frame(b []byte, s int) (kind byte, n int, ok bool) {
	if s+9 > len(b) || b[s+3] > 9 {
		return 0, 0, false
	}
	kind, n = b[s+3], int(binary.BigEndian.Uint32(b[s:])>>8)
	stream := binary.BigEndian.Uint32(b[s+5:])
	switch kind {
	case 4: // settings
		ok = stream == 0 && n%6 == 0 && n < 200
	case 6, 7: // ping, end of the connection
		ok = stream == 0 && n >= 8 && n < 1000
	case 3, 8: // end of a stream, window
		ok = n == 4
	default:
		ok = stream > 0 && n > 0
	}
	return kind, n, ok && stream < 1<<31 && n <= 1<<20
}
