package need

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// Device returns the path of an empty block device in memory. It ends with the test, or with its
// process.
func Device(t testing.TB, size int64) string {
	t.Helper()
	Root(t)
	device, err := openLoopDevice(size)
	if err != nil {
		t.Fatalf("make a loop device: %v", err)
	}
	t.Cleanup(func() { device.Close() })
	return device.Name()
}

func openLoopDevice(size int64) (*os.File, error) {
	control, err := os.Open("/dev/loop-control")
	if err != nil {
		return nil, err
	}
	defer control.Close()
	medium, err := unix.MemfdCreate("device", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	defer unix.Close(medium)
	for err = unix.Ftruncate(medium, size); err == nil || errors.Is(err, unix.EBUSY); { // another test may be faster
		var n int
		var device *os.File
		if n, err = unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE); err != nil {
			break
		}
		if device, err = os.OpenFile(fmt.Sprint("/dev/loop", n), os.O_RDWR, 0); err != nil {
			break
		}
		config := unix.LoopConfig{Fd: uint32(medium), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR}}
		if err = unix.IoctlLoopConfigure(int(device.Fd()), &config); err == nil {
			return device, nil
		}
		device.Close()
	}
	return nil, err
}
