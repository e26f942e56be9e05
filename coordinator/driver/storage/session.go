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

	"colod/coordinator/pair/identity"
	"colod/internal/sys/netconn"
	"colod/qmp/disk"
	"colod/qmp/disk/activitylog"
	"colod/qmp/disk/diskflow"
)

// This file has the state that the other files share about one session. Its "stream" carries the
// primary's disk requests to the other host's images. The session's fields also serve these parts:
//   - The activity log lists the regions that the VM has written since the last round. A round is a
//     moment at which both hosts have flushed their images (rounds.go).
//   - The trail is a host's stored note of the last round. With it and the log, the next copy
//     compares only those regions. The trail's lease is the time up to which a change of an image
//     counts as the VM's own (trail.go).
//   - A crosscheck compares both hosts' images before the secondary's are overwritten, if their
//     records cannot prove that this is safe (crosscheck.go).

// Session is the disks' part of a session: one period in which this host and another one replicate
// the VM, from the first copy on.
type Session struct {
	Name string                                 // the same on both hosts
	With string                                 // the other host
	Ctx  context.Context                        // ends with the session
	Key  func(purpose string) [sha256.Size]byte // derives a key that only the two hosts know
	// Dial makes a connection for the disks; for the primary's host only.
	Dial func(ctx context.Context) (net.Conn, error)
	// KeepFormer says that the primary's disks are damaged or may be, and that those here were not.
	// The images here are then kept instead of being overwritten.
	KeepFormer bool
	// Source is the report of the primary's host on its images. Overwrite is an operator's
	// permission to overwrite images that cannot be kept. Both are for the secondary's host.
	Source    *identity.Report
	Overwrite bool
	Given     atomic.Bool // a switchover moves the VM, and the primary is paused

	replicas atomic.Bool // the other host's images take part in every write of this session
	sharing  atomic.Bool // the other host's snapshots are being made the same as those here
	isShared atomic.Bool // they have been made the same in this session
	// faulted says that an image here has failed a request, or the activity log has: no more
	// rounds.
	faulted     atomic.Bool
	isUnlogging atomic.Bool // a write could not be logged, and waits while the trails are removed
	leasing     sync.Once   // starts renewLease

	attached atomic.Pointer[time.Time] // the time just before replicas became true
	lead     atomic.Pointer[int64]     // at most how many ns this host's clock is ahead
	// terms is the crosscheck that the images here must pass before they are overwritten; nil if
	// they need none.
	terms atomic.Pointer[activitylog.Terms]

	flow  diskflow.Meter // measures the writes that pass the stream
	stall stall          // the probes of both hosts' disks, while the primary's QEMU is blocked

	mu     sync.Mutex
	cut    bool         // Cut was called
	stream *disk.Stream // carries the primary's disk requests to the other host; nil before Carry
}

// Carry gives the session its disk stream. If the session was cut meanwhile, the stream is cut at
// once.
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
	s.flow.Stop() // the stream may be waiting for the meter
	s.mu.Lock()
	s.cut = true
	stream := s.stream
	s.mu.Unlock()
	if stream != nil {
		stream.Cut()
	}
}

// Stream returns the disk stream, or nil before there is one.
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

// Unanswered returns the number of the oldest request from the QEMU here to the other host's images
// that has no answer, or 0 if there is none.
func (s *Session) Unanswered() uint64 { return s.Backlog().Oldest }

// Backlog returns the requests to the other host's images for which the QEMU here waits. While
// those images are copied, QEMU waits only for writes, and their pace is that of the copy. The
// copy's flush may take minutes, and delays nobody.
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

// awaitWrites returns when the other host's images have all writes that the VM has completed until
// now. The stream confirms some writes before that host has them.
func (s *Session) awaitWrites(ctx context.Context) error {
	if stream := s.Stream(); stream != nil {
		return stream.AwaitWrites(ctx)
	}
	return nil
}

// LacksWrites reports whether the other host's images may lack a write that the VM has completed
// in this session, because the stream has confirmed it early. s may be nil.
func (s *Session) LacksWrites() bool {
	stream := s.Stream()
	return stream != nil && stream.LacksWrites()
}

// lost returns the error that broke the stream, or nil if the stream works or was cut on purpose.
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

// connect makes a connection to the other host. what is its purpose, such as forData.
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

// noteAttached is called before the other host's images take part in every write.
func (s *Session) noteAttached() {
	now := time.Now()
	s.attached.Store(&now)
	s.replicas.Store(true)
}

// isBeforeAttach reports whether a time of the wall clock is before the other host's images took
// part in this session. QEMU may report a disk error up to a second late, so an error from before
// that time is about an earlier session (isStale). A clock that was set meanwhile can fool one of
// the two comparisons, but not both.
func (s *Session) isBeforeAttach(at time.Time) bool {
	attached := s.attached.Load()
	if attached == nil || at.IsZero() {
		return !s.replicas.Load()
	}
	// Round(0) drops the monotonic reading. The first comparison uses the wall clock alone. The
	// second compares the event's age by the wall clock with the attachment's by the monotonic
	// clock.
	return at.Before(attached.Round(0)) && time.Now().Round(0).Sub(at) > time.Since(*attached)
}
