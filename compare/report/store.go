package report

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"colod/internal/util/segments"
)

// This file appends the reports of divergences to files, and deletes the oldest files. Each file is
// called a segment, and segment.go has its format. read.go reads the reports.

// Limits bound a Store. A zero value of a field means its default.
type Limits struct {
	MaxSize uint64        // bytes of all segments together; default 64 MiB, at least 128 KiB
	MaxAge  time.Duration // of the newest report in a segment that is kept; default 30 days
}

const (
	defaultMaxSize = 64 << 20
	leastMaxSize   = 128 << 10
	defaultMaxAge  = 30 * 24 * time.Hour
	// A store has about so many segments when it is full: forgetting the oldest loses that part of
	// it.
	files       = 8
	largestFile = 16 << 20
)

func (l Limits) withDefaults() Limits {
	l.MaxSize = cmp.Or(l.MaxSize, defaultMaxSize)
	l.MaxSize = max(l.MaxSize, leastMaxSize)
	if l.MaxAge <= 0 {
		l.MaxAge = defaultMaxAge
	}
	return l
}

// Store keeps the reports of one VM in one directory. One process appends; any may read meanwhile.
// It is not safe for concurrent use.
type Store struct {
	dir   string
	lim   Limits
	log   *segments.Log // nil until the directory can be used
	next  uint64        // number of the next report, and of a file that begins with it
	buf   []byte
	stats StoreStats
}

func segmentsIn(dir string) segments.Dir {
	return segments.Dir{Path: dir, Digits: 20, Suffix: ".reports"}
}

// StoreStats say how full a store is.
type StoreStats struct {
	segments.Stats
	Reports uint64 // written since Open
	Failed  uint64 // not written, since the disk was full or failed
}

// Open makes or opens a store for appending and repairs what a crash has torn. If the directory
// cannot be used, such as on a file system that is read-only, it returns the store and the error,
// and each Append tries again.
func Open(dir string, lim Limits) (*Store, error) {
	s := &Store{dir: dir, lim: lim.withDefaults(), next: 1}
	return s, s.open()
}

func (s *Store) open() error {
	lim := s.lim
	log, err := segments.Open(segmentsIn(s.dir), segments.Options{
		Head: segmentMagic, FileSize: int64(min(lim.MaxSize/files, largestFile)), Size: int64(lim.MaxSize), Age: lim.MaxAge,
		Scan: func(f *os.File) (int64, time.Time, error) {
			var newest []byte // to decode all records would keep the VM waiting for its driver
			size, err := scanSegment(f, func(body []byte) error {
				newest = append(newest[:0], body...)
				return nil
			})
			var last Report
			_ = json.Unmarshal(newest, &last) // only its number and time are needed
			s.next = max(s.next, last.Number+1)
			return size, last.Time, err
		},
	})
	if err != nil {
		return fmt.Errorf("open reports: %w", err)
	}
	s.log, s.next = log, max(s.next, log.Last())
	return nil
}

// Append numbers and writes a report. The error says why it is not on the disk; the store stays
// usable, and later reports are tried again.
func (s *Store) Append(r *Report) error {
	if s.log == nil {
		if err := s.open(); err != nil {
			s.stats.Failed++
			return err
		}
	}
	r.Number = s.next
	body, err := json.Marshal(r)
	if err != nil {
		return fmt.Errorf("encode report: %w", err)
	}
	if len(body) > MaxRecord {
		s.stats.Failed++
		return fmt.Errorf("report %d takes %d bytes: at most %d fit a record", r.Number, len(body), MaxRecord)
	}
	s.buf = appendRecord(s.buf[:0], body)
	if err := s.log.Append(s.buf, s.next, r.Time); err != nil {
		s.stats.Failed++
		return fmt.Errorf("write report: %w", err)
	}
	s.next++
	s.stats.Reports++
	return nil
}

// Expire removes what is too old.
func (s *Store) Expire(now time.Time) {
	if s.log != nil {
		s.log.Expire(now)
	}
}

// Sync makes what was appended survive a crash of the host.
func (s *Store) Sync() error {
	if s.log == nil {
		return nil
	}
	return s.log.Sync()
}

// Stats are the present figures.
func (s *Store) Stats() StoreStats {
	st := s.stats
	if s.log != nil {
		st.Stats = s.log.Stats()
	}
	return st
}

// Close ends the store.
func (s *Store) Close() error {
	if s.log == nil {
		return nil
	}
	return s.log.Close()
}
