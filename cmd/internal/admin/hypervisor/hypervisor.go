// Package hypervisor asks libvirt and Proxmox VE for the VMs of this host: it finds them, shuts
// them down and starts them, with the programs virsh and qm.
package hypervisor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"colod/internal/util/atomicfile"
	"colod/internal/util/bounded"
)

// VM is a VM that another program than colod runs.
type VM struct {
	Program string // that runs it: libvirt or proxmox
	Name    string
	id      string // by which its program knows it for certain
}

// The hypervisors, which this package calls programs, as people name them before a colon.
const (
	Libvirt = "libvirt"
	Proxmox = "proxmox"
)

func (v *VM) String() string {
	if v.Program == Proxmox {
		return fmt.Sprintf("VM %s (%s) of Proxmox VE", v.id, v.Name)
	}
	return "domain " + v.Name + " of libvirt"
}

// Word is what a person writes to mean this VM and no other.
func (v *VM) Word() string {
	if v.Program == Proxmox {
		return Proxmox + ":" + v.id
	}
	return Libvirt + ":" + v.Name
}

// Find returns the VMs of this host that have the name, or of Proxmox VE the number. A hypervisor
// that is not installed has none.
func Find(ctx context.Context, name string) ([]VM, error) {
	var all []VM
	program, rest, only := strings.Cut(name, ":")
	if only && (program == Libvirt || program == Proxmox) {
		name = rest
	} else {
		program = ""
	}
	if program != Proxmox {
		out, err := run(ctx, "virsh", "list", "--all", "--uuid", "--name")
		if err != nil && !errors.Is(err, exec.ErrNotFound) {
			return nil, err
		}
		for line := range strings.Lines(out) {
			id, called, _ := strings.Cut(strings.TrimSpace(line), " ")
			if called = strings.TrimSpace(called); called == name && called != "" {
				all = append(all, VM{Libvirt, called, id})
			}
		}
	}
	if program != Libvirt {
		out, err := run(ctx, "qm", "list")
		if err != nil && !errors.Is(err, exec.ErrNotFound) {
			return nil, err
		}
		for line := range strings.Lines(out) {
			if w := strings.Fields(line); len(w) > 2 && w[0] != "VMID" && (w[0] == name || w[1] == name) {
				all = append(all, VM{Proxmox, w[1], w[0]})
			}
		}
	}
	return all, nil
}

// Description is the VM as it starts the next time: a domain of libvirt, or the configuration of
// Proxmox VE.
func (v *VM) Description(ctx context.Context) (string, error) {
	if v.Program == Proxmox {
		return run(ctx, "qm", "config", v.id)
	}
	return run(ctx, "virsh", "dumpxml", "--inactive", v.id)
}

// ID is the VM's number in Proxmox VE.
func (v *VM) ID() string { return v.id }

// State is what colod needs to know of a VM before it takes it over.
type State struct {
	Off       bool
	Autostart bool // with the host
	Guarded   bool // its program is known to ask colod before it starts the VM
}

// State asks the hypervisor for the VM's state. The error names what keeps the VM from being moved.
func (v *VM) State(ctx context.Context) (State, error) {
	if v.Program == Proxmox {
		return v.proxmoxState(ctx)
	}
	out, err := run(ctx, "virsh", "dominfo", v.id)
	if err != nil {
		return State{}, err
	}
	info := fields(out)
	s := State{Off: info["State"] == "shut off", Autostart: info["Autostart"] == "enable"}
	switch {
	case info["State"] == "":
		return s, fmt.Errorf("virsh dominfo does not report the state of %s", v)
	case info["Persistent"] == "no":
		return s, fmt.Errorf("%s disappears when it is shut down: make it persistent first (virsh dumpxml %s >%[2]s.xml; virsh define %[2]s.xml)", v, v.Name)
	case info["Managed save"] == "yes":
		return s, fmt.Errorf("%s was saved, not shut down, so its disks are not complete: start it first (virsh start %s)", v, v.Name)
	case info["State"] == "paused" || info["State"] == "pmsuspended" || info["State"] == "crashed":
		return s, fmt.Errorf("%s is %s and cannot shut down: let it run first (virsh resume, dompmwakeup or reset)", v, info["State"])
	}
	return s, nil
}

