package driver

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync/atomic"

	"colod/coordinator/driver/session"
	"colod/coordinator/driver/storage"
	"colod/coordinator/peer"
	"colod/proxy"
)

// This file keeps track of the VM's sessions. A session is the time in which one primary and one
// secondary belong together, from the request for the secondary until either copy leaves. It has a
// name, a secret, and connections for the state, the disks and each network card.
//
// The state connection carries the VM's memory and its checkpoints. A link connects the two hosts'
// data paths for one network card. The loop is the one goroutine that runs the pair machine, which
// makes all decisions for the VM (loop.go).

// protection is a session, together with all that the driver keeps for it.
type protection struct {
	*session.Session
	disks *storage.Session

	model // (secondary) the machine that the primary's QEMU emulates

	// (primary) secondaryQEMU is the version that the other host has launched, or nil if that host
	// has not reported it.
	secondaryQEMU atomic.Pointer[string]
	copying       atomic.Bool // (primary) QEMU has been asked to copy the memory

	// linked counts the secondary's cards that have their link. For the data path's worker only.
	linked int

	triggered uint64 // the newest checkpoint that QEMU was asked for; loop only
	// release tracks the release of the newest checkpoint's output (checkpoint_level.go); loop
	// only.
	release *release
	// gathering is the wait for the VM's answers to other clients before a checkpoint
	// (checkpoint_request.go); loop only.
	gathering gathering
	// clocks decides whether both copies resume together (checkpoint_level.go); loop only.
	clocks    clocks
	hasLoaded bool // see awaitLoad; for QEMU's worker only
}

// protect returns the driver's data for a new session. The disks' part derives its keys from the
// session's secret.
func protect(s *session.Session) *protection {
	return &protection{Session: s, disks: &storage.Session{Name: s.Name, With: s.With, Ctx: s.Ctx, Key: s.Derive}}
}

// of returns p's session, or nil if p is nil.
func (p *protection) of() *session.Session {
	if p == nil {
		return nil
	}
	return p.Session
}

func (p *protection) end() { p.End(p.disks.Cut) }

// Sessions holds the VM's present session, and the offered sessions that may replace it. Only the
// loop changes the present session.
type Sessions struct {
	streams session.Streams
	storage *storage.Disks
	cards   int // the number of the VM's network cards

	present *protection   // loop only
	offers  []*protection // requested by a primary, and still without a QEMU; loop only

	shared atomic.Pointer[protection] // the present session, for other goroutines
	// linked is the session whose link the data path has. The data path's worker sets it.
	linked atomic.Pointer[protection]
}

// maxOffers is how many requests for a secondary are kept: one per host, and some to spare.
const maxOffers = 8

// offer keeps a session that a primary has requested.
func (s *Sessions) offer(o *protection) {
	if len(s.offers) == maxOffers {
		s.offers = s.offers[1:]
	}
	s.offers = append(s.offers, o)
}

// accept makes the offered session of this name the present one, and returns it. It returns nil if
// neither an offer nor the present session has the name.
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

// disks returns the disks' part of the present session, or nil if there is no session. Any
// goroutine may call it.
func (s *Sessions) disks() *storage.Session {
	if now := s.shared.Load(); now != nil {
		return now.disks
	}
	return nil
}

// named returns the present session if it has this name, and otherwise nil.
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

// Leave closes those of the session's connections to a host that use a failed network path. over
// reports whether a connection uses that path.
func (s *Sessions) Leave(host string, over func(local, remote net.Addr) bool) {
	if now := s.shared.Load(); now != nil && now.With == host {
		now.Leave(over)
	}
}

// ExpectLink returns an error unless the greeting of a data path's link belongs to the present
// session. It is called on the connection's goroutine.
func (s *Sessions) ExpectLink(h proxy.Hello) error {
	now := s.shared.Load()
	if now == nil || now.CardOf(h.Session, s.cards) < 0 || now.Ctx.Err() != nil {
		return fmt.Errorf("session %x of VM %s is not expected here", h.Session, h.VM)
	}
	return nil
}

// AcceptState joins a state connection of another host with the QEMU here. It is called on the
// connection's goroutine.
func (s *Sessions) AcceptState(ctx context.Context, in *session.Stream) error {
	return s.streams.AcceptState(ctx, s.shared.Load().of(), in)
}

// AcceptDisk serves a disk connection of another host. It is called on the connection's goroutine.
func (s *Sessions) AcceptDisk(ctx context.Context, in *session.Stream) error {
	now := s.shared.Load()
	if now != nil && !s.storage.Replicates() {
		return session.Refuse(in.Conn, fmt.Errorf("VM %s has no disks here; compare the configurations", s.streams.VMConfig.Name))
	}
	if err := s.streams.Admit(now.of(), peer.ClassDisk, in); err != nil {
		return err
	}
	return s.storage.Serve(ctx, in.Conn, now.disks)
}
