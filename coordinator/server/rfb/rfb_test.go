package rfb

import (
	"strings"
	"testing"
)

const (
	greeting38 = "RFB 003.008\n" + "\x01" + "\x01"
	greeting33 = "RFB 003.003\n" + "\x01"

	update = "\x03\x01\x00\x00\x00\x00\x04\x00\x03\x00"
	// its values look like keys and clicks
	encodings = "\x02\x00\x00\x02\x04\x04\x04\x04\x05\x05\x05\x05"
	format    = "\x00\x00\x00\x00\x20\x18\x00\x01\x00\xff\x00\xff\x00\xff\x04\x04\x04\x00\x00\x00"
	cut       = "\x06\x00\x00\x00\x00\x00\x00\x03\x04\x04\x04"
	cutMore   = "\x06\x00\x00\x00\xff\xff\xff\xfc\x04\x04\x04\x04"
	resize    = "\xfb\x00\x04\x00\x03\x00\x01\x00" + "\x04\x04\x04\x04\x00\x00\x00\x00\x04\x00\x03\x00\x00\x00\x00\x00"
	audio     = "\xff\x01\x00\x02\x01\x02\x00\x00\xac\x44" + "\xff\x01\x00\x00"
	move      = "\x05\x00\x01\x00\x01\x00"
	press     = "\x05\x01\x01\x00\x01\x00"
	key       = "\x04\x01\x00\x00\x00\x00\x00a"
	qemuPress = "\xff\x00\x00\x01\x00\x00\x00a\x00\x00\x00\x1e"
)

// uses counts the pieces of so many bytes with which the VM was used.
func uses(sent string, piece int) int {
	var v Viewer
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
	quiet := update + encodings + format + cut + cutMore + resize + audio + move
	for name, c := range map[string]struct {
		sent string
		uses int
	}{
		"looks only":      {quiet + quiet, 0},
		"types":           {quiet + key + quiet + key + quiet, 2},
		"types by codes":  {quiet + qemuPress + quiet, 1},
		"clicks":          {move + press + move + move, 2},
		"drags":           {press + press + move + move, 3},
		"resets":          {"\xfa\x00\x01\x04" + update, 1},
		"of a later time": {quiet + "\x63" + "any", 4},
	} {
		for _, greeting := range []string{greeting33, greeting38, "RFB 003.007\n\x01\x00", "RFB 003.005\n\x00"} {
			if got := uses(greeting+c.sent, 1); got != c.uses {
				t.Errorf("%s after %q: the guest was used %d times, want %d", name, greeting, got, c.uses)
			}
		}
		if got := uses(greeting38+c.sent, 1000); got != min(c.uses, 1) {
			t.Errorf("%s, in one piece: %d", name, got)
		}
	}
}

// FuzzViewer: whatever is sent, it does not matter where it is cut.
func FuzzViewer(f *testing.F) {
	f.Add(greeting38+update+key+encodings+press+move, 7)
	f.Add(greeting33+cut+format+resize+audio+qemuPress, 3)
	f.Add("GET / HTTP/1.1\r\n\r\n", 5)
	f.Add(greeting38+strings.Repeat("\xff", 20), 2)
	f.Fuzz(func(t *testing.T, sent string, at int) {
		if at < 0 || at > len(sent) {
			return
		}
		var whole, cut Viewer
		all := whole.Sent([]byte(sent))
		first := cut.Sent([]byte(sent[:at]))
		if second := cut.Sent([]byte(sent[at:])); all != (first || second) || whole != cut {
			t.Errorf("cut at %d: %t and %t, whole: %t; %+v, %+v", at, first, second, all, cut, whole)
		}
	})
}
