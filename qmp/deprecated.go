package qmp

import (
	"context"
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// StopSoon does nothing, and returns false.
//
// Deprecated: A secondary must not be paused. If a checkpoint resumes it before QEMU has finished
// the command, QEMU's main loop waits for the next checkpoint, and so a takeover hangs.
func (v *VM) StopSoon() bool { return false }

// RegisteredTap returns the first tap of the VM that is registered in runDir, and whether that VM
// runs.
//
// Deprecated: Use [RegisteredTaps].
func RegisteredTap(runDir string) (tap string, alive bool) {
	r, err := readRegistry(runDir)
	if err != nil {
		return "", false
	}
	return r.Tap, r.alive()
}

// CountsTell reports whether this QEMU sends only COLO's own messages on the return path, so that
// their byte count identifies them.
//
// Deprecated: Use [VM.Version].
func (v *VM) CountsTell() bool { return v.Version().Less(10, 1, 0) }

// Lend gives QEMU a duplicate of a connection, which it can then use as fd:NAME.
//
// Deprecated: Connect QEMU to a relay's socket.
func (v *VM) Lend(ctx context.Context, name string, c syscall.Conn) error {
	file, err := duplicateConn(c)
	if err == nil {
		defer file.Close()
		err = v.give(file)
	}
	if err != nil {
		return fmt.Errorf("lend a connection to QEMU: %w", err)
	}
	return v.mon.Run(ctx, "getfd", map[string]string{"fdname": name}, nil)
}

func duplicateConn(c syscall.Conn) (*os.File, error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return nil, err
	}
	var duplicate int
	var dupErr error
	if err := raw.Control(func(fd uintptr) { duplicate, dupErr = unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0) }); err != nil {
		return nil, err
	}
	if dupErr != nil {
		return nil, dupErr
	}
	return os.NewFile(uintptr(duplicate), "connection"), nil
}
