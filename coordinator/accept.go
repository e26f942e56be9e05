package coordinator

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"time"

	"colod/coordinator/driver"
	"colod/coordinator/driver/session"
	"colod/coordinator/peer"
	"colod/internal/certs"
	"colod/internal/sys/netconn"
	"colod/proxy"
)

// This file accepts the connections of other hosts. Package peer sorts them by class, and calls one
// of the handle functions here. These authenticate the other host, and pass the connection on to
// the host's link, a VM's driver or the API server.

// handshakeTimeout limits the TLS handshake and the greeting of a connection.
const handshakeTimeout = 10 * time.Second

// acceptTLS runs the TLS handshake on an accepted connection, and returns the name of the host that
// has connected. It closes the connection after an error.
func (n *Node) acceptTLS(ctx context.Context, raw net.Conn) (*tls.Conn, string, error) {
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
	netconn.Known(ctx) // tells the listener that the other end has shown who it is
	return conn, name, nil
}

// refusedAgain is the time after which the same refusal is logged again.
const refusedAgain = 30 * time.Second

// noteRefusal logs a refused connection, unless the same refusal was logged recently.
func (n *Node) noteRefusal(class peer.Class, raw net.Conn, err error) {
	// The connection may come from a new host, which the registry already lists.
	select {
	case n.unknownHost <- struct{}{}:
	default:
	}
	host, _, _ := net.SplitHostPort(raw.RemoteAddr().String())
	key := fmt.Sprint(class, host, err)
	n.mu.Lock()
	last := n.refusedAt[key]
	if n.refusedAt == nil || len(n.refusedAt) > 1000 {
		n.refusedAt = map[string]time.Time{}
	}
	isDue := time.Since(last) > refusedAgain
	if isDue {
		n.refusedAt[key] = time.Now()
	}
	n.mu.Unlock()
	if !isDue {
		return
	}
	n.log.Warn().Err(err).Stringer("class", class).Stringer("from", raw.RemoteAddr()).Msg("connection refused")
}

// isNode reports whether one of the other hosts has this IP address.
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

// nodeAt returns the host that has this IP address, or nil if none or several have it.
func (n *Node) nodeAt(addr net.Addr) *otherHost {
	host, _, _ := net.SplitHostPort(addr.String())
	n.mu.RLock()
	defer n.mu.RUnlock()
	var found *otherHost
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

// handleCtl accepts a control connection, which carries the messages between two hosts.
func (n *Node) handleCtl(ctx context.Context, raw net.Conn, _ bool) {
	conn, name, err := n.acceptTLS(ctx, raw)
	if err != nil {
		n.noteRefusal(peer.ClassCtl, raw, err)
		if o := n.nodeAt(raw.RemoteAddr()); o != nil {
			o.link.Refused(err)
		}
		return
	}
	o := n.otherNode(name)
	if o == nil { // the host was removed since the handshake
		raw.Close()
		return
	}
	o.link.Accept(conn)
}

// handleNet accepts the connection between the two data paths of a VM.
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
		n.noteRefusal(peer.ClassNet, raw, certs.Explain(err))
		return
	}
	if err := d.AcceptLink(link, raw, number); err != nil {
		link.Close()
		n.noteRefusal(peer.ClassNet, raw, err)
	}
}

// handleState accepts the connection that carries a VM's state to its secondary.
func (n *Node) handleState(ctx context.Context, raw net.Conn, plain bool) {
	if err := n.takeState(ctx, raw, plain); err != nil {
		n.noteRefusal(peer.ClassState, raw, err)
		raw.Close()
	}
}

// receiveStream reads the greeting of a connection of class state or disk. Unless the connection is
// plain, it runs the TLS handshake first.
func (n *Node) receiveStream(ctx context.Context, raw net.Conn, plain bool) (in *session.Stream, err error) {
	in = &session.Stream{Conn: raw, Raw: raw, Plain: plain}
	if !plain {
		if in.Conn, in.From, err = n.acceptTLS(ctx, netconn.Gather(raw)); err != nil {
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

// handleDisk accepts the connection that carries a VM's disk writes to its secondary.
func (n *Node) handleDisk(ctx context.Context, raw net.Conn, plain bool) {
	if err := n.takeDisk(ctx, raw, plain); err != nil {
		n.noteRefusal(peer.ClassDisk, raw, err)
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

// handleAPI accepts a connection on which another host sends requests to this host's API.
func (n *Node) handleAPI(ctx context.Context, raw net.Conn, _ bool) {
	conn, name, err := n.acceptTLS(ctx, raw)
	if err != nil {
		n.noteRefusal(peer.ClassAPI, raw, err)
		return
	}
	// Pace backups and CD images. Short answers stay below the pacer's limits.
	n.link.bulk.Admit(raw)
	n.server.AnswerNode(conn, name)
}

// DialAPI connects to another host, which answers requests of the API on that connection.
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
