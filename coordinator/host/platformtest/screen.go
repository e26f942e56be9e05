package platformtest

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync"

	"colod/qmp"
)

// screen is the screen of a fake QEMU. It sends viewers ScreenGreeting, and then echoes what they
// send.
type screen struct {
	ln net.Listener
	wg sync.WaitGroup

	mu    sync.Mutex
	conns []net.Conn
	ended bool
}

// ScreenGreeting is what a viewer is sent first.
const ScreenGreeting = "RFB 003.008\n" // RFC 6143, 7.1.1

func openScreen(dir string) (*screen, error) {
	path := filepath.Join(dir, qmp.FileScreen)
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	ln, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	s := &screen{ln: ln}
	s.wg.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return // closed
			}
			s.mu.Lock()
			if s.conns = append(s.conns, c); s.ended {
				c.Close()
			}
			s.mu.Unlock()
			s.wg.Go(func() {
				b := make([]byte, 4096)
				n := copy(b, ScreenGreeting)
				var err error
				for err == nil {
					if _, err = c.Write(b[:n]); err == nil {
						n, err = c.Read(b)
					}
				}
			})
		}
	})
	return s, nil
}

func (s *screen) close() {
	s.ln.Close()
	s.mu.Lock()
	s.ended = true
	for _, c := range s.conns {
		c.Close()
	}
	s.mu.Unlock()
	s.wg.Wait()
}
