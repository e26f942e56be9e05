package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// A daemon that is frozen closes no connection, and neither does a dead host behind a forwarded
// socket. A deadline cannot tell that from an operation that takes hours. So while a client has a
// connection open, it probes the daemon on a second one.

// ErrLostContact says that the daemon has stopped answering, although its socket is open. Unlike
// after [ErrUnreachable], the daemon may still run, and may carry out the request.
var ErrLostContact = errors.New("lost contact with colod, which does not answer (see systemctl status colod)")

// errOutcomeUnknown is ErrLostContact for a request that changes something.
var errOutcomeUnknown = fmt.Errorf("%w, so the outcome is not known", ErrLostContact)

const (
	probeEvery = time.Second
	// A probe is overdue after probeTicks of probeTick each. Ticks are counted, so that a time in
	// which the client itself was stopped counts as one tick.
	probeTick  = 250 * time.Millisecond
	probeTicks = 15
	// overdueWait is how long a new request waits for an overdue probe before it fails.
	overdueWait = 500 * time.Millisecond
)

// probe is one question whether the daemon is alive. It stays open until the daemon answers or
// ends, so that each request of this process knows of the silence without waiting for it again.
type probe struct {
	ended, overdue chan struct{}
}

// probes has the open *probe of each socket.
var probes sync.Map

// startProbe returns the open probe of a socket, or starts one.
func startProbe(socket string) *probe {
	p := &probe{ended: make(chan struct{}), overdue: make(chan struct{})}
	if open, isOpen := probes.LoadOrStore(socket, p); isOpen {
		return open.(*probe)
	}
	go func() {
		awaitDaemon(socket)
		probes.Delete(socket)
		close(p.ended)
	}()
	go func() {
		for range probeTicks {
			select {
			case <-p.ended:
				return
			case <-time.After(probeTick):
			}
		}
		close(p.overdue)
	}()
	return p
}

// awaitDaemon returns when the daemon has answered or ended. net/http answers OPTIONS * itself, so
// the probe needs no route, and waits for no VM.
func awaitDaemon(socket string) {
	conn, err := net.Dial("unix", socket)
	for errors.Is(err, syscall.EAGAIN) { // the queue of connections that nobody accepts is full
		time.Sleep(probeTick)
		conn, err = net.Dial("unix", socket)
	}
	if err != nil { // a daemon that ends closes its connections
		return
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, "OPTIONS * HTTP/1.0\r\n\r\n"); err == nil {
		_, _ = conn.Read(make([]byte, 256)) // an error also ends the silence
	}
}

// dialWatched connects to the daemon. It sends nothing to a daemon that is known to be silent,
// which would carry the request out at an unknown time.
func dialWatched(ctx context.Context, socket string) (net.Conn, error) {
	if open, isOpen := probes.Load(socket); isOpen && isClosed(open.(*probe).overdue) {
		select {
		case <-open.(*probe).ended:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(overdueWait):
			return nil, ErrLostContact
		}
	}
	conn, err := new(net.Dialer).DialUnix(ctx, "unix", nil, &net.UnixAddr{Name: socket, Net: "unix"})
	if err != nil {
		return nil, err
	}
	c := &watchedConn{UnixConn: conn, closed: make(chan struct{})}
	go c.watch(socket)
	return c, nil
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// watchedConn is a connection whose reads and writes end with [ErrLostContact] when a probe is
// overdue.
type watchedConn struct {
	*net.UnixConn
	hasRead, isLost atomic.Bool
	closed          chan struct{}
	closing         sync.Once
}

func (c *watchedConn) watch(socket string) {
	for {
		select {
		case <-c.closed:
			return
		case <-time.After(probeEvery):
		}
		c.hasRead.Store(false)
		p := startProbe(socket)
		select {
		case <-c.closed:
			return
		case <-p.ended:
		case <-p.overdue:
			if !c.hasRead.Load() { // otherwise the daemon is alive, and only slow to accept
				c.isLost.Store(true)
				c.Close()
			}
		}
	}
}

func (c *watchedConn) Read(b []byte) (int, error) {
	n, err := c.UnixConn.Read(b)
	if n > 0 {
		c.hasRead.Store(true)
	}
	return n, c.explain(err)
}

func (c *watchedConn) Write(b []byte) (int, error) {
	n, err := c.UnixConn.Write(b)
	return n, c.explain(err)
}

func (c *watchedConn) explain(err error) error {
	if err != nil && c.isLost.Load() {
		return ErrLostContact
	}
	return err
}

func (c *watchedConn) Close() error {
	c.closing.Do(func() { close(c.closed) })
	return c.UnixConn.Close()
}
