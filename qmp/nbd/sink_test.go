package nbd

import (
	"bytes"
	"encoding/binary"
	"io"
	"testing"
)

// FuzzServeSink: whatever a client sends, only ranges within the export are reported.
func FuzzServeSink(f *testing.F) {
	be := binary.BigEndian
	hello := be.AppendUint32(be.AppendUint32(be.AppendUint64(make([]byte, 4), magicOption), optGo), 7)
	hello = append(be.AppendUint32(hello, 1), 'd', 0, 0)
	var c Client
	f.Add(append(c.appendRequest(bytes.Clone(hello), cmdWrite, 512, 3), "abc"...))
	f.Add(c.appendRequest(bytes.Clone(hello), cmdZero, 4000, 512))
	f.Add(c.appendRequest(bytes.Clone(hello), cmdZero, -1, 1))
	f.Fuzz(func(t *testing.T, data []byte) {
		conn := struct {
			io.Reader
			io.Writer
		}{bytes.NewReader(data), io.Discard}
		_ = ServeSink(conn, func(name string) (Sink, bool) {
			return Sink{Size: 4096, Written: func(r Range) error {
				if r.Off < 0 || r.Len <= 0 || r.Off+r.Len > 4096 {
					t.Errorf("%+v is reported", r)
				}
				return nil
			}}, name == "d"
		})
	})
}
