package netconn

import (
	"net"
	"os"
	"path/filepath"
	"sync"
)

// ServePrivate opens a unix socket in a new directory of this user's alone, whose name begins with
// prefix. Each connection is given to serve, and closed after it. stop waits for those that are
// open, and removes the directory.
func ServePrivate(prefix string, serve func(net.Conn)) (sock string, stop func(), err error) {
	dir, err := os.MkdirTemp("", prefix)
	if err != nil {
		return "", nil, err
	}
	sock = filepath.Join(dir, "sock")
	l, err := net.Listen("unix", sock)
	if err != nil {
		os.RemoveAll(dir)
		return "", nil, err
	}
	var open sync.WaitGroup
	open.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			open.Go(func() {
				defer conn.Close()
				serve(conn)
			})
		}
	})
	return sock, func() {
		l.Close()
		open.Wait()
		os.RemoveAll(dir)
	}, nil
}
