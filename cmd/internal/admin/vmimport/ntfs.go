package vmimport

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"unicode/utf16"
)

// This file reads just enough of NTFS to find out which drivers a Windows disk has, and whether
// Windows is hibernated (windows.go).

// volume is an NTFS file system, of which little more than names is read. Everything in it comes
// from a VM, so nothing is believed without a look at its bounds.
type volume struct {
	disk    io.ReaderAt
	start   int64 // on the disk, bytes
	cluster int64 // bytes
	record  int64 // bytes of the record of a file
	records []extent
}

// extent is a piece of a file: so many clusters from the first one on, which is below 0 if the
// piece was never written.
type extent struct{ first, count int64 }

// attribute is what a file's record says of one kind of content: the content itself, or where a
// piece of it is.
type attribute struct {
	content []byte
	from    int64 // cluster of the content with which the piece begins
	where   []extent
}

// Kinds of attributes.
const (
	kindList      = 0x20 // of the attributes that are in other records
	kindContent   = 0x80
	kindIndex     = 0x90 // the first names of a directory
	kindMoreIndex = 0xa0 // all others
)

// Numbers of files.
const (
	theRecords = 0
	rootFolder = 5
)

const maxIndex = 32 << 20 // bytes of a directory that are read

var (
	errNotNTFS = errors.New("it is no NTFS file system")
	errDamaged = errors.New("its NTFS file system is damaged")
	// errLocked says that the volume is encrypted by BitLocker.
	errLocked = errors.New("it is encrypted by BitLocker")
)

func openVolume(disk io.ReaderAt, start int64) (*volume, error) {
	b := make([]byte, 512)
	if _, err := disk.ReadAt(b, start); err != nil {
		return nil, err
	}
	switch string(b[3:11]) {
	case "NTFS    ":
	case "-FVE-FS-":
		return nil, errLocked
	default:
		return nil, errNotNTFS
	}
	// Both sizes are a number of what is smaller, or the power of two of which they are.
	sectors, clusters := int64(b[0x0d]), int64(int8(b[0x40]))
	if sectors > 0x80 {
		sectors = 1 << (256 - sectors)
	}
	v := &volume{disk: disk, start: start, cluster: sectors * int64(binary.LittleEndian.Uint16(b[0x0b:]))}
	if v.record = clusters * v.cluster; clusters < 0 {
		v.record = 1 << min(-clusters, 62)
	}
	first := int64(binary.LittleEndian.Uint64(b[0x30:]))
	if v.cluster < 512 || v.cluster > 2<<20 || v.record < 512 || v.record > 64<<10 || first <= 0 || first > 1<<40 {
		return nil, errDamaged
	}
	v.records = []extent{{first, 1 + 16*v.record/v.cluster}} // the first record says where the others are
	all, err := v.attributes(theRecords, kindContent)
	if err != nil {
		return nil, err
	}
	v.records = nil
	for _, a := range all {
		v.records = append(v.records, a.where...)
	}
	return v, nil
}

// read reads n bytes of content that is in these places.
func (v *volume) read(where []extent, at, n int64) ([]byte, error) {
	b := make([]byte, n)
	done := int64(0)
	for _, e := range where {
		size := e.count * v.cluster
		if at >= size {
			at -= size
			continue
		}
		part := min(n-done, size-at)
		if e.first < 0 || e.first > 1<<40 {
			return nil, errDamaged
		}
		if _, err := v.disk.ReadAt(b[done:done+part], v.start+e.first*v.cluster+at); err != nil {
			return nil, err
		}
		if done, at = done+part, 0; done == n {
			return b, nil
		}
	}
	return nil, errDamaged
}

