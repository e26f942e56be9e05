// Package session is what two nodes have in common while one of them makes and keeps a copy of the other's guest.
package session

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash/fnv"
	"io"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"colod/coordinator/platform"
	"colod/internal/checkpoint/runahead"
	"colod/qmp"
	"colod/qmp/relay"
)

// Session is what two nodes have in common for one synchronisation and the protection that follows.
type Session struct {
	Name   string
	With   string          // the other node
	Ctx    context.Context // ends with the session
	cancel context.CancelFunc
	secret [32]byte

	// Lead is the primary's, if the other node lets it run ahead. It is set before the state connection is made.
	Lead atomic.Pointer[runahead.Lead]

	copyMemory atomic.Pointer[qmp.RAM] // the secondary's; nil if it cannot be read

	mu    sync.Mutex
	cut   bool
	relay platform.Relay
	conns []*wire
	// Of the secondary: whether its VM stands still for a checkpoint; how many checkpoints the data path has been told the
	// end of; and the time of the newest RESUME that it was told of.
	stopped bool
	told    uint64
	toldAt  time.Time
}

// wire is a connection of a session, without what secures it.
type wire struct {
	conn net.Conn
	link interface{ HangUp() } // has taken the connection over: conn is closed; nil with other connections
	left bool                  // the path is dead
}

// New makes a session with a secret of its own.
func New(name, with string) (*Session, error) {
	s := &Session{Name: name, With: with}
	if _, err := rand.Read(s.secret[:]); err != nil {
		return nil, err
	}
	s.Ctx, s.cancel = context.WithCancel(context.Background())
	return s, nil
}

// Of is the session that the other node has made, with its secret.
func Of(name, with, secret string) (*Session, error) {
	s := &Session{Name: name, With: with}
	b, err := hex.DecodeString(secret)
	if err != nil || len(b) != len(s.secret) {
		return nil, fmt.Errorf("secret of %d characters is not %d hexadecimal ones", len(secret), 2*len(s.secret))
	}
	copy(s.secret[:], b)
	s.Ctx, s.cancel = context.WithCancel(context.Background())
	return s, nil
}

// CardNumber is the number for the link of a network card. That of the first card is the session's.
func (s *Session) CardNumber(card int) uint64 {
	if card == 0 {
		return sessionNumber(s.Name)
	}
	return sessionNumber(fmt.Sprintf("%s card %d", s.Name, card))
}

// CardOf is the card whose link has the number, of n; -1 if it is none's.
func (s *Session) CardOf(number uint64, n int) int {
	for i := range n {
		if s.CardNumber(i) == number {
			return i
		}
	}
	return -1
}

func sessionNumber(name string) uint64 {
	h := fnv.New64a()
	io.WriteString(h, name)
	return h.Sum64()
}

// Derive makes independent keys of the session's secret, which only the two
// nodes know: it crossed the ctl connection.
func (s *Session) Derive(purpose string) [sha256.Size]byte {
	return sha256.Sum256(append([]byte("colod "+purpose+"\x00"), s.secret[:]...))
}

// DigestKey is the key of the descriptors' digests.
func (s *Session) DigestKey() (k [16]byte) {
	d := s.Derive("digest")
	copy(k[:], d[:])
	return k
}

// Secret is what the other node makes the session of.
func (s *Session) Secret() string { return hex.EncodeToString(s.secret[:]) }

func (s *Session) socketKey() []byte {
	k := s.Derive("sockets")
	return k[:7] // a socket's path is short
}

// Sock is the unix socket between QEMU and relay. Each session has its own:
// QEMU's listener of an earlier one may still be there. QEMUs of other guests
// must not find it, see qmp.Socket.
func (s *Session) Sock(dir string) string {
	return filepath.Join(dir, fmt.Sprintf("m-%x", s.socketKey()))
}

// SetRelay gives the session its relay; a session that was cut meanwhile
// cuts it at once.
func (s *Session) SetRelay(r platform.Relay) {
	s.mu.Lock()
	cut := s.cut
	s.relay = r
	s.mu.Unlock()
	if cut {
		r.Cut()
	}
}

// SetCopyMemory gives the secondary's side the memory of its VM, before the state connection is accepted.
func (s *Session) SetCopyMemory(m *qmp.RAM) { s.copyMemory.Store(m) }

// Checkpointing reports whether a checkpoint's state is being sent or loaded.
func (s *Session) Checkpointing() bool {
	r := s.Relay()
	return r != nil && r.Stats().Phase > relay.Idle
}

// Relay is nil before there is one.
func (s *Session) Relay() platform.Relay {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.relay
}

// Carries tells the session of a connection of its own.
func (s *Session) Carries(c net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conns = append(s.conns, &wire{conn: c})
}

