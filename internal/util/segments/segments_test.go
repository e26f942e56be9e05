package segments

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/test/must"
)

const head = "lines\n"

// lines are records of a line each, behind a head.
func lines(f *os.File) (int64, time.Time, error) {
	b, err := io.ReadAll(f)
	if !bytes.HasPrefix(b, []byte(head)) {
		return 0, time.Time{}, err
	}
	return int64(bytes.LastIndexByte(b, '\n')) + 1, time.Time{}, err
}

func in(t *testing.T) Dir {
	return Dir{Path: filepath.Join(t.TempDir(), "log"), Digits: 4, Suffix: ".x"}
}

func open(t *testing.T, d Dir, opt Options) *Log {
	t.Helper()
	opt.Head, opt.Scan = head, lines
	opt.FileSize = cmp.Or(opt.FileSize, 20)
	l, err := Open(d, opt)
	must.OK(t, err)
	t.Cleanup(func() { l.Close() })
	return l
}

// content is what the files hold, without their heads.
func content(t *testing.T, d Dir, from uint64) string {
	t.Helper()
	var all []string
	for f, err := range d.Files(from) {
		must.OK(t, err)
		b, err := io.ReadAll(f)
		must.OK(t, err)
		all = append(all, strings.ReplaceAll(strings.TrimPrefix(string(b), head), "\n", ""))
	}
	return strings.Join(all, " ")
}

var now = time.Date(2026, 11, 21, 12, 0, 0, 0, time.UTC)

// put appends records of four bytes with the numbers from to to.
func put(t *testing.T, l *Log, from, to int) {
	t.Helper()
	for i := from; i <= to; i++ {
		must.OK(t, l.Append(fmt.Appendf(nil, "%03d\n", i), uint64(i), now.Add(time.Duration(i)*time.Hour)))
	}
}

func TestLimits(t *testing.T) {
	for name, c := range map[string]struct {
		opt  Options
		want string
	}{
		"none":  {Options{}, "001002003 004005006 007008009 010"},
		"files": {Options{Files: 2}, "007008009 010"},
		"size":  {Options{Size: 50}, "004005006 007008009 010"},
		"age":   {Options{Age: 3 * time.Hour}, "007008009 010"},
	} {
		d := in(t)
		l := open(t, d, c.opt)
		put(t, l, 1, 10)
		if got := content(t, d, 0); got != c.want || l.Last() != 10 {
			t.Errorf("%s: %q, want %q; last file %d", name, got, c.want, l.Last())
		}
		// The newest file goes on after a restart.
		must.OK(t, l.Close())
		l = open(t, d, Options{})
		put(t, l, 11, 11)
		if got := content(t, d, 0); got != c.want+"011" {
			t.Errorf("%s, after a restart: %q", name, got)
		}
		l.opt.Age = time.Hour
		l.Expire(time.Now().Add(100 * time.Hour)) // a file read again has the time at which it was written
		if got := content(t, d, 0); got != "" || l.Stats().Bytes != 0 {
			t.Errorf("%s: %q has not expired", name, got)
		}
	}
}

func TestFilesFrom(t *testing.T) {
	d := in(t)
	put(t, open(t, d, Options{}), 1, 7)
	for from, want := range map[uint64]string{1: "001002003 004005006 007", 4: "004005006 007", 6: "004005006 007", 7: "007", 99: "007"} {
		if got := content(t, d, from); got != want {
			t.Errorf("from %d: %q, want %q", from, got, want)
		}
	}
	for range d.Files(0) {
		break
	}
}

// TestTorn: what a crash has torn is cut off, and other files are left alone.
func TestTorn(t *testing.T) {
	d := in(t)
	put(t, open(t, d, Options{}), 1, 4)
	for name, text := range map[string]string{"0004.x": head + "004\n00", "0005.x": head, "0006.x": "li", "7.x": "7", "notes.x": "notes", "0008.y": "8"} {
		must.OK(t, os.WriteFile(filepath.Join(d.Path, name), []byte(text), 0o600))
	}
	l := open(t, d, Options{})
	if st := l.Stats(); st.Torn != 4 || l.Last() != 4 {
		t.Errorf("%+v, last file %d", st, l.Last())
	}
	put(t, l, 5, 5)
	if got := content(t, d, 0); got != "001002003 004005" {
		t.Errorf("got %q", got)
	}
	for _, name := range []string{"7.x", "notes.x", "0008.y"} {
		if _, err := os.Stat(filepath.Join(d.Path, name)); err != nil {
			t.Error(err)
		}
	}
}

// TestFullDisk: a write that fails leaves nothing behind, also where the file cannot be cut, and
// the log goes on.
func TestFullDisk(t *testing.T) {
	for _, cut := range []bool{true, false} {
		d := in(t)
		l := open(t, d, Options{})
		put(t, l, 1, 2)
		l.write = func(f *os.File, b []byte) (int, error) {
			n, _ := f.Write(b[:len(b)/2])
			if !cut {
				f.Close()
			}
			return n, nil
		}
		if err := l.Append([]byte("xxx\n"), 3, now); !errors.Is(err, unix.ENOSPC) {
			t.Errorf("a short write: %v", err)
		}
		l.write = (*os.File).Write
		put(t, l, 3, 4)
		if got := content(t, d, 0); got != "001002003 004" && got != "001002xx 003004" {
			t.Errorf("got %q", got)
		}
		l.Close()
		if got := open(t, d, Options{}).Stats().Torn; (got == 0) != cut {
			t.Errorf("%d bytes were torn", got)
		}
	}
}
