package coordinator

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"time"

	"colod/coordinator/driver"
	"colod/coordinator/peer"
	"colod/coordinator/session"
	"colod/internal/certs"
	"colod/internal/sys/netconn"
	"colod/proxy"
)

// handshakeTimeout bounds TLS and greeting of an incoming connection.
const handshakeTimeout = 10 * time.Second

// secure makes TLS of an accepted connection and returns the peer's name.
func (n *Node) secure(ctx context.Context, raw net.Conn) (*tls.Conn, string, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	conn := tls.Server(raw, n.id.Server(n.peers()))
	if err := conn.HandshakeContext(ctx); err != nil {
		raw.Close()
		return nil, "", fmt.Errorf("secure the connection: %w", certs.Explain(err))
	}
	name, err := certs.PeerName(conn.ConnectionState())
	if err != nil {
		raw.Close()
		return nil, "", err
	}
	netconn.Known(ctx)
	return conn, name, nil
}

// refusedAgain is how long the same refusal is not told again.
const refusedAgain = 30 * time.Second

func (n *Node) refused(class peer.Class, raw net.Conn, err error) {
	// A node that is not known yet may be in the registry.
	select {
	case n.strange <- struct{}{}:
	default:
	}
	host, _, _ := net.SplitHostPort(raw.RemoteAddr().String())
	key := fmt.Sprint(class, host, err)
	n.mu.Lock()
	last := n.told[key]
	if n.told == nil || len(n.told) > 1000 {
		n.told = map[string]time.Time{}
	}
	fresh := time.Since(last) > refusedAgain
	if fresh {
		n.told[key] = time.Now()
	}
	n.mu.Unlock()
	if !fresh {
		return
	}
	n.log.Warn().Err(err).Stringer("class", class).Stringer("from", raw.RemoteAddr()).Msg("connection refused")
}

// isNode reports whether one of the other nodes has this IP address.
func (n *Node) isNode(addr net.Addr) bool {
	host, _, _ := net.SplitHostPort(addr.String())
	n.mu.RLock()
	defer n.mu.RUnlock()
	for _, o := range n.others {
		if slices.ContainsFunc(o.node.Addresses(), func(a string) bool { h, _, _ := net.SplitHostPort(a); return h == host }) {
			return true
		}
	}
	return false
}

// nodeAt is the node that has this IP address, or nil if none or several have it.
func (n *Node) nodeAt(addr net.Addr) *other {
	host, _, _ := net.SplitHostPort(addr.String())
	n.mu.RLock()
	defer n.mu.RUnlock()
	var found *other
	for _, o := range n.others {
		if !slices.ContainsFunc(o.node.Addresses(), func(a string) bool { h, _, _ := net.SplitHostPort(a); return h == host }) {
			continue
		}
		if found != nil {
			return nil
		}
		found = o
	}
	return found
}

func (n *Node) handleCtl(ctx context.Context, raw net.Conn, _ bool) {
	conn, name, err := n.secure(ctx, raw)
	if err != nil {
		n.refused(peer.ClassCtl, raw, err)
		if o := n.nodeAt(raw.RemoteAddr()); o != nil {
			o.link.Refused(err)
		}
		return
	}
	o := n.otherNode(name)
	if o == nil { // forgotten between the handshake and here
		raw.Close()
		return
	}
	o.link.Accept(conn)
}

func (n *Node) handleNet(ctx context.Context, raw net.Conn, _ bool) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	var d *driver.Driver
	var number uint64
	link, err := n.opt.Platform.Link(ctx, raw, n.id.Server(n.peers()), true, proxy.Hello{}, func(h proxy.Hello) error {
		d, number = n.Driver(h.Pair), h.Session
		if d == nil {
			return fmt.Errorf("VM %q is not known here", h.Pair)
		}
		return d.Sessions.ExpectLink(h)
	})
	if err != nil {
		n.refused(peer.ClassNet, raw, certs.Explain(err))
		return
	}
	if err := d.AcceptLink(link, raw, number); err != nil {
		link.Close()
		n.refused(peer.ClassNet, raw, err)
	}
}

func (n *Node) handleState(ctx context.Context, raw net.Conn, plain bool) {
	if err := n.takeState(ctx, raw, plain); err != nil {
		n.refused(peer.ClassState, raw, err)
		raw.Close()
	}
}

// receiveStream secures a connection of class state or disk, unless it is plain, and reads its greeting.
func (n *Node) receiveStream(ctx context.Context, raw net.Conn, plain bool) (in *session.Stream, err error) {
	in = &session.Stream{Conn: raw, Raw: raw, Plain: plain}
	if !plain {
		if in.Conn, in.From, err = n.secure(ctx, netconn.Gather(raw)); err != nil {
			return nil, err
		}
	}
	if err = in.Conn.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return nil, err
	}
	if in.Greeting, err = session.ReadGreeting(in.Conn); err != nil {
		return nil, err
	}
	netconn.Known(ctx)
	return in, nil
}

func (n *Node) takeState(ctx context.Context, raw net.Conn, plain bool) error {
	in, err := n.receiveStream(ctx, raw, plain)
	if err != nil {
		return err
	}
	d := n.Driver(in.Greeting.Pair)
	if d == nil {
		return session.Refuse(in.Conn, fmt.Errorf("VM %q is not known here", in.Greeting.Pair))
	}
	return d.Sessions.AcceptState(ctx, in)
}

func (n *Node) handleDisk(ctx context.Context, raw net.Conn, plain bool) {
	if err := n.takeDisk(ctx, raw, plain); err != nil {
		n.refused(peer.ClassDisk, raw, err)
		raw.Close()
	}
}

func (n *Node) takeDisk(ctx context.Context, raw net.Conn, plain bool) error {
	in, err := n.receiveStream(ctx, raw, plain)
	if err != nil {
		return err
	}
	d := n.Driver(in.Greeting.Pair)
	if d == nil {
		return session.Refuse(in.Conn, fmt.Errorf("VM %q is not known here", in.Greeting.Pair))
	}
	return d.Sessions.AcceptDisk(ctx, in)
}

func (n *Node) handleAPI(ctx context.Context, raw net.Conn, _ bool) {
	conn, name, err := n.secure(ctx, raw)
	if err != nil {
		n.refused(peer.ClassAPI, raw, err)
		return
	}
	n.link.bulk.Admit(raw) // backups and CD images; short answers stay below its limits
	n.server.AnswerNode(conn, name)
}

// DialAPI makes a connection to another node on which it answers requests of the API.
func (n *Node) DialAPI(ctx context.Context, node string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	raw, err := n.Dial(ctx, node, peer.ClassAPI, false)
	if err != nil {
		return nil, err
	}
	conn := tls.Client(raw, n.id.Client(node))
	if err := conn.HandshakeContext(ctx); err != nil {
		raw.Close()
		return nil, fmt.Errorf("secure the connection with host %s: %w", node, certs.Explain(err))
	}
	return conn, nil
}
