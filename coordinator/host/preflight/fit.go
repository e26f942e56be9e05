// Package preflight checks whether this host can run a VM: its QEMU, memory, bridges and storage.
// It is the one set of checks behind config check, reload, set, disk, protect and restore.
//
// The checks do not disturb a running VM, so they can run before a change is stored.
package preflight

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"colod/coordinator/config"
	"colod/coordinator/config/policy"
	"colod/coordinator/host/machine"
	"colod/coordinator/site/placement"
	"colod/internal/sys/kvmprobe"
	"colod/internal/sys/procstat"
	"colod/internal/util/usertext"
	"colod/netfilter"
	"colod/qmp"
)

// An entry is the configuration of one VM (config.Pair). Its machine is the virtual hardware that
// QEMU makes from it. The daemon and the commands call [Host.Check] with a VM's old and new entry.

// Problem is one reason why this host cannot run a VM, or a warning.
type Problem struct {
	Key        string // of the VM's entry, or of the host
	What, Cure string
	Warning    bool
	ByQEMU     bool // QEMU has refused the VM's virtual hardware
}

func (p Problem) Error() string { return strings.TrimSuffix(p.Key+": "+p.What+"; "+p.Cure, "; ") }

// FindFault returns the first problem that is no warning, or nil.
func FindFault(problems []Problem) error {
	for _, p := range problems {
		if !p.Warning {
			return p
		}
	}
	return nil
}

// Host is the host on which this process runs.
type Host struct {
	StateDir string
	// TrialDir is where QEMU is tried, by one caller at a time. Empty means a temporary directory.
	TrialDir string
	// KVM says that accel: auto means KVM here.
	KVM bool
	// Available is the memory in bytes that the VM can get, including what it uses now. 0 means
	// unknown.
	Available uint64
	// Thin allows a disk to be enlarged beyond the free space.
	Thin bool
}

// NewHost returns the Host for a program other than the daemon, such as a command.
func NewHost(stateDir string) Host {
	return Host{StateDir: stateDir, KVM: kvmprobe.Check() == nil}
}

// Check returns the problems of the entry next. was is the entry that next replaces, or nil. Only
// what differs from was is checked. A fault that was has too is only a warning, because it must not
// block a correction.
func (h Host) Check(ctx context.Context, was, next *config.Pair) (all []Problem) {
	if was == nil || !hasSameMachine(was, next) {
		all = h.CheckMachine(ctx, next)
		if was != nil && FindFault(all) != nil {
			old := h.CheckMachine(ctx, was)
			for i, p := range all {
				// QEMU names only its first objection, so fixing one may uncover another.
				all[i].Warning = p.Warning || slices.ContainsFunc(old, func(o Problem) bool { return o == p || o.ByQEMU && p.ByQEMU })
			}
		}
	}
	if was != nil {
		all = append(all, checkNewCards(was, next)...)
	}
	return slices.Concat(h.checkMemory(was, next), all, checkNewCDs(was, next), h.checkDisks(was, next))
}

func hasSameMachine(a, b *config.Pair) bool {
	vm := a.VM
	vm.Grace = b.VM.Grace
	return reflect.DeepEqual(vm, b.VM) && slices.Equal(a.CDROMs, b.CDROMs) && reflect.DeepEqual(a.Cards(), b.Cards()) && len(a.Disks) == len(b.Disks)
}

// CheckMachine returns why QEMU would not start with an entry, apart from its images and bridges.
func (h Host) CheckMachine(ctx context.Context, p *config.Pair) (all []Problem) {
	if p.VM.Adopt {
		return nil // another program starts the VM's QEMU
	}
	// QEMU is tried without the missing files, so that all mistakes are reported at once.
	rest, all := CheckFiles(p)
	firmware, err := machine.FindFirmware(p, h.StateDir)
	if err != nil {
		all = append(all, describeFirmwareError(err))
	}
	if p.VM.BootCD && p.VM.Kernel != "" {
		return append(all, Problem{Key: "vm.boot_cd", What: "a VM with vm.kernel boots no CD", Cure: "empty vm.kernel, vm.initrd and vm.append first"})
	}
	accel := qmp.TCG
	switch {
	case h.KVM && p.VM.Accel != "tcg":
		accel = qmp.KVM
	case p.VM.Accel == "kvm":
		return append(all, Problem{Key: "vm.accel", What: "KVM does not work on this host", Cure: "find the cause with colod doctor, or use accel auto"})
	}
	return append(all, h.tryQEMU(ctx, &rest, accel, firmware)...)
}

func describeFirmwareError(err error) Problem {
	e := &qmp.HostFileError{What: err.Error()}
	errors.As(err, &e)
	return Problem{Key: "vm.firmware", What: e.What, Cure: e.Cure}
}

// CheckFiles looks for the CD images, kernel and initrd of an entry. rest is the entry without the
// files that are missing.
func CheckFiles(p *config.Pair) (rest config.Pair, all []Problem) {
	rest = *p
	rest.CDROMs = nil
	for i, path := range p.CDROMs {
		if what, cure := checkCDFile(path); what != "" {
			all = append(all, Problem{Key: fmt.Sprintf("cdroms[%d]", i), What: what, Cure: cure})
		} else {
			rest.CDROMs = append(rest.CDROMs, path)
		}
	}
	for _, f := range []struct{ key, path string }{{"vm.kernel", p.VM.Kernel}, {"vm.initrd", p.VM.Initrd}} {
		if err := checkReadable(f.path); f.path != "" && err != nil {
			all = append(all, Problem{Key: f.key, What: err.Error(), Cure: "copy the file to each host, and let the user colod read it"})
			rest.VM.Kernel, rest.VM.Initrd, rest.VM.Append = "", "", ""
		}
	}
	return rest, all
}

