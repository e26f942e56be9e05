// Package segments keeps records in a directory, in files of bounded size and number: new records
// go to the newest file, and the oldest file is removed when there is too much.
//
// What a record is belongs to its users. They write whole records, and find the end of the last one
// after a crash.
package segments

import (
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"colod/internal/util/atomicfile"

	"golang.org/x/sys/unix"
)

// Dir is a directory of files, each with a number in its name. Files with other names are left
// alone.
type Dir struct {
	Path   string
	Digits int    // of a number, with zeros in front
	Suffix string // behind it
}

func (d Dir) file(n uint64) string {
	return filepath.Join(d.Path, fmt.Sprintf("%0*d%s", d.Digits, n, d.Suffix))
}

func (d Dir) numbers() ([]uint64, error) {
	entries, err := os.ReadDir(d.Path)
	if err != nil {
		return nil, err
	}
	var all []uint64
	for _, e := range entries {
		n, err := strconv.ParseUint(strings.TrimSuffix(e.Name(), d.Suffix), 10, 64)
		if err == nil && e.Type().IsRegular() && e.Name() == filepath.Base(d.file(n)) {
			all = append(all, n)
		}
	}
	slices.Sort(all)
	return all, nil
}

// Files returns the files, oldest first, each open for reading until the next one is asked for. It
// begins with the file that a record numbered from is in, if files have the numbers of their first
// records. Another process may write meanwhile.
func (d Dir) Files(from uint64) iter.Seq2[*os.File, error] {
	return d.open(func(numbers []uint64) []uint64 {
		for len(numbers) > 1 && numbers[1] <= from {
			numbers = numbers[1:]
		}
		return numbers
	})
}

// Newest returns the same files, newest first.
func (d Dir) Newest() iter.Seq2[*os.File, error] {
	return d.open(func(numbers []uint64) []uint64 {
		slices.Reverse(numbers)
		return numbers
	})
}

// open opens the files that choose takes from the numbers of all, in its order.
func (d Dir) open(choose func(numbers []uint64) []uint64) iter.Seq2[*os.File, error] {
	return func(yield func(*os.File, error) bool) {
		numbers, err := d.numbers()
		if err != nil {
			yield(nil, err)
			return
		}
		for _, n := range choose(numbers) {
			f, err := os.Open(d.file(n))
			if errors.Is(err, os.ErrNotExist) {
				continue // removed meanwhile
			}
			more := yield(f, err)
			f.Close()
			if !more {
				return
			}
		}
	}
}

// Options of a log.
type Options struct {
	Head     string        // what every file begins with
	FileSize int64         // a file that would become larger is followed by another one
	Files    int           // kept at most; 0 is any number
	Size     int64         // of all files; 0 is any size
	Age      time.Duration // of the newest record of a file; 0 is any age
	// Scan returns the length of f up to the end of its last whole record, and the time of that
	// record, if it is known. It is called for each file at Open, oldest first. A length below that
	// of Head means that f is no file of ours.
	Scan func(f *os.File) (size int64, newest time.Time, err error)
}

// Log writes a directory of files. One process may write a directory. A Log is not safe for
// concurrent use.
type Log struct {
	dir   Dir
	opt   Options
	files []file // by number
	out   *os.File
	dirty bool
	stats Stats

	write func(*os.File, []byte) (int, error) // a seam for tests
}

type file struct {
	number uint64
	size   int64
	newest time.Time
}

// Stats of a log.
type Stats struct {
	Bytes   uint64 // on disk now
	Torn    uint64 // bytes that a crash had torn, cut off by Open
	Dropped uint64 // files removed because of the limits
}

// Open makes or opens a directory and cuts off what a crash has torn.
func Open(dir Dir, opt Options) (*Log, error) {
	l := &Log{dir: dir, opt: opt, write: (*os.File).Write}
	if err := os.MkdirAll(dir.Path, 0o700); err != nil {
		return nil, err
	}
	numbers, err := dir.numbers()
	if err != nil {
		return nil, err
	}
	for i, n := range numbers {
		f, err := l.repair(n)
		if err != nil {
			return nil, err
		}
		head := int64(len(opt.Head))
		if f.size < head || f.size == head && i < len(numbers)-1 { // the last one's number counts without a record too
			if err := os.Remove(dir.file(n)); err != nil {
				return nil, err
			}
			continue
		}
		l.files = append(l.files, f)
	}
	return l, nil
}

func (l *Log) repair(n uint64) (r file, err error) {
	f, err := os.OpenFile(l.dir.file(n), os.O_RDWR, 0)
	if err != nil {
		return r, err
	}
	defer f.Close()
	size, newest, err := l.opt.Scan(f)
	if err != nil {
		return r, fmt.Errorf("read %s: %w", f.Name(), err)
	}
	st, err := f.Stat()
	if err != nil {
		return r, err
	}
	if newest.IsZero() {
		newest = st.ModTime()
	}
	if size < st.Size() {
		if err := errors.Join(f.Truncate(size), f.Sync()); err != nil {
			return r, fmt.Errorf("cut the torn end of %s: %w", f.Name(), err)
		}
		l.stats.Torn += uint64(st.Size() - size)
	}
	return file{n, size, newest}, nil
}

