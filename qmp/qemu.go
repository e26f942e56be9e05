package qmp

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"colod/internal/hardware"
)

// Accel chooses how the VM's instructions run. The zero value is invalid: both hosts of a VM must
// use the same accelerator, so it is decided once and not guessed here.
type Accel uint8

const (
	_   Accel = iota
	KVM       // in hardware; see [CheckKVM] for what counts as having it
	TCG       // in software; QEMU 7.2 and 10.0 need the shim of deploy/lab for COLO
)

func (a Accel) String() string {
	switch a {
	case KVM:
		return "kvm"
	case TCG:
		return "tcg"
	}
	return fmt.Sprintf("Accel(%d)", uint8(a))
}

// QEMUConfig describes the QEMU of one copy of a VM. Except for RunDir and Tap, both copies must have
// the same values, or the state of one does not fit the other.
type QEMUConfig struct {
	Name    string // the VM's name: letters, digits, "-", "_", "."; shown in the process list
	Binary  string // QEMU; default qemu-system-x86_64, looked up in PATH
	Accel   Accel
	Machine string // default "pc"
	CPU     string // default "qemu64" with TCG, "host" with KVM
	// SameCPU passes CPU to QEMU unchanged, for the copy of a VM that was launched with that model.
	// Otherwise a VM with KVM loses the flags that make its timers late after a takeover.
	SameCPU bool
	Memory  int64  // bytes of VM RAM, a multiple of 1 MiB, at least 1 MiB
	SMP     int    // vCPUs; default 1
	Kernel  string // file; empty: the firmware boots
	Initrd  string // file; only with Kernel
	Append  string // kernel command line; only with Kernel
	Tap     string // existing tap interface; empty: no NIC
	MAC     string // of the VM's NIC; needed with Tap
	Tunnels bool   // the NIC offers segmentation of tunnelled TCP where QEMU does: for the copy of a VM that may use it
	// NICPlace is the NIC's place on the PCI bus: "03.0", or "01:00.0" on a PCI Express machine;
	// "": the first free one.
	NICPlace string
	NICModel string // QEMU's device, see [NIC]
	Agent    bool   // a port for the guest agent, with its socket in RunDir
	MoreNICs []NIC  // further network cards, behind the first one
	Args     []string
	CDROMs   []string  // images of CDs, see [CDROMArgs]
	BootCD   bool      // the last CD is first in the boot order
	Firmware *Firmware // UEFI's; nil: the VM boots by BIOS
	Screen   bool      // a screen and a keyboard, at [FileScreen]
	Crashes  bool      // crashes of the VM are reported, see [CrashArgs]
	Env      []string  // KEY=VALUE added to the environment, such as LD_PRELOAD

	Traits hardware.Traits // chosen at the VM's boot

	// Allocator is a memory allocator to preload into QEMU, such as [Jemalloc]; empty: the C
	// library's.
	Allocator string

	Loads bool // QEMU waits for the VM's saved state, see [QEMU.LoadState]

	// Reach is what QEMU may use although nothing in its command line says so: paths,
	// [ReachNetwork], or [ReachEverything].
	Reach []string
	Later []string // directories of files that QEMU opens while it runs
	// Private are files and directories of others, which QEMU may not reach even if an image names
	// them.
	Private []string
	// Backing lists the backing files that QEMU may read.
	Backing BackingList

	// RunDir belongs to this QEMU alone: sockets, registry, QEMU's messages, the VM's console. Made
	// if absent, mode 0700. Its path may have 90 bytes at most (unix socket addresses are short).
	RunDir string
	// StartTimeout bounds the time from exec to an answering monitor. Default 75 s.
	StartTimeout time.Duration

	key string // in the names of the sockets, see socketName
}

// NIC is a network card of a VM; see Tap, MAC and NICPlace of [QEMUConfig]. Model is "e1000e" for a
// VM without drivers of virtio.
type NIC struct{ Tap, MAC, Place, Model string }

// Files in a VM's run directory. The sockets of a QEMU that colod has started have a key in their
// names, see [Socket].
const (
	FileRegistry = "vm.json"     // what Adopt needs
	FileQMP      = "qmp.sock"    // main monitor
	FileOOB      = "oob.sock"    // second monitor, for emergencies
	FileLog      = "qemu.log"    // QEMU's stdout and stderr
	FileConsole  = "console.log" // what the VM printed on its first serial port
	FileAgent    = "agent.sock"  // guest agent
	FileSnapshot = "disks.sock"  // QEMU's NBD server, for backups and comparisons of disks

	FileConsoleIn  = "console.in"  // pipe: the input of that serial port
	fileConsoleOut = "console.out" // leads nowhere
	FileScreen     = "vnc.sock"    // VM's screen and keyboard, in VNC's protocol (RFC 6143)
)

