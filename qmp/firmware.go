package qmp

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
)

// Firmware is the UEFI firmware of a VM.
type Firmware struct {
	Code      string // file, only read
	Variables string // file in which the firmware keeps its variables
}

// Block nodes of the firmware.
const (
	firmwareNode = "colod-firmware"
	// VariablesNode is the block node that the UEFI variables are on.
	VariablesNode = "colod-variables"
)

// firmwares are builds of OVMF with their empty variables, as distributions install them. Those
// with more room for variables come first.
var firmwares = []Firmware{
	{"/usr/share/OVMF/OVMF_CODE_4M.fd", "/usr/share/OVMF/OVMF_VARS_4M.fd"},                           // Debian, Ubuntu
	{"/usr/share/pve-edk2-firmware/OVMF_CODE_4M.fd", "/usr/share/pve-edk2-firmware/OVMF_VARS_4M.fd"}, // Proxmox VE
	{"/usr/share/edk2/x64/OVMF_CODE.4m.fd", "/usr/share/edk2/x64/OVMF_VARS.4m.fd"},                   // Arch
	{"/usr/share/qemu/ovmf-x86_64-4m-code.bin", "/usr/share/qemu/ovmf-x86_64-4m-vars.bin"},           // SUSE
	{"/usr/share/edk2/ovmf/OVMF_CODE.fd", "/usr/share/edk2/ovmf/OVMF_VARS.fd"},                       // Fedora, Red Hat
	{"/usr/share/OVMF/OVMF_CODE.fd", "/usr/share/OVMF/OVMF_VARS.fd"},                                 // older Debian and Ubuntu
	{"/usr/share/pve-edk2-firmware/OVMF_CODE.fd", "/usr/share/pve-edk2-firmware/OVMF_VARS.fd"},       // older VMs of Proxmox VE
	{"/usr/share/edk2-ovmf/x64/OVMF_CODE.fd", "/usr/share/edk2-ovmf/x64/OVMF_VARS.fd"},               // older Arch
	{"/usr/share/qemu/ovmf-x86_64-code.bin", "/usr/share/qemu/ovmf-x86_64-vars.bin"},                 // older SUSE
}

// FindFirmware finds this host's UEFI firmware, with the file of its empty variables. Firmware
// whose variables have another size than the given one, in bytes, cannot use them; 0 stands for
// any. The error is a [HostFileError].
func FindFirmware(size int64) (*Firmware, error) { return findFirmware(firmwares, size) }

func findFirmware(among []Firmware, size int64) (*Firmware, error) {
	other := ""
	for _, f := range among {
		vars, err := os.Stat(f.Variables)
		if _, cerr := os.Stat(f.Code); err != nil || cerr != nil {
			continue
		}
		if size == 0 || vars.Size() == size {
			return &f, nil
		}
		other = f.Code
	}
	const install = "install it (Debian: apt install --no-remove ovmf; Fedora: dnf install edk2-ovmf)"
	if other != "" {
		return nil, &HostFileError{fmt.Sprintf("the UEFI firmware %s does not fit the VM's variables, which have %d bytes", other, size),
			"install the build that fits on this host"}
	}
	return nil, &HostFileError{"there is no UEFI firmware for VMs on this host", install}
}

// Machine returns the part of QEMU's -machine option that names the firmware.
func (f *Firmware) Machine() string {
	if f == nil {
		return ""
	}
	return ",pflash0=" + firmwareNode + ",pflash1=" + VariablesNode
}

// Args are QEMU's arguments for the firmware. The variables are a part of the VM's memory, which
// each checkpoint carries, and QEMU writes the file of a secondary whole after each checkpoint
// (pflash_post_load in hw/block/pflash_cfi01.c). The next checkpoint would wait until the disk has
// all of it. Without flushes this costs a copy within the host's memory, and the caller syncs the
// file when its content changes.
func (f *Firmware) Args(incoming bool) []string {
	if f == nil {
		return nil
	}
	node := func(name, path, how string) string {
		file, err := json.Marshal(path)
		if err != nil {
			panic(err) // a string can always be marshalled
		}
		return fmt.Sprintf(`{"driver":"raw","node-name":%q,%s"file":{"driver":"file",%s"filename":%s}}`, name, how, how, file)
	}
	how := ""
	if incoming {
		how = `"cache":{"no-flush":true},`
	}
	return []string{
		"-blockdev", node(firmwareNode, f.Code, `"read-only":true,`),
		"-blockdev", node(VariablesNode, f.Variables, how),
	}
}

// check returns an error if a file of the firmware is missing, or its path is not absolute.
func (f *Firmware) check() error {
	if f == nil {
		return nil
	}
	for _, path := range []string{f.Code, f.Variables} {
		if !filepath.IsAbs(path) {
			return fmt.Errorf("UEFI firmware: %q is not an absolute path", path)
		}
		if _, err := os.Stat(path); err != nil {
			return fmt.Errorf("UEFI firmware: %s cannot be read: %w", path, err)
		}
	}
	return nil
}

// flashSize is the size of a file of firmware, which QEMU gives to the flash memory; as text.
func flashSize(path string) string {
	st, err := os.Stat(path)
	if err != nil {
		return "4096" // the smallest size; the comparison of the two machines then names the difference
	}
	return strconv.FormatInt(st.Size(), 10)
}
