package host

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"time"

	"colod/coordinator/placement"
	"colod/coordinator/platform"
	"colod/internal/util/lazyre"
	"colod/qmp"
)

// qemuTimeout bounds one question to a QEMU binary.
const qemuTimeout = 20 * time.Second

// basis is what the facts of a host follow from. It may change while colod runs: a host that boots loads KVM late, and QEMU is upgraded.
type basis struct {
	kvm  bool
	qemu string // the program, with the time of its last change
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

// Facts finds out what the host can run. The first answer takes a moment, as does one after a change; others are remembered.
func (h *Host) Facts(ctx context.Context, binary string) platform.HostFacts {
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

func findFacts(ctx context.Context, binary string, kvm bool) platform.HostFacts {
	asked, cancel := context.WithTimeout(ctx, qemuTimeout)
	defer cancel()
	version, _ := exec.CommandContext(asked, binary, "-version").Output() // without QEMU, the launch of a VM says so
	f := platform.HostFacts{QEMU: qemuVersion(version), Accel: []string{"tcg"}}
	if kvm {
		f.Accel = append(f.Accel, "kvm")
	}
	all := qmp.HostAbilities(ctx, binary)
	if len(all) > 0 { // machine types and models are the same with each accelerator
		f.Machines = all[0].Machines
		f.GuestFlags = all[len(all)-1].SpeculationFlags // those of KVM, if it is there: an emulated VM runs without them
		for _, c := range all[0].CPUs {
			f.Models = append(f.Models, c.Name)
		}
	}
	f.Guests = guestCPUs(all)
	info, _ := os.ReadFile("/proc/cpuinfo")
	f.CPU, f.Flags = platform.CPUInfo(info)
	return f
}

// guestCPUs are the models to choose from that guests can have. KVM of Intel's hosts says that the old one lacks AMD's virtualisation,
// which no guest gets.
func guestCPUs(all []*qmp.Abilities) []string {
	models := qmp.GuestCPUs(all, placement.CPUs)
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