// CarriesLink tells the session of the link that was made of a connection of its own.
func (s *Session) CarriesLink(c net.Conn, l interface{ HangUp() }) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.conns {
		if w.conn == c {
			w.link = l
			if w.left {
				l.HangUp()
			}
		}
	}
}

// Leave breaks the connections whose ends fulfil over.
func (s *Session) Leave(over func(local, remote net.Addr) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.conns {
		if !over(w.conn.LocalAddr(), w.conn.RemoteAddr()) {
			continue
		}
		w.left = true
		if w.link != nil {
			w.link.HangUp()
		} else {
			hangUp(w.conn)
		}
	}
}

// hangUp ends a TCP connection for whoever uses it, also over a duplicate of
// its descriptor.
func hangUp(c net.Conn) {
	if t, ok := c.(*net.TCPConn); ok {
		_ = t.CloseRead() // closed already: it is what is wanted
		_ = t.CloseWrite()
	}
}

// TellStopped and TellResumed count the checkpoints of whose end the
// secondary's data path knows. The relay's reading may be behind QEMU's events,
// but not by a checkpoint: QEMU stops the secondary for one only after its word
// that it has loaded the one before has passed the relay. So the count is
// taken when it stops, and the checkpoint that it stopped for is one more.
// If the STOP is handled late, the relay has counted that one too. It shows by
// a reply after the newest RESUME, and the count stays.
func (s *Session) TellStopped() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopped = true
	if s.relay == nil {
		return
	}
	if st := s.relay.Stats(); !st.Last.Begin.Add(st.Last.Stop).After(s.toldAt) {
		s.told = st.Checkpoints
	}
}

// TellResumed notes a RESUME at that time. It always returns true.
func (s *Session) TellResumed(at time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.relay != nil && s.stopped {
		// With nothing on the stream since it stopped, it was an operator's stop and cont.
		if st := s.relay.Stats(); st.Phase != relay.Idle || st.Checkpoints != s.told {
			s.told++
		}
	}
	s.stopped, s.toldAt = false, at
	return true
}

// Hush does nothing.
//
// Deprecated: A secondary must not be paused; see [qmp.VM.StopSoon].
func (s *Session) Hush(func() bool) {}

// WasHushed returns false.
//
// Deprecated: See [Session.Hush].
func (s *Session) WasHushed() bool { return false }

// Untold is how many checkpoints the secondary has taken of whose end its
// data path does not know, and the newest RESUME that it does know of.
//
// QEMU loads a checkpoint if and only if its word that it has received it
// could be sent (migration/colo.c, colo_incoming_process_checkpoint), and the
// relay has seen that word. A checkpoint that was not received as a whole is
// thrown away, and the VM goes on from its own state.
func (s *Session) Untold() (n uint64, toldAt time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(s.taken(), s.told) - s.told, s.toldAt
}

// LastReply is when the secondary last said that it stands still for a checkpoint: only then QEMU stops the primary.
func (s *Session) LastReply() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.relay == nil {
		return time.Time{}
	}
	return s.relay.Stats().Reply
}

// taken is how many checkpoints the secondary has received as a whole;
// needs s.mu.
func (s *Session) taken() uint64 {
	if s.relay == nil {
		return 0
	}
	st := s.relay.Stats()
	if st.Phase == relay.Loading {
		return st.Checkpoints + 1
	}
	return st.Checkpoints
}

// Waits reports whether the VM here may be waiting for the other node on the state stream, with its
// monitor silent. A secondary before QEMU 11.1 holds its main lock while it reads a checkpoint
// (migration/colo.c). A primary holds it while it sends the end of the first copy, and since 11.1
// while it sends a checkpoint. One that runs ahead may hold it for a disk request that waits for the load.
func (s *Session) Waits() bool {
	r := s.Relay()
	if r == nil || s.Ctx.Err() != nil {
		return false
	}
	st := r.Stats()
	// Bytes that are not taken keep a primary waiting. A secondary waits if it has taken all.
	return s.Lead.Load().IsAhead() || (st.Phase == relay.Copying || st.Phase == relay.Transferring) && st.Unread == st.Primary
}

// Copying reports whether the guest's memory is still being copied.
func (s *Session) Copying() bool {
	r := s.Relay()
	return r == nil || r.Stats().Phase < relay.Idle
}

// Quiet reports that no checkpoint is under way that the secondary could
// still take: it has not even answered to one.
func (s *Session) Quiet() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.relay != nil && s.relay.Stats().Phase == relay.Idle && s.taken() == s.told
}

// End closes the relay hard and ends whatever waits for the peer. cutDisks comes first: a disk request that waits for the peer would keep QEMU
// from everything else.
func (s *Session) End(cutDisks func()) {
	s.mu.Lock()
	s.cut = true
	r := s.relay
	s.mu.Unlock()
	s.cancel()
	cutDisks()
	if r != nil {
		r.Cut()
	}
}