func (v *VM) proxmoxState(ctx context.Context) (State, error) {
	status, err := run(ctx, "qm", "status", v.id)
	if err != nil {
		return State{}, err
	}
	text, err := v.Description(ctx)
	if err != nil {
		return State{}, err
	}
	is, info := fields(status)["status"], fields(text)
	s := State{Off: is == "stopped", Autostart: info["onboot"] == "1", Guarded: callsColod(ctx, info["hookscript"])}
	switch {
	case is != "stopped" && is != "running":
		return s, fmt.Errorf("%s is %q, neither running nor stopped", v, is)
	case info["lock"] != "":
		return s, fmt.Errorf("%s is locked (%s): wait until that has ended", v, info["lock"])
	case v.highlyAvailable():
		return s, fmt.Errorf("the HA manager of Proxmox VE would start %s on another host: take it out first (ha-manager remove vm:%s)", v, v.id)
	case info["template"] == "1":
		return s, fmt.Errorf("%s is a template: clone it first", v)
	case !s.Guarded && info["hookscript"] != "" && info["hookscript"] != hookVolume:
		return s, fmt.Errorf("%s has a hook already, so colod cannot keep it from starting again. If %s is a shell script, add the following line after its first line. "+
			"If it is in another language, such as Perl, make the VM's hook a shell script that has this line and then runs the old hook: "+
			`colod hook "$@" || [ $? -ne 1 ] || exit 1`, v, info["hookscript"])
	}
	return s, nil
}

// callsColod reports whether the hook script in a volume of Proxmox VE asks colod.
func callsColod(ctx context.Context, volume string) bool {
	if volume == "" {
		return false
	}
	path, _ := run(ctx, "pvesm", "path", volume)
	text, _ := os.ReadFile(strings.TrimSpace(path)) // a script that cannot be read guards nothing
	return bytes.Contains(text, []byte("colod hook"))
}

// highlyAvailable is whether Proxmox VE starts the VM on another host if this one is lost.
func (v *VM) highlyAvailable() bool {
	text, _ := os.ReadFile("/etc/pve/ha/resources.cfg") // there is none without HA
	for line := range strings.Lines(string(text)) {
		if kind, id, _ := strings.Cut(line, ":"); kind == "vm" && strings.TrimSpace(id) == v.id {
			return true
		}
	}
	return false
}

// SetAutostart lets the VM start with the host, or not.
func (v *VM) SetAutostart(ctx context.Context, on bool) error {
	args := []string{"virsh", "autostart", v.id}
	if v.Program == Proxmox {
		args = []string{"qm", "set", v.id, "--onboot", map[bool]string{true: "1", false: "0"}[on]}
	} else if !on {
		args = []string{"virsh", "autostart", "--disable", v.id}
	}
	_, err := run(ctx, args...)
	return err
}

// The script that libvirt and Proxmox VE run before they start a VM. Only a refusal of colod stops a
// start: where colod is not installed, the VM starts.
const (
	hookVolume = "local:snippets/colod"
	hookScript = "#!/bin/sh\n# Keeps other programs from starting a VM whose guest colod runs.\ncolod hook \"$@\"\n[ $? -ne 1 ]\n"
)

// LibvirtHook is the path of the script for libvirt. Tests change it.
var LibvirtHook = "/etc/libvirt/hooks/qemu.d/colod"

// Guard makes the VM's program ask colod before it starts the VM, or ends that. The hook of libvirt
// stays, because it is one for all domains.
func (v *VM) Guard(ctx context.Context, on bool) error {
	switch {
	case v.Program == Libvirt && on:
		return guardLibvirt(ctx)
	case v.Program == Libvirt:
		return nil
	case !on:
		_, err := run(ctx, "qm", "set", v.id, "--delete", "hookscript")
		return err
	}
	path, err := run(ctx, "pvesm", "path", hookVolume)
	if err != nil {
		return err
	}
	if err := writeHook(strings.TrimSpace(path)); err != nil {
		return err
	}
	_, err = run(ctx, "qm", "set", v.id, "--hookscript", hookVolume)
	return err
}

