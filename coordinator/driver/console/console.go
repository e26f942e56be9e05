// Package console connects people with the serial console and the screen of a running VM.
//
// QEMU writes what the VM prints into a log file, and reads what is typed from a pipe. So any
// number of people can watch and type, and none of them can block the VM. A parameter named dir is
// QEMU's run directory, which holds both.
package console

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"colod/qmp"
)

// Size returns the length of the console's current log file in bytes; 0 if there is none.
func Size(dir string) int64 {
	st, err := os.Stat(filepath.Join(dir, qmp.FileConsole))
	if err != nil {
		return 0
	}
	return st.Size()
}

// Log returns all console output that is kept, oldest first.
func Log(dir string) (io.ReadCloser, error) {
	path := filepath.Join(dir, qmp.FileConsole)
	now, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read the console's log: %w", err)
	}
	all := files{now}
	if old, err := os.Open(qmp.LogBefore(path)); err == nil {
		all = files{old, now}
	} else if !errors.Is(err, fs.ErrNotExist) {
		now.Close()
		return nil, fmt.Errorf("read the console's older log: %w", err)
	}
	return struct {
		io.Reader
		io.Closer
	}{all.reader(), all}, nil
}

type files []*os.File

func (f files) reader() io.Reader {
	all := make([]io.Reader, len(f))
	for i := range f {
		all[i] = f[i]
	}
	return io.MultiReader(all...)
}

func (f files) Close() error {
	var errs []error
	for _, one := range f {
		errs = append(errs, one.Close())
	}
	return errors.Join(errs...)
}

// Tail follows the console's log as it grows.
type Tail struct {
	log  *os.File
	told *os.File // inotify: the log has changed
	at   int64
}

// Follow opens the console's log at an offset. An offset beyond the end means that the log was
// emptied since, and the new log is then read from its beginning.
func Follow(dir string, at int64) (*Tail, error) {
	path := filepath.Join(dir, qmp.FileConsole)
	fail := func(err error) (*Tail, error) { return nil, fmt.Errorf("follow the console's log: %w", err) }
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return fail(err)
	}
	t := &Tail{told: os.NewFile(uintptr(fd), "inotify"), at: at}
	if _, err := unix.InotifyAddWatch(fd, path, unix.IN_MODIFY); err != nil {
		t.told.Close()
		return fail(fmt.Errorf("%s: %w", path, err))
	}
	if t.log, err = os.Open(path); err != nil {
		t.told.Close()
		return fail(err)
	}
	return t, nil
}

// Recent moves back to the beginning of a line, at most n bytes before the current offset. It
// returns by how many bytes it has moved.
func (t *Tail) Recent(n int64) (int64, error) {
	from := max(0, t.at-n)
	b := make([]byte, t.at-from)
	m, err := t.log.ReadAt(b, from)
	if err != nil && !errors.Is(err, io.EOF) {
		return 0, err
	}
	b = b[:m]
	if i := bytes.IndexByte(b, '\n'); from > 0 && i >= 0 {
		b = b[i+1:]
	}
	t.at -= int64(len(b))
	return int64(len(b)), nil
}

// At is the offset of the next byte.
func (t *Tail) At() int64 { return t.at }

// Read waits for more to be printed. [Tail.Close] ends the wait.
func (t *Tail) Read(b []byte) (int, error) {
	var events [4096]byte // their content is of no interest
	for {
		st, err := t.log.Stat()
		if err != nil {
			return 0, err
		}
		if st.Size() < t.at {
			t.at = 0
		}
		n, err := t.log.ReadAt(b, t.at)
		if n > 0 {
			t.at += int64(n)
			return n, nil
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return 0, err
		}
		if _, err := t.told.Read(events[:]); err != nil {
			return 0, err
		}
	}
}

func (t *Tail) Close() error { return errors.Join(t.told.Close(), t.log.Close()) }

// Input opens the pipe that feeds the VM's serial port. A serial port takes only a few bytes at a
// time, so a write blocks while the VM reads slowly. Close ends the wait.
func Input(dir string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, qmp.FileConsoleIn), os.O_WRONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("type on the VM's console: %w", err)
	}
	return f, nil
}

// Join connects a person with a console until ctx ends, the person hangs up or the log cannot be
// read. typed is called after each input that was passed to the VM.
func Join(ctx context.Context, person io.ReadWriteCloser, tail *Tail, input *os.File, typed func()) {
	hangUp := func() {
		person.Close()
		tail.Close()
		input.Close()
	}
	stop := context.AfterFunc(ctx, hangUp)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = io.Copy(notified{input, typed}, person) // ends when the person or QEMU closes
		tail.Close()
	}()
	_, _ = io.Copy(person, tail)
	if stop() {
		hangUp()
	}
	<-ended
}

// notified calls fn after each write.
type notified struct {
	io.Writer
	fn func()
}

func (n notified) Write(b []byte) (int, error) {
	m, err := n.Writer.Write(b)
	if m > 0 {
		n.fn()
	}
	return m, err
}

// End returns the last console output, at most limit bytes.
func End(dir string, limit int64) ([]byte, error) {
	log, err := Log(dir)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	var end []byte
	chunk := make([]byte, limit)
	for {
		n, err := io.ReadFull(log, chunk)
		end = append(end, chunk[:n]...)
		end = end[max(0, int64(len(end))-limit):]
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return end, nil
		}
		if err != nil {
			return nil, fmt.Errorf("read the console's log: %w", err)
		}
	}
}
