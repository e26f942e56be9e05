package inputlog

import "slices"

// This file keeps the unused buffers of the input log, whose entries each hold a copy of a client's
// frame (inputlog.go).

// spareSizes are the capacities of buffers, in bytes. They fit the common frames and the longest.
var spareSizes = [...]int{128, 256, 512, 1024, 1664, 4096, 16384, 69632}

// maxSpare bounds the total capacity of unused buffers, in bytes.
const maxSpare = 4 << 20

// spare recycles the buffers of freed entries, so that logging a frame leaves no garbage.
type spare struct {
	free  [len(spareSizes)][][]byte // unused buffers; those in free[i] have capacity spareSizes[i]
	bytes int                       // their total capacity, at most maxSpare
}

// copyFrame returns a copy of buf, in a recycled buffer if there is one.
func (s *spare) copyFrame(buf []byte) []byte {
	i := slices.IndexFunc(spareSizes[:], func(size int) bool { return len(buf) <= size })
	if i < 0 {
		return slices.Clone(buf)
	}
	if n := len(s.free[i]); n > 0 {
		b := s.free[i][n-1]
		s.free[i][n-1] = nil
		s.free[i] = s.free[i][:n-1]
		s.bytes -= cap(b)
		return append(b, buf...)
	}
	return append(make([]byte, 0, spareSizes[i]), buf...)
}

// put recycles a buffer. The caller must not use it afterwards.
func (s *spare) put(buf []byte) {
	if i := slices.Index(spareSizes[:], cap(buf)); i >= 0 && s.bytes+cap(buf) <= maxSpare {
		s.free[i] = append(s.free[i], buf[:0])
		s.bytes += cap(buf)
	}
}
