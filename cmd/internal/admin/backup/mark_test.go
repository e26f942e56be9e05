package backup

import (
	"encoding/binary"
	"testing"
)

// FuzzExtensions: whoever can write to the place of backups may have changed the header of one.
func FuzzExtensions(f *testing.F) {
	head := make([]byte, 160)
	copy(head, "QFI\xfb")
	binary.BigEndian.PutUint32(head[4:], 3)
	binary.BigEndian.PutUint32(head[100:], 104)
	f.Add(head)
	marked := append([]byte{}, head...)
	binary.BigEndian.PutUint32(marked[104:], markKind)
	binary.BigEndian.PutUint32(marked[108:], 15)
	copy(marked[112:], "disk 0 of web10")
	f.Add(marked)
	if mark, end, err := extensions(marked); mark != "disk 0 of web10" || end != 128 || err != nil {
		f.Fatalf("mark %q, end %d, %v", mark, end, err)
	}
	f.Fuzz(func(t *testing.T, head []byte) {
		mark, end, err := extensions(head)
		if err == nil && (end < 0 || end+8 > len(head) || len(mark) > len(head)) {
			t.Errorf("mark of %d bytes, end %d, in %d bytes", len(mark), end, len(head))
		}
	})
}
