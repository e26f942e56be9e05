package netconn

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"sync"
)

// ErrCut is the reason of a group that ended by [Group.Cut].
var ErrCut = errors.New("cut")

// Group is a set of connections that end together, with the goroutines that serve them. It is the
// barrier between QEMU and another host: Cut frees a QEMU that waits for a host that froze.
type Group struct {
	// CloseEnd closes a connection when the group ends, for the given reason. If it returns true,
	// the connection can still be read, and is closed when all goroutines have returned. The
	// default is CloseHard.
	CloseEnd func(c net.Conn, why error) (readable bool)
	// OnEnd, if set, is called once when the group has ended, with the reason.
	OnEnd func(error)

	ctx    context.Context
	cancel context.CancelFunc
	work   sync.WaitGroup
	done   chan struct{}

	mu     sync.Mutex
	ended  bool
	err    error
	listen *net.UnixListener
	conns  map[net.Conn]struct{}
	late   []net.Conn // readable until all goroutines have returned
}

// NewGroup returns a group that lives from Start on.
func NewGroup() *Group {
	g := &Group{done: make(chan struct{}), conns: map[net.Conn]struct{}{}}
	g.ctx, g.cancel = context.WithCancel(context.Background())
	return g
}

// Listen listens on a unix socket that only this user can open, until the group ends. A stale
// socket file is replaced.
func (g *Group) Listen(path string) (*net.UnixListener, error) {
	switch st, err := os.Lstat(path); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, err
	case st.Mode().Type() != fs.ModeSocket:
		return nil, fmt.Errorf("%s exists and is not a socket", path)
	default:
		if err := os.Remove(path); err != nil {
			return nil, err
		}
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o600); err != nil {
		l.Close()
		return nil, err
	}
	g.listen = l
	return l, nil
}

// Start runs fn in a goroutine. The group ends at the latest when fn and all that it and others
// gave to Go have returned.
func (g *Group) Start(fn func()) {
	g.work.Go(fn)
	go func() {
		g.work.Wait()
		g.End(io.EOF)
		for _, c := range g.late {
			c.Close()
		}
		close(g.done)
		if g.OnEnd != nil {
			g.OnEnd(g.Err())
		}
	}()
}

// Go runs fn in a goroutine, or reports false when the group has ended.
func (g *Group) Go(fn func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ended {
		return false
	}
	g.work.Go(fn)
	return true
}

// Own makes the group close c at its end. When the group has ended already, Own closes c and
// reports false.
func (g *Group) Own(c net.Conn) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ended {
		CloseHard(c)
		return false
	}
	g.conns[c] = struct{}{}
	return true
}

// Drop closes a connection that has done its work.
func (g *Group) Drop(c net.Conn) {
	g.mu.Lock()
	_, there := g.conns[c]
	delete(g.conns, c)
	g.mu.Unlock()
	if there {
		Bottom(c).Close()
	}
}

// Conns is how many connections the group has.
func (g *Group) Conns() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.conns)
}

// End closes everything. The first reason stays; io.EOF is an end in order.
func (g *Group) End(why error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ended {
		return
	}
	g.ended, g.err = true, why
	g.cancel()
	if g.listen != nil {
		g.listen.Close()
	}
	for c := range g.conns {
		if g.CloseEnd == nil {
			CloseHard(c)
		} else if g.CloseEnd(c, why) {
			g.late = append(g.late, c)
		}
	}
	clear(g.conns)
}

// Cut ends the group and returns when everything is closed, dropping what is under way. It does not
// depend on the other host being alive. It may be called more than once, but not from OnEnd or a
// goroutine of the group.
func (g *Group) Cut() {
	g.End(ErrCut)
	<-g.done
}

// Context ends with the group.
func (g *Group) Context() context.Context { return g.ctx }

// Done is closed when the group has ended and all of it is closed.
func (g *Group) Done() <-chan struct{} { return g.done }

// Err returns nil while the group lives, then why it ended.
func (g *Group) Err() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.err
}