// QEMU is a running QEMU. All methods are safe for use by many goroutines.
type QEMU struct {
	cfg  QEMUConfig // only Name and RunDir are set for a QEMU that colod did not start
	reg  registry
	proc *process
	mon  *Monitor

	unguard func() // ends nbd.Guard; nil for a QEMU that needs none

	oobMu sync.Mutex
	oob   *Monitor // nil while there is none; see emergency

	coloMu   sync.Mutex // one COLO procedure at a time
	copied   atomic.Pointer[FirstCopy]
	maxPause atomic.Int64 // see SetMaxPause

	consoleMu sync.Mutex // one change of the serial port's backend at a time
}

// Name is the VM's name.
func (v *QEMU) Name() string { return v.reg.Name }

// PID of the QEMU process.
func (v *QEMU) PID() int { return v.proc.pid }

// RunDir is QEMU's run directory; empty for a QEMU adopted by its socket alone.
func (v *QEMU) RunDir() string { return v.cfg.RunDir }

// Monitor is the main monitor connection. It does not change during the life of a [QEMU], and is made
// again when it is lost.
func (v *QEMU) Monitor() *Monitor { return v.mon }

// Version of QEMU.
func (v *QEMU) Version() Version { return v.mon.Version() }

// Accel is "kvm" or "tcg"; empty for a QEMU that colod did not start.
func (v *QEMU) Accel() string { return v.reg.Accel }

// Traits are the hardware traits that every copy of the VM must have.
func (v *QEMU) Traits() hardware.Traits { return hardware.ReadTraits(v.reg.Args) }

// Stays reports whether QEMU stays, paused, after its VM has switched itself off, as libvirt wants
// it: the VM may be reset then.
func (v *QEMU) Stays() bool {
	for i, a := range v.reg.Args {
		name, ok := strings.CutPrefix(a, "-")
		name = strings.TrimPrefix(name, "-") // QEMU takes two as well
		if ok && (name == "no-shutdown" || name == "action" && i+1 < len(v.reg.Args) && option(v.reg.Args[i+1], "shutdown") == "pause") {
			return true
		}
	}
	return false
}

// Subscribe is short for Monitor().Subscribe.
func (v *QEMU) Subscribe(n int) *Subscription { return v.mon.Subscribe(n) }

// Died is closed as soon as QEMU is known to be lost: its process has ended or is being ended. It
// may need a moment more to be gone: see [QEMU.Exited]. The end of the monitor's connection says
// nothing of that.
func (v *QEMU) Died() <-chan struct{} { return v.proc.died }

// Exited is closed when the process is gone and its memory with it.
func (v *QEMU) Exited() <-chan struct{} { return v.proc.exited }

// DeathReport says how the process ended, with the last lines of QEMU's messages: for an operator.
func (v *QEMU) DeathReport() string {
	s := v.proc.status()
	if t := v.LogTail(); t != "" {
		s += "; QEMU reported: " + t
	}
	return s
}

// LogTail returns the last lines (1 KiB at most) that QEMU wrote, joined by "; ".
func (v *QEMU) LogTail() string { return logTail(v.reg.Log) }

// Kill ends the process at once (SIGKILL) and returns when it is gone. Killing a dead QEMU is no
// error.
func (v *QEMU) Kill(ctx context.Context) error {
	if err := v.proc.kill(); err != nil {
		return fmt.Errorf("kill QEMU of %s (pid %d): %w", v.reg.Name, v.proc.pid, err)
	}
	select {
	case <-v.proc.exited:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("kill QEMU of %s (pid %d): not gone yet: %w", v.reg.Name, v.proc.pid, ctx.Err())
	}
}

// Close lets go of QEMU without touching it: connections and handles only. QEMU keeps running and
// can be adopted again.
func (v *QEMU) Close() error {
	if v.unguard != nil {
		v.unguard()
	}
	v.proc.release()
	return v.closeMonitors()
}

func (v *QEMU) closeMonitors() error {
	v.oobMu.Lock()
	defer v.oobMu.Unlock()
	var errs []error
	for _, m := range []*Monitor{v.mon, v.oob} {
		if m != nil {
			errs = append(errs, m.Close())
		}
	}
	return errors.Join(errs...)
}

// Remove deletes a dead QEMU's sockets and registry from its run directory; logs stay.
func (v *QEMU) Remove() error {
	select {
	case <-v.proc.exited:
	default:
		return fmt.Errorf("remove run directory of VM %s: %w as pid %d", v.reg.Name, ErrQEMURunning, v.proc.pid)
	}
	if v.cfg.RunDir == "" {
		return nil // not ours
	}
	return cleanRunDir(v.cfg.RunDir)
}

// TapFD returns a duplicate of QEMU's own descriptor of the tap interface (pidfd_getfd), for
// instance to empty its queue. The caller closes it. Needs the rights of ptrace.
func (v *QEMU) TapFD(tap string) (*os.File, error) { return v.proc.tapFD(tap) }
