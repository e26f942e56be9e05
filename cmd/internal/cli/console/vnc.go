package console

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os/exec"
	"strconv"
	"sync"
	"syscall"
	"time"

	"colod/coordinator/api"
	"colod/internal/util/bounded"
	"colod/internal/util/termsafe"
)

// firstDisplay is the port of VNC's display 1; displays follow each other.
const firstDisplay, displays = 5901, 99

// ListenLoopback listens on a port of the loopback address. Port 0 is the first free VNC display.
func ListenLoopback(port uint16) (net.Listener, error) {
	first, last := int(port), int(port)
	if port == 0 {
		first, last = firstDisplay, firstDisplay+displays-1
	}
	var err error
	for p := first; p <= last; p++ {
		var ln net.Listener
		if ln, err = net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(p))); err == nil {
			return ln, nil
		}
	}
	return nil, fmt.Errorf("listen for viewers: %w; choose a free port with --port", err)
}

// ListenUnix opens a unix socket that no other user can connect to.
func ListenUnix(path string) (net.Listener, error) {
	was := syscall.Umask(0o177)
	defer syscall.Umask(was)
	ln, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("listen for viewers: %w", err)
	}
	return ln, nil
}

// FindViewer returns the command of an installed VNC viewer for an address.
func FindViewer(at *net.TCPAddr) (*exec.Cmd, error) {
	for _, v := range [][2]string{
		{"vncviewer", fmt.Sprintf("%s::%d", at.IP, at.Port)},
		{"remote-viewer", "vnc://" + at.String()},
		{"gvncviewer", fmt.Sprintf("%s:%d", at.IP, at.Port-firstDisplay+1)},
	} {
		if path, err := exec.LookPath(v[0]); err == nil {
			return exec.Command(path, v[1]), nil
		}
	}
	return nil, errors.New("no VNC viewer is installed (Debian: apt install tigervnc-viewer); without --viewer, any viewer can connect")
}

// ServeScreen connects each of the caller's viewers with the VM's screen, until ctx ends. If
// viewer is not nil, it starts that program, and returns when the user closes it.
func (g *VM) ServeScreen(ctx context.Context, ln net.Listener, viewer *exec.Cmd) error {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	defer context.AfterFunc(ctx, func() { ln.Close() })()
	lost := make(chan struct{}, 1) // holds a value when the primary hung up
	if viewer != nil {
		wg.Go(func() {
			defer cancel()
			g.runViewer(ctx, viewer, lost)
		})
	}
	for {
		conn, err := ln.Accept()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return fmt.Errorf("listen for viewers: %w", err)
		}
		if err := checkViewer(conn, listCallers()); err != nil {
			fmt.Fprintf(g.Err, "colod: a viewer was refused: %v\n", err)
			conn.Close()
			continue
		}
		wg.Go(func() {
			if g.relayScreen(ctx, conn) {
				select {
				case lost <- struct{}{}:
				default:
				}
			}
		})
	}
}

// runViewer runs the viewer, and starts it again if it ended because the primary hung up.
func (g *VM) runViewer(ctx context.Context, viewer *exec.Cmd, lost <-chan struct{}) {
	for {
		cmd := exec.CommandContext(ctx, viewer.Path, viewer.Args[1:]...)
		cmd.Stderr = g.Err
		err := cmd.Run()
		select {
		case <-lost:
		default:
			if err != nil && ctx.Err() == nil {
				fmt.Fprintf(g.Err, "colod: %s: %v\n", viewer.Path, err)
			}
			return
		}
		if ctx.Err() != nil {
			return
		}
	}
}

// primaryTimeout is how long a viewer waits for a primary, as during a takeover.
const primaryTimeout = 30 * time.Second

// relayScreen connects a viewer with the screen. It reports whether the primary hung up first.
func (g *VM) relayScreen(ctx context.Context, viewer net.Conn) (lost bool) {
	defer viewer.Close()
	wait, cancel := context.WithTimeout(ctx, primaryTimeout)
	defer cancel()
	var screen io.ReadWriteCloser
	for {
		var err error
		if screen, err = g.Daemon.NewClient().Screen(wait, g.Name); err == nil {
			break
		}
		if !errors.Is(err, api.ErrNotNow) && !errors.Is(err, api.ErrUnreachable) || wait.Err() != nil {
			fmt.Fprintf(g.Err, "colod: screen of %s: %s\n", g.Name, termsafe.Text(err.Error()))
			return false
		}
		_ = bounded.Sleep(wait, retryInterval)
	}
	stop := context.AfterFunc(ctx, func() { viewer.Close(); screen.Close() })
	defer stop()
	first := make(chan bool, 2)
	go func() {
		_, err := io.Copy(viewer, screen)
		if errors.Is(err, api.ErrLostContact) {
			fmt.Fprintf(g.Err, "colod: screen of %s: %v\n", g.Name, api.ErrLostContact)
		}
		first <- err == nil // the screen's end, not the viewer's
		viewer.Close()
		screen.Close()
	}()
	_, _ = io.Copy(screen, viewer)
	first <- false
	viewer.Close()
	screen.Close()
	return <-first
}
