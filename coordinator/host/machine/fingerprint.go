package machine

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"

	"colod/coordinator/config"
)

// Fingerprint returns a digest of the virtual hardware. The two hosts compare their digests first,
// so that no QEMU is launched for a secondary that would not fit.
//
// Paths may differ between hosts, so files count by their size only, and further QEMU arguments not
// at all. An MTU that follows the bridge counts as 1500. Snapshots store the digest, so its input
// must not change.
func Fingerprint(p *config.Pair) string { return FilesOf(p).Fingerprint(p) }

// Files are the sizes of the kernel and the initrd from which a VM boots directly, in bytes.
type Files struct{ kernel, initrd int64 }

// FilesOf reads the sizes of a VM's kernel and initrd.
func FilesOf(p *config.Pair) Files { return Files{fileSize(p.VM.Kernel), fileSize(p.VM.Initrd)} }

// Fingerprint is like the function [Fingerprint], but uses the file sizes in f.
func (f Files) Fingerprint(p *config.Pair) string {
	h := sha256.New()
	io.WriteString(h, "colod guest 1\x00")
	for _, v := range []any{
		p.Name, p.Network.HardwareAddr(), cmp.Or(p.Network.MTU, 1500), p.VM.Machine, p.VM.CPU, p.VM.SMP, uint64(p.VM.Memory),
		p.VM.Accel, p.VM.Append, f.kernel, f.initrd,
	} {
		fmt.Fprintf(h, "%v\x00", v)
	}
	// Each of the following counts only if the VM has it. So an addition to this list leaves the
	// stored fingerprints of other VMs valid.
	if p.Network.PCI != "" {
		io.WriteString(h, "pci\x00"+p.Network.PCI+"\x00")
	}
	for _, n := range p.Cards()[1:] {
		fmt.Fprintf(h, "card\x00%v\x00%v\x00%v\x00", n.HardwareAddr(), cmp.Or(n.MTU, 1500), n.PCI)
	}
	for i, n := range p.Cards() {
		if n.Model == "e1000e" {
			fmt.Fprintf(h, "e1000e\x00%d\x00", i)
		}
	}
	if p.VM.OwnAgent() {
		io.WriteString(h, "agent\x00")
	}
	if p.VM.Screen {
		io.WriteString(h, "screen\x00")
	}
	if p.VM.RebootCrashed() {
		io.WriteString(h, "crashes\x00")
	}
	if p.VM.UEFI() {
		io.WriteString(h, "uefi\x00")
	}
	if len(p.CDROMs) > 0 { // their sizes are compared for each copy, see OtherCDROM
		fmt.Fprintf(h, "cdroms\x00%d\x00", len(p.CDROMs))
	}
	if len(p.Disks) > 0 {
		io.WriteString(h, "disks\x00"+Disks(p, "").Fingerprint())
	}
	return hex.EncodeToString(h.Sum(nil)[:16])
}

// fileSize returns the size of a file: 0 for an empty path, and -1 for a file that cannot be read.
// The launch of QEMU then reports the reason.
func fileSize(path string) int64 {
	if path == "" {
		return 0
	}
	st, err := os.Stat(path)
	if err != nil {
		return -1
	}
	return st.Size()
}
