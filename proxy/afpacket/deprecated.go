package afpacket

import "golang.org/x/sys/unix"

// Probe checks that the kernel and the process's rights allow this package's sockets. It opens them
// on the loopback device and closes them again.
//
// Deprecated: Check the errors of [OpenRX] and [OpenTX].
func Probe() error {
	rx, err := OpenRX("lo", Options{})
	if err != nil {
		return err
	}
	defer rx.Close()
	if _, err := rx.Drops(); err != nil {
		return err
	}
	tx, err := OpenTX("lo")
	if err != nil {
		return err
	}
	return tx.Close()
}

// Ifindex returns the index of the socket's device, or -1 if the socket is closed or the device is
// gone.
//
// Deprecated: Use net.InterfaceByName.
func (r *RX) Ifindex() int { return queryIfindex(r.FD()) }

// Ifindex returns the index of the socket's device, or -1 if the socket is closed or the device is
// gone.
//
// Deprecated: Use net.InterfaceByName.
func (t *TX) Ifindex() int { return queryIfindex(t.FD()) }

func queryIfindex(fd int) int {
	addr, _ := unix.Getsockname(fd) // nil after an error
	if link, ok := addr.(*unix.SockaddrLinklayer); ok {
		return link.Ifindex
	}
	return -1
}
