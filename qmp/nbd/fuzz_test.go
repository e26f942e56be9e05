package nbd

import (
	"bytes"
	"encoding/binary"
	"net"
	"testing"
	"time"
)

// script is a connection to a server that says what it likes, whatever it is asked.
type script struct {
	net.Conn
	said *bytes.Reader
}

func (s script) Read(b []byte) (int, error)  { return s.said.Read(b) }
func (s script) Write(b []byte) (int, error) { return len(b), nil }
func (s script) Close() error                { return nil }

// greeting is what a server says until the export is open.
func greeting() []byte {
	be := binary.BigEndian
	b := be.AppendUint64(nil, magicServer)
	b = be.AppendUint64(b, magicOption)
	b = be.AppendUint16(b, flagFixed|flagNoZeros)
	answer := func(opt, kind uint32, text ...byte) {
		b = be.AppendUint64(b, magicAnswer)
		b = be.AppendUint32(b, opt)
		b = be.AppendUint32(b, kind)
		b = append(be.AppendUint32(b, uint32(len(text))), text...)
	}
	answer(optStructured, repACK)
	answer(optContext, repMeta, append([]byte{0, 0, 0, 1}, "base:allocation"...)...)
	answer(optContext, repACK)
	answer(optGo, repInfo, 0, 0, 0, 0, 0, 0, 0, 16, 0, 0, 0, 0)
	answer(optGo, repACK)
	return b
}

// FuzzClient: whatever a server answers, a client ends with data or an error, within the bytes that
// it was asked for.
func FuzzClient(f *testing.F) {
	chunk := func(handle uint64, flags, kind uint16, text ...byte) []byte {
		b := binary.BigEndian.AppendUint32(nil, magicChunk)
		b = binary.BigEndian.AppendUint16(b, flags)
		b = binary.BigEndian.AppendUint16(b, kind)
		b = binary.BigEndian.AppendUint64(b, handle)
		return append(binary.BigEndian.AppendUint32(b, uint32(len(text))), text...)
	}
	read := chunk(1, chunkDone, chunkData, append(make([]byte, 8), "0123456789abcdef"...)...)
	f.Add(greeting(), read)
	f.Add(greeting(), chunk(1, chunkDone, chunkHole, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 16))
	f.Add(greeting(), chunk(1, chunkDone, chunkFailed|1, 0, 0, 0, 5, 0, 2, 'n', 'o'))
	f.Add(greeting(), append(append(read, chunk(2, chunkDone, chunkNone)...), chunk(3, chunkDone, chunkStatus, 0, 0, 0, 1, 0, 0, 0, 16, 0, 0, 0, 0)...))
	f.Fuzz(func(t *testing.T, hello, answers []byte) {
		c := &Client{conn: script{said: bytes.NewReader(append(bytes.Clone(hello), answers...))}}
		if err := c.shake("disk"); err != nil {
			return
		}
		if c.Size() < 0 {
			t.Fatalf("size %d", c.Size())
		}
		p := make([]byte, 32)
		if _, err := c.Read(p[:16:16], 0); err == nil && !bytes.Equal(p[16:], make([]byte, 16)) {
			t.Fatal("more was read than asked for")
		}
		_ = c.Zero(Range{0, 8})
		end, began := int64(0), time.Now()
		_ = c.Data(func(r Range) {
			if r.Off < end || r.Len < 0 || r.Len > c.Size()-r.Off {
				t.Fatalf("%+v behind %d, of %d bytes", r, end, c.Size())
			}
			end = r.Off + r.Len
		})
		if time.Since(began) > 10*time.Second {
			t.Fatal("no end")
		}
	})
}
