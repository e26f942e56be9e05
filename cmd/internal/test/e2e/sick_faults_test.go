package e2e

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"colod/deploy/lab"
	"colod/internal/test/must"
)

// The sicknesses that need a running program.
const (
	copying    = "copying"    // a program writes large files on a spinning disk
	stuttering = "stuttering" // QEMU is stopped again and again, without waiting for a processor
)

const (
	spinningDelay          = 10 * time.Millisecond
	stutterStop, stutterGo = 500 * time.Millisecond, 30 * time.Millisecond
	// A copy keeps two such pieces on their way to the disk, as cp does when the page cache is
	// full.
	copyPiece, copyPieces = 32 << 20, 8
)

// sicken makes a part of a host sick until heal.
func (s *sickLab) sicken(t *testing.T, c sickCase, host string) {
	if c.sickness == stuttering {
		s.runUntilHealed(t, func(ctx context.Context) { s.stutter(ctx, host) })
		return
	}
	f := lab.Fault{Kind: c.findFault(), Host: host, Disk: c.part}
	if c.sickness == copying {
		f.Delay = spinningDelay
	}
	_, err := s.Break(t.Context(), f)
	must.OK(t, err)
	if c.sickness == copying {
		s.beginCopy(t, filepath.Join(s.Socket(host), "../..", c.part+"-fs", "large"))
	}
}

// beginCopy returns when the copy has filled the disk's queue.
func (s *sickLab) beginCopy(t *testing.T, path string) {
	file, err := os.Create(path)
	must.OK(t, err)
	must.OK(t, writePiece(file, 1))
	s.runUntilHealed(t, func(ctx context.Context) {
		defer os.Remove(path)
		defer file.Close()
		for n := int64(2); ctx.Err() == nil; n++ {
			if err := writePiece(file, n); err != nil {
				t.Errorf("the large copy: %v", err)
				return
			}
		}
	})
}

func (s *sickLab) runUntilHealed(t *testing.T, run func(context.Context)) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { run(ctx) })
	end := func() { cancel(); running.Wait() }
	s.programs = append(s.programs, end)
	t.Cleanup(end)
}

// healHosts repairs all parts of both hosts, and leaves the witness as it is.
func (s *sickLab) healHosts(t *testing.T) {
	for _, host := range s.Hosts() {
		fault(t, s.Lab, lab.Heal, host)
	}
	for _, end := range s.programs {
		end()
	}
	s.programs = nil
}

// stutter lets whichever QEMU the host has run for a moment at a time.
func (s *sickLab) stutter(ctx context.Context, host string) {
	for pid := 0; ctx.Err() == nil; time.Sleep(stutterGo) {
		if pid == 0 || unix.Kill(pid, unix.SIGSTOP) != nil {
			pid, _ = s.FindQEMU(host) // 0 while there is none
			continue
		}
		time.Sleep(stutterStop)
		_ = unix.Kill(pid, unix.SIGCONT) // colod may have ended it
	}
}

var copiedPiece = make([]byte, copyPiece)

// writePiece hands piece n of an endless copy to the disk, and waits for the one before it.
func writePiece(file *os.File, n int64) error {
	at, before, fd := n%copyPieces*copyPiece, (n-1)%copyPieces*copyPiece, int(file.Fd())
	_, err := file.WriteAt(copiedPiece, at)
	return errors.Join(err, unix.SyncFileRange(fd, at, copyPiece, unix.SYNC_FILE_RANGE_WRITE),
		unix.SyncFileRange(fd, before, copyPiece, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT))
}