// mended checks a record or a part of an index, and puts the last bytes of each sector back: on the
// disk a number is in their place.
func mended(b []byte, magic string) ([]byte, error) {
	if len(b) < 48 || string(b[:4]) != magic {
		return nil, errDamaged
	}
	at, n := int(binary.LittleEndian.Uint16(b[4:])), int(binary.LittleEndian.Uint16(b[6:]))
	if n == 0 || at+2*n > len(b) || (n-1)*512 > len(b) {
		return nil, errDamaged
	}
	for i := 1; i < n; i++ {
		end := b[i*512-2 : i*512]
		if [2]byte(end) != [2]byte(b[at:]) {
			return nil, errDamaged
		}
		copy(end, b[at+2*i:at+2*i+2])
	}
	return b, nil
}

// fileRecord reads the record of a file that is there.
func (v *volume) fileRecord(file int64) ([]byte, error) {
	b, err := v.read(v.records, file*v.record, v.record)
	if err != nil {
		return nil, err
	}
	if b, err = mended(b, "FILE"); err != nil {
		return nil, err
	}
	if inUse := b[0x16]&1 != 0; !inUse {
		return nil, errDamaged
	}
	return b, nil
}

// attributes are the pieces of one kind of a file's content, in their order.
func (v *volume) attributes(file int64, kind uint32) ([]attribute, error) {
	b, err := v.fileRecord(file)
	if err != nil {
		return nil, err
	}
	all := slices.Collect(attributesOf(b, kind))
	for list := range attributesOf(b, kindList) {
		text := list.content
		if text == nil && len(list.where) > 0 {
			size := list.where[0].count * v.cluster
			if size > 1<<20 {
				return nil, errDamaged
			}
			if text, err = v.read(list.where, 0, size); err != nil {
				return nil, err
			}
		}
		seen := []int64{file}
		for len(text) >= 26 {
			size, of := int(binary.LittleEndian.Uint16(text[4:])), reference(text[16:])
			if binary.LittleEndian.Uint32(text) == kind && !slices.Contains(seen, of) {
				seen = append(seen, of)
				if b, err = v.fileRecord(of); err != nil {
					return nil, err
				}
				all = slices.AppendSeq(all, attributesOf(b, kind))
			}
			if size < 26 || size > len(text) {
				break
			}
			text = text[size:]
		}
	}
	slices.SortStableFunc(all, func(a, b attribute) int { return cmp.Compare(a.from, b.from) })
	return all, nil
}

// reference is the number of a file in a reference to it.
func reference(b []byte) int64 { return int64(binary.LittleEndian.Uint64(b) & (1<<48 - 1)) }

// attributesOf are the attributes of one kind in a record.
func attributesOf(b []byte, kind uint32) iter.Seq[attribute] {
	return func(yield func(attribute) bool) {
		for at := int(binary.LittleEndian.Uint16(b[0x14:])); at+24 <= len(b); {
			a := b[at:]
			is, size := binary.LittleEndian.Uint32(a), int(binary.LittleEndian.Uint32(a[4:]))
			if is > 0x100 || size < 24 || size > len(a) { // 0xffffffff is the end
				return
			}
			a = a[:size]
			if at += size; is != kind {
				continue
			}
			var found attribute
			if elsewhere := a[8] != 0; !elsewhere {
				n, from := int(binary.LittleEndian.Uint32(a[0x10:])), int(binary.LittleEndian.Uint16(a[0x14:]))
				if from > size || n > size-from {
					return
				}
				found.content = a[from : from+n : from+n]
			} else if from := int(binary.LittleEndian.Uint16(a[min(0x20, size-2):])); size >= 0x40 && from < size {
				found.from, found.where = int64(binary.LittleEndian.Uint64(a[0x10:])), extents(a[from:])
			}
			if !yield(found) {
				return
			}
		}
	}
}

// extents reads a list of places. Each says in its first byte how long its two numbers are: its
// clusters, and how far they are from those before.
func extents(b []byte) (all []extent) {
	var at int64
	for len(b) > 0 && b[0] != 0 {
		n, m := int(b[0]&15), int(b[0]>>4)
		if n == 0 || n > 8 || m > 8 || 1+n+m > len(b) {
			return nil
		}
		e := extent{first: -1, count: signed(b[1 : 1+n])}
		if m > 0 {
			at += signed(b[1+n : 1+n+m])
			e.first = at
		}
		if e.count <= 0 || e.count > 1<<40 {
			return nil
		}
		all, b = append(all, e), b[1+n+m:]
	}
	return all
}

