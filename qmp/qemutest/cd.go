package qemutest

import (
	"encoding/binary"
	"strings"
)

// This file makes files that pass for CD images.

// MakeCD returns an image of 64 KiB that is filled with text. Of ISO 9660 it has only the volume
// descriptor, so no system can mount it.
func MakeCD(text string) []byte {
	const sector, sectors = 2048, 32
	image := []byte(strings.Repeat(text, sector*sectors/len(text)+1)[:sector*sectors])
	descriptor := image[16*sector:]
	copy(descriptor, "\x01CD001\x01")
	binary.LittleEndian.PutUint32(descriptor[80:], sectors)
	binary.LittleEndian.PutUint16(descriptor[128:], sector)
	return image
}
