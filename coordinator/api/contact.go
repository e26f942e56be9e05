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

// ErrLostContact says that the daemon has been silent for [SilenceLimit], although its socket is
// open. The daemon may still run, and may carry out the request.
var ErrLostContact = errors.New("lost contact with colod, which does not answer (see systemctl status colod)")

// errOutcomeUnknown is ErrLostContact for a request that changes something.
var errOutcomeUnknown = fmt.Errorf("%w, so the outcome is not known", ErrLostContact)

// SilenceLimit is how long a new client waits for a silent daemon. A closed connection cancels a
// backup or a drain, so the limit is well above WatchdogSec of colod.service. Tests change it.
var SilenceLimit = 45 * time.Second

const (
	probeEvery  = time.Second
	probeTick   = 250 * time.Millisecond
	noticeAfter = 3 * time.Second // of a probe without an answer
)

type noticeKey struct{}

// WithContactNotice returns a context whose requests call notice when the daemon has been silent
// for some seconds, and when it answers again. The requests continue meanwhile.
func WithContactNotice(ctx context.Context, notice func(isLost bool)) context.Context {
	var mu sync.Mutex
	var wasLost bool
	return context.WithValue(ctx, noticeKey{}, func(isLost bool) {
		mu.Lock()
		defer mu.Unlock()
		if isLost != wasLost {
			wasLost = isLost
			notice(isLost)
		}
	})
}

// probe is one question whether the daemon is alive. It stays open until the daemon answers or
// ends, so that each request of this process knows of the silence without waiting for it again.
type probe struct {
	ended      chan struct{}
	isAnswered bool // valid after ended
	// silentTicks are counted, so that a time in which the client itself was stopped is one tick.
	silentTicks atomic.Int64
}

func (p *probe) measureSilence() time.Duration {
	return time.Duration(p.silentTicks.Load()) * probeTick
}

// probes has the open *probe of each socket.
var probes sync.Map

// startProbe returns the open probe of a socket, or starts one.
func startProbe(socket string) *probe {
	p := &probe{ended: make(chan struct{})}
	if open, isOpen := probes.LoadOrStore(socket, p); isOpen {
		return open.(*probe)
	}
	go func() {
		p.isAnswered = askDaemon(socket)
		probes.Delete(socket)
		close(p.ended)
	}()
	go func() {
		for {
			select {
			case <-p.ended:
				return
			case <-time.After(probeTick):
				p.silentTicks.Add(1)
			}
		}
	}()
	return p
}

// askDaemon returns when the daemon has answered or ended. net/http answers OPTIONS * itself, so
// the probe needs no route, and waits for no VM.
func askDaemon(socket string) (isAnswered bool) {
	conn, err := net.Dial("unix", socket)
	for errors.Is(err, syscall.EAGAIN) { // the queue of connections that nobody accepts is full
		time.Sleep(probeTick)
		conn, err = net.Dial("unix", socket)
	}
	if err != nil { // a daemon that ends closes its connections
		return false
	}
	defer conn.Close()
	if _, err = io.WriteString(conn, "OPTIONS * HTTP/1.0\r\n\r\n"); err == nil {
		_, err = conn.Read(make([]byte, 256))
	}
	return err == nil
}

// watchedConn is a connection that reports the daemon's silence. Its reads and writes end with
// [ErrLostContact] when the silence reaches limit.
type watchedConn struct {
	*net.UnixConn
	socket  string
	limit   time.Duration
	notice  func(isLost bool)
	isLost  atomic.Bool
	closed  chan struct{}
	closing sync.Once
}

// dialWatched connects to the daemon. It first waits for a daemon that is known to be silent, which
// would carry the request out at an unknown time.
func dialWatched(ctx context.Context, socket string, limit time.Duration) (conn net.Conn, err error) {
	c := &watchedConn{socket: socket, limit: limit, notice: func(bool) {}, closed: make(chan struct{})}
	if notice, ok := ctx.Value(noticeKey{}).(func(bool)); ok {
		c.notice = notice
	}
	if open, isOpen := probes.Load(socket); isOpen {
		if p := open.(*probe); p.measureSilence() >= noticeAfter && c.outlastsLimit(p, ctx.Done()) {
			return nil, ErrLostContact
		}
	}
	c.UnixConn, err = new(net.Dialer).DialUnix(ctx, "unix", nil, &net.UnixAddr{Name: socket, Net: "unix"})
	if err != nil {
		return nil, err
	}
	go c.watch()
	return c, nil
}

// outlastsLimit waits until the probe ends, stop is closed, or the silence reaches the limit.
func (c *watchedConn) outlastsLimit(p *probe, stop <-chan struct{}) bool {
	for {
		select {
		case <-stop:
			return false
		case <-p.ended:
			if p.isAnswered {
				c.notice(false)
			}
			return false
		case <-time.After(probeTick):
		}
		if silence := p.measureSilence(); silence >= c.limit {
			return true
		} else if silence >= noticeAfter {
			c.notice(true)
		}
	}
}

func (c *watchedConn) watch() {
	for {
		select {
		case <-c.closed:
			return
		case <-time.After(probeEvery):
		}
		if c.outlastsLimit(startProbe(c.socket), c.closed) {
			c.isLost.Store(true)
			c.Close()
		}
	}
}

func (c *watchedConn) Read(b []byte) (int, error) {
	n, err := c.UnixConn.Read(b)
	if n > 0 { // the daemon is alive, also if it is slow to accept the probe
		if open, isOpen := probes.Load(c.socket); isOpen {
			open.(*probe).silentTicks.Store(0)
		}
		c.notice(false)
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
