package afpacket

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// rwfNowait (RWF_NOWAIT, linux/fs.h) makes one read fail with EAGAIN instead of waiting, whatever
// the file descriptor's flags are.
const rwfNowait = 0x8

// DrainTap discards every frame that waits in a tap's queue, and returns how many there were. fd is
// a file descriptor of the tap, and may be a duplicate of another process's (pidfd_getfd(2)).
// DrainTap never waits, and does not change the flags, which a duplicate shares with the original.
// The other process may read at the same time.
//
// It is used on the tap of a paused VM, whose queued frames have already been counted as input.
func DrainTap(fd int) (frames int, err error) {
	buf := make([]byte, BufSize)
	iov := [][]byte{buf}
	// Under heavy traffic the loop might never end. The queue itself is never longer than this.
	const limit = 1 << 20
	for frames < limit {
		_, err := unix.Preadv2(fd, iov, -1, rwfNowait)
		if errors.Is(err, unix.EOPNOTSUPP) {
			_, err = readNonblocking(fd, buf)
		}
		switch {
		case err == nil:
			frames++
		case errors.Is(err, unix.EAGAIN):
			return frames, nil
		case errors.Is(err, unix.EINTR):
		default:
			return frames, fmt.Errorf("drain tap: %w", err)
		}
	}
	return frames, nil
}

// readNonblocking reads from fd only if it is nonblocking. It is for kernels before 5.12, which
// have no RWF_NOWAIT on taps.
func readNonblocking(fd int, buf []byte) (int, error) {
	flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0)
	if err != nil {
		return 0, err
	}
	if flags&unix.O_NONBLOCK == 0 {
		return 0, errors.New("the descriptor waits for frames and this kernel cannot read without waiting")
	}
	return unix.Read(fd, buf)
}

// The offloads that the reader of a tap can accept (TUNSETOFFLOAD): partial checksums, and
// unsegmented frames of up to 64 KiB.
const (
	OffloadCsum = unix.TUN_F_CSUM
	OffloadTSO  = unix.TUN_F_CSUM | unix.TUN_F_TSO4 | unix.TUN_F_TSO6 | unix.TUN_F_TSO_ECN
)

// OpenTap attaches to the named tap as its reader, with the virtio-net header and one queue, as
// QEMU does (vnet_hdr=on). If the tap does not exist, it creates one that is deleted on Close.
// offload is a set of the Offload constants, or 0. The file is nonblocking and uses Go's poller,
// and each Read or Write transfers one frame. A tap that another process reads is refused with
// EBUSY.
func OpenTap(name string, offload int) (*os.File, error) {
	fail := func(op string, err error) (*os.File, error) {
		return nil, &Error{Op: "attach to tap", Device: name, Err: fmt.Errorf("%s: %w", op, err)}
	}
	const path = "/dev/net/tun"
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return fail("open "+path, err)
	}
	req, err := unix.NewIfreq(name)
	if err == nil {
		req.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, req)
	}
	if err != nil {
		unix.Close(fd)
		return fail("TUNSETIFF", err)
	}
	if err := unix.IoctlSetInt(fd, unix.TUNSETOFFLOAD, offload); err != nil {
		unix.Close(fd)
		return fail("TUNSETOFFLOAD", err)
	}
	return os.NewFile(uintptr(fd), name), nil
}
