package host

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"time"

	"colod/coordinator/host/platform"
	"colod/coordinator/site/placement"
	"colod/coordinator/witness/registry"
	"colod/internal/util/lazyre"
	"colod/qmp"
)

// This file finds out what this host can run: QEMU's version, machine types and CPU models, and
// whether KVM works (accel.go). Package placement lists the CPU models that colod chooses from.

// qemuTimeout bounds one question to a QEMU binary.
const qemuTimeout = 20 * time.Second

// basis is what the facts of a host depend on. It may change while colod runs, because a booting
// host loads KVM late, and because QEMU may be upgraded.
type basis struct {
	kvm  bool
	qemu string // the program's path, time of last change and size
}

func (h *Host) basis(binary string) basis {
	b := basis{kvm: h.accel.device() && !h.accel.broken()} // the device alone proves little
	if path, err := exec.LookPath(binary); err == nil {
		if f, err := os.Stat(path); err == nil {
			b.qemu = fmt.Sprint(path, f.ModTime(), f.Size())
		}
	}
	return b
}

// Facts returns what the host can run. Finding that out takes a moment, so the answer is cached
// until its basis changes.
func (h *Host) Facts(ctx context.Context, binary string) registry.Node {
	h.known.Lock()
	defer h.known.Unlock()
	now := h.basis(binary)
	if now != h.known.basis {
		h.known.facts = findFacts(ctx, binary, now.kvm)
		if ctx.Err() == nil {
			h.known.basis = now
		}
	}
	return h.known.facts
}

func findFacts(ctx context.Context, binary string, kvm bool) registry.Node {
	asked, cancel := context.WithTimeout(ctx, qemuTimeout)
	defer cancel()
	// If QEMU is missing, the launch of a VM reports that.
	version, _ := exec.CommandContext(asked, binary, "-version").Output()
	f := registry.Node{QEMU: qemuVersion(version), Accel: []string{"tcg"}}
	if kvm {
		f.Accel = append(f.Accel, "kvm")
	}
	all := qmp.HostAbilities(ctx, binary)
	if len(all) > 0 { // machine types and models are the same with each accelerator
		f.Machines = all[0].Machines
		// These are KVM's flags if KVM is available. An emulated VM runs without them.
		f.GuestFlags = all[len(all)-1].SpeculationFlags
		for _, c := range all[0].CPUs {
			f.Models = append(f.Models, c.Name)
		}
	}
	f.Guests = vmCPUs(all)
	info, _ := os.ReadFile("/proc/cpuinfo")
	f.CPU, f.CPUFlags = platform.CPUInfo(info)
	return f
}

// vmCPUs returns those of placement's CPU models that a VM can have on this host. The default
// model, placement.OldCPU, is always among them: KVM on Intel hosts reports that it lacks AMD's
// virtualisation, but no VM gets that feature anyway.
func vmCPUs(all []*qmp.Abilities) []string {
	models := qmp.ListCPUModels(all, placement.CPUs)
	if !slices.Contains(models, placement.OldCPU) {
		models = append(slices.Clone(models), placement.OldCPU)
	}
	return models
}

var versionForm = lazyre.New(`version ([0-9]+(\.[0-9]+)*)`)

// qemuVersion is the number in the answer to -version.
func qemuVersion(out []byte) string {
	if m := versionForm().FindSubmatch(out); m != nil {
		return string(m[1])
	}
	return ""
}
