package qmp

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// The VM's first serial port reads from a pipe and writes to a log. A socket would carry both, but
// QEMU stops the VM's port when the other end of a socket does not read, and the state of such a
// port cannot be loaded into a QEMU whose socket has nobody at its end. With the log nobody has to
// read, and with the pipe everybody may write.
const consolePipe = "console" // QEMU's pipe backend adds .in and .out

// makeConsole makes the pipe and the log that QEMU opens for the serial port.
func makeConsole(dir string) error {
	in, out := filepath.Join(dir, FileConsoleIn), filepath.Join(dir, fileConsoleOut)
	for _, p := range []string{in, out} {
		if err := os.Remove(p); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("make the VM's console: %w", err)
		}
	}
	if err := unix.Mkfifo(in, 0o600); err != nil {
		return fmt.Errorf("make the VM's console: %s: %w", in, err)
	}
	if err := os.Symlink(os.DevNull, out); err != nil { // the log has all output
		return fmt.Errorf("make the VM's console: %w", err)
	}
	// QEMU may write to the log, but creates no files here, because colod trusts the files in this
	// directory.
	log, err := os.OpenFile(filepath.Join(dir, FileConsole), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("make the VM's console: %w", err)
	}
	return log.Close()
}

func (c *QEMUConfig) consoleOption() string {
	in := func(name string) string { return filepath.Join(c.RunDir, name) }
	return "pipe,id=console,path=" + in(consolePipe) + ",logfile=" + in(FileConsole) + ",logappend=on"
}

// ErrNoConsole says that a VM's serial port is not colod's.
var ErrNoConsole = errors.New("this VM was not started by colod, and its serial port leads elsewhere (libvirt: virsh console)")

// OpenConsole makes sure that the VM's first serial port takes input from [FileConsoleIn]. An
// adopted QEMU may have a port that only writes; it is changed while the VM runs.
func (v *QEMU) OpenConsole(ctx context.Context) error {
	dir := v.cfg.RunDir
	if dir == "" {
		return ErrNoConsole
	}
	v.consoleMu.Lock()
	defer v.consoleMu.Unlock()
	if _, err := os.Lstat(filepath.Join(dir, FileConsoleIn)); err == nil {
		return nil
	}
	if err := makeConsole(dir); err != nil {
		return err
	}
	err := v.mon.Run(ctx, "chardev-change", map[string]any{"id": "console", "backend": map[string]any{
		"type": "pipe",
		"data": map[string]any{"device": filepath.Join(dir, consolePipe), "logfile": filepath.Join(dir, FileConsole), "logappend": true},
	}}, nil)
	if err != nil {
		_ = os.Remove(filepath.Join(dir, FileConsoleIn)) // tried again the next time
		return fmt.Errorf("let the VM's console take input: %w", err)
	}
	return nil
}
