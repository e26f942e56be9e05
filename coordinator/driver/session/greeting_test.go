package session

import (
	"bytes"
	"testing"
)

// FuzzGreeting: no bytes make it panic, or read further than its longest form; what it accepts is
// what was sent.
func FuzzGreeting(f *testing.F) {
	token := bytes.Repeat([]byte{7}, 32)
	f.Add(append([]byte("\x05\x03web1a-1"), token...))
	f.Add([]byte{0, 0})
	f.Add([]byte{64, 65, 1})
	f.Fuzz(func(t *testing.T, data []byte) {
		r := bytes.NewReader(data)
		g, err := ReadGreeting(r)
		if read := len(data) - r.Len(); read > 2+64+64+32 {
			t.Fatalf("%d bytes are read", read)
		}
		if err == nil && !bytes.HasPrefix(data[2:], append([]byte(g.VM+g.session), g.token[:]...)) {
			t.Fatalf("%q gives %+v", data, g)
		}
	})
}
