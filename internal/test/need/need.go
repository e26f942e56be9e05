// Package need skips a test for which this machine or this user lacks something, and says what.
// The Makefile installs all of that, and sets COLOD_STRICT. Then the test fails instead.
package need

import (
	"os"
	"os/exec"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"colod/internal/sys/osthread"
	"colod/internal/sys/toolpath"
)

func init() { toolpath.Complete() }

// That ends the test unless it has what it needs.
func That(t testing.TB, has bool, what string) {
	t.Helper()
	switch {
	case has:
	case os.Getenv("COLOD_STRICT") != "":
		t.Fatalf("needs %s", what)
	default:
		t.Skipf("needs %s", what)
	}
}

// isRoot is false for the root of an ordinary container.
var isRoot = sync.OnceValue(func() bool {
	return os.Geteuid() == 0 && osthread.Throwaway(func() error { return unix.Unshare(unix.CLONE_NEWNET) }) == nil
})

// Root is for a test that makes namespaces, mounts or devices, or changes its user.
func Root(t testing.TB) {
	t.Helper()
	That(t, isRoot(), "root: use sudo, and --privileged for a container")
}

// Programs is for a test that runs these programs of PATH.
func Programs(t testing.TB, names ...string) {
	t.Helper()
	for _, name := range names {
		_, err := exec.LookPath(name)
		That(t, err == nil, "the program "+name+": sudo make setup installs it")
	}
}

// File is for a test that reads a file of a package.
func File(t testing.TB, path string) {
	t.Helper()
	_, err := os.Stat(path)
	That(t, err == nil, "the file "+path+": sudo make setup installs it")
}

// QEMU is for a test that starts a VM, which -short leaves out.
func QEMU(t testing.TB) {
	t.Helper()
	Time(t)
	Programs(t, "qemu-system-x86_64", "qemu-img")
}

// Time is for a test that takes too long for -short.
func Time(t testing.TB) {
	t.Helper()
	That(t, !testing.Testing() || !testing.Short(), "a run without -short")
}
