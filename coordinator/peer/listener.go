package peer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"colod/internal/sys/netconn"
	"colod/internal/util/bounded"
)

// This file accepts and makes the TCP connections between hosts. Each begins with a preamble of 16
// bytes (preamble.go). The preamble names the connection's class, which is its purpose, and says
// whether the connection is "plain", that is, without TLS.

// These limits bound what unauthenticated connections (strangers) can cost. Connections from the
// addresses of known hosts have a separate limit, which is higher than all connections of a host.
const (
	preambleTimeout = 5 * time.Second
	maxStrangers    = 256              // connections that have not shown who they are
	maxOfHosts      = 4096             // the same, from the addresses of known hosts
	listenEvery     = 2 * time.Second  // between two attempts to use an address
	warnEvery       = 30 * time.Second // between two warnings about too many strangers
)

// ConnHandler takes over a connection whose preamble was read. It runs on a goroutine of its own
// and owns the connection. Once it has authenticated the other side, it calls netconn.Known(ctx) or
// returns.
type ConnHandler func(ctx context.Context, conn net.Conn, plain bool)

// Listener accepts the connections of the other hosts.
type Listener struct {
	addrs    []string
	handlers map[Class]ConnHandler
	log      zerolog.Logger
	isHost   func(net.Addr) bool

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	strangers, hosts *netconn.Gate

	mu     sync.Mutex
	lns    []net.Listener // of addrs; nil: errs says why
	errs   []error
	warned time.Time // when the last warning about too many strangers was logged
}

// Listen opens the addresses, which may belong to networks that are not there now. An address that
// cannot be used is retried until it can, because VMs also run without other hosts. Handlers are
// called only after Serve.
func Listen(addrs []string, log zerolog.Logger) (*Listener, error) {
	if len(addrs) == 0 {
		return nil, errors.New("listen for other hosts: no address")
	}
	l := &Listener{
		addrs: addrs, handlers: map[Class]ConnHandler{}, log: log, isHost: func(net.Addr) bool { return false },
		strangers: netconn.NewGate(maxStrangers), hosts: netconn.NewGate(maxOfHosts), lns: make([]net.Listener, len(addrs)), errs: make([]error, len(addrs)),
	}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	for i := range addrs {
		if _, err := l.open(i); err != nil {
			log.Error().Err(err).Msg("cannot listen for other hosts; colod keeps running and tries again")
		}
	}
	return l, nil
}

func (l *Listener) open(i int) (net.Listener, error) {
	ln, err := netconn.Listen(l.addrs[i])
	l.mu.Lock()
	defer l.mu.Unlock()
	l.errs[i] = err
	if err != nil {
		return nil, err // not ln, which would be a non-nil interface with a nil value
	}
	l.lns[i] = ln
	return ln, nil
}

// Addr returns the first address that the Listener listens on; nil while that address cannot be
// used.
func (l *Listener) Addr() net.Addr {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lns[0] == nil {
		return nil
	}
	return l.lns[0].Addr()
}

// Err is why an address cannot be used; nil if all can.
func (l *Listener) Err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return errors.Join(l.errs...)
}

// Hosts sets the function that recognizes the addresses of known hosts. Call it before Serve.
func (l *Listener) Hosts(is func(net.Addr) bool) { l.isHost = is }

// Handle sets the handler of a class. Call it before Serve.
func (l *Listener) Handle(c Class, h ConnHandler) { l.handlers[c] = h }

// Serve starts accepting.
func (l *Listener) Serve() {
	for i := range l.addrs {
		l.wg.Go(func() {
			l.mu.Lock()
			ln := l.lns[i]
			l.mu.Unlock()
			for ln == nil {
				if bounded.Sleep(l.ctx, listenEvery) != nil {
					return
				}
				if ln, _ = l.open(i); ln != nil {
					l.log.Info().Stringer("listen", ln.Addr()).Msg("other hosts can connect to this address now")
				}
			}
			// Ln may have been opened after Close.
			defer context.AfterFunc(l.ctx, func() { ln.Close() })()
			l.accept(ln)
		})
	}
}

