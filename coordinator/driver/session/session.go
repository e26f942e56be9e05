// Package session holds what two hosts share while one of them runs the secondary of the other's
// VM: a secret, the connections for state, disks and network, and the state relay. A session lasts
// for one first copy and the protection that follows.
//
// The state relay (package relay) carries the VM's memory and checkpoints between the two QEMUs,
// and sees from their messages which phase a checkpoint is in. A data path (package proxy) holds
// and compares the output of one network card. A link connects the two hosts' data paths.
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

	"colod/coordinator/host/platform"
	"colod/qmp"
	"colod/qmp/relay"
	"colod/qmp/relay/runahead"
)

// Session is one host's side of a first copy and the protection that follows.
type Session struct {
	Name   string
	With   string          // the other host
	Ctx    context.Context // ends with the session
	cancel context.CancelFunc
	secret [32]byte

	// Lead lets the primary run ahead. It is set on the primary's side, before the state connection
	// is made.
	Lead atomic.Pointer[runahead.Lead]

	copyMemory atomic.Pointer[qmp.RAM] // the secondary's; nil if it cannot be read

	mu    sync.Mutex
	cut   bool // End was called
	relay platform.Relay
	conns []*wire
	// Only on the secondary's side: stopped says that the secondary is paused for a checkpoint.
	// told counts the checkpoints whose end was reported to the data path. toldAt is the time of
	// the newest RESUME event that was reported to it.
	stopped bool
	told    uint64
	toldAt  time.Time
}

// wire is a connection of a session, beneath TLS.
type wire struct {
	conn net.Conn
	// link is set if a data path's link has taken the connection over. conn is closed then.
	link interface{ HangUp() }
	left bool // Leave has broken the connection, because its network path is dead
}

// New makes a session with a new secret. with is the other host.
func New(name, with string) (*Session, error) {
	s := &Session{Name: name, With: with}
	if _, err := rand.Read(s.secret[:]); err != nil {
		return nil, err
	}
	s.Ctx, s.cancel = context.WithCancel(context.Background())
	return s, nil
}

// Of returns this host's side of a session that the other host has made, from its secret.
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

// CardNumber returns the number that identifies the link of a network card in this session. The
// first card has the session's own number.
func (s *Session) CardNumber(card int) uint64 {
	if card == 0 {
		return sessionNumber(s.Name)
	}
	return sessionNumber(fmt.Sprintf("%s card %d", s.Name, card))
}

// CardOf returns which of n network cards has the link with this number; -1 if none has.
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

// Derive derives an independent key for each purpose from the session's secret. Only the two hosts
// know the secret, which was sent over the ctl connection.
func (s *Session) Derive(purpose string) [sha256.Size]byte {
	return sha256.Sum256(append([]byte("colod "+purpose+"\x00"), s.secret[:]...))
}

// DigestKey returns the key of the frame digests.
func (s *Session) DigestKey() (k [16]byte) {
	d := s.Derive("digest")
	copy(k[:], d[:])
	return k
}

// Secret returns the session's secret in the form that the other host passes to [Of].
func (s *Session) Secret() string { return hex.EncodeToString(s.secret[:]) }

func (s *Session) socketKey() []byte {
	k := s.Derive("sockets")
	return k[:7] // a socket's path is short
}

// Sock returns the path of the unix socket between QEMU and the relay. Each session has its own,
// because QEMU may still listen on that of an earlier session. QEMUs of other VMs must not be able
// to find it; see qmp.Socket.
func (s *Session) Sock(dir string) string {
	return filepath.Join(dir, fmt.Sprintf("m-%x", s.socketKey()))
}

// SetRelay gives the session its relay. If the session has ended meanwhile, the relay is cut at
// once.
func (s *Session) SetRelay(r platform.Relay) {
	s.mu.Lock()
	cut := s.cut
	s.relay = r
	s.mu.Unlock()
	if cut {
		r.Cut()
	}
}

// SetCopyMemory gives the secondary's side access to its QEMU's memory. It is called before the
// state connection is accepted.
func (s *Session) SetCopyMemory(m *qmp.RAM) { s.copyMemory.Store(m) }

// Checkpointing reports whether a checkpoint's state is being sent or loaded.
func (s *Session) Checkpointing() bool {
	r := s.Relay()
	return r != nil && r.Stats().Phase > relay.Idle
}

// Relay returns the session's relay; nil before SetRelay.
func (s *Session) Relay() platform.Relay {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.relay
}

