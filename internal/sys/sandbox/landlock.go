package sandbox

import (
	"errors"
	"fmt"
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// This file confines the calling process before it becomes another program, such as QEMU. Landlock
// limits it to the files in its Spec (sandbox.go), and filter.go limits its system calls. The mark
// is a value of a resource limit, from which colod later reads the State of the confinement.
//
// go-landlock (0.11.2) is not used, because it silently drops limits on some kernels, and brings C
// code.

// Sets of Landlock's rights (landlock(7)).
const (
	fsVersion1 = unix.LANDLOCK_ACCESS_FS_MAKE_SYM<<1 - 1 // all rights of Landlock's first version

	fsRead    = unix.LANDLOCK_ACCESS_FS_READ_FILE | unix.LANDLOCK_ACCESS_FS_READ_DIR
	fsProgram = fsRead | unix.LANDLOCK_ACCESS_FS_EXECUTE
	fsWrite   = fsRead | unix.LANDLOCK_ACCESS_FS_WRITE_FILE | unix.LANDLOCK_ACCESS_FS_TRUNCATE
	fsBind    = unix.LANDLOCK_ACCESS_FS_MAKE_SOCK
	fsSockets = fsBind | unix.LANDLOCK_ACCESS_FS_REMOVE_FILE
	fsFill    = fsWrite | fsSockets | unix.LANDLOCK_ACCESS_FS_REMOVE_DIR | unix.LANDLOCK_ACCESS_FS_MAKE_DIR |
		unix.LANDLOCK_ACCESS_FS_MAKE_REG | unix.LANDLOCK_ACCESS_FS_MAKE_FIFO

	fsFile = (fsProgram | fsWrite) &^ unix.LANDLOCK_ACCESS_FS_READ_DIR // the kernel refuses others on a file
)

// LandlockVersion is that of the kernel's Landlock; 0: it has none, or this process may not use it.
func LandlockVersion() int {
	n, _, errno := syscall.RawSyscall(unix.SYS_LANDLOCK_CREATE_RULESET, 0, 0, unix.LANDLOCK_CREATE_RULESET_VERSION)
	if errno != 0 {
		return 0
	}
	return int(n)
}

// MayFilter reports whether this process may use seccomp(2), as QEMU's own -sandbox does.
func MayFilter() bool {
	verdict := uint32(verdictAllow)
	_, _, errno := syscall.RawSyscall(unix.SYS_SECCOMP, unix.SECCOMP_GET_ACTION_AVAIL, 0, uintptr(unsafe.Pointer(&verdict)))
	return runtime.GOARCH == "amd64" && errno == 0
}

// lock takes from this process what s does not name. The calling thread is the one that becomes the
// program.
func lock(s *Spec) error {
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("no new privileges: %w", err)
	}
	var st State
	var err error
	if st.Files, err = lockFiles(s); err != nil {
		return fmt.Errorf("limit files with Landlock: %w", err)
	}
	rules := filter(s, syscall.Getpid())
	st.Calls = len(rules) > 0
	st.Network, st.Signals = st.Calls && !s.Network, st.Calls && !s.Forks || LandlockVersion() >= 6
	// A host that forbids this, or has a lower limit, has its reasons. The program runs, and is not
	// recognised.
	_ = syscall.Setrlimit(markLimit, &syscall.Rlimit{Cur: st.mark(), Max: st.mark()})
	if !st.Calls {
		return nil
	}
	prog := syscall.SockFprog{Len: uint16(len(rules)), Filter: &rules[0]}
	_, _, errno := syscall.RawSyscall6(syscall.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&prog)), 0, 0, 0)
	runtime.KeepAlive(rules)
	if errno != 0 {
		return fmt.Errorf("filter of system calls: %w", errno)
	}
	return nil
}

func lockFiles(s *Spec) (bool, error) {
	version := LandlockVersion()
	if version == 0 {
		return false, nil
	}
	// An older kernel accepts the whole structure if the fields that it does not know are zero.
	set := unix.LandlockRulesetAttr{Handled_access_fs: fsVersion1}
	if version >= 2 {
		set.Handled_access_fs |= unix.LANDLOCK_ACCESS_FS_REFER
	}
	if version >= 3 {
		set.Handled_access_fs |= unix.LANDLOCK_ACCESS_FS_TRUNCATE
	}
	if version >= 4 && !s.Network {
		set.Handled_access_net = unix.LANDLOCK_ACCESS_NET_BIND_TCP | unix.LANDLOCK_ACCESS_NET_CONNECT_TCP
	}
	if version >= 6 {
		set.Scoped = unix.LANDLOCK_SCOPE_SIGNAL
		if !s.Network {
			set.Scoped |= unix.LANDLOCK_SCOPE_ABSTRACT_UNIX_SOCKET
		}
	}
	fd, _, errno := syscall.RawSyscall(unix.SYS_LANDLOCK_CREATE_RULESET, uintptr(unsafe.Pointer(&set)), unsafe.Sizeof(set), 0)
	if errno != 0 {
		return false, errno
	}
	defer syscall.Close(int(fd))
	for _, r := range []struct {
		paths  []string
		rights uint64
	}{{s.Programs, fsProgram}, {s.Read, fsRead}, {s.Write, fsWrite}, {s.Fill, fsFill}, {s.Sockets, fsSockets}, {s.Bind, fsBind}} {
		for _, p := range r.paths {
			if err := allow(int(fd), p, r.rights&set.Handled_access_fs); err != nil {
				return false, fmt.Errorf("%s: %w", p, err)
			}
		}
	}
	if _, _, errno := syscall.RawSyscall(unix.SYS_LANDLOCK_RESTRICT_SELF, fd, 0, 0); errno != 0 {
		return false, errno
	}
	return true, nil
}

func allow(set int, path string, rights uint64) error {
	fd, err := syscall.Open(path, unix.O_PATH|syscall.O_CLOEXEC, 0)
	if errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.EACCES) {
		return nil // nor can the program open it
	}
	if err != nil {
		return err
	}
	defer syscall.Close(fd)
	var st syscall.Stat_t
	if err := syscall.Fstat(fd, &st); err != nil {
		return err
	}
	if st.Mode&syscall.S_IFMT != syscall.S_IFDIR {
		rights &= fsFile
	}
	if rights == 0 {
		return nil
	}
	r := unix.LandlockPathBeneathAttr{Allowed_access: rights, Parent_fd: int32(fd)}
	if _, _, errno := syscall.RawSyscall6(unix.SYS_LANDLOCK_ADD_RULE, uintptr(set), unix.LANDLOCK_RULE_PATH_BENEATH, uintptr(unsafe.Pointer(&r)), 0, 0, 0); errno != 0 {
		return errno
	}
	return nil
}
