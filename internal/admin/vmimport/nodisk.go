package vmimport

import (
	"bytes"
	"fmt"
)

// smallestDisk is less than any disk that a system is installed on, and the least that a pair's disk may have.
const smallestDisk = 1 << 20

// packed are files that hold a disk image and are none. qemu-img takes them for raw disks.
var packed = []struct {
	mark       string
	what, cure string // cure has a place for the path
}{
	{"\x1f\x8b", "compressed", "unpack it first (gunzip -k %s)"},
	{"\xfd7zXZ\x00", "compressed", "unpack it first (unxz -k %s)"},
	{"\x28\xb5\x2f\xfd", "compressed", "unpack it first (unzstd %s)"},
	{"BZh", "compressed", "unpack it first (bunzip2 -k %s)"},
	{"PK\x03\x04", "a ZIP archive", "unpack it (unzip %s), and take the disk image in it"},
	{"7z\xbc\xaf\x27\x1c", "a 7-Zip archive", "unpack it (7z x %s), and take the disk image in it"},
	{"VMA\x00", "a backup of Proxmox", "unpack it there (vma extract %s DIRECTORY), and take the disk image in it"},
}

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

// rejectPacked refuses an archive or a compressed file, by its first bytes.
func rejectPacked(path string, head []byte) error {
	if isTar(head) {
		return fmt.Errorf("image %s is an archive, as of an OVA: unpack it (tar -xf %[1]s), and take the disk image in it", path)
	}
	for _, p := range packed {
		if bytes.HasPrefix(head, []byte(p.mark)) {
			return fmt.Errorf("image %s is %s: "+p.cure, path, p.what, path)
		}
	}
	return nil
}
