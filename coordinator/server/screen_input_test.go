package server

import (
	"strings"
	"testing"
)

const (
	viewerGreeting38 = "RFB 003.008\n" + "\x01" + "\x01"
	viewerGreeting33 = "RFB 003.003\n" + "\x01"

	viewerUpdate = "\x03\x01\x00\x00\x00\x00\x04\x00\x03\x00"
	// its values look like keys and clicks
	viewerEncodings = "\x02\x00\x00\x02\x04\x04\x04\x04\x05\x05\x05\x05"
	viewerFormat    = "\x00\x00\x00\x00\x20\x18\x00\x01\x00\xff\x00\xff\x00\xff\x04\x04\x04\x00\x00\x00"
	viewerCut       = "\x06\x00\x00\x00\x00\x00\x00\x03\x04\x04\x04"
	viewerCutMore   = "\x06\x00\x00\x00\xff\xff\xff\xfc\x04\x04\x04\x04"
	viewerResize    = "\xfb\x00\x04\x00\x03\x00\x01\x00" + "\x04\x04\x04\x04\x00\x00\x00\x00\x04\x00\x03\x00\x00\x00\x00\x00"
	viewerAudio     = "\xff\x01\x00\x02\x01\x02\x00\x00\xac\x44" + "\xff\x01\x00\x00"
	viewerMove      = "\x05\x00\x01\x00\x01\x00"
	viewerPress     = "\x05\x01\x01\x00\x01\x00"
	viewerKey       = "\x04\x01\x00\x00\x00\x00\x00a"
	viewerQemuPress = "\xff\x00\x00\x01\x00\x00\x00a\x00\x00\x00\x1e"
)

// countUses counts the pieces of so many bytes with which the VM was used.
func countUses(sent string, piece int) int {
	var v viewerParser
	n := 0
	for len(sent) > 0 {
		b := sent[:min(piece, len(sent))]
		sent = sent[len(b):]
		if v.Sent([]byte(b)) {
			n++
		}
	}
	return n
}

func TestViewer(t *testing.T) {
	quiet := viewerUpdate + viewerEncodings + viewerFormat + viewerCut + viewerCutMore + viewerResize + viewerAudio + viewerMove
	for name, c := range map[string]struct {
		sent string
		uses int
	}{
		"looks only":      {quiet + quiet, 0},
		"types":           {quiet + viewerKey + quiet + viewerKey + quiet, 2},
		"types by codes":  {quiet + viewerQemuPress + quiet, 1},
		"clicks":          {viewerMove + viewerPress + viewerMove + viewerMove, 2},
		"drags":           {viewerPress + viewerPress + viewerMove + viewerMove, 3},
		"resets":          {"\xfa\x00\x01\x04" + viewerUpdate, 1},
		"of a later time": {quiet + "\x63" + "any", 4},
	} {
		for _, greeting := range []string{viewerGreeting33, viewerGreeting38, "RFB 003.007\n\x01\x00", "RFB 003.005\n\x00"} {
			if got := countUses(greeting+c.sent, 1); got != c.uses {
				t.Errorf("%s after %q: the guest was used %d times, want %d", name, greeting, got, c.uses)
			}
		}
		if got := countUses(viewerGreeting38+c.sent, 1000); got != min(c.uses, 1) {
			t.Errorf("%s, in one piece: %d", name, got)
		}
	}
}

// FuzzViewer: whatever is sent, it does not matter where it is cut.
func FuzzViewer(f *testing.F) {
	f.Add(viewerGreeting38+viewerUpdate+viewerKey+viewerEncodings+viewerPress+viewerMove, 7)
	f.Add(viewerGreeting33+viewerCut+viewerFormat+viewerResize+viewerAudio+viewerQemuPress, 3)
	f.Add("GET / HTTP/1.1\r\n\r\n", 5)
	f.Add(viewerGreeting38+strings.Repeat("\xff", 20), 2)
	f.Fuzz(func(t *testing.T, sent string, at int) {
		if at < 0 || at > len(sent) {
			return
		}
		var whole, split viewerParser
		all := whole.Sent([]byte(sent))
		first := split.Sent([]byte(sent[:at]))
		if second := split.Sent([]byte(sent[at:])); all != (first || second) || whole != split {
			t.Errorf("cut at %d: %t and %t, whole: %t; %+v, %+v", at, first, second, all, split, whole)
		}
	})
}
