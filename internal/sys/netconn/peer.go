package netconn

import (
	"errors"
	"net"

	"golang.org/x/sys/unix"
)

// FindPeerPID returns the process at the other end of a unix socket (unix(7), SO_PEERCRED). For a
// connection that was dialled, that is the process that began to listen.
func FindPeerPID(c net.Conn) (int, error) {
	u, ok := c.(*net.UnixConn)
	if !ok {
		return 0, errors.New("not a unix socket")
	}
	rc, err := u.SyscallConn()
	if err != nil {
		return 0, err
	}
	var cred *unix.Ucred
	failed := rc.Control(func(fd uintptr) { cred, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
	if err := errors.Join(failed, err); err != nil {
		return 0, err
	}
	if cred.Pid <= 0 {
		return 0, errors.New("the listener is outside this pid namespace")
	}
	return int(cred.Pid), nil
}
