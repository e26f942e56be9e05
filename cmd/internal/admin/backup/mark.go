package backup

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"colod/coordinator/api"
)

// This file reads and writes the extensions of a qcow2 header (QEMU's docs/interop/qcow2.txt). One
// of them is a backup's mark: a text such as "disk 0 of web1", which says whose disk the image is.
// QEMU keeps the extensions that it does not know, and ignores them.
const (
	markKind   = 0x636f6c6f // "colo"
	headerSize = 64 << 10   // the first cluster of an image that qemu-img makes
)

var errHeader = errors.New("the header of the image cannot be read")

func markFor(s *api.BackupSnapshot, d api.BackupDisk) string {
	return fmt.Sprintf("disk %d of %s", d.Disk, s.Pair)
}

// extensions finds the mark among the extensions of a header, and where they end.
func extensions(head []byte) (mark string, end int, err error) {
	data, end, err := findExtension(head, markKind)
	return string(data), end, err
}

// findExtension returns the data of one kind of extension, nil if there is none, and where all end.
func findExtension(head []byte, want uint32) (data []byte, end int, err error) {
	if len(head) < 104 || string(head[:4]) != "QFI\xfb" || binary.BigEndian.Uint32(head[4:]) < 3 {
		return nil, 0, errHeader
	}
	for at := uint64(binary.BigEndian.Uint32(head[100:])); at+8 <= uint64(len(head)); {
		kind, size := binary.BigEndian.Uint32(head[at:]), uint64(binary.BigEndian.Uint32(head[at+4:]))
		if kind == 0 {
			return data, int(at), nil
		}
		if at += 8; at+size > uint64(len(head)) {
			break
		}
		if kind == want {
			data = head[at : at+size]
		}
		at += (size + 7) &^ 7
	}
	return nil, 0, errHeader
}

// setMark writes the mark into the header of an image that has none.
func setMark(f *os.File, mark string) error { return addExtension(f, markKind, []byte(mark)) }

func addExtension(f *os.File, kind uint32, data []byte) error {
	head := make([]byte, headerSize)
	if _, err := f.ReadAt(head, 0); err != nil {
		return err
	}
	_, end, err := extensions(head)
	if err != nil {
		return err
	}
	ext := binary.BigEndian.AppendUint32(nil, kind)
	ext = binary.BigEndian.AppendUint32(ext, uint32(len(data)))
	ext = append(ext, data...)
	ext = append(ext, make([]byte, -len(ext)&7)...)
	// The name of a backing file comes after the extensions.
	if name := binary.BigEndian.Uint64(head[8:]); name != 0 {
		binary.BigEndian.PutUint64(head[8:], name+uint64(len(ext)))
	}
	copy(head[end+len(ext):], head[end:])
	copy(head[end:], ext)
	_, err = f.WriteAt(head, 0)
	return err
}

// markOf is the mark of an image; "" if it has none.
func markOf(path string) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	head := make([]byte, headerSize)
	n, _ := f.ReadAt(head, 0) // a short file has no mark
	mark, _, _ := extensions(head[:n])
	return mark
}
