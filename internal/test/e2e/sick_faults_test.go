package e2e

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/lab"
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
	f := lab.Fault{Kind: c.findFault(), Node: host, Disk: c.part}
	switch c.sickness {
	case stuttering:
		s.runUntilHealed(t, func(ctx context.Context) { s.stutter(ctx, host) })
		return
	case copying:
		f.Delay = spinningDelay
		file, err := os.Create(filepath.Join(s.Socket(host), "../..", c.part+"-fs", "large"))
		must.OK(t, err)
		defer s.runUntilHealed(t, func(ctx context.Context) {
			if err := writeLargeFile(ctx, file); err != nil {
				t.Errorf("the large copy on host %s: %v", host, err)
			}
		})
	}
	_, err := s.Break(t.Context(), f)
	must.OK(t, err)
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
	for _, host := range s.Nodes() {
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
			pid, _ = s.VM(host) // 0 while there is none
			continue
		}
		time.Sleep(stutterStop)
		_ = unix.Kill(pid, unix.SIGCONT) // colod may have ended it
	}
}

// writeLargeFile writes the file again and again until ctx ends, and deletes it.
func writeLargeFile(ctx context.Context, file *os.File) error {
	defer os.Remove(file.Name())
	defer file.Close()
	piece, fd := make([]byte, copyPiece), int(file.Fd())
	for n := int64(1); ctx.Err() == nil; n++ {
		at, before := n%copyPieces*copyPiece, (n-1)%copyPieces*copyPiece
		if _, err := file.WriteAt(piece, at); err != nil {
			return err
		}
		if err := unix.SyncFileRange(fd, at, copyPiece, unix.SYNC_FILE_RANGE_WRITE); err != nil {
			return err
		}
		if err := unix.SyncFileRange(fd, before, copyPiece, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT); err != nil {
			return err
		}
	}
	return nil
}
