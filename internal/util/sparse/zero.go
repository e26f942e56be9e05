package sparse

import (
	"bytes"
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// maxScan bounds how many written zeros IsZero reads.
const maxScan = 1 << 30

// IsZero reports whether a file is known to hold nothing but holes and zeros.
func IsZero(f *os.File) bool {
	b, zeros := make([]byte, 64<<10), make([]byte, 64<<10)
	for off, read := int64(0), 0; read < maxScan; read += len(b) {
		data, err := unix.Seek(int(f.Fd()), off, unix.SEEK_DATA)
		if err != nil {
			return errors.Is(err, unix.ENXIO) // only a hole follows
		}
		n, _ := f.ReadAt(b, data) // an error comes again at the next place
		if n == 0 || !bytes.Equal(b[:n], zeros[:n]) {
			return false
		}
		off = data + int64(n)
	}
	return false
}
