package e2e

import (
	"fmt"
	"io"
	"net"
	"testing"

	"colod/internal/lab"
)

// tunnel is what ssh -L does: a port of this machine leads to a node's socket. It ends with the
// test.
func tunnel(t *testing.T, l *lab.Lab, node string) (url string) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	socket := l.Socket(node)
	go func() {
		for {
			near, err := ln.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("unix", socket)
			if err != nil {
				near.Close() // the daemon is away
				continue
			}
			for _, way := range [][2]net.Conn{{near, far}, {far, near}} {
				go func() {
					_, _ = io.Copy(way[0], way[1]) // its end is the other side's business
					way[0].Close()
					way[1].Close()
				}()
			}
		}
	}()
	return fmt.Sprintf("http://%s/", ln.Addr())
}
