package doctor

import (
	"context"
	"os/exec"
	"slices"
	"strings"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/host/preflight"
	"colod/qmp"
)

// CheckCOLO is the check in which two QEMUs make a checkpoint and a takeover.
const CheckCOLO = "colo"

// updateQEMU is the cure for a QEMU that cannot do COLO.
const updateQEMU = "update QEMU on all hosts (Proxmox VE: apt install --no-remove pve-qemu-kvm), or use a system with " + qmp.Works +
	`; see "Systems and QEMU versions" in install.md`

// qemu asks a QEMU what it is, and then tries it. A version says little about a faulty QEMU,
// because distributions add repairs and leave out drivers.
func qemu(ctx context.Context, add adder, binary string, withDisk bool) {
	info, err := qmp.Probe(ctx, binary)
	switch {
	case err != nil:
		add("qemu", Bad, "install it (Debian: apt install --no-remove qemu-system-x86), or set vm.qemu", "%v", err)
		return
	case len(info.Missing) > 0:
		add("qemu", Bad, "use a build that has it; those of Red Hat, Alma and Rocky have no COLO", "%s %s lacks %s", info.Binary, info.Version, strings.Join(info.Missing, ", "))
		return
	case info.Support == qmp.Unsupported:
		add("qemu", Bad, updateQEMU, "%s %s: %s", info.Binary, info.Version, info.Why)
		return
	}
	began := time.Now()
	err = preflight.ProveCOLO(ctx, info.Binary, withDisk)
	switch {
	case info.Support == qmp.Faulty && err != nil:
		add("qemu", Bad, "", "%s %s: %s", info.Binary, info.Version, info.Why)
	case info.Support == qmp.Faulty:
		add("qemu", Note, "", "%s %s: %s; this build does not have the fault", info.Binary, info.Version, info.Why)
	case info.Support == qmp.Unverified:
		add("qemu", Note, "", "%s %s: %s", info.Binary, info.Version, info.Why)
	default:
		add("qemu", OK, "", "%s %s", info.Binary, info.Version)
	}
	with := "without a disk"
	if withDisk {
		with = "with a disk"
	}
	if err != nil {
		add(CheckCOLO, Bad, updateQEMU, "QEMU %s cannot protect a VM; a test %s failed: %v", info.Version, with, err)
		return
	}
	add(CheckCOLO, OK, "", "two QEMUs %s made checkpoints and a takeover in %v", with, time.Since(began).Round(10*time.Millisecond))
	if !info.OutOfBand {
		add("qemu", Note, "", "it takes no out-of-band commands, as on Proxmox VE: colod frees a QEMU that waits for a frozen host only by closing its connections")
	}
	if !info.Version.Less(10, 0, 0) && qmp.Jemalloc() == "" {
		add("qemu", Note, "install jemalloc (Debian: apt install --no-remove libjemalloc2)", "checkpoints of QEMU %s are shorter with jemalloc, which is not installed", info.Version)
	}
}

// needsDisk is whether a QEMU has to prove that it replicates disks. That needs qemu-img, whose
// absence is a finding of its own.
func needsDisk(c *config.Config, binary string) bool {
	if _, err := exec.LookPath("qemu-img"); err != nil {
		return false
	}
	return c == nil || len(c.Pairs) == 0 || slices.ContainsFunc(c.Pairs, func(p config.Pair) bool { return p.VM.QEMU == binary && len(p.Disks) > 0 })
}
