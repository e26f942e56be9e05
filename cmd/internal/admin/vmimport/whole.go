package vmimport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os/exec"

	"colod/internal/util/lazyre"
)

// whole refuses an image that was cut off, as when the connection ended over which it was copied.
// qemu-img reads zeros in place of what is missing, and reports nothing.
func (i *Image) whole(ctx context.Context) error {
	if i.part != nil && i.part.blank {
		return nil
	}
	for n := range i.chain {
		one := *i
		if n > 0 {
			one = Image{Path: i.chain[n].Path, Format: i.chain[n].Format, files: i.files}
		}
		if err := one.longEnough(&i.chain[n]); err != nil {
			return err
		}
		if one.Format != "qcow2" && one.Format != "vmdk" {
			continue // qemu-img opens no VHD and no VHDX that was cut off
		}
		if err := one.check(ctx); err != nil {
			return err
		}
	}
	return nil
}

// behindEnd is how qemu-img says that an image refers to what its file does not have.
var behindEnd = lazyre.New(`exceeding the end of the file|points after EOF`)

// check has qemu-img follow all references within the image. Other damage is not refused: a killed
// VM leaves wrong reference counts, which do not affect reading, and qemu-img cannot check an image
// that a VM uses.
func (i *Image) check(ctx context.Context) error {
	options, name := i.named()
	cmd, err := command(ctx, i.reading(), append(append([]string{"check"}, options...), name)...)
	if err != nil {
		return err
	}
	cmd.ExtraFiles = append(cmd.ExtraFiles, nil, i.unpacked())
	_, err = cmd.Output() // it keeps the first and the last of what may be millions of complaints
	if exit := new(exec.ExitError); errors.As(err, &exit) && behindEnd().Match(exit.Stderr) {
		return fmt.Errorf("image %s is incomplete: it refers to data behind the end of its file; copy it again", i.Path)
	}
	return ctx.Err()
}

// longEnough compares the length of the image's files with what its header or its partition table
// says.
func (i *Image) longEnough(info *imageInfo) error {
	for _, e := range info.Specific.Data.Extents {
		if e.Format != "FLAT" && e.Format != "VMFS" {
			continue
		}
		if err := (&Image{Path: e.Path}).reaches(uint64(e.Size), "the VM's disk has"); err != nil {
			return err
		}
	}
	if i.Format != "raw" && i.Format != "vdi" {
		return nil
	}
	r, done, err := i.content()
	if err != nil {
		return nil // it is on another host
	}
	defer done()
	head := make([]byte, bootSectors*512)
	n, _ := r.ReadAt(head, 0) // a small disk has fewer
	if i.Format == "raw" {
		end := endOfPartitions(head[:n])
		if err := i.reaches(end, "its partitions need"); err != nil {
			return fmt.Errorf(enlargeIt, err, end)
		}
		return nil
	}
	number := func(at int) uint64 { return uint64(binary.LittleEndian.Uint32(head[at:])) }
	const firstBlock, blockSize, extraSize, blocks = 0x158, 0x178, 0x17c, 0x184
	return i.reaches(number(firstBlock)+number(blocks)*(number(blockSize)+number(extraSize)), "its header says")
}

const enlargeIt = "%w. If nothing is missing, as in images that leave out their end, enlarge it: truncate -s %d"

// reaches refuses a file with fewer bytes than it has to have.
func (i *Image) reaches(size uint64, why string) error {
	r, done, err := i.content()
	if err != nil {
		return nil // it is on another host
	}
	defer done()
	if uint64(r.Size()) >= size {
		return nil
	}
	return fmt.Errorf("image %s is incomplete: it has %d bytes, and %s %d; copy it again", i.Path, r.Size(), why, size)
}
