package server

import (
	"net"
	"os"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/audit"
	"colod/internal/sys/sandbox"
)

// outsiders is the API's socket without those who sit in a guest's cell. QEMU runs as colod's user, who may open the socket, and Landlock
// does not keep it from connecting.
type outsiders struct {
	net.Listener
	log  zerolog.Logger
	told time.Time // of the last refusal that was logged
}

func (l *outsiders) Accept() (net.Conn, error) {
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

// fromCell reports whether a confined process has made the connection. The kernel remembers who that was, also if the connection is passed
// on. Of colod's own user one that has ended is refused as well. Others may be out of sight for a service, and so is who is in another
// container; no guest's QEMU is.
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
