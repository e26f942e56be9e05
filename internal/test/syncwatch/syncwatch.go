// Package syncwatch shows a test which files are synced, and when, and lets a sync fail. A missing
// sync has no other effect before a power cut.
//
// The kernel holds each fsync and fdatasync until the test has answered (seccomp_unotify(2)). That
// needs no privilege and no hook in the code under test.
package syncwatch

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"colod/internal/test/must"
)

// Watcher sees the syncs of this process and of the programs that it starts.
type Watcher struct {
	hook atomic.Pointer[func(path string) bool]
}

// Run runs the body of a top-level test in a process of its own, because a filter cannot be
// removed.
func Run(t *testing.T, body func(*Watcher)) {
	t.Helper()
	const inside = "COLOD_TEST_WATCHES_SYNCS"
	if os.Getenv(inside) == "" {
		temp, err := filepath.EvalSymlinks(os.TempDir()) // the kernel reports paths without links
		must.OK(t, err)
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), inside+"=1", "TMPDIR="+temp)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		} else if !strings.Contains(string(out), "--- PASS: "+t.Name()+" ") {
			t.Skipf("%s", out)
		}
		return
	}
	listener, err := installFilter()
	if err != nil {
		t.Skipf("syncs cannot be watched here: %v", err)
	}
	w := new(Watcher)
	var server sync.WaitGroup
	var ended atomic.Bool
	server.Go(func() {
		for !ended.Load() {
			w.answerSync(listener)
		}
	})
	t.Cleanup(func() {
		ended.Store(true)
		server.Wait()
		unix.Close(listener)
	})
	body(w)
}

// Watch runs do, and calls hook before each sync, on another goroutine. If hook returns false, the
// sync fails with EIO. After a signal, hook may see a sync twice.
func (w *Watcher) Watch(do func(), hook func(path string) bool) {
	w.hook.Store(&hook)
	defer w.hook.Store(nil)
	do()
}

// Require fails the test unless do succeeds, and syncs a file that matches pattern at a moment at
// which when is true. when may be nil.
func (w *Watcher) Require(t *testing.T, pattern string, when func() bool, do func() error) {
	t.Helper()
	var seen atomic.Bool
	var err error
	w.Watch(func() { err = do() }, func(path string) bool {
		if is, _ := filepath.Match(pattern, path); is && (when == nil || when()) {
			seen.Store(true)
		}
		return true
	})
	must.OK(t, err)
	if !seen.Load() {
		t.Errorf("%s is not synced, or at the wrong moment", pattern)
	}
}

// Fail returns what do returns while the files that match pattern cannot be synced.
func (w *Watcher) Fail(pattern string, do func() error) (err error) {
	w.Watch(func() { err = do() }, func(path string) bool {
		is, _ := filepath.Match(pattern, path)
		return !is
	})
	return err
}

func installFilter() (listener int, err error) {
	const isEqual = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the call
		{Code: isEqual, K: unix.SYS_FSYNC, Jt: 2},
		{Code: isEqual, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	runtime.LockOSThread() // both calls must come from one thread
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_TSYNC | unix.SECCOMP_FILTER_FLAG_TSYNC_ESRCH
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, errno
	}
	return int(fd), nil
}

// request and response are struct seccomp_notif and seccomp_notif_resp of linux/seccomp.h.
type request struct {
	id     uint64
	thread uint32
	_      [3]uint32
	_      uint64
	args   [6]uint64
}

type response struct {
	id    uint64
	_     int64
	errno int32
	flags uint32
}

// answerSync answers one sync, if one comes soon.
func (w *Watcher) answerSync(listener int) {
	if n, _ := unix.Poll([]unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}, 20); n <= 0 {
		return
	}
	var q request
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(listener), unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&q))); errno != 0 {
		return // a signal has interrupted the sync, which comes again
	}
	r := response{id: q.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
	path, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", q.thread, int32(q.args[0])))
	if hook := w.hook.Load(); hook != nil && !(*hook)(path) {
		r = response{id: q.id, errno: -int32(unix.EIO)}
	}
	for errno := unix.EINTR; errno == unix.EINTR; {
		_, _, errno = unix.Syscall(unix.SYS_IOCTL, uintptr(listener), unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&r)))
	}
}
