package console

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/qmp"
)

func write(t *testing.T, path, text string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	must.OK(t, err)
	defer f.Close()
	if _, err := f.WriteString(text); err != nil {
		t.Fatal(err)
	}
}

func whole(t *testing.T, dir string) string {
	t.Helper()
	log, err := Log(dir)
	must.OK(t, err)
	defer log.Close()
	b, err := io.ReadAll(log)
	must.OK(t, err)
	return string(b)
}

// TestTail: it waits for more, begins at a line, and goes on when the log was emptied.
func TestTail(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, qmp.FileConsole)
	write(t, path, "one\ntwo\nthree")
	tail, err := Follow(dir, Size(dir))
	must.OK(t, err)
	defer tail.Close()
	if n, err := tail.Recent(10); n != int64(len("two\nthree")) || err != nil {
		t.Errorf("%d recent bytes, %v", n, err)
	}
	next := func(want string) {
		t.Helper()
		b := make([]byte, len(want))
		if _, err := io.ReadFull(tail, b); err != nil || string(b) != want {
			t.Errorf("%q, %v, want %q", b, err, want)
		}
	}
	next("two\nthree")
	time.AfterFunc(10*time.Millisecond, func() { write(t, path, " more") })
	next(" more")
	must.OK(t, os.Truncate(path, 0))
	write(t, path, "new")
	next("new")
	time.AfterFunc(10*time.Millisecond, func() { tail.Close() })
	if n, err := tail.Read(make([]byte, 1)); err == nil {
		t.Errorf("%d bytes after the end", n)
	}
}

// TestTakeOver: the log of a VM that was taken over begins with what the former primary printed, if
// all of that is there.
func TestTakeOver(t *testing.T) {
	for name, c := range map[string]struct {
		log  string
		size int64
		want string
	}{
		"whole":   {"boot\nlogin: ", 5, "boot\nlogin: after\n"},
		"empty":   {"", 0, "after\n"},
		"partial": {"bo", 5, "as secondary\nafter\n"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, qmp.FileConsole)
			write(t, path, "as secondary\n")
			must.OK(t, Copy(dir, strings.NewReader(c.log), c.size))
			must.OK(t, TakeOver(dir))
			write(t, path, "after\n")
			if got := whole(t, dir); got != c.want {
				t.Errorf("%q, want %q", got, c.want)
			}
			must.OK(t, Forget(dir))
			if err := TakeOver(dir); err != nil { // without a copy
				t.Fatal(err)
			}
			if got := whole(t, dir); got != c.want {
				t.Errorf("without a copy: %q, want %q", got, c.want)
			}
		})
	}
}

// TestCopyIsBounded: the copy of a long log keeps its end.
func TestCopyIsBounded(t *testing.T) {
	dir := t.TempDir()
	write(t, filepath.Join(dir, qmp.FileConsole), "")
	long := strings.Repeat("0123456789abcde\n", maxCopy/16+100_000)
	must.OK(t, Copy(dir, strings.NewReader(long), int64(len(long))))
	must.OK(t, TakeOver(dir))
	if got := whole(t, dir); len(got) < keptCopy || len(got) > maxCopy || !strings.HasSuffix(long, got) {
		t.Errorf("%d bytes of %d are kept, which are its end: %t", len(got), len(long), strings.HasSuffix(long, got))
	}
}
