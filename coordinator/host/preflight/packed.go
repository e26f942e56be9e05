package preflight

import (
	"archive/tar"
	"bytes"
	"fmt"

	"colod/internal/util/usertext"
)

// This file recognises archives and compressed files, and says how to unpack them.

// PackedHeadSize is how many of a file's first bytes this package needs.
const PackedHeadSize = 512

var formats = []struct {
	mark, what, command string // command has a place for the path
	isArchive           bool
}{
	{"\x1f\x8b", "compressed", "gunzip -k %s", false},
	{"\xfd7zXZ\x00", "compressed", "unxz -k %s", false},
	{"\x28\xb5\x2f\xfd", "compressed", "unzstd %s", false},
	{"BZh", "compressed", "bunzip2 -k %s", false},
	{"PK\x03\x04", "a ZIP archive", "unzip %s", true},
	{"7z\xbc\xaf\x27\x1c", "a 7-Zip archive", "7z x %s", true},
	{"Rar!\x1a\x07", "a RAR archive", "unar %s", true},
	{"VMA\x00", "a backup of Proxmox", "vma extract %s DIRECTORY", true},
}

// DescribePacked returns what the file at path is, by its first bytes, and how to get the wanted
// thing out of it, such as a "disk image". Both are empty for a file that is not packed.
func DescribePacked(path string, head []byte, wanted string) (what, cure string) {
	path = usertext.QuoteWord(path)
	if IsTar(head) {
		return "an archive, as of an OVA", fmt.Sprintf("unpack it (tar -xf %s), and take the %s in it", path, wanted)
	}
	for _, f := range formats {
		if !bytes.HasPrefix(head, []byte(f.mark)) {
			continue
		}
		command := fmt.Sprintf(f.command, path)
		if f.isArchive {
			return f.what, fmt.Sprintf("unpack it (%s), and take the %s in it", command, wanted)
		}
		return f.what, fmt.Sprintf("unpack it first (%s)", command)
	}
	return "", ""
}

// IsTar reports whether head is the beginning of a tar archive. It uses the checksum of the first
// header, because the v7 format has no magic number.
func IsTar(head []byte) bool {
	if len(head) < PackedHeadSize || head[510] == 0x55 && head[511] == 0xaa {
		return false
	}
	_, err := tar.NewReader(bytes.NewReader(head)).Next()
	return err == nil || string(head[257:262]) == "ustar"
}
