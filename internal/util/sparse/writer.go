package sparse

import (
	"encoding/binary"
	"io"
)

// Writer sends data in the format of [Send], for a caller that has no file with that data.
// [Receive] reads it.
type Writer struct{ w io.Writer }

// NewWriter begins a file of this length.
func NewWriter(w io.Writer, size int64) (*Writer, error) {
	return &Writer{w}, binary.Write(w, binary.BigEndian, uint64(size))
}

// Put sends data for the offset off, which must not be before the end of the data sent so far.
func (s *Writer) Put(off int64, data []byte) error {
	for len(data) > 0 {
		n := min(len(data), maxPiece)
		var head [12]byte
		binary.BigEndian.PutUint64(head[:], uint64(off))
		binary.BigEndian.PutUint32(head[8:], uint32(n))
		if _, err := s.w.Write(head[:]); err != nil {
			return err
		}
		if _, err := s.w.Write(data[:n]); err != nil {
			return err
		}
		off, data = off+int64(n), data[n:]
	}
	return nil
}

// End says that the file is complete. Without it the receiver fails.
func (s *Writer) End() error {
	_, err := s.w.Write(make([]byte, 12))
	return err
}
