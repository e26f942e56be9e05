package driver

import (
	"path/filepath"
	"strings"

	"colod/coordinator/config"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
)

// This file keeps colod from making a secondary of a VM whose processor QEMU emulates in software.
// QEMU calls that accelerator tcg, and uses it where KVM is not available.

// noCopy explains why a VM without KVM is not protected. QEMU misses some of the memory that such a
// VM has changed, so the secondary is damaged after some checkpoints. Its checkpoints can also hang
// (seen with QEMU 7.2 and 10.0).
const noCopy = "the VM runs " + pair.NoKVM + ", and QEMU makes damaged copies of such a VM: " +
	"enable virtualisation in the firmware of both hosts, or nested virtualisation if the hosts are virtual (colod doctor tries it), then run colod reboot for the VM"

// explainNoCopy returns why QEMU must not copy this VM, or "" if it may. The lab can protect VMs
// without KVM, because it preloads a library that repairs QEMU.
func explainNoCopy(qemu platform.QEMU, p *config.Pair) string {
	if qemu.Accel() != "tcg" || isShimPreloaded(p.VM.Env["LD_PRELOAD"]) {
		return ""
	}
	return noCopy
}

// isShimPreloaded reports whether the lab's library is in a value of LD_PRELOAD (ld.so(8)).
func isShimPreloaded(preload string) bool {
	for _, lib := range strings.FieldsFunc(preload, func(r rune) bool { return r == ':' || r == ' ' }) {
		if strings.HasPrefix(filepath.Base(lib), "tcg-shim") {
			return true
		}
	}
	return false
}
