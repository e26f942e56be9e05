package server

import (
	"net"
	"os"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/health/audit"
	"colod/internal/sys/sandbox"
)

// unconfinedListener is the listener of the API's socket. It drops connections from processes in a
// VM's cell, which is the sandbox that confines QEMU (package sandbox). The socket's permissions
// cannot do that, because QEMU runs as colod's user. Landlock does not keep QEMU from connecting
// either.
type unconfinedListener struct {
	net.Listener
	log  zerolog.Logger
	told time.Time // of the last refusal that was logged
}

func (l *unconfinedListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		pid, refused := fromCell(c)
		if !refused {
			return c, nil
		}
		c.Close()
		if now := time.Now(); now.Sub(l.told) > time.Minute {
			l.told = now
			l.log.Error().Int32("pid", pid).Msg("a VM's QEMU has tried to use colod's API and was refused: the VM may have broken out; shut it down and examine it")
		}
	}
}

// fromCell reports whether a connection must be refused because a confined process may have made
// it. The kernel remembers which process connected, even if the connection was then passed to
// another process.
//
// If the process cannot be examined, as after its end, it is refused if it belongs to colod's own
// user. Other users' processes are accepted then, because a service may be unable to see them. So
// are processes in another container, which have no PID here. No VM's QEMU is hidden in these ways.
func fromCell(c net.Conn) (pid int32, refused bool) {
	sc, ok := c.(syscall.Conn)
	if !ok {
		return 0, true
	}
	who := audit.AtSocket(sc)
	if who.PID == 0 {
		return 0, who.UID == nil
	}
	_, in, err := sandbox.Of(int(who.PID))
	if err != nil {
		return who.PID, int(*who.UID) == os.Geteuid()
	}
	return who.PID, in
}
