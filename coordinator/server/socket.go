package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"colod/coordinator/server/web"
)

// socket is the unix socket of the local API, or that of the web page.
type socket struct {
	path string
	ln   net.Listener
	lock *os.File
	http *http.Server
}

// takeSocket locks the socket's path, and listens there. It fails if another colod holds the lock.
func takeSocket(path string, log zerolog.Logger) (*socket, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, fmt.Errorf("make directory of the API socket: %w", err)
	}
	lock, err := os.OpenFile(path+".lock", os.O_RDWR|os.O_CREATE|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock the API socket: %w", err)
	}
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		lock.Close()
		return nil, fmt.Errorf("lock the API socket %s: another colod is running with it; stop that one first", path)
	}
	// This process holds the lock, so a socket that exists already was left by a dead colod.
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		lock.Close()
		return nil, fmt.Errorf("remove the old API socket: %w", err)
	}
	ln, err := net.Listen("unix", path)
	if err != nil {
		lock.Close()
		return nil, fmt.Errorf("listen on the API socket: %w", err)
	}
	if err := os.Chmod(path, 0o600); err != nil {
		ln.Close()
		lock.Close()
		return nil, fmt.Errorf("protect the API socket: %w", err)
	}
	// unconfinedListener accepts only callers outside a VM's sandbox, so that no QEMU can use the
	// API. callerContext notes the calling process for the audit log.
	return &socket{path: path, ln: &unconfinedListener{Listener: ln, log: log}, lock: lock, http: &http.Server{
		ReadHeaderTimeout: 10 * time.Second, MaxHeaderBytes: 64 << 10, ConnContext: callerContext,
	}}, nil
}

// openPage returns the socket to which ssh tunnels lead, or nil. VMs do not need it, so colod runs
// without it.
func (s *Server) openPage() *socket {
	page, err := takeSocket(filepath.Join(s.cfg.RunDir, "page.sock"), s.log)
	if err != nil {
		s.log.Error().Err(err).Msg("colod runs without the web page for ssh tunnels")
		return nil
	}
	// The audit log is to name the token, and not the user of the ssh server.
	page.http.Handler, page.http.ConnContext = web.Tunnel(s.tokens, s.routes), nil
	return page
}

// serve answers until the socket is closed.
func (s *socket) serve() error {
	if err := s.http.Serve(s.ln); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// close gives running requests one second to finish, removes the socket, and releases the lock.
func (s *socket) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	err := s.http.Shutdown(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		err = s.http.Close()
	}
	s.ln.Close()
	os.Remove(s.path)
	s.lock.Close()
	return err
}
