package driver

import (
	"path/filepath"
	"strings"

	"colod/coordinator/config"
	"colod/coordinator/platform"
	"colod/internal/wiretext"
)

// noCopy is why a guest without KVM is not protected: QEMU misses some of the memory that such a guest has changed, so its copy is
// damaged after some checkpoints, and its checkpoints can hang (seen with 7.2 and 10.0).
const noCopy = "the VM runs " + wiretext.NoKVM + ", and QEMU makes damaged copies of such a VM: " +
	"enable virtualisation in the firmware of both hosts, or nested virtualisation if the hosts are virtual (colod doctor tries it), then run colod reboot for the VM"

// mayCopy says why QEMU must not copy this VM, "" if it may. The lab preloads a library that repairs QEMU.
func mayCopy(vm platform.VM, p *config.Pair) string {
	if vm.Accel() != "tcg" || repaired(p.VM.Env["LD_PRELOAD"]) {
		return ""
	}
	return noCopy
}

// repaired reports whether the lab's library is among those that are preloaded (ld.so(8)).
func repaired(preload string) bool {
	for _, lib := range strings.FieldsFunc(preload, func(r rune) bool { return r == ':' || r == ' ' }) {
		if strings.HasPrefix(filepath.Base(lib), "tcg-shim") {
			return true
		}
	}
	return false
}
