package zeros

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"
)

// FuzzCounter: the count does not depend on the pieces in which a checkpoint comes, nor on what its
// pages, its devices and the checkpoint before it hold.
func FuzzCounter(f *testing.F) {
	f.Add([]byte{0, 1, 2, 3, 2, 2, 0}, []byte{0, 0, 0, 0, 0, 0, 0x10, 0x22, 0}, uint16(0))
	f.Add([]byte{2, 2, 3, 0}, []byte{0, 0, 0, 3, 3, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 8}, uint16(4100))
	f.Add([]byte{1}, []byte{}, uint16(6))
	f.Fuzz(func(t *testing.T, records, other []byte, piece uint16) {
		stream := []byte{0, 0, 0, 3, command, 0, commandSwitchoverStart, 0, 0, sectionEnd, 0, 0, 0, 2}
		page := bytes.Repeat(append(slices.Clone(other[:min(len(other), 64)]), 1), pageSize)[:pageSize]
		var want uint64
		for i, kind := range records[:min(len(records), 256)] {
			flags, name, body := uint64(flagPage), "\x06pc.ram", page
			if kind&1 == 0 {
				flags, body, want = flagZero, []byte{0}, want+1
			}
			if kind&2 != 0 {
				flags, name = flags|flagContinue, ""
			}
			stream = append(append(binary.BigEndian.AppendUint64(stream, uint64(i)*pageSize|flags), name...), body...)
		}
		stream = append(binary.BigEndian.AppendUint64(stream, flagEnd), other...)

		var c Counter
		if c.Count(stream); c.Pages != 0 {
			t.Fatalf("%d pages outside of a checkpoint", c.Pages)
		}
		c.Begin()
		c.Count(other)
		before := c.Pages
		c.Begin()
		for b := range slices.Chunk(stream, int(piece)+1) {
			c.Count(b)
		}
		if got := c.Pages - before; got != want {
			t.Errorf("%d pages of zeros, want %d", got, want)
		}
	})
}
