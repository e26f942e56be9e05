package qmp

import (
	"fmt"
	"os"
	"os/exec"
	"unsafe"

	"golang.org/x/sys/unix"

	"colod/internal/sys/osthread"
)

// KVM can keep its log of changed memory in two ways. QEMU prefers the newer one, whose log begins
// with every page set. That costs a migration nothing, as it sends every page first. But the
// secondary uses this log when it loads a checkpoint, so the first checkpoint would copy the VM's
// whole memory within the host, in twice the time of everything else together, while both copies
// are stopped. With the older way the log begins empty, and the first checkpoint is like all
// others.
//
// QEMU has no option for it. It asks KVM for the newer way, and a seccomp filter answers this one
// question with no.
const (
	kvmCheckExtension     = 0xae03 // KVM_CHECK_EXTENSION
	kvmManualDirtyLog     = 168    // KVM_CAP_MANUAL_DIRTY_LOG_PROTECT2
	seccompAnswerZero     = unix.SECCOMP_RET_ERRNO
	seccompNumber         = 0 // offsets in struct seccomp_data
	seccompArchitecture   = 4
	seccompSecondArgument = 24
	seccompThirdArgument  = 32
)

// startKVM is startPlain for a VM with KVM.
func startKVM(cmd *exec.Cmd) error {
	start := func() error {
		_ = emptyDirtyLog() // without it the first checkpoint takes longer
		return startWithout(cmd)
	}
	// A new thread is in the process's network namespace, and QEMU belongs in the caller's.
	own, err := os.Readlink("/proc/thread-self/ns/net")
	if err != nil {
		return fmt.Errorf("find the network namespace: %w", err)
	}
	if all, err := os.Readlink("/proc/self/ns/net"); err == nil && all != own {
		return osthread.InNetns(fmt.Sprintf("/proc/self/task/%d/ns/net", unix.Gettid()), start)
	}
	return osthread.Throwaway(start)
}

// emptyDirtyLog lets the calling thread and the programs that it starts find a KVM without the
// newer log. It cannot be undone.
func emptyDirtyLog() error {
	load := func(offset uint32) unix.SockFilter {
		return unix.SockFilter{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: offset}
	}
	unless := func(value uint32, skip uint8) unix.SockFilter { // continues if the loaded word equals value, else skips
		return unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: value, Jf: skip}
	}
	filter := []unix.SockFilter{
		load(seccompArchitecture), unless(unix.AUDIT_ARCH_X86_64, 7),
		load(seccompNumber), unless(unix.SYS_IOCTL, 5),
		load(seccompSecondArgument), unless(kvmCheckExtension, 3),
		load(seccompThirdArgument), unless(kvmManualDirtyLog, 1),
		{Code: unix.BPF_RET | unix.BPF_K, K: seccompAnswerZero},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil { // else only root may install a filter
		return fmt.Errorf("give up new privileges: %w", err)
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	// Kernels before 5.16 slow down a filtered program as a guard against itself (Speculative Store
	// Bypass), which QEMU does not need.
	_, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_SPEC_ALLOW, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return fmt.Errorf("filter QEMU's questions to KVM: %w", errno)
	}
	return nil
}
