package afpacket

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"unsafe"

	"golang.org/x/sys/unix"
)

// mmsghdr is struct mmsghdr of recvmmsg(2). The compiler pads it as C does.
type mmsghdr struct {
	hdr unix.Msghdr
	len uint32
}

// recvmmsg receives up to len(v) messages without waiting. RawSyscall6 is safe because MSG_DONTWAIT
// never sleeps. It bypasses the scheduler, which saves about 100 ns per call.
func recvmmsg(fd int, v []mmsghdr) (int, unix.Errno) {
	n, _, e := unix.RawSyscall6(unix.SYS_RECVMMSG, uintptr(fd), uintptr(unsafe.Pointer(&v[0])), uintptr(len(v)),
		unix.MSG_DONTWAIT, 0, 0)
	return int(n), e
}

// sendmmsg sends up to len(v) messages without waiting.
func sendmmsg(fd int, v []mmsghdr) (int, unix.Errno) {
	n, _, e := unix.RawSyscall6(unix.SYS_SENDMMSG, uintptr(fd), uintptr(unsafe.Pointer(&v[0])), uintptr(len(v)),
		unix.MSG_DONTWAIT, 0, 0)
	return int(n), e
}

// getsockopt reads a socket option that is a structure into *p of the given size.
func getsockopt(fd, level, name int, p unsafe.Pointer, size uintptr) error {
	l := uint32(size)
	_, _, e := unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(fd), uintptr(level), uintptr(name), uintptr(p),
		uintptr(unsafe.Pointer(&l)), 0)
	if e != 0 {
		return e
	}
	if uintptr(l) < size {
		return fmt.Errorf("kernel returned %d of %d bytes", l, size)
	}
	return nil
}

// openPacketSocket opens an unbound packet socket with virtio-net headers. With protocol 0, it
// receives no frames until it is bound.
func openPacketSocket() (int, error) {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		if errors.Is(err, unix.EPERM) {
			return -1, fmt.Errorf("create packet socket: %w (run as root or with CAP_NET_RAW)", err)
		}
		return -1, fmt.Errorf("create packet socket: %w", err)
	}
	if err := unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_VNET_HDR, 1); err != nil {
		unix.Close(fd)
		return -1, fmt.Errorf("set PACKET_VNET_HDR: %w", err)
	}
	return fd, nil
}

// setBuf sets the size of a socket's buffer. With CAP_NET_ADMIN it may exceed the system's limit.
func setBuf(fd, force, plain, size int) error {
	size = cmp.Or(size, DefaultBuf)
	if unix.SetsockoptInt(fd, unix.SOL_SOCKET, force, size) == nil {
		return nil
	}
	return unix.SetsockoptInt(fd, unix.SOL_SOCKET, plain, size)
}

// bindTo binds a packet socket to a device and a protocol in host byte order.
func bindTo(fd int, ifname string, proto uint16) error {
	dev, err := net.InterfaceByName(ifname)
	if err != nil {
		return fmt.Errorf("%w (%w)", ErrGone, err)
	}
	ll := unix.SockaddrLinklayer{Ifindex: dev.Index, Protocol: proto<<8 | proto>>8}
	return wrapErrno(unix.Bind(fd, &ll))
}

// wrapErrno adds ErrDown or ErrGone to an errno with that meaning.
func wrapErrno(err error) error {
	switch {
	case errors.Is(err, unix.ENETDOWN):
		return fmt.Errorf("%w (%w)", ErrDown, err)
	case errors.Is(err, unix.ENODEV), errors.Is(err, unix.ENXIO):
		return fmt.Errorf("%w (%w)", ErrGone, err)
	}
	return err
}

// newDeviceError returns the error for an errno of a bound socket. The kernel returns ENETDOWN both
// for a device that is down and for one that is deleted. In the second case the socket has lost its
// binding.
func newDeviceError(op, device string, fd int, e unix.Errno) error {
	err := wrapErrno(e)
	if e == unix.ENETDOWN {
		if sa, e2 := unix.Getsockname(fd); e2 == nil {
			if ll, ok := sa.(*unix.SockaddrLinklayer); ok && ll.Ifindex <= 0 {
				err = fmt.Errorf("%w (%w)", ErrGone, e)
			}
		}
	}
	return &Error{Op: op, Device: device, Err: err}
}