// guardLibvirt writes the hook unless colod's package has brought it. libvirt's daemon looks for
// hooks only at its start and at a reload (virHookCall in virhook.c). A reload disturbs no domain.
func guardLibvirt(ctx context.Context) error {
	if _, err := os.Stat(LibvirtHook); err != nil {
		if err := writeHook(LibvirtHook); err != nil {
			return err
		}
	}
	for _, unit := range []string{"libvirtd.service", "virtqemud.service"} {
		if _, err := run(ctx, "systemctl", "is-active", unit); err != nil {
			continue
		}
		if _, err := run(ctx, "systemctl", "reload", unit); err != nil {
			return err
		}
	}
	return nil
}

func writeHook(path string) error {
	return errors.Join(atomicfile.MkdirAll(filepath.Dir(path), 0o755), atomicfile.Replace(path, []byte(hookScript)),
		os.Chmod(path, 0o755), atomicfile.SyncFiles(path))
}

// Leftovers are what the administrator has to change in the old hypervisor once colod runs the VM.
//
// vzdump starts a stopped VM to read its disks, which the hook refuses. Letting it pass would be
// worse: the job would save the old disks each night, and prune the good backups for them.
func (v *VM) Leftovers() []string {
	if v.Program != Proxmox {
		return nil
	}
	return []string{BackupAdvice(v.id)}
}

// BackupAdvice says what to do about the backup jobs of a VM of Proxmox VE that has moved to colod.
func BackupAdvice(id string) string {
	return "backup jobs of Proxmox VE cannot back up a VM that colod runs, and fail for the old VM: take VM " + id +
		" out of them (Datacenter > Backup), also out of a job for all VMs, and use 'colod backup'"
}

// Start starts the VM.
func (v *VM) Start(ctx context.Context) error {
	_, err := run(ctx, v.command("start")...)
	return err
}

// StartCommand is what a person types to start the VM.
func (v *VM) StartCommand() string {
	if v.Program == Proxmox {
		return "qm start " + v.id
	}
	return "virsh start " + v.Name
}

func (v *VM) command(verb string, more ...string) []string {
	program := "virsh"
	if v.Program == Proxmox {
		program = "qm"
	}
	return append([]string{program, verb, v.id}, more...)
}

// ErrStillRuns says that the VM's operating system has not reacted to the request to shut down.
var ErrStillRuns = errors.New("the VM is still running")

// Shutdown asks the VM's operating system to shut down, and waits until it has. It never ends the
// VM.
func (v *VM) Shutdown(ctx context.Context, within time.Duration) error {
	if v.Program == Proxmox { // waits itself
		if _, err := run(ctx, v.command("shutdown", "--timeout", fmt.Sprint(int(max(within, time.Second).Seconds())))...); err != nil {
			if s, why := v.State(context.WithoutCancel(ctx)); why == nil && s.Off {
				return nil
			}
			return fmt.Errorf("%w: %w", ErrStillRuns, err)
		}
	} else if _, err := run(ctx, v.command("shutdown")...); err != nil {
		return err
	}
	err := bounded.PollFor(ctx, within, 500*time.Millisecond, func() (bool, error) {
		s, err := v.State(ctx)
		return err == nil && s.Off, err
	})
	if errors.Is(err, bounded.ErrLate) {
		return ErrStillRuns
	}
	return err
}

// fields are the lines "KEY: VALUE" of an answer.
func fields(out string) map[string]string {
	all := map[string]string{}
	for line := range strings.Lines(out) {
		if strings.HasPrefix(line, "[") { // snapshots of a VM of Proxmox VE
			break
		}
		key, value, _ := strings.Cut(line, ":")
		all[strings.TrimSpace(key)] = strings.TrimSpace(value)
	}
	return all
}

// run returns what a program says. Its error has the program's own words.
func run(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C is for colod, which then starts the VM again
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 5 * time.Second
	var said bytes.Buffer
	cmd.Stderr = &said
	out, err := cmd.Output()
	if ctx.Err() != nil {
		return "", ctx.Err()
	}
	if text := strings.TrimSpace(said.String()); err != nil && text != "" {
		err = errors.New(strings.ReplaceAll(text, "\n", "; "))
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w", strings.Join(args[:2], " "), err)
	}
	return string(out), nil
}
