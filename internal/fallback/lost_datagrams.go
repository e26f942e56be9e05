package fallback

// LostDatagrams is a fallback of a protected VM's primary.
var LostDatagrams = define("lost-datagrams",
	"a checkpoint can lose a datagram that arrives while QEMU pauses the VM",
	"load the kernel module cls_bpf, set kernel.yama.ptrace_scope to 0 or 1, and allow the service pidfd_getfd as colod.service does, then restart colod on that host")
