// Package sparse carries files with holes over a connection: the holes cost nothing there, and are
// holes again on the other side.
package sparse

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// A file is its length and then its data, in the order of the file: place and length of a piece,
// and the piece. An empty piece ends it. Numbers are unsigned and big endian.

// maxPiece bounds a piece, in bytes.
const maxPiece = 1 << 20

// Send writes a file from its beginning. sent, which may be nil, is told how much data of it was
// written.
func Send(w io.Writer, f *os.File, sent func(bytes int64)) error {
	st, err := f.Stat()
	if err != nil {
		return err
	}
	size := st.Size()
	if err := binary.Write(w, binary.BigEndian, uint64(size)); err != nil {
		return err
	}
	b := make([]byte, 12+maxPiece)
	var done int64
	for off := int64(0); off < size; {
		data, err := unix.Seek(int(f.Fd()), off, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) { // only a hole follows
			break
		} else if err != nil {
			return fmt.Errorf("look for the data of %s: %w", f.Name(), err)
		}
		hole, err := unix.Seek(int(f.Fd()), data, unix.SEEK_HOLE)
		if err != nil {
			return fmt.Errorf("look for the data of %s: %w", f.Name(), err)
		}
		for off = data; off < hole; {
			n := min(hole-off, maxPiece)
			binary.BigEndian.PutUint64(b, uint64(off))
			binary.BigEndian.PutUint32(b[8:], uint32(n))
			if _, err := f.ReadAt(b[12:12+n], off); err != nil {
				return err
			}
			if _, err := w.Write(b[:12+n]); err != nil {
				return err
			}
			if off, done = off+n, done+n; sent != nil {
				sent(done)
			}
		}
	}
	_, err = w.Write(make([]byte, 12))
	return err
}

// Receive reads a file of at most so many bytes into f, which is empty.
func Receive(r io.Reader, f *os.File, most int64) error {
	var head [12]byte
	if _, err := io.ReadFull(r, head[:8]); err != nil {
		return err
	}
	size := binary.BigEndian.Uint64(head[:])
	if size > uint64(most) {
		return fmt.Errorf("a file of %d bytes, at most %d are expected", size, most)
	}
	if err := f.Truncate(int64(size)); err != nil {
		return err
	}
	b := make([]byte, maxPiece)
	for end := uint64(0); ; {
		if _, err := io.ReadFull(r, head[:]); err != nil {
			return err
		}
		off, n := binary.BigEndian.Uint64(head[:]), uint64(binary.BigEndian.Uint32(head[8:]))
		switch {
		case n == 0:
			return nil
		case n > maxPiece || off < end || off > size || n > size-off:
			return fmt.Errorf("a piece of %d bytes at %d of a file of %d bytes", n, off, size)
		}
		if _, err := io.ReadFull(r, b[:n]); err != nil {
			return err
		}
		if _, err := f.WriteAt(b[:n], int64(off)); err != nil {
			return err
		}
		end = off + n
	}
}
