package storage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"colod/coordinator/pair"
	"colod/internal/util/termsafe"
)

// This file decides whether a takeover helps a primary whose QEMU is blocked: one of its threads
// waits in the kernel, and nothing wakes it. The disk here may hang. But the storage of both hosts
// may also stall together, as while a SAN changes its controller, and a takeover then only costs
// the protection. So while QEMU is blocked, both hosts probe their disks.
//
// A probe syncs each image and reads one block of it. A session is one period of replication with
// the other host (session.go), and a talker exchanges its messages, each a word (link.go).

const (
	// mostBlocked is how long QEMU must be blocked before the disk counts as hung. It leaves some
	// time for the checks and the takeover, so that clients wait for less than 10 s.
	mostBlocked = 7 * time.Second
	// ownMisses is the number of checks in a row at which the probe here must still be open.
	ownMisses = 4
	// otherAnswers is the number of probes that the other host must have answered. One is not
	// enough, because a shared stall does not end on both hosts at the same instant.
	otherAnswers = 3
)

// prober repeats a probe that may hang, and runs only one at a time.
type prober struct {
	result  chan error // of the open probe; nil if none is open
	answers int        // probes in a row that have succeeded
	returns int        // like answers, but a flush counts too, and a late probe begins the row anew
	misses  int        // checks that have found the present probe still open
}

// check collects the result of the open probe, and starts the next one.
func (p *prober) check(probe func() error) {
	if p.result != nil {
		select {
		case err := <-p.result:
			if p.returns++; err != nil && !errors.Is(err, errOnlyFlushed) {
				p.returns = 0
			}
			if p.answers++; err != nil {
				p.answers = 0
			}
		default:
			p.misses, p.returns = p.misses+1, 0
			return
		}
	}
	result := make(chan error, 1)
	p.result, p.misses = result, 0
	go func() { result <- probe() }() // nobody can wait for it, because the disk may never answer
}

// stall holds the probes of the time for which QEMU has been blocked.
type stall struct {
	mu         sync.Mutex
	own, other prober
	// isShared says that the other host's disks have been late with a probe, and have not yet
	// ended enough of them.
	isShared atomic.Bool
}

// check continues the probes, and reports whether only the disks here hang.
func (st *stall) check(blocked time.Duration, own, other func() error) (isHung bool) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if blocked == 0 {
		// An open probe is kept, so that probes do not pile up on a disk that hangs.
		st.own.misses, st.other.answers = 0, 0
		st.isShared.Store(false)
		return false
	}
	st.own.check(own)
	st.other.check(other)
	isOtherWell := st.other.misses == 0 && st.other.answers >= otherAnswers
	// A flush proves no health, but it shows that the other host does not stall.
	st.isShared.Store(st.other.misses > 0 || st.isShared.Load() && st.other.returns < otherAnswers)
	return blocked >= mostBlocked && st.own.misses >= ownMisses && isOtherWell
}

// CheckStall is called about once a second on a primary's host, with the time for which QEMU has
// been blocked. It returns why the other host should take over, or "". It also reports to the pair
// machine when the other host's disks stall too.
func (k *Disks) CheckStall(s *Session, blocked time.Duration) (reason string) {
	if !s.Replicates() || !s.replicas.Load() {
		return ""
	}
	wasShared := s.IsStallShared()
	isHung := s.stall.check(blocked, k.probeDisks, s.probeOtherHost)
	// The end of the session also ends the open probe, which says nothing about the disks.
	if isShared := s.IsStallShared(); isShared != wasShared && s.Replicates() {
		k.Post(pair.SharedStall{Session: s.Name, On: isShared})
	}
	if !isHung {
		return ""
	}
	return fmt.Sprintf("the disk of host %s has not completed a request for %s, and the disks of host %s respond", k.Host, blocked.Round(time.Second), s.With)
}

// IsStallShared reports whether the primary's QEMU is blocked, and the other host's disks do not
// respond either.
func (s *Session) IsStallShared() bool { return s.stall.isShared.Load() }

// errOnlyFlushed is no proof that a disk responds, because a flush may have nothing to write.
var errOnlyFlushed = errors.New("the other host has only flushed its images")

// probeOtherHost has the secondary's host probe its disks, and waits for as long as that takes.
func (s *Session) probeOtherHost() error {
	conn, err := s.connect(s.Ctx, forRound)
	if err != nil {
		return err
	}
	t := newTalker(conn, s)
	defer t.close()
	if err := t.send(word{Probe: true}); err != nil {
		return err
	}
	w, err := t.receive(0)
	if err == nil && !w.Probe {
		return errOnlyFlushed
	}
	return err
}

// answerProbe is the secondary's side of probeOtherHost. It also probes the directory of the
// overlays, because a takeover has to sync those.
func (k *Disks) answerProbe(ctx context.Context, t *talker, s *Session) error {
	result := make(chan error, 1)
	go func() { result <- errors.Join(k.probeDisks(), probeDirectory(k.layout.Dir)) }()
	select {
	case err := <-result:
		if err != nil {
			return t.send(word{Error: termsafe.Foreign(sentence(err))})
		}
		return t.send(word{Probe: true})
	case <-ctx.Done():
	case <-s.Ctx.Done():
	}
	return nil
}

// probeDisks returns when the storage of all of the VM's images has responded. It changes no image.
func (k *Disks) probeDisks() error {
	for _, d := range k.layout.Disks {
		if err := probeImage(d.Path); err != nil {
			return fmt.Errorf("probe %s: %w", d.Path, err)
		}
	}
	return nil
}

// probeImage writes out what the page cache holds of an image, and reads one block past that cache.
// Neither is enough alone: the cache may hold nothing, and some storage stalls only writes.
func probeImage(path string) error {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECT, 0)
	if errors.Is(err, unix.EINVAL) { // the file system has no direct I/O
		f, err = os.Open(path)
	}
	if err != nil {
		return err
	}
	defer f.Close()
	// A read-only file system, such as that of a shared image, may have no sync at all.
	if err := unix.Fdatasync(int(f.Fd())); err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.EROFS) {
		return err
	}
	// A read of a hole would not reach the disk. Block devices and empty images refuse the seek.
	offset, err := f.Seek(0, unix.SEEK_DATA)
	if err != nil {
		offset = 0
	}
	size := os.Getpagesize() // direct I/O needs an aligned buffer, which a mapping is
	block, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Munmap(block) }()
	if n, err := f.ReadAt(block, offset-offset%int64(size)); n == 0 && !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// probeDirectory syncs a new file in dir, which it deletes first.
func probeDirectory(dir string) error {
	f, err := os.CreateTemp(dir, ".probe-")
	if err != nil {
		return err
	}
	defer f.Close()
	if err := os.Remove(f.Name()); err != nil {
		return err
	}
	if _, err := f.Write([]byte{0}); err != nil {
		return err
	}
	return f.Sync()
}
