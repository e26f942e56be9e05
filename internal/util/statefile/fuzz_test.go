package statefile

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"testing"
)

// FuzzDecode: nothing but what Write writes is accepted, whatever a file holds.
func FuzzDecode(f *testing.F) {
	const kind = "colod-test-1"
	whole := func(body string) []byte {
		text := kind + "\n" + body + "\n"
		return fmt.Appendf(nil, "%scrc32 %08x\n", text, crc32.ChecksumIEEE([]byte(text)))
	}
	f.Add(whole(`{"a":1}`), true)
	f.Add([]byte(kind), false)
	f.Add([]byte(`{"a":{"b":[]}}`), true)
	f.Fuzz(func(t *testing.T, data []byte, sum bool) {
		if sum {
			data = whole(string(data)) // behind the checksum as well
		}
		var v json.RawMessage
		if why := decode(data, kind, &v); why == "" && !json.Valid(v) {
			t.Fatalf("%q gives %q", data, v)
		}
	})
}
