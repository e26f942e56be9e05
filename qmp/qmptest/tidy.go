package qmptest

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const tidyEnv = "COLOD_TEST_TIDY"

// Tidy gives the tests of a package a directory of their own for temporary files, for TestMain. A
// second process removes it when the first one has ended, in whatever way: also by a time limit,
// Ctrl-C or SIGKILL, after which no test cleans up. Before that, it ends all processes that use the
// directory, and unmounts what is mounted there. The returned function does all of this at once.
func Tidy() (end func()) {
	if dir := os.Getenv(tidyEnv); dir != "" {
		_, _ = io.Copy(io.Discard, os.Stdin) // until the test process has closed the pipe or ended
		tidy(dir)
		os.Exit(0)
	}
	dir, err := os.MkdirTemp("", "colod-*-t") // short, as sockets are made there; the suffix keeps one name from being a prefix of another
	if err != nil {
		panic(err)
	}
	in, out, err := os.Pipe()
	if err != nil {
		panic(err)
	}
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = append(os.Environ(), tidyEnv+"="+dir)
	cmd.Stdin = in
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // Ctrl-C must not reach the second process
	if err := cmd.Start(); err != nil {
		panic(err)
	}
	in.Close()
	os.Setenv("TMPDIR", dir)
	return func() {
		out.Close()
		_ = cmd.Wait()
	}
}

func tidy(dir string) {
	for limit := time.Now().Add(20 * time.Second); endProcesses(dir) > 0 && time.Now().Before(limit); {
		time.Sleep(20 * time.Millisecond)
	}
	loops, _ := filepath.Glob("/sys/block/loop*/loop/backing_file")
	for _, l := range loops {
		if file, _ := os.ReadFile(l); strings.HasPrefix(string(file), dir+"/") {
			_ = exec.Command("losetup", "--detach", "/dev/"+strings.Split(l, "/")[3]).Run()
		}
	}
	mounts, _ := os.ReadFile("/proc/self/mountinfo")
	for _, line := range slices.Backward(strings.Split(string(mounts), "\n")) {
		if f := strings.Fields(line); len(f) > 4 && strings.HasPrefix(f[4], dir+"/") {
			_ = unix.Unmount(f[4], unix.MNT_DETACH)
		}
	}
	if err := os.RemoveAll(dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
}

// endProcesses kills the processes that have the directory in their arguments or their environment,
// as all processes that the tests start have. It returns how many there were.
func endProcesses(dir string) (n int) {
	all, _ := filepath.Glob("/proc/[0-9]*")
	for _, p := range all {
		pid, _ := strconv.Atoi(filepath.Base(p))
		args, _ := os.ReadFile(p + "/cmdline")
		env, _ := os.ReadFile(p + "/environ")
		if pid != os.Getpid() && (bytes.Contains(args, []byte(dir)) || bytes.Contains(env, []byte(dir))) {
			n++
			_ = unix.Kill(pid, unix.SIGKILL)
		}
	}
	return n
}
