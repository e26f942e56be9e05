// Package termsafe makes strings of foreign origin harmless on a terminal: names, reasons and bytes
// from VMs may hold sequences that move the cursor, change the title, or turn text around.
package termsafe

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Line returns s with everything that is not plainly visible written out as
// an escape of Go's syntax, such as \x1b or \u202e. The result has no line end.
func Line(s string) string {
	clean := true
	for _, r := range s {
		if !visible(r) || r == utf8.RuneError {
			clean = false
			break
		}
	}
	if clean {
		return s
	}
	var b strings.Builder
	for i := 0; i < len(s); {
		r, n := utf8.DecodeRuneInString(s[i:])
		switch {
		case r == utf8.RuneError && n <= 1:
			fmt.Fprintf(&b, `\x%02x`, s[i])
		case visible(r):
			b.WriteRune(r)
		case r < 0x80:
			switch r {
			case '\n':
				b.WriteString(`\n`)
			case '\r':
				b.WriteString(`\r`)
			case '\t':
				b.WriteString(`\t`)
			default:
				fmt.Fprintf(&b, `\x%02x`, r)
			}
		case r <= 0xffff:
			fmt.Fprintf(&b, `\u%04x`, r)
		default:
			fmt.Fprintf(&b, `\U%08x`, r)
		}
		i += n
	}
	return b.String()
}

// Longest is the length in bytes to which Foreign cuts.
const Longest = 1000

// Foreign returns a text from another party, such as a guest agent, QEMU or another host, for use
// in a sentence of colod: on one line, and no longer than Longest.
func Foreign(s string) string { return short(Line(short(s, Longest)), Longest) }

// Text is Line for text that may have several lines, such as errors that commands print. What is
// beyond 64 KiB is cut.
func Text(s string) string {
	lines := strings.Split(short(s, 64<<10), "\n")
	for i, l := range lines {
		cells := strings.Split(l, "\t")
		for j, c := range cells {
			cells[j] = Line(c)
		}
		lines[i] = strings.Join(cells, "\t")
	}
	return strings.Join(lines, "\n")
}

// short cuts s between two characters so that at most n bytes are left, an ellipsis included.
func short(s string, n int) string {
	if len(s) <= n {
		return s
	}
	for n -= len("..."); n > 0 && !utf8.RuneStart(s[n]); n-- {
	}
	return s[:n] + "..."
}

// visible leaves out control characters, those that change the direction of
// text, and those without a shape. Combining marks are left out too: a heap
// of them covers other lines.
func visible(r rune) bool {
	return r == ' ' || unicode.IsGraphic(r) && !unicode.Is(unicode.Zs, r) && !unicode.IsMark(r)
}

// Cut shortens s to at most n columns, an ellipsis included. Each rune counts
// as one column, wide ones as two.
func Cut(s string, n int) string {
	if Width(s) <= n {
		return s
	}
	if n <= 0 {
		return ""
	}
	w := 0
	for i, r := range s {
		if w += runeWidth(r); w > n-1 {
			return s[:i] + "…"
		}
	}
	return s
}

// Width is how many columns a visible string takes.
func Width(s string) int {
	w := 0
	for _, r := range s {
		w += runeWidth(r)
	}
	return w
}

// runeWidth knows the wide blocks of East Asian scripts and pictures (Unicode
// Standard Annex 11); some signs counted as wide are narrow, never the other way.
func runeWidth(r rune) int {
	switch {
	case r >= 0x1100 && r <= 0x115f, r >= 0x2e80 && r <= 0xa4cf, r >= 0xac00 && r <= 0xd7a3, r >= 0xf900 && r <= 0xfaff,
		r >= 0xfe30 && r <= 0xfe6f, r >= 0xff00 && r <= 0xff60, r >= 0xffe0 && r <= 0xffe6, r >= 0x1f000 && r <= 0x3fffd:
		return 2
	}
	return 1
}