// Close stops accepting, cancels the handlers' contexts and waits for them.
func (l *Listener) Close() error {
	l.cancel()
	var errs []error
	l.mu.Lock()
	for _, ln := range l.lns {
		if ln != nil {
			if err := ln.Close(); !errors.Is(err, net.ErrClosed) {
				errs = append(errs, err)
			}
		}
	}
	l.mu.Unlock()
	l.wg.Wait()
	return errors.Join(errs...)
}

func (l *Listener) accept(ln net.Listener) {
	for {
		conn, err := ln.Accept()
		if err != nil {
			if l.ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return
			}
			// The process may be out of file descriptors. Other connections may be closed
			// meanwhile.
			l.log.Warn().Err(err).Msg("cannot accept a connection")
			if bounded.Sleep(l.ctx, 100*time.Millisecond) != nil {
				return
			}
			continue
		}
		limiter := l.strangers
		if l.isHost(conn.RemoteAddr()) {
			limiter = l.hosts
		}
		admitted, closed := limiter.Enter(conn)
		if closed != nil {
			l.warnOfStrangers(closed)
		}
		l.wg.Go(func() { l.serve(conn, admitted) })
	}
}

// warnOfStrangers logs that an unauthenticated connection was closed to make room, at most once per
// warnEvery.
func (l *Listener) warnOfStrangers(closed net.Conn) {
	l.mu.Lock()
	due := time.Since(l.warned) > warnEvery
	if due {
		l.warned = time.Now()
	}
	l.mu.Unlock()
	if due {
		l.log.Warn().Stringer("from", closed.RemoteAddr()).Msg("too many connections that have not identified themselves: the oldest are closed; let a firewall keep strangers from this port")
	}
}

func (l *Listener) serve(conn net.Conn, admitted *netconn.Visitor) {
	defer admitted.Known()
	stop := context.AfterFunc(l.ctx, func() { conn.Close() })
	_ = conn.SetReadDeadline(time.Now().Add(preambleTimeout))
	class, plain, err := readPreamble(conn)
	if err != nil {
		stop()
		conn.Close()
		l.log.Warn().Err(err).Stringer("from", conn.RemoteAddr()).Msg("connection refused")
		return
	}
	h, ok := l.handlers[class]
	if !ok || (plain && class != ClassState && class != ClassDisk) {
		stop()
		conn.Close()
		l.log.Warn().Stringer("class", class).Bool("plain", plain).Stringer("from", conn.RemoteAddr()).Msg("connection refused: such connections are not accepted")
		return
	}
	_ = conn.SetReadDeadline(time.Time{})
	tune(conn, class)
	stop()
	h(netconn.WithVisitor(l.ctx, admitted), conn, plain)
}

// Dial connects to a host and says what the connection is for. TLS is up to
// the caller.
func Dial(ctx context.Context, addr string, class Class, plain bool) (net.Conn, error) {
	var d net.Dialer
	conn, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("connect to %s for %s: %w", addr, class, err)
	}
	tune(conn, class)
	if dl, ok := ctx.Deadline(); ok {
		_ = conn.SetWriteDeadline(dl)
	}
	if err := writePreamble(conn, class, plain); err != nil {
		conn.Close()
		return nil, fmt.Errorf("connect to %s for %s: %w", addr, class, err)
	}
	_ = conn.SetWriteDeadline(time.Time{})
	return conn, nil
}

// DialAny connects to the first of a host's addresses that answers. Each is
// given dialTimeout at most; ctx ends it all.
func DialAny(ctx context.Context, addrs []string, class Class, plain bool) (net.Conn, error) {
	if len(addrs) == 0 {
		return nil, fmt.Errorf("connect for %s: no address is known", class)
	}
	var all error
	for _, addr := range addrs {
		dctx, cancel := context.WithTimeout(ctx, dialTimeout)
		conn, err := Dial(dctx, addr, class, plain)
		cancel()
		if err == nil {
			return conn, nil
		}
		if all == nil {
			all = err
		} else {
			all = fmt.Errorf("%w; %w", all, err)
		}
		if ctx.Err() != nil {
			break
		}
	}
	return nil, all
}
