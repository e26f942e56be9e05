package qmp

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/sys/netconn"
)

// This file finds a QEMU that already runs, and connects to it or ends it. Each QEMU has a run
// directory with its sockets and its registry, a file that records the process (registry.go).

// Adopt takes over a running QEMU after colod was restarted. at is QEMU's run directory, or the QMP
// socket of a QEMU that colod did not start (it then has no second monitor for emergencies).
//
// The process adopted is the one that listens on the socket and answers there, as the kernel
// reports (SO_PEERCRED): a process ID in a file is never trusted. [ErrNoQEMU] means that nothing runs
// there; the files that QEMU left have then been removed. [ErrNoReply] means that a process is
// there but hangs.
func Adopt(ctx context.Context, at string) (*QEMU, error) {
	fail := func(err error) (*QEMU, error) { return nil, fmt.Errorf("adopt VM at %s: %w", at, err) }
	st, err := os.Stat(at)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fail(ErrNoQEMU)
	case err != nil:
		return fail(err)
	}
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, defaultTimeout)
		defer cancel()
	}
	cfg := QEMUConfig{}
	reg := registry{QMP: at}
	var started func() bool
	if st.IsDir() {
		cfg.RunDir = at
		reg, err = readRegistry(at)
		for err == nil && reg.PID == 0 && time.Since(reg.Launched).Abs() < forkTime && ctx.Err() == nil {
			time.Sleep(10 * time.Millisecond)
			reg, err = readRegistry(at)
		}
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return fail(ErrNoQEMU)
		case err != nil:
			return fail(err)
		case !reg.alive():
			return fail(errors.Join(ErrNoQEMU, cleanRunDir(at)))
		}
		cfg.Name, cfg.Tap = reg.Name, reg.Tap
		started = reg.alive // the previous colod may have died during the launch, before QEMU opened its socket
	}
	v, err := attach(ctx, cfg, reg, nil, started)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, unix.ECONNREFUSED):
		return fail(errors.Join(ErrNoQEMU, err))
	case err != nil:
		return fail(err)
	}
	if reg.Paused { // a paused VM would be taken for one that was migrated away
		err, v.reg.Paused = v.goOn(ctx), false
	}
	if err == nil && (reg.found || reg.Paused) {
		err = v.reg.write(cfg.RunDir)
	}
	if err != nil {
		v.Close()
		return fail(err)
	}
	return v, nil
}

// forkTime is how long after the registry file was written the new process may not yet show QEMU's
// command line.
const forkTime = 2 * time.Second

// EndStale kills the QEMU registered in a run directory, if the very same process still runs, and
// cleans the directory: for a QEMU that hangs and cannot be adopted. A directory without a QEMU is
// no error.
func EndStale(ctx context.Context, runDir string) error {
	fail := func(err error) error { return fmt.Errorf("end stale QEMU in %s: %w", runDir, err) }
	reg, err := readRegistry(runDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fail(err)
	}
	pid := 0
	if err == nil && reg.alive() {
		pid = reg.PID
	} else if p, lerr := monitorPID(runDir); lerr == nil {
		pid, reg.Start = p, 0
	}
	if pid != 0 {
		proc, err := openProcess(pid, nil)
		if err != nil {
			return fail(err)
		}
		defer proc.release()
		if reg.Start != 0 && !reg.alive() {
			return fail(cleanRunDir(runDir)) // QEMU ended between the two checks
		}
		if err := proc.kill(); err != nil {
			return fail(err)
		}
		select {
		case <-proc.exited:
		case <-ctx.Done():
			return fail(ctx.Err())
		}
	}
	if err := cleanRunDir(runDir); err != nil {
		return fail(err)
	}
	return nil
}

// monitorPID returns the process whose monitor is in a run directory, also without a registry.
func monitorPID(dir string) (int, error) {
	socks, err := filepath.Glob(filepath.Join(dir, socketName(FileQMP, "*")))
	if err != nil {
		return 0, err
	}
	for _, path := range append(socks, filepath.Join(dir, FileQMP)) {
		var pid int
		if pid, err = listenerPID(path); err == nil {
			return pid, nil
		}
	}
	return 0, err
}

// listenerPID returns the process that listens on a unix socket.
func listenerPID(path string) (int, error) {
	c, err := net.DialTimeout("unix", path, time.Second)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	return netconn.FindPeerPID(c)
}
