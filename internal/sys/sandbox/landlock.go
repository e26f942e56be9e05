package sandbox

import (
	"errors"
	"fmt"
	"runtime"
	"syscall"
	"unsafe"
)

// Landlock's system calls and rights (linux/landlock.h). This package has no other package's constants, so that its init is an early one.
const (
	sysCreateRuleset = 444
	sysAddRule       = 445
	sysRestrictSelf  = 446

	askVersion   = 1 // LANDLOCK_CREATE_RULESET_VERSION
	pathBeneath  = 1 // LANDLOCK_RULE_PATH_BENEATH
	openPath     = 0x200000
	noNewPrivs   = 38 // PR_SET_NO_NEW_PRIVS
	setSeccomp   = 22 // PR_SET_SECCOMP
	seccompRules = 2  // SECCOMP_MODE_FILTER
)

const (
	fsExecute = 1 << iota
	fsWriteFile
	fsReadFile
	fsReadDir
	fsRemoveDir
	fsRemoveFile
	fsMakeChar
	fsMakeDir
	fsMakeReg
	fsMakeSock
	fsMakeFifo
	fsMakeBlock
	fsMakeSym
	fsRefer    // from version 2
	fsTruncate // from version 3

	fsFirst = fsRefer - 1 // all of version 1
	fsFile  = fsExecute | fsWriteFile | fsReadFile | fsTruncate
)

const (
	fsRead    = fsReadFile | fsReadDir
	fsProgram = fsRead | fsExecute
	fsWrite   = fsRead | fsWriteFile | fsTruncate
	fsSockets = fsMakeSock | fsRemoveFile
	fsFill    = fsWrite | fsRemoveFile | fsRemoveDir | fsMakeDir | fsMakeReg | fsMakeSock | fsMakeFifo
)

type ruleset struct {
	fs, net, scoped uint64
}

type beneath struct {
	allowed uint64
	dir     int32
}

// LandlockVersion is that of the kernel's Landlock; 0: it has none, or this process may not use it.
func LandlockVersion() int {
	n, _, errno := syscall.RawSyscall(sysCreateRuleset, 0, 0, askVersion)
	if errno != 0 {
		return 0
	}
	return int(n)
}

// MayFilter reports whether this process may use seccomp(2), as QEMU's own -sandbox does.
func MayFilter() bool {
	const call, available = 317, 2 // SECCOMP_GET_ACTION_AVAIL
	verdict := uint32(verdictAllow)
	_, _, errno := syscall.RawSyscall(call, available, 0, uintptr(unsafe.Pointer(&verdict)))
	return runtime.GOARCH == "amd64" && errno == 0
}

// lock takes from this process what s does not name. The calling thread is the one that becomes the program.
func lock(s *Spec) error {
	if _, _, errno := syscall.RawSyscall6(syscall.SYS_PRCTL, noNewPrivs, 1, 0, 0, 0, 0); errno != 0 {
		return fmt.Errorf("no new privileges: %w", errno)
	}
	var st State
	var err error
	if st.Files, err = lockFiles(s); err != nil {
		return fmt.Errorf("limit files with Landlock: %w", err)
	}
	rules := filter(s, syscall.Getpid())
	st.Calls = len(rules) > 0
	st.Network, st.Signals = st.Calls && !s.Network, st.Calls && !s.Forks || LandlockVersion() >= 6
	// A host that forbids this, or has a lower limit, has its reasons. The program runs, and is not recognised.
	_ = syscall.Setrlimit(markLimit, &syscall.Rlimit{Cur: st.mark(), Max: st.mark()})
	if !st.Calls {
		return nil
	}
	prog := syscall.SockFprog{Len: uint16(len(rules)), Filter: &rules[0]}
	_, _, errno := syscall.RawSyscall6(syscall.SYS_PRCTL, setSeccomp, seccompRules, uintptr(unsafe.Pointer(&prog)), 0, 0, 0)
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
	set, size := ruleset{fs: fsFirst}, uintptr(8)
	if version >= 2 {
		set.fs |= fsRefer
	}
	if version >= 3 {
		set.fs |= fsTruncate
	}
	if version >= 4 {
		size = 16
		if !s.Network {
			set.net = 3 // bind and connect of TCP
		}
	}
	if version >= 6 {
		size = 24
		set.scoped = 2 // signals
		if !s.Network {
			set.scoped |= 1 // abstract unix sockets
		}
	}
	fd, _, errno := syscall.RawSyscall(sysCreateRuleset, uintptr(unsafe.Pointer(&set)), size, 0)
	if errno != 0 {
		return false, errno
	}
	defer syscall.Close(int(fd))
	for _, r := range []struct {
		paths  []string
		rights uint64
	}{{s.Programs, fsProgram}, {s.Read, fsRead}, {s.Write, fsWrite}, {s.Fill, fsFill}, {s.Sockets, fsSockets}, {s.Bind, fsMakeSock}} {
		for _, p := range r.paths {
			if err := allow(int(fd), p, r.rights&set.fs); err != nil {
				return false, fmt.Errorf("%s: %w", p, err)
			}
		}
	}
	if _, _, errno := syscall.RawSyscall(sysRestrictSelf, fd, 0, 0); errno != 0 {
		return false, errno
	}
	return true, nil
}

func allow(set int, path string, rights uint64) error {
	fd, err := syscall.Open(path, openPath|syscall.O_CLOEXEC, 0)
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
	r := beneath{rights, int32(fd)}
	if _, _, errno := syscall.RawSyscall6(sysAddRule, uintptr(set), pathBeneath, uintptr(unsafe.Pointer(&r)), 0, 0, 0); errno != 0 {
		return errno
	}
	return nil
}
