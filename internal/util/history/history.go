// Package history keeps the latest records of a kind on disk, one JSON object
// a line, in a bounded number of files of bounded size.
//
// The records are for people to read later. So a record that cannot be written is only counted, and
// never blocks the caller. A line that was half written when the host lost power is cut off at the
// next start. Lines that hold something other than a record are skipped.
package history

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"colod/internal/util/bounded"
	"colod/internal/util/jsonl"
	"colod/internal/util/segments"
)

// Limits of a store.
const (
	DefaultFiles    = 8
	DefaultFileSize = 1 << 20
	// MaxLine bounds a record; a longer one is lost.
	MaxLine = 64 << 10
	// queued is how many records may wait for the disk.
	queued = 1024
)

// Options of a store; zero values mean the defaults.
type Options struct {
	Files    int   // most files kept, including the one being written; at least 2
	FileSize int64 // size in bytes at which the next file is begun
}

// Store keeps records of type T. Safe for use by many goroutines. A nil Store keeps nothing.
type Store[T any] struct {
	dir  segments.Dir
	opt  Options
	log  *segments.Log // only the writer uses it; nil until the directory can be used
	in   chan []byte
	done chan struct{}
	lost atomic.Uint64

	added, written atomic.Uint64 // records that the writer has received, and has finished

	closing sync.Once
	err     error // of Close
}

// Open opens or creates a store in dir and starts its writer. If the directory cannot be used, such
// as on a read-only file system, Open returns both the store and the error. Records are then lost
// until the directory can be used.
func Open[T any](dir string, opt Options) (*Store[T], error) {
	if opt.Files == 0 {
		opt.Files = DefaultFiles
	}
	if opt.FileSize == 0 {
		opt.FileSize = DefaultFileSize
	}
	if opt.Files < 2 || opt.FileSize < 1 {
		return nil, fmt.Errorf("open history %s: %d files of %d bytes are too few", dir, opt.Files, opt.FileSize)
	}
	s := &Store[T]{dir: segments.Dir{Path: dir, Digits: 8, Suffix: ".jsonl"}, opt: opt, in: make(chan []byte, queued), done: make(chan struct{})}
	err := s.open()
	go s.write()
	return s, err
}

func (s *Store[T]) open() error {
	log, err := segments.Open(s.dir, segments.Options{FileSize: s.opt.FileSize, Files: s.opt.Files, Scan: wholeLines})
	if err != nil {
		return fmt.Errorf("open history: %w", err)
	}
	s.log = log
	return nil
}

// wholeLines returns the length of f up to and including its last newline. It reads only the end of
// f, because no line is longer than MaxLine.
func wholeLines(f *os.File) (size int64, newest time.Time, err error) {
	st, err := f.Stat()
	if err != nil {
		return 0, newest, err
	}
	from := max(st.Size()-2*MaxLine, 0)
	tail := make([]byte, st.Size()-from)
	if _, err := f.ReadAt(tail, from); err != nil && !errors.Is(err, io.EOF) {
		return 0, newest, err
	}
	return from + int64(bytes.LastIndexByte(tail, '\n')) + 1, newest, nil
}

// Add queues a record. It never waits: if the disk is too slow, the record is counted as lost.
func (s *Store[T]) Add(v T) {
	if s == nil {
		return
	}
	line, err := json.Marshal(v)
	if err != nil || len(line) >= MaxLine {
		s.lost.Add(1)
		return
	}
	select {
	case s.in <- append(line, '\n'):
		s.added.Add(1)
	default:
		s.lost.Add(1)
	}
}

// Lost is how many records could not be kept since Open.
func (s *Store[T]) Lost() uint64 {
	if s == nil {
		return 0
	}
	return s.lost.Load()
}

// write is the store's writer goroutine. It writes the queued records in batches, and syncs each
// batch so that it survives a loss of power. A nil line ends it.
func (s *Store[T]) write() {
	defer close(s.done)
	for line := range s.in {
		if line == nil {
			return
		}
		batch, n, end := line, uint64(1), false
	more:
		for len(batch) < min(int(s.opt.FileSize), MaxLine) {
			select {
			case line := <-s.in:
				if line == nil {
					end = true
					break more
				}
				batch = append(batch, line...)
				n++
			default:
				break more
			}
		}
		if err := s.put(batch); err != nil {
			s.lost.Add(n)
		}
		s.written.Add(n)
		if end {
			return
		}
	}
}

func (s *Store[T]) put(batch []byte) error {
	if s.log == nil {
		if err := s.open(); err != nil {
			return err
		}
	}
	if err := s.log.Append(batch, s.log.Last()+1, time.Now()); err != nil {
		return err
	}
	return s.log.Sync()
}

// readWait is how long a reader waits for a slow disk.
const readWait = 5 * time.Second

// Read calls fn for each record on disk, oldest first, until fn returns false. Lines that are not
// records are skipped. Read first waits, for at most readWait, until the records added before are
// written.
func (s *Store[T]) Read(fn func(T) bool) error {
	if s == nil {
		return nil
	}
	all := s.added.Load()
	_ = bounded.PollFor(context.Background(), readWait, time.Millisecond, func() (bool, error) { return s.written.Load() >= all, nil })
	for f, err := range s.dir.Files(0) {
		if err != nil {
			return fmt.Errorf("read history: %w", err)
		}
		for v, err := range jsonl.Whole[T](f, MaxLine) {
			if err != nil {
				return fmt.Errorf("read history %s: %w", f.Name(), err)
			}
			if !fn(v) {
				return nil
			}
		}
	}
	return nil
}

// Close writes the queued records and ends the writer. Add must not be called any more.
func (s *Store[T]) Close() error {
	if s == nil {
		return nil
	}
	s.closing.Do(func() {
		s.in <- nil
		<-s.done
		if s.log != nil {
			s.err = s.log.Close()
		}
	})
	return s.err
}
