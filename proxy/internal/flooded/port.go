package flooded

import (
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"colod/proxy/afpacket"
)

// socketBuffer holds the frames that arrive until a port's goroutine runs, in bytes.
const socketBuffer = 1 << 20

// port is a packet socket on an outer port of the bridge, which is one that leads out of the host.
// A Keeper (keeper.go) reads from it the VM's segments that a switch has flooded. A bond or a VLAN
// device is a port like any other: the socket sees what that device hands to the bridge.
type port struct {
	index    int
	rx       *afpacket.RX
	file     *os.File // a duplicate of the socket, for the runtime's poller
	isClosed atomic.Bool
	reader   sync.WaitGroup
	inlet    inlet
}

func openPort(device net.Interface) (*port, error) {
	rx, err := afpacket.OpenRX(device.Name, afpacket.Options{IgnoreOutgoing: true, RcvBuf: socketBuffer})
	if err != nil {
		return nil, err
	}
	p := &port{index: device.Index, rx: rx}
	fd, err := -1, errors.New("the device was replaced")
	if p.isBound() {
		fd, err = unix.FcntlInt(uintptr(rx.FD()), unix.F_DUPFD_CLOEXEC, 0)
	}
	if err != nil {
		rx.Close()
		return nil, fmt.Errorf("listen on %s: %w", device.Name, err)
	}
	p.file = os.NewFile(uintptr(fd), device.Name)
	return p, nil
}

// isBound reports whether the socket is on its device. The kernel unbinds it when that is deleted.
func (p *port) isBound() bool {
	address, _ := unix.Getsockname(p.rx.FD())
	link, ok := address.(*unix.SockaddrLinklayer)
	return ok && link.Ifindex == p.index
}

// watch calls read whenever frames wait, until it returns false. The frames cannot stay in the
// socket until a takeover, because a full socket drops the newest ones.
func (p *port) watch(read func() (more bool)) {
	p.reader.Go(func() {
		if conn, err := p.file.SyscallConn(); err == nil {
			_ = conn.Read(func(uintptr) bool { // it fails when the file is closed
				for !p.isClosed.Load() && read() {
				}
				return false
			})
		}
	})
}

func (p *port) close() {
	p.isClosed.Store(true)
	p.file.Close()
	p.reader.Wait()
	p.rx.Close()
	p.inlet.close()
}
