package vmimport

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"io"
	"iter"
	"os"
	"slices"
)

// This file reads a disk's partition table, which shows how the VM boots.

// bootSectors are read to find a disk's partitions: the table of 128 of them ends there.
const bootSectors = 64

// partitions is what the kinds of a disk's partitions say of its VM.
type partitions struct {
	uefi    bool // it boots by UEFI only
	windows bool
}

// The kinds that matter, as GPT has them on disk.
var (
	efiSystem = [16]byte{0x28, 0x73, 0x2a, 0xc1, 0x1f, 0xf8, 0xd2, 0x11, 0xba, 0x4b, 0x00, 0xa0, 0xc9, 0x3e, 0xc9, 0x3b}
	biosBoot  = [16]byte([]byte("Hah!IdontNeedEFI"))
	// reserved, which only Windows makes
	microsoft = [16]byte{0x16, 0xe3, 0xc9, 0xe3, 0x5c, 0x0b, 0xb8, 0x4d, 0x81, 0x7d, 0xf9, 0x2d, 0xf0, 0x02, 0x15, 0xae}
	basicData = [16]byte{0xa2, 0xa0, 0xd0, 0xeb, 0xe5, 0xb9, 0x33, 0x44, 0x87, 0xc0, 0x68, 0xb6, 0xb7, 0x26, 0x99, 0xc7}
)

// partitionsOf reads the first sectors of a disk.
func partitionsOf(b []byte) partitions {
	var is partitions
	if len(b) < 1024 || b[510] != 0x55 || b[511] != 0xaa {
		return is
	}
	var kinds []byte
	active := false
	for at := 446; at < 510; at += 16 {
		kinds = append(kinds, b[at+4])
		active = active || b[at] == 0x80
	}
	const protective, efi = 0xee, 0xef
	if !slices.Contains(kinds, protective) || string(b[512:520]) != "EFI PART" {
		is.uefi = slices.Contains(kinds, efi) && !active
		return is
	}
	bios := false
	for e := range gptEntries(b) {
		switch [16]byte(e) {
		case efiSystem:
			is.uefi = true
		case biosBoot:
			bios = true
		case microsoft:
			is.windows = true
		}
		const legacyBoot = 1 << 2
		bios = bios || e[48]&legacyBoot != 0
	}
	is.uefi = is.uefi && !bios
	return is
}

// endOfPartitions is the byte behind the last partition, by the first sectors of a disk; 0 if there
// is no table.
func endOfPartitions(b []byte) (end uint64) {
	if len(b) < 1024 || b[510] != 0x55 || b[511] != 0xaa {
		return 0
	}
	const protective = 0xee
	gpt := false
	for at := 446; at < 510; at += 16 {
		if b[at]&0x7f != 0 {
			return 0 // the program of a file system without a table
		}
		gpt = gpt || b[at+4] == protective
		if b[at+4] != 0 {
			end = max(end, uint64(binary.LittleEndian.Uint32(b[at+8:]))+uint64(binary.LittleEndian.Uint32(b[at+12:])))
		}
	}
	if !gpt {
		return end * 512
	}
	end = 0
	for e := range gptEntries(b) {
		if last := binary.LittleEndian.Uint64(e[40:]); [16]byte(e) != [16]byte{} && last < 1<<54 {
			end = max(end, last+1)
		}
	}
	return end * 512
}

// gptEntries are the partitions of a GPT, as far as the first sectors of a disk have them.
func gptEntries(b []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		if len(b) < 1024 || string(b[512:520]) != "EFI PART" {
			return
		}
		start, number, size := binary.LittleEndian.Uint64(b[512+72:]), binary.LittleEndian.Uint32(b[512+80:]),
			binary.LittleEndian.Uint32(b[512+84:])
		if start >= bootSectors || size < 128 || size > 4096 {
			return
		}
		for at := int(start) * 512; number > 0 && at+int(size) <= len(b); at, number = at+int(size), number-1 {
			if !yield(b[at : at+int(size)]) {
				return
			}
		}
	}
}

// reader reads what a VM sees of the image, which may have any format.
func (i *Image) reader(ctx context.Context, inUse bool) io.ReaderAt {
	return &imageReader{ctx: ctx, image: i, inUse: inUse, blocks: map[int64][]byte{}}
}

// imageReader has qemu-img read the image in blocks, and keeps them.
type imageReader struct {
	ctx    context.Context
	image  *Image
	inUse  bool
	blocks map[int64][]byte
}

const readBlock = 1 << 20

func (r *imageReader) ReadAt(b []byte, at int64) (done int, err error) {
	for done < len(b) {
		n := at / readBlock
		block, ok := r.blocks[n]
		if !ok {
			if block, err = r.read(n * readBlock); err != nil {
				return done, err
			}
			r.blocks[n] = block
		}
		from := at - n*readBlock
		if at < 0 || from >= int64(len(block)) {
			return done, io.EOF
		}
		part := copy(b[done:], block[from:])
		done, at = done+part, at+int64(part)
	}
	return done, nil
}

func (r *imageReader) read(at int64) ([]byte, error) {
	size := min(readBlock, r.image.Size-1024-at) &^ 511 // its size may have been rounded up
	if at < 0 || size <= 0 {
		return nil, io.EOF
	}
	f, err := unnamed(os.TempDir())
	if err != nil {
		return nil, err
	}
	defer f.Close()
	// Not qemu-img dd: its versions differ in what they count.
	piece, _ := json.Marshal(map[string]any{"driver": "raw", "offset": at, "size": size, "file": r.image.node()}) // strings and numbers always can be
	args := []string{"convert", "-O", "raw"}
	if r.inUse {
		args = append(args, "-U")
	}
	if err := workOn(r.ctx, f, r.image.unpacked(), r.image.reading(), nil, append(args, "json:"+string(piece), Output)...); err != nil {
		return nil, err
	}
	b := make([]byte, size)
	_, err = f.ReadAt(b, 0)
	return b, err
}

// volumesOf are where partitions begin that may be those of Windows, by the first sectors of a
// disk; in bytes.
func volumesOf(b []byte) (starts []int64) {
	const ntfs = 7
	if len(b) < 1024 || b[510] != 0x55 || b[511] != 0xaa {
		return nil
	}
	for at := 446; at < 510; at += 16 {
		if b[at+4] == ntfs {
			starts = append(starts, int64(binary.LittleEndian.Uint32(b[at+8:]))*512)
		}
	}
	for e := range gptEntries(b) {
		if first := binary.LittleEndian.Uint64(e[32:]); [16]byte(e) == basicData && first < 1<<53 {
			starts = append(starts, int64(first)*512)
		}
	}
	return starts
}