// Carries registers a connection of the session, so that Leave can break it.
func (s *Session) Carries(c net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conns = append(s.conns, &wire{conn: c})
}

// CarriesLink registers the link that has taken over a registered connection.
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

// Leave breaks the connections for whose two addresses over returns true: those on a network path
// that has failed.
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
		_ = t.CloseRead() // an error means that it is closed already
		_ = t.CloseWrite()
	}
}

// TellStopped notes a STOP event of the secondary. Together with TellResumed it counts the
// checkpoints whose end the secondary's data path knows of.
//
// The count is for a takeover. The primary may be lost just after a checkpoint has arrived, and
// before the data path was told of its end. The VM then continues from that checkpoint, and the
// data path has to know that before it releases output. Untold finds such a checkpoint by comparing
// this count with the relay's.
//
// The relay's count may lag behind QEMU's events, but not by a whole checkpoint: QEMU pauses the
// secondary for a checkpoint only after its message that it has loaded the previous one has passed
// the relay. So the relay's count is taken at the STOP, and TellResumed adds the checkpoint for
// which the secondary paused.
//
// If the STOP is handled late, the relay has counted that checkpoint too. Its last checkpoint then
// has a reply that is later than the newest RESUME, and the count is left as it is.
func (s *Session) TellStopped() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopped = true
	if s.relay == nil {
		return
	}
	// Begin plus Stop is the time of the secondary's reply in the relay's last checkpoint.
	if st := s.relay.Stats(); !st.Last.Begin.Add(st.Last.Stop).After(s.toldAt) {
		s.told = st.Checkpoints
	}
}

// TellResumed notes a RESUME event of the secondary at that time. It always returns true.
func (s *Session) TellResumed(at time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.relay != nil && s.stopped {
		// If nothing has crossed the stream since the STOP, an operator paused and resumed the VM.
		if st := s.relay.Stats(); st.Phase != relay.Idle || st.Checkpoints != s.told {
			s.told++
		}
	}
	s.stopped, s.toldAt = false, at
	return true
}

// Untold returns how many checkpoints the secondary has taken whose end its data path does not know
// of, and the time of the newest RESUME that the data path does know of.
//
// QEMU loads a checkpoint if and only if it could send its message that it has received the
// checkpoint (migration/colo.c, colo_incoming_process_checkpoint), and the relay sees that message.
// QEMU discards a checkpoint that it has not received completely, and continues from its own state.
func (s *Session) Untold() (n uint64, toldAt time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(s.taken(), s.told) - s.told, s.toldAt
}

// taken returns how many checkpoints the secondary has received completely. The caller holds s.mu.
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

// Waits reports whether this host's QEMU may be waiting for the other host on the state stream, so
// that its monitor does not answer.
//
// A secondary before QEMU 11.1 holds its main lock while it reads a checkpoint (migration/colo.c).
// A primary holds the lock while it sends the end of the first copy, and since 11.1 while it sends
// a checkpoint. A primary that runs ahead may hold it for a disk request that waits until the
// secondary has loaded the checkpoint.
func (s *Session) Waits() bool {
	r := s.Relay()
	if r == nil || s.Ctx.Err() != nil {
		return false
	}
	st := r.Stats()
	// A primary waits while bytes that it has sent are unread. A secondary waits once it has read
	// all bytes.
	return s.Lead.Load().IsAhead() || (st.Phase == relay.Copying || st.Phase == relay.Transferring) && st.Unread == st.Primary
}

// Copying reports whether the first copy of the VM's memory is not complete yet.
func (s *Session) Copying() bool {
	r := s.Relay()
	return r == nil || r.Stats().Phase < relay.Idle
}

// Quiet reports that no checkpoint is under way that the secondary could still take: the secondary
// has not even replied to a request for one.
func (s *Session) Quiet() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.relay != nil && s.relay.Stats().Phase == relay.Idle && s.taken() == s.told
}

// End closes the relay hard, and ends whatever waits for the other host. On the secondary's host,
// cutDisks is called first, because that relay may wait for QEMU's monitor, which a disk request
// can block. On the primary's host it is called last. QEMU may be waiting in the flush of a
// checkpoint, and would then send a state that relies on writes which the other host lacks.
func (s *Session) End(cutDisks func()) {
	s.mu.Lock()
	s.cut = true
	r := s.relay
	s.mu.Unlock()
	s.cancel()
	isPrimary := r != nil && r.Stats().Primary
	if isPrimary {
		r.Cut()
	}
	cutDisks()
	if r != nil && !isPrimary {
		r.Cut()
	}
}
