package qmp

import (
	"path/filepath"
	"slices"
	"strings"
)

// This file lets QEMU use the memory allocator jemalloc, which shortens the pauses of checkpoints.

// jemallocDirs are where distributions have jemalloc's library: Debian and Ubuntu, Fedora and SUSE,
// Arch.
var jemallocDirs = []string{"/usr/lib/x86_64-linux-gnu", "/usr/lib64", "/usr/lib"}

// Jemalloc returns the path of jemalloc's library on this host, "" if there is none.
//
// Whenever its RCU thread has nothing to do, QEMU has the C library give free memory back to the
// kernel (malloc_trim, util/rcu.c). After a checkpoint that happens soon, and the next checkpoint
// takes the memory again, page by page. With another allocator there is nothing to give back. The
// median pause of an idle, emulated VM in epochs of 5 to 20 ms, without and with jemalloc: 15 and
// 4.5 ms with QEMU 11.1.3, 4.1 and 3.1 ms with 10.0.13; no difference with 7.2.
func Jemalloc() string { return findJemalloc(jemallocDirs) }

func findJemalloc(dirs []string) string {
	for _, dir := range dirs {
		if found, err := filepath.Glob(filepath.Join(dir, "libjemalloc.so.2")); err == nil && len(found) > 0 {
			return found[0]
		}
	}
	return ""
}

// preload adds a library to those that the environment has the dynamic linker load first.
func preload(env []string, library string) []string {
	const name = "LD_PRELOAD="
	i := slices.IndexFunc(env, func(e string) bool { return strings.HasPrefix(e, name) })
	if i < 0 {
		return append(env, name+library)
	}
	env = slices.Clone(env)
	if env[i] != name {
		env[i] += ":"
	}
	env[i] += library
	return env
}
