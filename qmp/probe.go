package qmp

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
)

// This file starts short-lived QEMUs that run no real VM. They show what a QEMU program supports.

// Info is what [Probe] found out about a QEMU program.
type Info struct {
	Binary  string // full path
	Version Version
	Support Support
	Why     string   // sentence for Support
	Missing []string // what colod needs and this program lacks, each with its kind; empty: all there
	// OutOfBand is whether it takes commands while its main loop hangs, see [QEMU.Yank]. The QEMU of
	// Proxmox VE does not.
	OutOfBand bool
}

// Usable reports whether VMs can be tried with this QEMU.
func (i Info) Usable() bool { return i.Support != Unsupported && len(i.Missing) == 0 }

// What a protected VM needs of QEMU. Disks need more.
var (
	neededCommands = []string{"x-colo-lost-heartbeat", "query-colo-status", "yank", "migrate-incoming", "query-cpus-fast"}
	neededDevices  = []string{"virtio-net-pci"}
	neededCaps     = []string{"x-colo"}
)

// Probe starts the program without a machine and asks it for its version and for what colod needs.
// binary is the program's name or path; the default is qemu-system-x86_64.
func Probe(ctx context.Context, binary string) (Info, error) {
	var info Info
	fail := func(err error) (Info, error) { return info, fmt.Errorf("probe QEMU: %w", err) }
	path, err := lookBinary(binary)
	if err != nil {
		return fail(err)
	}
	info.Binary = path
	dir, err := os.MkdirTemp("", "colod-probe-")
	if err != nil {
		return fail(err)
	}
	defer os.RemoveAll(dir)
	ctx, cancel := context.WithTimeout(ctx, defaultStartTimeout)
	defer cancel()

	q, err := startBare(ctx, path, dir, "-machine", "none", "-S")
	if err != nil {
		return fail(err)
	}
	defer q.end()
	info.Version = q.mon.Version()
	info.Support, info.Why = info.Version.Support()
	info.OutOfBand = q.mon.tr.oob

	var cmds []struct{ Name string }
	if err := q.mon.Run(ctx, "query-commands", nil, &cmds); err != nil {
		return fail(err)
	}
	for _, n := range neededCommands {
		if !slices.ContainsFunc(cmds, func(c struct{ Name string }) bool { return c.Name == n }) {
			info.Missing = append(info.Missing, "QMP command "+n)
		}
	}
	for _, n := range neededDevices {
		if err := q.mon.Run(ctx, "device-list-properties", map[string]string{"typename": n}, nil); err != nil {
			var e *Error
			if errors.As(err, &e) && e.Cause != nil {
				return fail(err)
			}
			info.Missing = append(info.Missing, "device "+n)
		}
	}
	var caps []struct{ Capability string }
	if err := q.mon.Run(ctx, "query-migrate-capabilities", nil, &caps); err != nil {
		return fail(err)
	}
	for _, n := range neededCaps {
		if !slices.ContainsFunc(caps, func(c struct{ Capability string }) bool { return c.Capability == n }) {
			info.Missing = append(info.Missing, "migration capability "+n)
		}
	}
	return info, nil
}

// bare is a short-lived QEMU outside the registry, which ends with this process.
type bare struct {
	over chan struct{} // closed when it has ended
	proc *process
	qemu *QEMU
	mon  *Monitor
	log  string
}

// LaunchBare starts a QEMU that has memory and the block nodes of args, but no processors and no
// devices. It may use the sockets in the directory peer. It ends with stop, or with this process.
func LaunchBare(ctx context.Context, binary, dir, peer string, args ...string) (qemu *QEMU, stop func(), err error) {
	path, err := lookBinary(binary)
	if err != nil {
		return nil, nil, err
	}
	cfg := QEMUConfig{Name: "probe", RunDir: dir, Reach: []string{peer}}
	q, err := cfg.startBare(ctx, path, append([]string{"-machine", "none", "-m", "8M"}, args...))
	if err != nil {
		return nil, nil, err
	}
	return q.qemu, q.end, nil
}

// startBare runs path with args and a monitor in dir, and waits for the monitor.
func startBare(ctx context.Context, path, dir string, args ...string) (*bare, error) {
	return (&QEMUConfig{Name: "probe", RunDir: dir}).startBare(ctx, path, args)
}

func (c *QEMUConfig) startBare(ctx context.Context, path string, args []string) (*bare, error) {
	dir := c.RunDir
	q := &bare{log: filepath.Join(dir, FileLog), over: make(chan struct{})}
	reg := registry{QMP: filepath.Join(dir, FileQMP), Log: q.log}
	reg.Args = append([]string{path, "-nodefaults", "-no-user-config", "-display", "none",
		"-qmp", monitorOption(reg.QMP)}, args...)
	proc, err := startQEMU(&reg, c, nil, func(cmd *exec.Cmd) error { return startTied(cmd, q.over) })
	if err != nil {
		close(q.over)
		return nil, err
	}
	q.proc = proc
	v, err := attach(ctx, *c, reg, proc, nil)
	if err != nil {
		err = startError(proc, q.log, err)
		q.end()
		return nil, err
	}
	q.qemu, q.mon = v, v.mon
	return q, nil
}

func (q *bare) end() {
	if q.proc.kill() == nil {
		<-q.proc.exited
	}
	close(q.over)
	q.proc.release()
	if q.mon != nil {
		q.mon.Close()
	}
}