func checkReadable(path string) error {
	st, err := os.Stat(path)
	if err == nil && !st.Mode().IsRegular() {
		return fmt.Errorf("%s is not a file", path)
	}
	if err = unix.Access(path, unix.R_OK); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// CheckBridge is replaced by tests whose hosts have no bridges.
var CheckBridge = netfilter.CheckBridge

// CheckCard returns why a network card cannot be on its bridge, or in its VLANs, with the key of n
// that is wrong. A missing bridge is no problem here, because it may be made later.
func CheckCard(n config.Network) (key, what, cure string) {
	key, err := "bridge", CheckBridge(n.Bridge)
	if err == nil {
		var want []netfilter.VLAN
		for _, v := range n.VLAN {
			want = append(want, netfilter.VLAN(v))
		}
		key, err = "vlan", netfilter.CheckVLANs(n.Bridge, want)
	}
	e := new(netfilter.Error)
	if !errors.As(err, &e) || errors.Is(err, netfilter.ErrMissing) {
		return "", "", ""
	}
	return key, fmt.Sprintf("%s: %v", n.Bridge, e.Err), e.Cure
}

// checkNewCards checks the cards whose bridge or VLANs are new. Unlike CheckCard it refuses a
// missing bridge, because the VM would give up a bridge that works.
func checkNewCards(was, next *config.Pair) (all []Problem) {
	for _, card := range next.Cards() {
		if slices.ContainsFunc(was.Cards(), func(c config.Network) bool { return c.Bridge == card.Bridge && slices.Equal(c.VLAN, card.VLAN) }) {
			continue
		}
		if key, what, cure := CheckCard(card); key != "" {
			all = append(all, Problem{Key: "network." + key, What: what, Cure: cure})
		} else if !slices.Contains(was.Bridges(), card.Bridge) && errors.Is(CheckBridge(card.Bridge), netfilter.ErrMissing) {
			all = append(all, Problem{Key: "network.bridge", What: "there is no bridge " + card.Bridge, Cure: "make it on each host first"})
		}
	}
	return all
}

// checkMemory checks that the host has enough memory for the VM's secondary. Every host needs that
// much, because the roles change.
func (h Host) checkMemory(was, next *config.Pair) []Problem {
	total, _, err := procstat.HostMemory()
	if err != nil || was != nil && was.VM.Memory == next.VM.Memory {
		return nil
	}
	has, limit := "has", total
	if h.Available > 0 && h.Available < total {
		has, limit = "has available", h.Available
	}
	need := placement.SecondaryMemory(next.VM.Memory.Bytes())
	if need <= limit {
		return nil
	}
	p := Problem{
		Key: "vm.memory", Warning: was != nil && next.VM.Memory < was.VM.Memory, Cure: "free memory on this host",
		What: fmt.Sprintf("the secondary of a VM with %s needs %s, which is more than the host %s (%s)", next.VM.Memory, usertext.FormatSize(need), has, usertext.FormatSize(limit)),
	}
	// The advice leaves a tenth, because free memory varies.
	const step = 64 << 20
	if most := (limit - min(limit, placement.Overhead)) / 2 * 9 / 10 / step * step; most > 0 {
		p.Cure = fmt.Sprintf("choose %s or less", config.Size(most))
	}
	return []Problem{p}
}

// CheckSite returns the problems of the keys outside the VMs' entries. was is nil, or what next
// replaces.
func CheckSite(was, next *config.Config) []Problem {
	dir := next.Backup.To
	if dir == "" || was != nil && was.Backup.To == dir || isHiddenFromService(dir) {
		return nil
	}
	found := make(chan []Problem, 1)
	go func() { found <- checkBackupDir(dir, was != nil) }()
	select {
	case problems := <-found:
		return problems
	case <-time.After(mountPatience):
		return []Problem{{Key: "backup.to", What: dir + " does not answer", Cure: "check its mount", Warning: true}}
	}
}

// mountPatience limits the check of the backup directory, which may be a network mount whose server
// is gone.
const mountPatience = 3 * time.Second

func checkBackupDir(dir string, isSetting bool) []Problem {
	if err := policy.CheckBackupLinks(dir); err != nil && isSetting {
		return []Problem{{Key: "backup.to", What: err.Error(), Cure: "correct the path or its links"}}
	}
	// Root makes the backups, so the daemon's own rights to the directory say nothing.
	st, err := os.Stat(dir)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) || err == nil && !st.IsDir() {
		return []Problem{{Key: "backup.to", What: "there is no directory " + dir, Cure: "mount it or make it on each host first, or correct the path"}}
	}
	return nil
}

// isHiddenFromService reports whether systemd's sandbox hides dir from colod.service, behind a
// private or inaccessible mount. The daemon then cannot check the real directory.
func isHiddenFromService(dir string) bool {
	mounts, _ := os.ReadFile("/proc/self/mountinfo") // without it nothing is hidden
	for line := range strings.Lines(string(mounts)) {
		if f := strings.Fields(line); len(f) > 4 && strings.HasPrefix(dir+"/", f[4]+"/") &&
			(strings.Contains(f[3], "/systemd-private-") || strings.Contains(f[3], "/systemd/inaccessible/")) {
			return true
		}
	}
	return false
}
