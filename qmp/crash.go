package qmp

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// This file gives a VM the devices that report a crash of its operating system, and takes a
// screenshot, which shows such a crash.

// crashDevices are the devices by which QEMU notices that a VM has crashed: its operating system
// reports a panic, or stops feeding a watchdog. A VM has one device of each kind.
var crashDevices = []struct {
	device string
	like   []string // devices that do the same job
}{
	{"pvpanic", []string{"pvpanic", "pvpanic-pci"}},
	{"i6300esb", []string{"i6300esb", "ib700"}},
}

// CrashArgs give a VM the devices by which QEMU notices that it has crashed, unless its other
// arguments have such devices. They come last, so that no other device gets another place on the
// bus. QEMU only reports a crash and lets the VM run: a checkpoint of a VM that QEMU had stopped
// for a crash would end QEMU.
func CrashArgs(args []string) []string {
	var a []string
	for _, d := range crashDevices {
		if !hasDevice(args, d.like) {
			a = append(a, "-device", d.device)
		}
	}
	return append(a, "-action", "panic=none,watchdog=none")
}

// hasDevice reports whether QEMU's arguments make a device of one of these types.
func hasDevice(args, types []string) bool {
	for i, opt := range args[:max(len(args)-1, 0)] {
		if strings.TrimLeft(opt, "-") != "device" {
			continue
		}
		kind, _, _ := strings.Cut(args[i+1], ",")
		for _, t := range types {
			if strings.TrimPrefix(kind, "driver=") == t || strings.Contains(args[i+1], `"driver":"`+t+`"`) {
				return true
			}
		}
	}
	return false
}

// pictureSet is the ID of the descriptor set (add-fd) in which QEMU gets the file for a screenshot.
const pictureSet = 7420

// Picture writes what the VM's screen shows to a file, as PNG. QEMU refuses it for a VM without a
// screen.
func (v *QEMU) Picture(ctx context.Context, path string) error {
	fail := func(err error) error { return fmt.Errorf("take a picture of the VM's screen: %w", err) }
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600) // QEMU accepts only a write-only descriptor
	if err != nil {
		return fail(err)
	}
	defer f.Close()
	if err := v.give(f); err != nil { // QEMU itself may make no files
		return fail(err)
	}
	set := map[string]any{"fdset-id": pictureSet}
	if err := v.mon.Run(ctx, "add-fd", set, nil); err != nil {
		return fail(err)
	}
	err = v.mon.Run(ctx, "screendump", map[string]string{"filename": fmt.Sprintf("/dev/fdset/%d", pictureSet), "format": "png"}, nil)
	_ = v.mon.Run(ctx, "remove-fd", set, nil) // also done when the monitor is closed
	if err != nil {
		return fail(err)
	}
	return nil
}

// give sends QEMU a duplicate of a file's descriptor, for the next command that takes one.
func (v *QEMU) give(f *os.File) error {
	monitor, ok := v.mon.tr.socket().(*net.UnixConn)
	if !ok {
		return errors.New("QEMU's monitor is no unix socket")
	}
	// The descriptor is sent with a space before the command, which takes the newest descriptor.
	_, _, err := monitor.WriteMsgUnix([]byte(" "), unix.UnixRights(int(f.Fd())), nil)
	return err
}
