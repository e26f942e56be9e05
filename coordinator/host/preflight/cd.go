package preflight

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"colod/coordinator/config"
	"colod/internal/util/usertext"
	"colod/qmp"
)

// This file checks that a file is a complete CD image. If it is something else, such as a disk
// image or a web page, the checks say what it is.

const cdSector = 2048

// CheckCD returns why the file at path is no CD image for a VM, and how to fix that.
func CheckCD(path string) (what, cure string) {
	if what, cure = checkCDFile(path); what != "" {
		return what, cure
	}
	return checkCDContentAt(path)
}

// checkCDFile returns why QEMU would not start with the CD image at path.
func checkCDFile(path string) (what, cure string) {
	// opening a pipe would block
	if st, err := os.Stat(path); err == nil && !st.Mode().IsRegular() {
		return "the CD image " + path + " is not a file", "copy the CD to a file"
	}
	e := new(qmp.HostFileError)
	if _, err := qmp.CDROMSize(path); errors.As(err, &e) {
		return e.What, e.Cure
	}
	return "", ""
}

func checkCDContentAt(path string) (what, cure string) {
	f, err := os.Open(path)
	if err != nil {
		return "the CD image cannot be read: " + err.Error(), "let the user colod read it"
	}
	defer f.Close()
	size, _ := f.Seek(0, io.SeekEnd) // it is a regular file
	return CheckCDContent(path, f, size)
}

// checkNewCDs checks the content of the CDs that next has and was lacks. QEMU starts with any
// content, so an existing VM that is only new to this host (was is nil) gets a warning.
func checkNewCDs(was, next *config.Pair) (all []Problem) {
	for i, path := range next.CDROMs {
		if was != nil && slices.Contains(was.CDROMs, path) {
			continue
		}
		if what, _ := checkCDFile(path); what != "" {
			continue // CheckFiles reports it
		}
		if what, cure := checkCDContentAt(path); what != "" {
			all = append(all, Problem{Key: fmt.Sprintf("cdroms[%d]", i), What: what, Cure: cure, Warning: was == nil})
		}
	}
	return all
}

// CheckCDContent is CheckCD for the bytes that a VM would read from the image at path.
func CheckCDContent(path string, r io.ReaderAt, size int64) (what, cure string) {
	head := make([]byte, 17*cdSector)
	n, err := r.ReadAt(head, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return "the CD image " + path + " cannot be read: " + err.Error(), "copy it again"
	}
	head = head[:n]
	switch end := max(findEndOfISO(head), findEndOfUDF(head, r), findEndOfFAT(head)); {
	case end == 0:
		what, cure = describeOtherFile(path, head)
	case end > uint64(size):
		what = fmt.Sprintf("is incomplete: it has %d bytes, and its file system needs %d", size, end)
		cure = fmt.Sprintf("copy it again. If nothing is missing, as in images that leave out their end, enlarge it: truncate -s %d %s", end, usertext.QuoteWord(path))
	default:
		return "", ""
	}
	return "the CD image " + path + " " + what, cure
}

// findEndOfISO returns the size of an ISO 9660 volume, or 0. Its descriptor is sector 16
// (ECMA-119, 8.4).
func findEndOfISO(head []byte) uint64 {
	d := head[min(len(head), 16*cdSector):]
	if len(d) < 6 || string(d[1:6]) != "CD001" {
		return 0
	}
	if len(d) < cdSector || d[0] != 1 { // cut off, or another kind of descriptor comes first
		return 17 * cdSector
	}
	return max(17*cdSector, uint64(binary.LittleEndian.Uint32(d[80:]))*uint64(binary.LittleEndian.Uint16(d[128:])))
}

// findEndOfUDF returns where the partitions of a UDF volume end, or 0. Sector 256 says where their
// descriptors are (ECMA-167, part 3). A DVD of Windows also has a small ISO 9660 volume.
func findEndOfUDF(head []byte, r io.ReaderAt) (end uint64) {
	const anchorSector, anchorTag, partitionTag = 256, 2, 5
	d := head[min(len(head), 16*cdSector):]
	if bytes.HasPrefix(d, []byte("\x00BEA01")) {
		end = (anchorSector + 1) * cdSector
	} else if findEndOfISO(head) == 0 {
		return 0
	}
	b := make([]byte, cdSector)
	readDescriptor := func(sector uint32, tag uint16) bool {
		_, err := r.ReadAt(b, int64(sector)*cdSector)
		return err == nil && binary.LittleEndian.Uint16(b) == tag
	}
	long := func(at int) uint32 { return binary.LittleEndian.Uint32(b[at:]) }
	if !readDescriptor(anchorSector, anchorTag) {
		return end
	}
	first, count := long(20), min(long(16)/cdSector, 64)
	for n := range count {
		if readDescriptor(first+n, partitionTag) {
			end = max(end, (uint64(long(188))+uint64(long(192)))*cdSector)
		}
	}
	return end
}

// findEndOfFAT returns the size of a FAT volume, or 0. Some tools write the seed for cloud-init in
// that format.
func findEndOfFAT(head []byte) uint64 {
	if !hasBootSector(head) || string(head[54:57]) != "FAT" && string(head[82:85]) != "FAT" {
		return 0
	}
	sectors := cmp.Or(uint32(binary.LittleEndian.Uint16(head[19:])), binary.LittleEndian.Uint32(head[32:]))
	return uint64(sectors) * uint64(binary.LittleEndian.Uint16(head[11:]))
}

func hasBootSector(head []byte) bool { return len(head) >= 512 && string(head[510:512]) == "\x55\xaa" }

// containers are the first bytes of disk images that are not raw, with QEMU's names for them.
var containers = map[string]string{"QFI\xfb": "qcow2", "KDMV": "vmdk", "vhdxfile": "vhdx", "conectix": "vpc", "<<< ": "vdi"}

// describeOtherFile says what a file without the file system of a CD is, and what to do with it.
func describeOtherFile(path string, head []byte) (what, cure string) {
	const asDisk = "give a disk to the VM as a disk, such as with colod create --image"
	if what, cure := DescribePacked(path, head, "CD image"); what != "" {
		return "is " + what, cure
	}
	for mark, format := range containers {
		if bytes.HasPrefix(head, []byte(mark)) {
			return fmt.Sprintf("has the format %s, so the VM finds no files on it", format),
				fmt.Sprintf("%s. If it holds a CD, convert it: qemu-img convert -f %s -O raw %s NEW.iso", asDisk, format, usertext.QuoteWord(path))
		}
	}
	isText := bytes.HasPrefix(head, []byte("\xff\xfe")) || !slices.ContainsFunc(head, func(c byte) bool { return c < '\t' })
	switch {
	case hasBootSector(head):
		return "is the image of a disk or a USB stick", "take the system's .iso file, or " + asDisk
	case len(bytes.Trim(head, "\x00")) == 0:
		return "has only zeros where a CD has its file system", "copy or download it again"
	case isText && bytes.HasPrefix(bytes.TrimLeft(head, "\ufeff \t\r\n"), []byte("<")):
		return "is a web page, such as a server's error message", "check the address, and download the image again"
	case isText:
		return "is text", "check the file's name. For cloud-init, use colod create --user-data, or make a CD: cloud-localds seed.iso user-data (Debian: apt install cloud-image-utils)"
	}
	return "has no file system of a CD (ISO 9660, UDF or FAT)", "download it again, or put the file on a CD: genisoimage -r -J -o NEW.iso " + usertext.QuoteWord(path)
}