// signed is a number of up to eight bytes.
func signed(b []byte) int64 {
	var full [8]byte
	if b[len(b)-1]&0x80 != 0 {
		full = [8]byte{255, 255, 255, 255, 255, 255, 255, 255}
	}
	copy(full[:], b)
	return int64(binary.LittleEndian.Uint64(full[:]))
}

// names are those of a directory in small letters, with the numbers of their files.
func (v *volume) names(folder int64) (map[string]int64, error) {
	first, err := v.attributes(folder, kindIndex)
	if err != nil {
		return nil, err
	}
	if len(first) == 0 || len(first[0].content) < 32 {
		return nil, fmt.Errorf("%w: a file is not a directory", errDamaged)
	}
	all := map[string]int64{}
	addNames(all, first[0].content[16:])
	block := int64(binary.LittleEndian.Uint32(first[0].content[8:]))
	more, err := v.attributes(folder, kindMoreIndex)
	if err != nil || len(more) == 0 {
		return all, err
	}
	var where []extent
	size := int64(0)
	for _, a := range more {
		for _, e := range a.where {
			where, size = append(where, e), size+min(e.count, maxIndex)*v.cluster
		}
	}
	if block < 512 || block > 64<<10 || size > maxIndex {
		return nil, errDamaged
	}
	b, err := v.read(where, 0, size)
	for ; int64(len(b)) >= block; b = b[block:] {
		if part, err := mended(b[:block:block], "INDX"); err == nil { // one that was never used is empty
			addNames(all, part[24:])
		}
	}
	return all, err
}

// addNames reads a list of names.
func addNames(all map[string]int64, b []byte) {
	at, end := int(binary.LittleEndian.Uint32(b)), int(binary.LittleEndian.Uint32(b[4:]))
	end = min(end, len(b))
	for at >= 0 && at+16 <= end {
		e := b[at:end]
		size, last := int(binary.LittleEndian.Uint16(e[8:])), e[12]&2 != 0
		if last || size < 16 || size > len(e) {
			return
		}
		at += size
		const length, name = 0x50, 0x52
		if size <= name || name+2*int(e[length]) > size {
			continue
		}
		text := make([]uint16, e[length])
		for i := range text {
			text[i] = binary.LittleEndian.Uint16(e[name+2*i:])
		}
		all[strings.ToLower(string(utf16.Decode(text)))] = reference(e)
	}
}

// folder are the names in a directory, nil if it is not there or cannot be read. path is in small
// letters, from the top.
func (v *volume) folder(path ...string) map[string]int64 {
	all, err := v.names(rootFolder)
	for _, name := range path {
		file, ok := all[name]
		if err != nil || !ok {
			return nil
		}
		all, err = v.names(file)
	}
	if err != nil {
		return nil
	}
	return all
}

// holds reports whether a directory has the file, and not only a name that has remained of it.
func (v *volume) holds(folder map[string]int64, name string) bool {
	file, ok := folder[name]
	if !ok {
		return false
	}
	_, err := v.fileRecord(file)
	return err == nil
}

// isHibernated reports whether Windows has saved its memory to the volume, as it also does for a
// fast startup. The signature is the one that ntfs-3g looks for (ntfs_volume_check_hiberfile).
func (v *volume) isHibernated() bool {
	file, ok := v.folder()["hiberfil.sys"]
	if !ok {
		return false
	}
	all, _ := v.attributes(file, kindContent) // a name may have remained of a deleted file
	if len(all) == 0 {
		return false
	}
	head, _ := v.read(all[0].where, 0, 4)
	return strings.EqualFold(string(head), "hibr")
}
