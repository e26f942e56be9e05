package netconn

import (
	"context"
	"crypto/tls"
	"net"
	"net/netip"
	"slices"
	"sync"
)

// Gate bounds the connections whose other end has not shown who it is. These are called strangers.
// When there are too many, a new connection closes the oldest stranger of the address that has the
// most. So a flood of idle connections cannot lock out a client that authenticates at once.
type Gate struct {
	most int

	mu        sync.Mutex
	strangers []*Visitor // the oldest first
}

// Visitor is a connection that came through a gate.
type Visitor struct {
	gate *Gate
	conn net.Conn
	from netip.Prefix
}

// NewGate makes a gate for that many strangers.
func NewGate(most int) *Gate { return &Gate{most: most} }

// Enter counts a connection as a stranger until Known. closed is the one that had to go for it, or
// nil.
func (g *Gate) Enter(conn net.Conn) (visitor *Visitor, closed net.Conn) {
	visitor = &Visitor{gate: g, conn: conn, from: origin(conn.RemoteAddr())}
	g.mu.Lock()
	if len(g.strangers) >= g.most {
		closed = g.oldest()
	}
	g.strangers = append(g.strangers, visitor)
	g.mu.Unlock()
	if closed != nil {
		closed.Close()
	}
	return visitor, closed
}

// oldest takes out the oldest stranger of the address that has most of them.
func (g *Gate) oldest() net.Conn {
	count := map[netip.Prefix]int{}
	most := 0
	for _, s := range g.strangers {
		count[s.from]++
		most = max(most, count[s.from])
	}
	i := slices.IndexFunc(g.strangers, func(s *Visitor) bool { return count[s.from] == most })
	conn := g.strangers[i].conn
	g.strangers = slices.Delete(g.strangers, i, i+1)
	return conn
}

// Known says that the other end has shown who it is, or that the connection has ended. It may be
// called again, and on nil.
func (c *Visitor) Known() {
	if c == nil {
		return
	}
	c.gate.mu.Lock()
	defer c.gate.mu.Unlock()
	if i := slices.Index(c.gate.strangers, c); i >= 0 {
		c.gate.strangers = slices.Delete(c.gate.strangers, i, i+1)
	}
}

// origin is what one host can easily have several addresses of: for IPv6 the whole network.
func origin(a net.Addr) netip.Prefix {
	t, ok := a.(*net.TCPAddr)
	if !ok {
		return netip.Prefix{}
	}
	ip := t.AddrPort().Addr().Unmap().WithZone("")
	bits := 32
	if ip.Is6() {
		bits = 64
	}
	p, _ := ip.Prefix(bits)
	return p
}

// Listener lets the connections of a listener in through the gate.
func (g *Gate) Listener(ln net.Listener) net.Listener { return gated{ln, g} }

type gated struct {
	net.Listener
	gate *Gate
}

func (l gated) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	visitor, _ := l.gate.Enter(conn)
	return &gatedConn{conn, visitor}, nil
}

type gatedConn struct {
	net.Conn
	visitor *Visitor
}

func (c *gatedConn) Close() error {
	c.visitor.Known()
	return c.Conn.Close()
}

type visitorKey struct{}

// VisitorContext keeps a connection's Visitor in its context, for http.Server.ConnContext.
func VisitorContext(ctx context.Context, conn net.Conn) context.Context {
	if t, ok := conn.(*tls.Conn); ok {
		conn = t.NetConn()
	}
	if c, ok := conn.(*gatedConn); ok {
		return WithVisitor(ctx, c.visitor)
	}
	return ctx
}

// WithVisitor keeps a Visitor in a context.
func WithVisitor(ctx context.Context, g *Visitor) context.Context {
	return context.WithValue(ctx, visitorKey{}, g)
}

// Known says that the other end of the context's connection has shown who it is.
func Known(ctx context.Context) {
	g, _ := ctx.Value(visitorKey{}).(*Visitor)
	g.Known()
}
