package config

import (
	"fmt"
	"path/filepath"
	"strings"

	"colod/internal/util/lazyre"
	"colod/qmp/disk"
)

// This file checks the key disks. A checker (validate.go) collects findings, each with its key,
// what is wrong, and how to fix it. Each host has its own image of a "replicated" disk. A "shared"
// disk is one image that all hosts see, and that the VM can only read.

var (
	serialNumber  = lazyre.New(`^\w[\w .+:-]{0,35}$`)
	worldWideName = lazyre.New(`^0x[0-9a-fA-F]{16}$`)
)

// imageOwner is the part of a VM that uses an image file.
type imageOwner struct {
	name   string // for messages
	shared bool   // other shared disks may use the file too
}

// disks checks the disks of a VM. It adds the owner of each image to images, by path.
func (ck checker) disks(p *Pair, key string, images map[string]imageOwner) {
	if n := len(p.Disks); n > disk.MaxDisks {
		ck.bad(key, fmt.Sprintf("%d disks are listed", n), fmt.Sprintf("list at most %d", disk.MaxDisks))
	}
	if disk.Bus(p.VM.DiskBus) == disk.IDE {
		if strings.Contains(p.VM.Machine, "q35") {
			ck.bad(key, "machine q35 has no IDE", "write machine: pc, or another disk_bus")
		}
		if n := len(p.Disks); n > disk.MaxIDE {
			ck.bad(key, fmt.Sprintf("%d disks are listed", n), fmt.Sprintf("list at most %d with disk_bus ide", disk.MaxIDE))
		}
	}
	for i, d := range p.Disks {
		k := fmt.Sprintf("%s[%d]", key, i)
		switch {
		case !ck.has(k + ".path"):
		case !filepath.IsAbs(d.Path) || strings.ContainsAny(d.Path, "\n\x00"):
			ck.bad(k+".path", fmt.Sprintf("%q is not an absolute path", d.Path), "write the path from / on")
		default:
			path := filepath.Clean(d.Path)
			shared := d.Kind == string(disk.Shared)
			if first, dup := images[path]; dup && !(shared && first.shared) {
				ck.bad(k+".path", fmt.Sprintf("%s is also the image of %s", path, first.name), "give each disk its own image")
			}
			images[path] = imageOwner{name: fmt.Sprintf("disk %d of VM %s", i, p.Name), shared: shared}
		}
		if d.Serial != "" && !serialNumber().MatchString(d.Serial) {
			ck.bad(k+".serial", fmt.Sprintf("%q is no serial number", d.Serial), "use up to 36 letters, digits, spaces and the signs . _ + : -")
		}
		if d.WWN != "" && !worldWideName().MatchString(d.WWN) {
			ck.bad(k+".wwn", fmt.Sprintf("%q is no WWN", d.WWN), "write 0x and 16 hexadecimal digits")
		} else if d.WWN != "" && disk.Bus(p.VM.DiskBus) == disk.Virtio {
			ck.bad(k+".wwn", "a virtio disk has no WWN", "remove the key, or write disk_bus: scsi")
		}
		if ck.has(k+".size") && (d.Size < 1<<20 || d.Size > 1<<46 || d.Size%512 != 0) {
			ck.bad(k+".size", fmt.Sprintf("%s is out of range", d.Size), "use 1M to 64T")
		}
	}
}
