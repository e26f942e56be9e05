package cli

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

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/internal/util/termsafe"
)

func (c *cli) vncCommand() *cobra.Command {
	var port uint16
	var path string
	var view bool
	cmd := &cobra.Command{
		Use:   "vnc [PAIR]",
		Short: "Show a guest's screen in a VNC viewer",
		Long: `Vnc opens a port on this host's loopback address. Any VNC viewer that connects to it shows
the guest's screen and sends it keyboard and mouse. Run it on either host: colod finds the
primary. Press Ctrl-C to stop.

A takeover disconnects the viewer. Connect again to the same port. With --viewer, vnc
starts a viewer, and starts it again after a takeover.

Every user of this host can connect to the port. With --unix, vnc opens a socket that only
you can use.

The guest needs vm.screen: true.`,
		Example: `  colod vnc web1
  colod vnc web1 --viewer
  colod vnc web1 --port 5901
  colod vnc web1 --unix ~/web1.vnc`,
		Args: rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if path != "" && (port != 0 || view) {
				return usageError(errors.New("--unix cannot be used with --port or --viewer"))
			}
			ctx := cmd.Context()
			name, err := c.answeringPair(ctx, args)
			if err != nil {
				return err
			}
			// A guest without a screen is reported here, where a person reads it, and not to a viewer.
			first, err := c.client().Screen(ctx, name)
			if err != nil && !errors.Is(err, api.ErrNotNow) {
				return reached(fmt.Errorf("screen of %s: %w", name, err))
			}
			if err == nil {
				first.Close()
			}
			var ln net.Listener
			if path != "" {
				ln, err = listenForUser(path)
			} else {
				ln, err = listenForViewers(port)
			}
			if err != nil {
				return err
			}
			defer ln.Close()
			var viewer *exec.Cmd
			if view {
				if viewer, err = findViewer(ln.Addr().(*net.TCPAddr)); err != nil {
					return err
				}
			}
			if c.json {
				c.printJSON(map[string]string{"pair": name, "network": ln.Addr().Network(), "address": ln.Addr().String()})
			} else {
				fmt.Fprintf(c.out, "connect a VNC viewer to %s to see the screen of %s; press Ctrl-C to stop\n", ln.Addr(), name)
			}
			s := screenServer{cli: c, name: name}
			return s.serve(ctx, ln, viewer)
		},
	}
	c.socketFlag(cmd)
	cmd.Flags().Uint16Var(&port, "port", 0, "port of the loopback address (default: the first free one from 5901)")
	cmd.Flags().StringVar(&path, "unix", "", "path of a unix socket to open instead of a port")
	cmd.Flags().BoolVar(&view, "viewer", false, "start a viewer: vncviewer, remote-viewer or gvncviewer")
	return cmd
}

// firstDisplay is the port of VNC's display 1; displays follow each other.
const firstDisplay, displays = 5901, 99

func listenForViewers(port uint16) (net.Listener, error) {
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

// listenForUser opens a unix socket that no other user can connect to.
func listenForUser(path string) (net.Listener, error) {
	was := syscall.Umask(0o177)
	defer syscall.Umask(was)
	ln, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("listen for viewers: %w", err)
	}
	return ln, nil
}

// findViewer is the command of an installed viewer.
func findViewer(at *net.TCPAddr) (*exec.Cmd, error) {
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

// screenServer carries viewers' connections to a guest's screen.
type screenServer struct {
	*cli
	name string
}

// serve takes viewers until ctx ends, or until the viewer that it starts was closed by its user.
func (s *screenServer) serve(ctx context.Context, ln net.Listener, viewer *exec.Cmd) error {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	defer context.AfterFunc(ctx, func() { ln.Close() })()
	lost := make(chan struct{}, 1) // holds a value when the primary hung up
	if viewer != nil {
		wg.Go(func() {
			defer cancel()
			s.view(ctx, viewer, lost)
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
		wg.Go(func() {
			if s.carry(ctx, conn) {
				select {
				case lost <- struct{}{}:
				default:
				}
			}
		})
	}
}

// view runs the viewer, again if it ended because the primary hung up.
func (s *screenServer) view(ctx context.Context, viewer *exec.Cmd, lost <-chan struct{}) {
	for {
		cmd := exec.CommandContext(ctx, viewer.Path, viewer.Args[1:]...)
		cmd.Stderr = s.err
		err := cmd.Run()
		select {
		case <-lost:
		default:
			if err != nil && ctx.Err() == nil {
				fmt.Fprintf(s.err, "colod: %s: %v\n", viewer.Path, err)
			}
			return
		}
		if ctx.Err() != nil {
			return
		}
	}
}

// screenPatience is how long a viewer waits for a primary, as during a takeover.
const screenPatience = 30 * time.Second

// carry connects a viewer with the screen. It reports whether the primary hung up first.
func (s *screenServer) carry(ctx context.Context, viewer net.Conn) (lost bool) {
	defer viewer.Close()
	wait, cancel := context.WithTimeout(ctx, screenPatience)
	defer cancel()
	var screen io.ReadWriteCloser
	for {
		var err error
		if screen, err = s.client().Screen(wait, s.name); err == nil {
			break
		}
		if !errors.Is(err, api.ErrNotNow) && !errors.Is(err, api.ErrUnreachable) || wait.Err() != nil {
			fmt.Fprintf(s.err, "colod: screen of %s: %s\n", s.name, termsafe.Text(err.Error()))
			return false
		}
		select {
		case <-wait.Done():
		case <-time.After(consoleAgain):
		}
	}
	stop := context.AfterFunc(ctx, func() { viewer.Close(); screen.Close() })
	defer stop()
	first := make(chan bool, 2)
	go func() {
		_, err := io.Copy(viewer, screen)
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
