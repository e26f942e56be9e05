package report

import "bytes"

// This file recognizes a divergence in which both copies have sent the same messages in different
// orders. inSwap is a finder (classify.go): it looks at both sides, the two copies' bytes from the
// first difference at e.At on, and returns a cause and whether it applies.

const (
	// swapWindow bounds the bytes behind the first difference in which swapped messages are looked
	// for.
	swapWindow = 256
	// leastSwap is the shortest range that counts as two swapped messages: "12" and "21" are none.
	leastSwap = 8
	// swapProbe is how many bytes of one side must turn up later on the other side.
	swapProbe = 16
)

// inSwap finds two messages of an unknown protocol that have changed places. Without the borders of
// the messages this is a guess.
func inSwap(e *Evidence) (Cause, bool) {
	n := min(len(e.Primary), len(e.Secondary), e.At+swapWindow)
	p, s := e.Primary[e.At:n], e.Secondary[e.At:n]
	return cause(KindOrder, "", false), endsSwapped(p, s) || followsIn(p, s) && followsIn(s, p)
}

// endsSwapped reports whether p is u+m+v and s is v+m+u, apart from an equal rest. m is what the
// two messages have in common, such as their headers.
func endsSwapped(p, s []byte) bool {
	n := len(p)
	for n > 0 && p[n-1] == s[n-1] {
		n--
	}
	if n < leastSwap {
		return false
	}
	for u := 1; u < n; u++ {
		if !bytes.Equal(p[:u], s[n-u:n]) {
			continue
		}
		for v := 1; u+v <= n; v++ {
			if bytes.Equal(p[n-v:n], s[:v]) && bytes.Equal(p[u:n-v], s[v:n-u]) {
				return true
			}
		}
	}
	return false
}

// followsIn reports whether the first bytes of a come later in b. Padding, which is everywhere,
// does not count.
func followsIn(a, b []byte) bool {
	return len(a) > swapProbe && distinctBytes(a[:swapProbe]) > swapProbe/3 && bytes.Contains(b[1:], a[:swapProbe])
}

func distinctBytes(b []byte) (n int) {
	var seen [256]bool
	for _, c := range b {
		if !seen[c] {
			seen[c] = true
			n++
		}
	}
	return n
}
