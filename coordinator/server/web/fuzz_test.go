package web

import (
	"encoding/hex"
	"fmt"
	"testing"
	"time"

	"colod/internal/test/must"
)

// FuzzTokens: no file makes it panic, and each token that it accepts can be written and read again.
func FuzzTokens(f *testing.F) {
	_, line, err := NewToken("grafana", Read)
	must.OK(f, err)
	f.Add([]byte(line + "\n"))
	f.Add([]byte("\xef\xbb\xbf# tokens\r\n\r\n" + line + "\r\n"))
	f.Add([]byte("grafana read"))
	f.Add([]byte(line + " 2030-01-31T12:00:00Z\ncertificate:alice revoked\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		all, err := parseTokens("tokens", data)
		if err != nil {
			return
		}
		for _, want := range all {
			line := fmt.Sprintf("%s %s %s", want.id.Name, want.id.Role, hex.EncodeToString(want.hash[:]))
			if want.id.Role == NoRole {
				line = want.id.Name + " revoked"
			} else if !want.end.IsZero() {
				line += " " + want.end.Format(time.RFC3339Nano)
			}
			again, err := parseTokens("tokens", []byte(line))
			if err != nil || len(again) != 1 || again[0].id != want.id || again[0].hash != want.hash || !again[0].end.Equal(want.end) {
				t.Fatalf("%+v becomes %+v, %v", want, again, err)
			}
		}
	})
}
