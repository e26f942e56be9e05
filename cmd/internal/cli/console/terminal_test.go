package console

import "testing"

// TestStripControls: what a VM printed earlier does not control the terminal that shows it, in
// no encoding of a control character.
func TestStripControls(t *testing.T) {
	for in, want := range map[string]string{
		"grüße 日本 €\r\n\tx\b":                     "grüße 日本 €\r\n\tx\b",
		"\x1b[31mred\x1b[0m \x1b]0;title\x07\x7f": "red ",
		"a\u009b31mb\u009dc\u0085":                "a31mbc",
	} {
		if got := StripControls(in); got != want {
			t.Errorf("%q: %q, want %q", in, got, want)
		}
	}
}
