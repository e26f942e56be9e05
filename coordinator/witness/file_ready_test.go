package witness

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/qmp/qmptest"
)

func TestMain(m *testing.M) {
	defer qmptest.Tidy()()
	m.Run()
}

// TestFileNotReady: each state in which the directory can be read, or is there, but would not take
// a swap.
func TestFileNotReady(t *testing.T) {
	need.Root(t)
	ctx := t.Context()
	dir := t.TempDir()
	mount := func(flags uintptr, data string) {
		t.Helper()
		must.OK(t, unix.Mount("none", dir, "tmpfs", flags, data))
	}
	mount(0, "size=64k")
	t.Cleanup(func() {
		if err := unix.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	})
	f, err := OpenFile(dir)
	must.OK(t, err)
	r := rec(1, "a", "")
	if _, err := f.Swap(ctx, Record{}, r); err != nil {
		t.Fatal(err)
	}
	check := func(what, want string) {
		t.Helper()
		err := f.Ready(ctx, "p", "q")
		if want == "" && err == nil {
			return
		}
		why := new(NotReadyError)
		if !errors.As(err, &why) || !why.Refused || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s: %v, want %q", what, err, want)
		}
	}
	check("well", "")
	if left, err := filepath.Glob(filepath.Join(dir, ".*")); err != nil || len(left) > 0 {
		t.Errorf("left: %v, %v", left, err)
	}
	if err := os.WriteFile(filepath.Join(dir, "fill"), make([]byte, 1<<20), 0o600); err == nil {
		t.Fatal("there is room for everything")
	}
	check("full", "the file system of the record directory "+dir+" is full: free some space there")
	must.OK(t, os.Remove(filepath.Join(dir, "fill")))
	check("not full", "")
	mount(unix.MS_REMOUNT|unix.MS_RDONLY, "")
	check("read-only", "the record directory "+dir+" is read-only: mount its file system writable")
	mount(unix.MS_REMOUNT, "")
	check("writable", "")
	if err := f.notReady(&os.PathError{Op: "open", Path: dir, Err: unix.EACCES}); !strings.HasPrefix(err.Error(), "colod may not write to the record directory "+dir) {
		t.Errorf("no rights: %v", err)
	}
	if got, err := f.Get(ctx, "p"); err != nil || got != r {
		t.Errorf("record: %v, %v", got, err)
	}
	must.OK(t, os.WriteFile(filepath.Join(dir, "q.record"), []byte("?"), 0o600))
	if err := f.Ready(ctx, "p", "q"); !errors.As(err, new(*CorruptError)) {
		t.Errorf("a record that cannot be read: %v", err)
	}
}

// TestFileSystemDoesNotAnswer: the one who asks gets an answer in time, and only one waits for the
// file system.
func TestFileSystemDoesNotAnswer(t *testing.T) {
	f, dir := open(t)
	path := filepath.Join(dir, "p.record")
	// opened to read, it holds the caller until somebody writes
	if err := unix.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		err := f.Ready(ctx, "p")
		cancel()
		if why := new(NotReadyError); !errors.As(err, &why) || why.Refused || !strings.Contains(err.Error(), "does not answer") {
			t.Fatalf("%v", err)
		}
	}
	w, err := os.OpenFile(path, os.O_WRONLY, 0) // waits for the reader
	if err == nil {
		err = errors.Join(w.Close(), os.Remove(path))
	}
	must.OK(t, err)
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		if err = f.Ready(t.Context(), "p"); err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}
