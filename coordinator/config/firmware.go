package config

import (
	"fmt"
	"path/filepath"
	"strings"
)

// This file handles the keys vm.firmware and vm.nvram. vm.nvram names the file in which a host
// keeps the VM's UEFI variables, such as its boot entries.

// UEFI reports whether the VM boots by UEFI.
func (vm *VM) UEFI() bool { return vm.Firmware == "uefi" }

// firmware checks the path of a VM's UEFI variables. images has the owner of each image file, by
// path.
func (ck checker) firmware(p *Pair, key string, images map[string]imageOwner) {
	k, path := key+".nvram", p.VM.NVRAM
	if path == "" {
		return
	}
	switch owner := images[filepath.Clean(path)]; {
	case !filepath.IsAbs(path) || strings.ContainsAny(path, "\n\x00"):
		ck.bad(k, fmt.Sprintf("%q is not an absolute path", path), "write the path from / on")
	case !p.VM.UEFI():
		ck.bad(k, "only VMs that boot by UEFI have such variables", "add firmware: uefi, or remove the key")
	case owner.name != "":
		ck.bad(k, fmt.Sprintf("%s is also the image of %s", path, owner.name), "give the variables a file of their own")
	default:
		images[filepath.Clean(path)] = imageOwner{name: "the UEFI variables of VM " + p.Name}
	}
}
