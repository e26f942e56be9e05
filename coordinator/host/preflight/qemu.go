package preflight

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/host/machine"
	"colod/internal/util/lazyre"
	"colod/internal/util/termsafe"
	"colod/qmp"
	"colod/qmp/disk"
)

// This file tries a VM's settings on a real QEMU, which is started paused and ended at once. The VM
// may be running meanwhile, so this trial must open nothing that the VM's own QEMU has open.

// trialTimeout bounds one trial. A QEMU needs about a tenth of a second.
const trialTimeout = 15 * time.Second

// tryQEMU has QEMU build the VM's machine, and ends it before its first instruction. The trial has
// none of the VM's taps, images, sockets and logs.
func (h Host) tryQEMU(ctx context.Context, p *config.Pair, accel qmp.Accel, firmware *qmp.Firmware) []Problem {
	blockers, err := h.launchPaused(ctx, p, accel, firmware)
	if len(blockers) > 0 {
		return []Problem{{Key: "vm.args", What: "QEMU cannot copy this machine to a secondary: " + termsafe.Foreign(strings.Join(blockers, "; ")), Cure: "take that device or flag out", ByQEMU: true}}
	}
	if err == nil {
		return nil
	}
	failure, hasReport := errors.AsType[*qmp.StartError](err)
	isInconclusive := !hasReport || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, qmp.ErrNoReply) && !errors.Is(err, qmp.ErrQEMUDied)
	if isInconclusive {
		return []Problem{{Key: "vm.qemu", What: "the machine could not be tried: " + termsafe.Foreign(err.Error()), Warning: true}}
	}
	return []Problem{explainRefusal(&p.VM, failure.Reported)}
}

// launchPaused starts a paused QEMU for the VM, and ends it again. It returns what QEMU names as
// obstacles to a migration.
func (h Host) launchPaused(ctx context.Context, p *config.Pair, accel qmp.Accel, firmware *qmp.Firmware) (blockers []string, err error) {
	dir := h.TrialDir
	if dir == "" {
		dir, err = os.MkdirTemp("", "colod-try-")
	} else if err = EndTrial(ctx, dir); err == nil {
		err = os.MkdirAll(dir, 0o700)
	}
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	c := machine.QEMUConfig(p, dir, accel)
	if firmware != nil { // QEMU writes to the variables
		c.Firmware = &qmp.Firmware{Code: firmware.Code, Variables: filepath.Join(dir, "variables.fd")}
		empty, err := os.ReadFile(firmware.Variables)
		if err = errors.Join(err, os.WriteFile(c.Firmware.Variables, empty, 0o600)); err != nil {
			return nil, err
		}
	}
	c.Args = slices.Concat([]string{"-S"}, unplugCards(c.NICArgs()), emptyDisks(machine.Disks(p, h.StateDir)), omitHostResources(c.Args))
	c.Name, c.Tap, c.MoreNICs, c.StartTimeout = "trial", "", nil, trialTimeout
	qemu, err := qmp.Launch(ctx, c, false)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), trialTimeout)
	defer cancel()
	var migration struct {
		Blockers []string `json:"blocked-reasons"`
	}
	err = qemu.Monitor().Run(ctx, "query-migrate", nil, &migration)
	return migration.Blockers, errors.Join(err, qemu.Kill(ctx), qemu.Remove(), qemu.Close())
}

// EndTrial removes what a process that was killed during a trial has left in dir.
func EndTrial(ctx context.Context, dir string) error {
	if _, err := os.Stat(dir); err != nil {
		return nil //nolint:nilerr // nothing is left
	}
	if err := qmp.EndStale(ctx, dir); err != nil && !errors.Is(err, qmp.ErrNoQEMU) {
		return err
	}
	return os.RemoveAll(dir)
}

// findValue returns the value of a key in an argument such as driver,key=value.
func findValue(arg, key string) string {
	for part := range strings.SplitSeq(arg, ",") {
		if value, is := strings.CutPrefix(part, key+"="); is {
			return value
		}
	}
	return ""
}

// unplugCards connects the network cards to hubs in place of their taps.
func unplugCards(args []string) []string {
	for i := 1; i < len(args); i++ {
		if args[i-1] == "-netdev" {
			args[i] = fmt.Sprintf("hubport,id=%s,hubid=%d", findValue(args[i], "id"), i)
		}
	}
	return args
}

// emptyDisks returns the devices of the disks, on block nodes without an image.
func emptyDisks(l *disk.Layout) (args []string) {
	for both := range slices.Chunk(l.Args(false), 2) {
		if both[0] != "-device" {
			continue
		}
		if node := findValue(both[1], "drive"); node != "" {
			args = append(args, "-blockdev", "null-co,node-name="+node)
		}
		args = append(args, both...)
	}
	return args
}

