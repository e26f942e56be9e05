package etcd

import (
	"testing"

	"colod/internal/test/must"
)

// FuzzRecord: whatever a client of etcd has written, a record is refused, or it is one that can be
// written again.
func FuzzRecord(f *testing.F) {
	good, err := encodeRecord(record("p", 3, "a", "b"), "token")
	must.OK(f, err)
	f.Add(good)
	f.Add([]byte(`{"format":"colod-record-2"}`))
	f.Add(append(good, "{}"...))
	f.Fuzz(func(t *testing.T, data []byte) {
		s, why := decodeRecord(data, "p")
		if why != "" {
			return
		}
		again, err := encodeRecord(s.Record, s.Writer)
		if err != nil {
			return // escapes have made it longer than the limit
		}
		if back, why := decodeRecord(again, "p"); why != "" || back != s {
			t.Errorf("%q is %+v, and again %+v, %s", data, s, back, why)
		}
	})
}
