package peer

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"time"

	"colod/coordinator/witness"
	"colod/internal/certs"
	"colod/internal/sys/netconn"
)

// This file accepts the connections of other hosts. The Listener sorts them by class. A control
// connection goes to its host's link, and all other connections go to the Handler.

// HandshakeTimeout limits the TLS handshake and the greeting of a connection.
const HandshakeTimeout = 10 * time.Second

// Listen opens this host's addresses, but accepts no connection before Start. id is this host's
// certificate. The roll calls and the fencing use store.
func (s *Set) Listen(id *certs.Identity, store witness.Witness) (err error) {
	s.id, s.witness = id, store
	if s.listener, err = Listen(s.listenAddrs(), s.log); err != nil {
		return err
	}
	s.listener.Hosts(s.isHost)
	s.listener.Handle(ClassCtl, s.handleCtl)
	s.listener.Handle(ClassAPI, s.handleAPI)
	for _, class := range []Class{ClassNet, ClassState, ClassDisk, ClassTrial} {
		s.listener.Handle(class, func(ctx context.Context, raw net.Conn, plain bool) {
			if err := s.handler.HandleStream(ctx, class, raw, plain); err != nil {
				s.NoteRefusal(class, raw, err)
			}
		})
	}
	return nil
}

// CheckListen returns an error if other hosts cannot connect to this host: colod cannot listen on
// its address, or the host does not have that address.
func (s *Set) CheckListen() error {
	if err := s.listener.Err(); err != nil {
		return fmt.Errorf("other hosts cannot connect to this one: %w: end the program that has the address (ss -ltnp shows it), or correct listen in colod.yaml", err)
	}
	if a, ok := s.listener.Addr().(*net.TCPAddr); ok && !netconn.IsHere(a.IP) {
		return fmt.Errorf("this host does not have the address %s, so no other host reaches it: configure the network, or correct listen in colod.yaml", a.IP)
	}
	return nil
}

// AcceptTLS runs the TLS handshake on an accepted connection, and returns the name of the host that
// has connected. It closes the connection after an error.
func (s *Set) AcceptTLS(ctx context.Context, raw net.Conn) (*tls.Conn, string, error) {
	ctx, cancel := context.WithTimeout(ctx, HandshakeTimeout)
	defer cancel()
	conn := tls.Server(raw, s.id.Server(s.Names()))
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

// NoteRefusal logs a refused connection, unless the same refusal was logged recently.
func (s *Set) NoteRefusal(class Class, raw net.Conn, err error) {
	s.handler.HandleRefusal()
	host, _, _ := net.SplitHostPort(raw.RemoteAddr().String())
	key := fmt.Sprint(class, host, err)
	s.mu.Lock()
	last := s.refusedAt[key]
	if s.refusedAt == nil || len(s.refusedAt) > 1000 {
		s.refusedAt = map[string]time.Time{}
	}
	isDue := time.Since(last) > refusedAgain
	if isDue {
		s.refusedAt[key] = time.Now()
	}
	s.mu.Unlock()
	if !isDue {
		return
	}
	s.log.Warn().Err(err).Stringer("class", class).Stringer("from", raw.RemoteAddr()).Msg("connection refused")
}

// isHost reports whether one of the other hosts has this IP address.
func (s *Set) isHost(addr net.Addr) bool {
	host, _, _ := net.SplitHostPort(addr.String())
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, o := range s.others {
		if slices.ContainsFunc(o.listed.Addresses(), func(a string) bool { h, _, _ := net.SplitHostPort(a); return h == host }) {
			return true
		}
	}
	return false
}

// findByAddress returns the host that has this IP address, or nil if none or several have it.
func (s *Set) findByAddress(addr net.Addr) *otherHost {
	host, _, _ := net.SplitHostPort(addr.String())
	s.mu.RLock()
	defer s.mu.RUnlock()
	var found *otherHost
	for _, o := range s.others {
		if !slices.ContainsFunc(o.listed.Addresses(), func(a string) bool { h, _, _ := net.SplitHostPort(a); return h == host }) {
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
func (s *Set) handleCtl(ctx context.Context, raw net.Conn, _ bool) {
	conn, name, err := s.AcceptTLS(ctx, raw)
	if err != nil {
		s.NoteRefusal(ClassCtl, raw, err)
		if o := s.findByAddress(raw.RemoteAddr()); o != nil {
			o.link.Refused(err)
		}
		return
	}
	o := s.find(name)
	if o == nil { // the host was removed since the handshake
		raw.Close()
		return
	}
	o.link.Accept(conn)
}

// handleAPI accepts a connection on which another host sends requests to this host's API.
func (s *Set) handleAPI(ctx context.Context, raw net.Conn, _ bool) {
	conn, name, err := s.AcceptTLS(ctx, raw)
	if err != nil {
		s.NoteRefusal(ClassAPI, raw, err)
		return
	}
	// Pace backups and CD images. Short answers stay below the pacer's limits.
	s.bulk.Admit(raw)
	s.handler.HandleRequests(name, conn)
}
