package vmimport

import (
	"fmt"

	"colod/coordinator/host/preflight"
)

// This file refuses files that are no disk images, such as archives.

// smallestDisk is less than any disk that a system is installed on, and the least that a VM's
// disk may have.
const smallestDisk = 1 << 20

// noDisk is why a file that qemu-img takes for a raw disk is none.
func (i *Image) noDisk() error {
	r, done, err := i.content()
	if err != nil {
		return err
	}
	defer done()
	var head [512]byte
	n, _ := r.ReadAt(head[:], 0) // a shorter one is looked at as far as it goes
	if head[510] == 0x55 && head[511] == 0xaa {
		return nil // a boot sector, whatever its program begins with
	}
	if err := rejectPacked(i.Path, head[:n]); err != nil {
		return err
	}
	if isVMX(head[:n]) {
		return fmt.Errorf("%s describes a VM of VMware: take its disk image (.vmdk)", i.Path)
	}
	if i.Size < smallestDisk {
		return fmt.Errorf("image %s has %d bytes, too few for a disk: is it the right file?", i.Path, i.Size)
	}
	return nil
}

// rejectPacked refuses an archive or a compressed file, which qemu-img takes for a raw disk.
func rejectPacked(path string, head []byte) error {
	if what, cure := preflight.DescribePacked(path, head, "disk image"); what != "" {
		return fmt.Errorf("image %s is %s: %s", path, what, cure)
	}
	return nil
}
