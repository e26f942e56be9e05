// Package qemutool knows what all programs of QEMU have in common: the files that they need in a
// sandbox, and the locks that they take on images.
package qemutool

import (
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"colod/internal/sys/sandbox"
	"colod/internal/util/lazyre"
)

// Files that every QEMU and its libraries use. /etc is not among them as a whole: colod's keys are
// there.
var (
	programFiles = []string{"/usr", "/lib", "/lib32", "/lib64", "/libx32", "/bin", "/sbin", "/opt", "/nix/store", "/gnu/store"}
	readFiles    = []string{
		"/etc/ld.so.cache", "/etc/ld.so.conf", "/etc/ld.so.conf.d", "/etc/ld.so.preload", "/etc/malloc.conf", "/etc/localtime", "/etc/alternatives",
		"/etc/gnutls", "/etc/crypto-policies", "/etc/ssl/openssl.cnf", "/etc/ssl/certs", "/etc/ca-certificates", "/etc/pki/tls", "/etc/pki/ca-trust",
		"/etc/nsswitch.conf", "/etc/passwd", "/etc/group", "/etc/hosts", "/etc/host.conf", "/etc/resolv.conf", "/etc/gai.conf", "/etc/services",
		"/etc/qemu", "/sys", "/proc/sys",
		// Not all of /proc/self: its net/unix has the names of all sockets.
		"/proc/self/status", "/proc/self/stat", "/proc/self/statm", "/proc/self/maps", "/proc/self/auxv", "/proc/self/limits", "/proc/self/mountinfo",
		"/proc/self/mounts", "/proc/self/cgroup", "/proc/self/cmdline", "/proc/self/fd", "/proc/self/fdinfo",
		"/proc/filesystems", "/proc/cpuinfo", "/proc/meminfo", "/proc/stat", "/proc/version",
	}
)

// scriptPaths are the paths that a script names.
var scriptPaths = lazyre.New(`/[A-Za-z0-9_.+@/-]+`)

// MakeSpec returns what the program bin needs to start. It leaves out directories for which
// holdsPrivate is true.
func MakeSpec(bin string, holdsPrivate func(dir string) bool) sandbox.Spec {
	return sandbox.Spec{Programs: slices.Concat(programFiles, locateFiles(bin, holdsPrivate)), Read: slices.Clone(readFiles), Forks: isScript(bin)}
}

// Confine returns the command for a program that reads images. It reaches the files of s, and no
// others.
func Confine(ctx context.Context, program string, s sandbox.Spec, args ...string) (*exec.Cmd, error) {
	bin, err := exec.LookPath(program)
	if err != nil {
		return nil, err
	}
	own := MakeSpec(bin, func(string) bool { return false })
	s.Programs, s.Forks = own.Programs, own.Forks
	s.Read = slices.Concat(s.Read, own.Read)
	s.Write = slices.Concat(s.Write, []string{"/dev/null", "/dev/urandom"})
	return sandbox.Command(ctx, s, append(os.Environ(), "LC_ALL=C"), bin, args...)
}

// locateFiles returns where a QEMU that is not the distribution's has its files.
func locateFiles(bin string, holdsPrivate func(string) bool) []string {
	at := []string{bin}
	if real, err := filepath.EvalSymlinks(bin); err == nil && real != bin {
		at = append(at, real)
	}
	if isScript(bin) {
		if f, err := os.Open(bin); err == nil {
			text, _ := io.ReadAll(io.LimitReader(f, 64<<10))
			f.Close()
			for _, p := range scriptPaths().FindAllString(string(text), 100) {
				if !holdsPrivate(p) && strings.Count(p, "/") > 1 {
					at = append(at, p)
				}
			}
		}
	}
	for _, p := range at[:len(at):len(at)] {
		dir := filepath.Dir(p)
		if filepath.Base(dir) == "bin" {
			dir = filepath.Dir(dir)
		}
		if strings.Count(dir, "/") > 1 && !holdsPrivate(dir) {
			at = append(at, dir)
		}
	}
	return at
}

func isScript(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	var b [2]byte
	_, err = io.ReadFull(f, b[:])
	return err == nil && string(b[:]) == "#!"
}
