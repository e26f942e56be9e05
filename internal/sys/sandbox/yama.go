package sandbox

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// With kernel.yama.ptrace_scope=1, only a process's ancestors may read its memory or borrow its
// descriptors, and a restarted colod is no ancestor of its QEMUs. The process itself can lift that
// rule, for good and across exec (Documentation/admin-guide/LSM/Yama.rst in Linux). The usual rules
// stay: other users have no access, and neither has a program that this package has confined.

// allowAccess lets later processes of this user inspect the calling one.
func allowAccess() {
	_ = unix.Prctl(unix.PR_SET_PTRACER, unix.PR_SET_PTRACER_ANY, 0, 0, 0) // EINVAL: the kernel has no Yama
}

// YamaScope returns kernel.yama.ptrace_scope; 0 also if the kernel has no Yama.
func YamaScope() int {
	text, _ := os.ReadFile("/proc/sys/kernel/yama/ptrace_scope")
	scope, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	return scope
}

// ExplainRefusedAccess returns the likely reason why this process may not inspect a QEMU.
func ExplainRefusedAccess() string {
	switch scope := YamaScope(); scope {
	case 0:
		return "QEMU runs as another user, or a security policy refuses colod the right of ptrace"
	case 1:
		return "kernel.yama.ptrace_scope is 1, and this QEMU was started without an exception for colod"
	default:
		return fmt.Sprintf("kernel.yama.ptrace_scope is %d", scope)
	}
}
