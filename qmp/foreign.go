package qmp

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"colod/internal/sys/procstat"

	"golang.org/x/sys/unix"
)

// This file lets colod manage a QEMU that another program has started, and give a QEMU up again.
// colod manages a QEMU while the registry names it. That is a file in QEMU's run directory
// (registry.go).

// Foreign says how a running QEMU that colod did not start is reached. It is stored as JSON.
type Foreign struct {
	Name    string `json:"Name"`    // the VM's name
	Monitor string `json:"Monitor"` // QMP socket on which QEMU itself listens, and which nobody else uses
	OOB     string `json:"OOB"`     // a second monitor, for emergencies; empty: the first has to do
	Log     string `json:"Log"`     // file with QEMU's messages; empty: unknown
	Tap     string `json:"Tap"`     // the tap of the VM's first network card
	// MoreTaps are the taps of further network cards, in the order of the VM's configuration.
	MoreTaps []string `json:"MoreTaps,omitempty"`
}

// Taps are the taps of all network cards.
func (f *Foreign) Taps() []string { return append([]string{f.Tap}, f.MoreTaps...) }

// Claim registers in runDir a running QEMU that colod did not start, so that [Adopt] finds it there
// and [EndStale] ends it. The process is the one that listens on the monitor. If a live QEMU is
// registered in runDir, the result is [ErrQEMURunning], unless the monitor is in that directory.
func Claim(ctx context.Context, runDir string, f Foreign) (*QEMU, error) {
	fail := func(err error) (*QEMU, error) { return nil, fmt.Errorf("adopt VM at %s: %w", f.Monitor, err) }
	if err := os.MkdirAll(runDir, 0o700); err != nil {
		return fail(fmt.Errorf("make run directory: %w", err))
	}
	if filepath.Dir(f.Monitor) != filepath.Clean(runDir) {
		if err := claimRunDir(runDir); err != nil {
			return fail(err)
		}
	}
	boot, err := procstat.Boot()
	if err != nil {
		return fail(err)
	}
	reg := registry{Format: registryFormat, Name: f.Name, Boot: boot, QMP: f.Monitor, OOB: f.OOB, Log: f.Log, Tap: f.Tap, MoreTaps: f.MoreTaps}
	v, err := attach(ctx, QEMUConfig{Name: f.Name, RunDir: runDir, Tap: f.Tap}, reg, nil, nil)
	if err != nil {
		return fail(err)
	}
	v.reg.PID, v.reg.Args = v.proc.pid, commandLine(v.proc.pid)
	if v.reg.Start, err = startTime(v.proc.pid); err == nil {
		err = v.reg.write(runDir)
	}
	if err != nil {
		v.Close()
		return fail(err)
	}
	return v, nil
}

// Disown takes QEMU out of its run directory: it keeps running, and no colod finds it there any
// more. Its sockets stay.
func (v *QEMU) Disown() error {
	if v.cfg.RunDir == "" {
		return nil
	}
	if err := os.Remove(filepath.Join(v.cfg.RunDir, FileRegistry)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("release QEMU %s: %w", v.reg.Name, err)
	}
	return nil
}

// Sockets are QEMU's monitors and the file of its messages, as [Foreign] has them.
func (v *QEMU) Sockets() Foreign {
	return Foreign{Name: v.reg.Name, Monitor: v.reg.QMP, OOB: v.reg.OOB, Log: v.reg.Log, Tap: v.reg.Tap, MoreTaps: v.reg.MoreTaps}
}

// RegisteredTaps are the taps of the QEMU that is registered in runDir, and whether that QEMU runs.
func RegisteredTaps(runDir string) (taps []string, alive bool) {
	r, err := readRegistry(runDir)
	if err != nil || r.Tap == "" {
		return nil, false
	}
	return append([]string{r.Tap}, r.MoreTaps...), r.alive()
}

// Process is what the kernel says of a QEMU process. It is stored as JSON.
type Process struct {
	PID   int      `json:"PID"`
	Start uint64   `json:"Start"` // clock ticks from boot; with Boot, it makes the PID unique
	Boot  string   `json:"Boot"`  // the boot's identity
	Args  []string `json:"Args"`  // command line, program first; empty if it cannot be read
	Env   []string `json:"Env"`   // environment at its start; nil if it cannot be read
	Taps  []string `json:"Taps"`  // taps that it has open, sorted; nil if its descriptors cannot be seen
	VHost bool     `json:"VHost"` // it has vhost-net open
	Deny  []string `json:"Deny"`  // what colod may not do to that process, in words
}

// Process reads what the kernel says of the QEMU process.
func (v *QEMU) Process() Process {
	pid := v.proc.pid
	p := Process{PID: pid, Args: commandLine(pid)}
	p.Start, _ = startTime(pid) // after an error it is 0, which matches no process
	p.Boot, _ = procstat.Boot()
	deny := func(what string, err error) { p.Deny = append(p.Deny, what+": "+err.Error()) }
	if err := v.proc.signal(0); err != nil {
		deny("send it a signal, with which it is ended", err)
	}
	if env, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid)); err == nil {
		p.Env = strings.FieldsFunc(string(env), func(r rune) bool { return r == 0 })
	}
	fds, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	if err != nil {
		deny("see its file descriptors, one of which is its tap", err)
	}
	for _, fd := range fds {
		to, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%s", pid, fd.Name()))
		switch to {
		case "/dev/vhost-net":
			p.VHost = true
		case "/dev/net/tun":
			info, _ := os.ReadFile(fmt.Sprintf("/proc/%d/fdinfo/%s", pid, fd.Name()))
			if tap := tapOf(string(info)); tap != "" {
				p.Taps = append(p.Taps, tap)
			}
		}
	}
	slices.Sort(p.Taps)
	return p
}

// DirtyRing reports whether KVM logs the VM's changed memory in a ring. QEMU ends such a VM at its
// first checkpoint: it may read the ring only under a lock that the checkpoint does not hold.
func (p *Process) DirtyRing() bool {
	for i, a := range p.Args {
		if i > 0 && (p.Args[i-1] == "-accel" || p.Args[i-1] == "--accel") && strings.Trim(option(a, "dirty-ring-size"), "0") != "" {
			return true
		}
	}
	return false
}

// Alive reports whether that very process still runs.
func (p *Process) Alive() bool {
	r := registry{PID: p.PID, Start: p.Start, Boot: p.Boot}
	return r.alive()
}

func commandLine(pid int) []string {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil {
		return nil
	}
	return strings.Split(strings.TrimSuffix(string(b), "\x00"), "\x00")
}

// MayDuplicate reports whether this process may take the tap's descriptor from QEMU, which it does
// with a secondary and when it lets go of a QEMU.
func (v *QEMU) MayDuplicate(tap string) error {
	f, err := v.TapFD(tap)
	if err != nil {
		return err
	}
	return f.Close()
}

// ForgetTap makes the tap disappear when QEMU ends, for a QEMU that colod is releasing. A
// persistent tap would stay.
func (v *QEMU) ForgetTap(tap string) error {
	f, err := v.TapFD(tap)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := unix.IoctlSetInt(int(f.Fd()), unix.TUNSETPERSIST, 0); err != nil {
		return fmt.Errorf("let tap %s end with its QEMU: %w", tap, err)
	}
	return nil
}
