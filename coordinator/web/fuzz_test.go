package web

import (
	"encoding/hex"
	"fmt"
	"testing"

	"colod/internal/test/must"
)

// FuzzTokens: no file makes it panic, and each token that it accepts can be written and read again.
func FuzzTokens(f *testing.F) {
	_, line, err := NewToken("grafana", Read)
	must.OK(f, err)
	f.Add([]byte(line + "\n"))
	f.Add([]byte("\xef\xbb\xbf# tokens\r\n\r\n" + line + "\r\n"))
	f.Add([]byte("grafana read"))
	f.Fuzz(func(t *testing.T, data []byte) {
		all, err := parseTokens("tokens", data)
		if err != nil {
			return
		}
		for _, want := range all {
			again, err := parseTokens("tokens", fmt.Appendf(nil, "%s %s %s\n", want.id.Name, want.id.Role, hex.EncodeToString(want.hash[:])))
			if err != nil || len(again) != 1 || again[0] != want {
				t.Fatalf("%+v becomes %+v, %v", want, again, err)
			}
		}
	})
}
