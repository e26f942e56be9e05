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

// crashDevices are by what QEMU notices that a guest has crashed: it says so, or it no longer feeds
// a watchdog. Of each kind a guest has one.
var crashDevices = []struct {
	device string
	like   []string // that do the same
}{
	{"pvpanic", []string{"pvpanic", "pvpanic-pci"}},
	{"i6300esb", []string{"i6300esb", "ib700"}},
}

// CrashArgs give a guest the devices by which QEMU notices that it has crashed, unless its other
// arguments have such ones. They come last, so that no other device gets another place on the bus.
// QEMU only reports a crash and lets the VM run: a checkpoint of one that it had stopped for that
// would end QEMU.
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

// pictureSet is the number that QEMU knows the file of a picture by.
const pictureSet = 7420

// Picture writes what the guest's screen shows to a file, as PNG. QEMU refuses it for a guest
// without a screen.
func (v *VM) Picture(ctx context.Context, path string) error {
	fail := func(err error) error { return fmt.Errorf("take a picture of the VM's screen: %w", err) }
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600) // QEMU takes none that can be read as well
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
func (v *VM) give(f *os.File) error {
	monitor, ok := v.mon.tr.socket().(*net.UnixConn)
	if !ok {
		return errors.New("QEMU's monitor is no unix socket")
	}
	// It comes with a space before the command, which takes the newest one.
	_, _, err := monitor.WriteMsgUnix([]byte(" "), unix.UnixRights(int(f.Fd())), nil)
	return err
}
