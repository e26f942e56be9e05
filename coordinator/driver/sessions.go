package driver

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync/atomic"

	"colod/coordinator/peer"
	"colod/coordinator/session"
	"colod/coordinator/storage"
	"colod/proxy"
)

// protection is a session with all that belongs to it here.
type protection struct {
	*session.Session
	disks *storage.Session

	model // (secondary) the primary's VM

	secondaryQEMU atomic.Pointer[string] // (primary) the version that the other host has launched; nil if it has not said
	copying       atomic.Bool            // (primary) QEMU has been asked to copy the memory

	linked    int       // network cards of the secondary that have their link; for the data path's worker only
	triggered uint64    // the newest checkpoint that QEMU was asked for; loop only
	release   *release  // of the newest checkpoint; loop only
	gathering gathering // loop only
	clocks    clocks    // loop only
	hasLoaded bool      // see awaitLoad; for the VM's worker only
}

func protect(s *session.Session) *protection {
	return &protection{Session: s, disks: &storage.Session{Name: s.Name, With: s.With, Ctx: s.Ctx, Key: s.Derive}}
}

// of is its session; nil: there is none.
func (p *protection) of() *session.Session {
	if p == nil {
		return nil
	}
	return p.Session
}

func (p *protection) end() { p.End(p.disks.Cut) }

// Sessions are the present session of the pair, and those that may become it. The loop sets them.
type Sessions struct {
	streams session.Streams
	storage *storage.Disks
	cards   int // network cards of the guest

	present *protection   // loop only
	offers  []*protection // asked for by a speaker, not launched for yet; loop only

	shared atomic.Pointer[protection] // the present one, for other goroutines
	linked atomic.Pointer[protection] // whose link the data path has; set by the path's worker
}

// maxOffers is how many requests for a secondary are kept: one a node, and
// some to spare.
const maxOffers = 8

// offer keeps a session that a speaker asks for.
func (s *Sessions) offer(o *protection) {
	if len(s.offers) == maxOffers {
		s.offers = s.offers[1:]
	}
	s.offers = append(s.offers, o)
}

// accept makes the session that was asked for the present one.
func (s *Sessions) accept(name string) *protection {
	for i, o := range s.offers {
		if o.Name == name {
			s.offers = slices.Delete(s.offers, i, i+1)
			s.set(o)
			return o
		}
	}
	return s.named(name)
}

// set ends the present session and puts another one in its place.
func (s *Sessions) set(next *protection) {
	s.end()
	s.present = next
	s.shared.Store(next)
}

// end ends the present session, if there is one.
func (s *Sessions) end() {
	if s.present != nil {
		s.present.end()
	}
}

// disks is the disks' side of the present session; nil: there is none. It is called on any goroutine.
func (s *Sessions) disks() *storage.Session {
	if now := s.shared.Load(); now != nil {
		return now.disks
	}
	return nil
}

// named is the present session if it has this name.
func (s *Sessions) named(name string) *protection {
	if s.present != nil && s.present.Name == name {
		return s.present
	}
	return nil
}

// cut ends the present session if it has this name.
func (s *Sessions) cut(name string) {
	if now := s.named(name); now != nil {
		now.end()
	}
}

// Leave breaks the session's connections with a node that go over a dead path.
func (s *Sessions) Leave(node string, over func(local, remote net.Addr) bool) {
	if now := s.shared.Load(); now != nil && now.With == node {
		now.Leave(over)
	}
}

// ExpectLink decides on the greeting of a net connection, on its goroutine.
func (s *Sessions) ExpectLink(h proxy.Hello) error {
	now := s.shared.Load()
	if now == nil || now.CardOf(h.Session, s.cards) < 0 || now.Ctx.Err() != nil {
		return fmt.Errorf("session %x of VM %s is not expected here", h.Session, h.Pair)
	}
	return nil
}

// AcceptState joins a state connection of another node with the VM here, on the connection's goroutine.
func (s *Sessions) AcceptState(ctx context.Context, in *session.Stream) error {
	return s.streams.AcceptState(ctx, s.shared.Load().of(), in)
}

// AcceptDisk serves a disk connection of another node on its goroutine.
func (s *Sessions) AcceptDisk(ctx context.Context, in *session.Stream) error {
	now := s.shared.Load()
	if now != nil && !s.storage.Replicates() {
		return session.Refuse(in.Conn, fmt.Errorf("the VM of VM %s has no disks here; compare the configurations", s.streams.Pair.Name))
	}
	if err := s.streams.Admit(now.of(), peer.ClassDisk, in); err != nil {
		return err
	}
	return s.storage.Serve(ctx, in.Conn, now.disks)
}