// Last is the number of the newest file, 0 if there is none.
func (l *Log) Last() uint64 {
	if len(l.files) == 0 {
		return 0
	}
	return l.files[len(l.files)-1].number
}

// Append writes whole records, the newest of which is of time at. If they begin a file, it gets the
// number next. After an error nothing of b is in the log, and it can be used again.
func (l *Log) Append(b []byte, next uint64, at time.Time) error {
	if err := l.room(int64(len(b)), next, at); err != nil {
		return err
	}
	f := &l.files[len(l.files)-1]
	if err := l.put(b); err != nil {
		if l.out.Truncate(f.size) != nil {
			l.leave() // its end is torn; readers and the next Open see that
		}
		return err
	}
	f.size += int64(len(b))
	f.newest = at
	l.dirty = true
	return nil
}

func (l *Log) put(b []byte) error {
	n, err := l.write(l.out, b)
	if err == nil && n < len(b) {
		err = fmt.Errorf("write %s: %w", l.out.Name(), unix.ENOSPC)
	}
	return err
}

// leave closes the file that is being written.
func (l *Log) leave() {
	if l.out != nil {
		l.out.Close()
		l.out = nil
	}
}

// takes reports whether the newest file takes n more bytes.
func (l *Log) takes(n int64) bool {
	size, head := l.files[len(l.files)-1].size, int64(len(l.opt.Head))
	return size == head || size+n <= l.opt.FileSize
}

// room makes sure that a file is open that takes n more bytes.
func (l *Log) room(n int64, next uint64, at time.Time) error {
	if l.out != nil && !l.takes(n) {
		if err := l.Sync(); err != nil {
			return err
		}
		l.leave()
	}
	l.forget(n, at)
	if l.out != nil {
		return nil
	}
	if k := len(l.files); k > 0 && l.takes(n) {
		f, err := os.OpenFile(l.dir.file(l.files[k-1].number), os.O_WRONLY|os.O_APPEND, 0)
		if err == nil {
			if st, serr := f.Stat(); serr == nil && st.Size() == l.files[k-1].size {
				l.out = f
				return nil
			}
			f.Close()
		}
	}
	return l.begin(n, next, at)
}

func (l *Log) begin(n int64, next uint64, at time.Time) (err error) {
	path := l.dir.file(next)
	if l.out, err = os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC|os.O_APPEND, 0o600); err != nil {
		return err
	}
	if err := l.put([]byte(l.opt.Head)); err != nil {
		l.leave()
		os.Remove(path)
		return err
	}
	l.files = slices.DeleteFunc(l.files, func(f file) bool { return f.number == next }) // it had no record
	l.files = append(l.files, file{next, int64(len(l.opt.Head)), at})
	l.forget(n, at)
	return atomicfile.SyncDir(l.dir.Path)
}

// forget removes the oldest files until n more bytes fit, and those that are too old.
func (l *Log) forget(n int64, now time.Time) {
	total := n
	if l.out == nil {
		total += int64(len(l.opt.Head))
	}
	for _, f := range l.files {
		total += f.size
	}
	for len(l.files) > 0 {
		f := l.files[0]
		many := l.opt.Files > 0 && len(l.files) > l.opt.Files
		large := l.opt.Size > 0 && total > l.opt.Size
		old := l.opt.Age > 0 && now.Sub(f.newest) > l.opt.Age
		if len(l.files) == 1 && l.out != nil || !many && !large && !old {
			return
		}
		if err := os.Remove(l.dir.file(f.number)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return // tried again with the next record
		}
		total -= f.size
		l.files = l.files[1:]
		l.stats.Dropped++
	}
}

// Expire removes what is too old.
func (l *Log) Expire(now time.Time) {
	if k := len(l.files); k > 0 && l.opt.Age > 0 && now.Sub(l.files[k-1].newest) > l.opt.Age {
		l.leave()
	}
	l.forget(0, now)
}

// Sync makes what was appended survive a crash of the host.
func (l *Log) Sync() error {
	if l.out == nil || !l.dirty {
		return nil
	}
	l.dirty = false
	if err := unix.Fdatasync(int(l.out.Fd())); err != nil {
		return fmt.Errorf("sync %s: %w", l.out.Name(), err)
	}
	return nil
}

// Stats are the present figures.
func (l *Log) Stats() Stats {
	st := l.stats
	for _, f := range l.files {
		st.Bytes += uint64(f.size)
	}
	return st
}

// Close ends the log.
func (l *Log) Close() error {
	err := l.Sync()
	l.leave()
	return err
}
