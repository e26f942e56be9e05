package qmp

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/util/bounded"
)

// openTaps opens the taps of the VM's network cards for QEMU, and has its arguments name them by
// descriptor. QEMU itself may open no tap, because it could then take the tap of any VM that is not
// running.
func (c *QEMUConfig) openTaps(args []string) (taps []*os.File, err error) {
	for i, n := range c.nics() {
		f, err := openTap(n.Tap)
		if err != nil {
			closeAll(taps)
			return nil, fmt.Errorf("open tap %s for QEMU: %w", n.Tap, err)
		}
		taps = append(taps, f)
		args[slices.Index(args, tapOption(i, n))] = fmt.Sprintf("tap,id=net%d,fd=%d,vhost=off", i, 3+i) // after stdin, stdout and stderr
	}
	return taps, nil
}

// openTap does what QEMU does with a tap's name (net/tap-linux.c). Only the size of the header is
// left from whoever had the tap before.
func openTap(name string) (*os.File, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	req, err := unix.NewIfreq(name)
	if err == nil {
		req.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
		// Who had the tap before has closed it, but a program that colod started at the same moment
		// has a copy until its exec.
		_ = bounded.PollFor(context.Background(), time.Second, time.Millisecond, func() (bool, error) {
			err = unix.IoctlIfreq(fd, unix.TUNSETIFF, req)
			return !errors.Is(err, unix.EBUSY), nil
		})
	}
	if err == nil {
		const header = 10 // struct virtio_net_hdr
		err = unix.IoctlSetPointerInt(fd, unix.TUNSETVNETHDRSZ, header)
	}
	if err != nil {
		unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), name), nil
}

func closeAll(files []*os.File) {
	for _, f := range files {
		f.Close()
	}
}
