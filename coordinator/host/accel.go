package host

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"colod/coordinator/config"
	"colod/coordinator/host/platform"
	"colod/internal/sys/kvmprobe"
	"colod/internal/sys/procstat"
	"colod/internal/util/bounded"
	"colod/qmp"
)

// accelChoice decides what "accel: auto" means on this host. The test of KVM runs real VMs and
// takes seconds. So a success is remembered until the host reboots. A failure may only mean that
// the host was busy, so it is remembered for tryAgain.
type accelChoice struct {
	file    string
	test    func(ctx context.Context, binary, kernel string) error
	device  func() bool // whether /dev/kvm opens, and has a processor behind it
	booting func() bool // whether the host may still load KVM

	mu    sync.Mutex
	works map[string]string // "boot binary kernel" -> "kvm"; other values in the file are ignored
	fails map[string]failure
}

// failure is a failed test of KVM.
type failure struct {
	at     time.Time
	device bool // whether /dev/kvm was usable at that time
	err    error
}

// tryAgain is how long a failed test is remembered.
const tryAgain = 10 * time.Minute

func newAccelChoice(runDir string) *accelChoice {
	return &accelChoice{
		file: filepath.Join(runDir, "accel.json"), test: qmp.CheckKVM, device: hasUsableKVM, booting: booting,
		works: map[string]string{}, fails: map[string]failure{},
	}
}

func hasUsableKVM() bool { return kvmprobe.Check() == nil }

// bootTime is how long a host whose processor supports KVM may take to load it.
const bootTime = 3 * time.Minute

// booting reports whether this host has just booted, and its processor could run KVM.
func booting() bool {
	var now unix.Sysinfo_t
	if unix.Sysinfo(&now) != nil || time.Duration(now.Uptime)*time.Second > bootTime {
		return false
	}
	info, _ := os.ReadFile("/proc/cpuinfo")
	_, flags := platform.CPUInfo(info)
	return slices.Contains(flags, "svm") || slices.Contains(flags, "vmx")
}

// choose returns the accelerator for a VM's QEMU. A secondary gets the primary's accelerator
// (vm.RunsOn), or an error that says why it cannot.
func (a *accelChoice) choose(ctx context.Context, vm *config.VM) (qmp.Accel, error) {
	want := vm.Accel
	if want == "auto" && vm.RunsOn == "tcg" {
		want = "tcg"
	}
	switch want {
	case "kvm":
		a.await(ctx)
		return qmp.KVM, nil
	case "tcg":
		return qmp.TCG, nil
	}
	err := a.checkKVM(ctx, vm)
	switch {
	case ctx.Err() != nil:
		return 0, fmt.Errorf("choose accelerator: %w", ctx.Err())
	case err == nil:
		return qmp.KVM, nil
	case vm.RunsOn == "kvm":
		return 0, fmt.Errorf("the VM runs with KVM, which does not work here (colod doctor tries it): %w", err)
	}
	return qmp.TCG, nil
}

// await waits for /dev/kvm: a host that boots may start colod first and load KVM later.
func (a *accelChoice) await(ctx context.Context) {
	_ = bounded.Poll(ctx, 100*time.Millisecond, func() (bool, error) { return a.device() || !a.booting(), nil })
}

// checkKVM returns why KVM cannot run VMs on this host; nil if it can.
func (a *accelChoice) checkKVM(ctx context.Context, vm *config.VM) error {
	a.await(ctx)
	a.mu.Lock()
	defer a.mu.Unlock()
	boot, err := procstat.Boot()
	if err != nil {
		return err
	}
	key := strings.Join([]string{boot, vm.QEMU, vm.Kernel}, " ")
	if len(a.works) == 0 {
		if b, err := os.ReadFile(a.file); err == nil {
			_ = json.Unmarshal(b, &a.works) // unreadable: it is tested again
		}
	}
	if a.works[key] == "kvm" {
		return nil
	}
	device := a.device()
	if f, ok := a.fails[key]; ok && time.Since(f.at) < tryAgain && f.device == device {
		return f.err
	}
	if err := a.test(ctx, vm.QEMU, vm.Kernel); err != nil {
		if ctx.Err() == nil {
			a.fails[key] = failure{time.Now(), device, err}
		}
		return err
	}
	delete(a.fails, key)
	a.works[key] = "kvm"
	if b, err := json.Marshal(a.works); err == nil {
		_ = os.WriteFile(a.file, b, 0o600) // without it the next start tests again
	}
	return nil
}

// broken reports whether this host's KVM was tried and did not work.
func (a *accelChoice) broken() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, f := range a.fails {
		if f.device {
			return true
		}
	}
	return false
}
