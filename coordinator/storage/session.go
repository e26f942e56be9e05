package storage

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"colod/internal/disk/activitylog"
	"colod/internal/disk/diskflow"
	"colod/internal/site/identity"
	"colod/internal/sys/netconn"
	"colod/qmp/disk"
)

// Session is the disks' side of a pair's session with another node.
type Session struct {
	Name string
	With string                                      // the other node
	Ctx  context.Context                             // ends with the session
	Key  func(purpose string) [sha256.Size]byte      // that only the two nodes know
	Dial func(ctx context.Context) (net.Conn, error) // makes a connection for the disks; for the primary's node only
	// KeepFormer: the primary's disks are damaged, and those here were not.
	KeepFormer bool
	// Source is the report of the primary's node, and Overwrite a person's word for images that
	// cannot be kept. Both are for the secondary's node.
	Source    *identity.Report
	Overwrite bool
	Given     atomic.Bool // the guest moves as planned: the primary's is paused

	replicas    atomic.Bool // the other node's images take part in every write of this session
	digests     atomic.Bool // the other node can compare its images with others
	saves       atomic.Bool // it keeps snapshots
	sharing     atomic.Bool // its snapshots are being made the same as those here
	faulted     atomic.Bool // an image here has failed a request, or the activity log has: no more rounds
	isUnlogging atomic.Bool // a write waits for endTrails
	leasing     sync.Once   // starts renewLease

	attached atomic.Pointer[time.Time]         // just before replicas became true
	lead     atomic.Pointer[int64]             // see trail.Lead
	terms    atomic.Pointer[activitylog.Terms] // on which the images here may be overwritten; nil: they are proven

	flow diskflow.Meter // of the writes that pass the stream

	mu     sync.Mutex
	cut    bool
	stream *disk.Stream
}

// Carry gives the session its stream; a session that was cut meanwhile cuts it at once.
func (s *Session) Carry(r *disk.Stream) {
	s.mu.Lock()
	cut, old := s.cut, s.stream
	s.stream = r
	s.mu.Unlock()
	if old != nil {
		old.Cut()
	}
	if cut {
		r.Cut()
	}
}

// Cut breaks the stream. It may be called again.
func (s *Session) Cut() {
	s.flow.Stop() // the stream may be waiting for it
	s.mu.Lock()
	s.cut = true
	stream := s.stream
	s.mu.Unlock()
	if stream != nil {
		stream.Cut()
	}
}

// Stream is nil before there is one.
func (s *Session) Stream() *disk.Stream {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stream
}

// Replicates reports whether the session has a stream that was not cut.
func (s *Session) Replicates() bool {
	if s == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stream != nil && !s.cut
}

// Unanswered is the number of the oldest request of the VM here to the other node's images that has no answer; 0: there is none.
func (s *Session) Unanswered() uint64 { return s.Backlog().Oldest }

// Backlog is what the VM here waits for of the other node's images. While they are copied, it waits only for
// writes, and their pace is that of the copy. The copy's flush may take minutes, and holds nobody up.
func (s *Session) Backlog() diskflow.Backlog {
	if !s.Replicates() {
		return diskflow.Backlog{}
	}
	b := s.Stream().Backlog()
	if !s.replicas.Load() {
		return diskflow.Backlog{Oldest: b.OldestWrite, IsFlushing: b.IsFlushing}
	}
	b.IsUnlogging = s.isUnlogging.Load()
	return b
}

// lost returns what broke the stream, or nil if it lives or was cut.
func (s *Session) lost() error {
	stream := s.Stream()
	if stream == nil {
		return nil
	}
	if err := stream.Err(); !errors.Is(err, disk.ErrCut) {
		return err
	}
	return nil
}

// connect makes a connection for one thing.
func (s *Session) connect(ctx context.Context, what byte) (net.Conn, error) {
	conn, err := s.Dial(ctx)
	if err != nil {
		return nil, err
	}
	if _, err := conn.Write([]byte{what}); err != nil {
		netconn.CloseHard(conn)
		return nil, fmt.Errorf("disk connection: %w", err)
	}
	return conn, nil
}

// noteAttached is called before the other node's images take part in every write.
func (s *Session) noteAttached() {
	now := time.Now()
	s.attached.Store(&now)
	s.replicas.Store(true)
}

// isBeforeAttach reports whether a time of the wall clock is before the other node's images took part in
// this session. A clock that was set meanwhile can fool one of the two comparisons, but not both.
func (s *Session) isBeforeAttach(at time.Time) bool {
	attached := s.attached.Load()
	if attached == nil || at.IsZero() {
		return !s.replicas.Load()
	}
	return at.Before(attached.Round(0)) && time.Now().Round(0).Sub(at) > time.Since(*attached)
}
