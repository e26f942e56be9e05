package sandbox

import (
	"runtime"
	"syscall"
)

// This file builds the seccomp filter, which refuses system calls to a confined program such as
// QEMU. The program's Spec (sandbox.go) says what it may reach. markLimit is the resource limit
// whose value marks a process as confined, so the program must not change it.
//
// go-seccomp-bpf (1.6.0) is not used, because its filter allows calls of other architectures, and
// compares arguments wrongly.

// forbidden are system calls that no QEMU needs, by their numbers on x86-64. Their error is EPERM.
var forbidden = []uint32{
	// Files that Landlock knows only when they are opened.
	76,           // truncate
	90, 268, 452, // chmod, fchmodat, fchmodat2
	92, 94, 260, // chown, lchown, fchownat
	132, 235, 261, 280, // utime, utimes, futimesat, utimensat
	188, 189, 197, 198, 463, 466, // setxattr, lsetxattr, removexattr, lremovexattr, setxattrat, removexattrat
	253, 294, 300, // inotify_init, inotify_init1, fanotify_init: names of sockets, see colod/qmp
	// Other processes.
	101, 310, 311, 312, // ptrace, process_vm_readv, process_vm_writev, kcmp
	424, 438, 440, 448, // pidfd_send_signal, pidfd_getfd, process_madvise, process_mrelease
	251, 256, // ioprio_set, migrate_pages
	// The host, for a QEMU that runs as root.
	155, 165, 166, 272, 308, // pivot_root, mount, umount2, unshare, setns
	428, 429, 430, 432, 433, 442, // open_tree, move_mount, fsopen, fsmount, fspick, mount_setattr
	163, 167, 168, 169, 179, // acct, swapon, swapoff, reboot, quotactl
	175, 176, 246, 313, 320, // init_module, delete_module, kexec_load, finit_module, kexec_file_load
	164, 227, 305, 172, 173, // settimeofday, clock_settime, clock_adjtime, iopl, ioperm
	248, 249, 250, 298, 304, 321, // add_key, request_key, keyctl, perf_event_open, open_by_handle_at, bpf
}

const (
	callIOUring = 425 // io_uring_setup

	// struct seccomp_data
	atNumber = 0
	atArch   = 4
	atArgs   = 16

	archX86 = 0xc000003e // AUDIT_ARCH_X86_64
	x32     = 0x40000000 // calls with this bit are those of another ABI

	verdictAllow = 0x7fff0000                         // SECCOMP_RET_ALLOW
	verdictDeny  = 0x00050000 | uint32(syscall.EPERM) // SECCOMP_RET_ERRNO
	load         = syscall.BPF_LD | syscall.BPF_W | syscall.BPF_ABS
	equal        = syscall.BPF_JMP | syscall.BPF_JEQ | syscall.BPF_K
	atLeast      = syscall.BPF_JMP | syscall.BPF_JGE | syscall.BPF_K
	verdict      = syscall.BPF_RET | syscall.BPF_K
)

// test looks at the lower half of one argument of a system call: the kernel reads no more of those
// used here.
type test struct {
	arg    uint32
	only   bool // the values alone are allowed; else they alone are refused
	values []uint32
}

// judged are system calls that are allowed with some arguments.
type judged struct {
	call  uint32
	tests []test
}

func arguments(s *Spec, pid uint32) []judged {
	families := []uint32{syscall.AF_UNIX}
	if s.Network {
		families = append(families, syscall.AF_INET, syscall.AF_INET6)
	}
	self := []uint32{0, pid}
	if s.Forks {
		self = self[:1]
	}
	all := []judged{
		{41, []test{{0, true, families}}},                               // socket; not netlink's, which lists the names of all unix sockets
		{72, []test{{1, false, []uint32{8, 10, 15}}}},                   // fcntl: F_SETOWN, F_SETSIG, F_SETOWN_EX send signals
		{16, []test{{1, false, []uint32{0x8901, 0x8902, 0x5412}}}},      // ioctl: FIOSETOWN, SIOCSPGRP do, too; TIOCSTI types at a terminal
		{160, []test{{0, false, []uint32{markLimit}}}},                  // setrlimit
		{302, []test{{0, true, self}, {1, false, []uint32{markLimit}}}}, // prlimit64
		// tkill, which is musl's pthread_kill. The thread may be another program's: only SIGUSR1
		// and the C library's own signals, which harm none.
		{200, []test{{1, true, []uint32{10, 32, 33, 34}}}},
	}
	if !s.Forks {
		for _, call := range []uint32{62, 129, 234, 297} { // kill, rt_sigqueueinfo, tgkill, rt_tgsigqueueinfo
			all = append(all, judged{call, []test{{0, true, []uint32{pid}}}})
		}
	}
	return all
}

// filter is the program that decides about each system call (seccomp(2)); none on other processors
// than x86-64.
func filter(s *Spec, pid int) []syscall.SockFilter {
	if runtime.GOARCH != "amd64" {
		return nil
	}
	op := func(code uint16, k uint32, yes, no int) syscall.SockFilter {
		return syscall.SockFilter{Code: code, K: k, Jt: uint8(yes), Jf: uint8(no)}
	}
	deny, allow := op(verdict, verdictDeny, 0, 0), op(verdict, verdictAllow, 0, 0)
	p := []syscall.SockFilter{
		op(load, atArch, 0, 0), op(equal, archX86, 1, 0), deny,
		op(load, atNumber, 0, 0), op(atLeast, x32, 0, 1), deny,
	}
	calls := forbidden
	if !s.IOUring {
		calls = append(calls[:len(calls):len(calls)], callIOUring)
	}
	for _, n := range calls {
		p = append(p, op(equal, n, 0, 1), deny)
	}
	for _, j := range arguments(s, uint32(pid)) {
		var block []syscall.SockFilter
		for _, t := range j.tests {
			block = append(block, op(load, atArgs+8*t.arg, 0, 0))
			for i, v := range t.values {
				if t.only {
					block = append(block, op(equal, v, len(t.values)-i, 0)) // behind the refusal
				} else {
					block = append(block, op(equal, v, 0, 1), deny)
				}
			}
			if t.only {
				block = append(block, deny)
			}
		}
		block = append(block, allow)
		p = append(append(p, op(equal, j.call, 0, len(block))), block...)
	}
	return append(p, allow)
}