var (
	// holdingOptions open something of the host that the running VM may have, or take its memory.
	holdingOptions = strings.Fields(`chardev netdev nic net drive blockdev hda hdb hdc hdd fda fdb cdrom pflash sd mtdblock fsdev virtfs iscsi tpmdev
		audio audiodev serial parallel debugcon monitor mon qmp qmp-pretty vnc spice display nographic gdb s pidfile daemonize D trace plugin add-fd
		mem-prealloc mem-path overcommit incoming loadvm readconfig preconfig set run-with runas chroot`)
	// readingOptions only read the files that they name.
	readingOptions = strings.Fields("bios L smbios acpitable fw_cfg kernel initrd append dtb option-rom boot name")
	holdingValue   = lazyre.New(`/|host=|prealloc|hugetlb|vfio|vhost|usb-host|colo-compare|filter-`)
	namingPart     = lazyre.New(`(?:^|[,{])\s*"?([a-z_.-]+)"?\s*[=:]\s*"?([^,"}]+)`)
)

// omitHostResources returns vm.args without what a second QEMU must not open: it would replace the
// running VM's sockets and logs, or fail at its locks. Devices on such backends are left out too.
// Unknown options stay, so that QEMU refuses them.
func omitHostResources(args []string) []string {
	var groups [][]string // an option with its value
	for _, a := range args {
		if last := len(groups) - 1; last >= 0 && len(groups[last]) == 1 && strings.HasPrefix(groups[last][0], "-") && !strings.HasPrefix(a, "-") {
			groups[last] = append(groups[last], a)
		} else {
			groups = append(groups, []string{a})
		}
	}
	omitted := map[string]bool{} // by ID
	for count := -1; count != len(groups); {
		count = len(groups)
		groups = slices.DeleteFunc(groups, func(g []string) bool {
			option, value := strings.TrimLeft(g[0], "-"), g[len(g)-1]
			parts := namingPart().FindAllStringSubmatch(value, -1)
			omit := slices.Contains(holdingOptions, option) || !slices.Contains(readingOptions, option) && holdingValue().MatchString(value) ||
				slices.ContainsFunc(parts, func(m []string) bool { id, _, _ := strings.Cut(m[2], "."); return omitted[m[2]] || omitted[id] })
			for _, m := range parts {
				if omit && (m[1] == "id" || m[1] == "node-name") {
					omitted[m[2]] = true
				}
			}
			return omit
		})
	}
	return slices.Concat(groups...)
}

// explainRefusal finds the key that QEMU's error message is about.
func explainRefusal(vm *config.VM, said string) Problem {
	var lines []string
	for line := range strings.SplitSeq(said, "; ") {
		if !strings.Contains(line, "warning: ") {
			lines = append(lines, strings.TrimPrefix(line, filepath.Base(vm.QEMU)+": "))
		}
	}
	said = strings.Join(lines, "; ")
	p := Problem{What: "QEMU refuses the machine: " + termsafe.Foreign(said), ByQEMU: true}
	has := func(words ...string) bool {
		return slices.ContainsFunc(words, func(w string) bool { return strings.Contains(strings.ToLower(said), w) })
	}
	switch {
	case has("cpu model") && strings.Trim(vm.CPU, "0123456789") == "":
		p.Key, p.Cure = "vm.cpu", "this key names the processor's model; for the number of processors write smp="+vm.CPU
	case has("requires kvm"):
		p.Key, p.Cure = "vm.cpu", "choose a model that needs no KVM, such as Westmere"
	case has("cpu model", "-cpu.", "-cpu:", "key=value format"):
		p.Key, p.Cure = "vm.cpu", "choose a model and flags that all hosts have, such as Westmere: "+vm.QEMU+" -cpu help"
	case has("machine type", "-machine."):
		p.Key, p.Cure = "vm.machine", "choose a type that all hosts have, such as pc or q35: "+vm.QEMU+" -machine help"
	case has("smp"):
		p.Key, p.Cure = "vm.smp", "choose fewer processors"
	case has("guest memory"):
		p.Key, p.Cure = "vm.memory", "choose less memory"
	case has("kvm"):
		p.Key, p.Cure = "vm.accel", "find the cause with colod doctor, or use accel auto"
	case has("kernel", "initrd") && vm.Kernel != "":
		p.Key, p.Cure = "vm.kernel", "name a Linux kernel, and give the VM enough memory for it and its initrd"
	case len(vm.Args) > 0:
		p.Key, p.Cure = "vm.args", "correct the arguments, or the key that they collide with"
	default:
		p.Key, p.Cure = "vm.machine", "choose a type that has the VM's devices, such as pc or q35"
	}
	return p
}
