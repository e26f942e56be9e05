package fallback

// Kind is one row of the table of fallbacks. Programs read Name, so it never changes.
type Kind struct {
	Name   string
	Effect string // what is off, and what that costs
	Fix    string
}

// kinds is the table, in the order in which people read it.
var kinds []*Kind

func define(name, effect, fix string) *Kind {
	k := &Kind{Name: name, Effect: effect, Fix: fix}
	kinds = append(kinds, k)
	return k
}

// Fallbacks of a host.
var (
	NoHeartbeats = define("no-heartbeats",
		"there are no heartbeats over UDP, so the loss of a host is noticed later",
		"free the UDP port of listen, then restart colod")
	HeartbeatPriority = define("heartbeat-priority",
		"heartbeats can be late on a busy host, which can cause a needless takeover",
		"give the service LimitRTPRIO=10 as colod.service does, and real-time processor time if its cgroup limits that, then restart colod")
	HeartbeatMemory = define("heartbeat-memory",
		"heartbeats can be late on a host that is short of memory, which can cause a needless takeover",
		"give the service LimitMEMLOCK=infinity as colod.service does, then restart colod")
	OrdinaryPriority = define("ordinary-priority",
		"colod has no priority over the VMs, so clients wait longer on a busy host",
		"give the service LimitNICE=-15 as colod.service does, then restart colod")
	SmallBuffers = define("small-buffers",
		"colod cannot size its socket buffers, so large checkpoints and the end of a first copy take longer",
		"run colod outside a user namespace, with CAP_NET_ADMIN")
)

// Fallbacks of a VM's QEMU.
var (
	NoKVM = define("no-kvm",
		"the VM runs without KVM, which is slow",
		"run colod doctor, which names the obstacle, then run colod reboot for the VM")
	LateTimers = define("late-timers",
		"after a takeover, timers of the VM may be late by as much as the hosts' clocks have drifted apart",
		"shut the VM down and start it again; a reboot inside the VM is not enough")
	DroppedMappings = define("dropped-mappings",
		"responses are slow after each checkpoint, because KVM drops the secondary's page mappings",
		"run colod reboot for the VM; if the cause is its display, first make -device bochs-display the only display in vm.args, or -device ramfb with QEMU 11")
	UntoldMTU = define("untold-mtu",
		"the VM does not get its MTU from its card, so its large packets may be lost",
		"run colod reboot for the VM; with network.model e1000e, set the MTU inside the VM instead")
	NotConfined = define("not-confined",
		"QEMU is not fully confined, so an intruder in the VM who breaks out of it can reach more of the host",
		"remove the cause, then run colod migrate VM, which starts a new QEMU here")
	NoJemalloc = define("no-jemalloc",
		"checkpoints take longer, because QEMU runs without jemalloc",
		"install it (Debian: apt install --no-remove libjemalloc2); each QEMU uses it from its next start, such as after colod migrate VM")
	FullDirtyLog = define("full-dirty-log",
		"the first checkpoint of a new secondary takes as long as a copy of the VM's whole memory",
		"allow the service the system call seccomp, as colod.service does")
	NoAgentPort = define("no-agent-port",
		"colod can neither set the VM's clock nor freeze its file systems for a backup",
		"run colod reboot for the VM")
	OtherCD = define("other-cd",
		"the VM may read other data from a CD after a takeover",
		"give both hosts the same file, and then run colod reboot for the VM")
	GuestClock = define("guest-clock",
		"the VM's clock is not kept accurate",
		"install and start qemu-guest-agent in the VM, or set vm.agent to false")
	ClocksDiffer = define("clocks-differ",
		"the VM's clock differs from its host's by more than its pauses explain, and colod leaves that as it is",
		"run timedatectl on both hosts and in the VM, and set the clock that is wrong")
	SlowNetworkWatch = define("slow-network-watch",
		"changes of the host's network are noticed up to 10 s late",
		"allow the service netlink sockets, as colod.service does, then restart colod")
)

// Fallbacks of a VM's protection.
var (
	StaleConnections = define("stale-connections",
		"after a takeover, the host's firewall may drop connections that it knows from an earlier stay of the VM",
		"load the kernel module nf_conntrack_netlink, or set the sysctl net.netfilter.nf_conntrack_tcp_be_liberal to 1")
	LostDatagrams = define("lost-datagrams",
		"a checkpoint can lose a datagram that arrives while QEMU pauses the VM",
		"load the kernel module cls_bpf, set kernel.yama.ptrace_scope to 0 or 1, and allow the service pidfd_getfd as colod.service does, then restart colod on that host")
	TwoVendors = define("two-vendors",
		"the VM can crash after a takeover, because the hosts' processors are of two vendors",
		"use hosts of one vendor, or try the VM's programs after colod migrate in both directions")
	OOMScore = define("oom-score",
		"a host without memory may end an unprotected VM before a secondary",
		"run QEMU as colod's user, and do not mount /proc read-only for the service")
	NeedsShutdown = define("needs-shutdown",
		"the VM needs a shutdown, because the installed QEMU cannot run a new secondary for it",
		"install the same QEMU on both hosts, then run colod reboot for the VM; until then, do not restart colod or reboot a host")
	PrimaryMemory = define("primary-memory",
		"the primary's memory cannot be read, so a sudden load can cause a pause longer than checkpoint.max_pause",
		"run colod migrate VM, so that a QEMU that colod has started becomes the primary; if this returns, give the service CAP_SYS_PTRACE")
	NoCheckpointBuffer = define("no-checkpoint-buffer",
		"colod cannot enlarge QEMU's send buffer, so the VM stays paused while its checkpoints cross the network",
		"run colod migrate VM, so that a QEMU that colod has started becomes the primary; if this returns, give the service CAP_SYS_PTRACE and CAP_NET_ADMIN")
	SecondaryMemory = define("secondary-memory",
		"the secondary's memory cannot be read, so checkpoints also carry the pages that it has already",
		"set kernel.yama.ptrace_scope to 0 or 1, or give the service CAP_SYS_PTRACE, then restart colod on that host")
	TapQueue = define("tap-queue",
		"colod cannot empty the secondary's network queue at a checkpoint, so old packets can cause more checkpoints",
		"set kernel.yama.ptrace_scope to 0 or 1, and allow the service pidfd_getfd as colod.service does, then restart colod on that host")
	DigestsMiss = define("digests-miss",
		"checkpoints carry nearly all new pages, because the secondary does not have them",
		"give the secondary as much processor time and disk speed as the primary; if the VM makes random data, only a faster network helps")
	UntouchedCopied = define("untouched-copied",
		"the first copy includes untouched memory, so it takes longer, and the secondary uses more memory",
		"remove a memory backend that is shared or in a file from vm.args")
	UnknownStream = define("unknown-stream",
		"colod does not know all of QEMU's migration stream, so the first copy includes untouched memory, and checkpoints may carry whole pages",
		"remove what adds this part from vm.args, or start the VM with colod if it was adopted; otherwise upgrade colod, or report the cause")
	SmallPages = define("small-pages",
		"a takeover takes 0.1 s longer per GiB that the VM uses",
		"remove the cause, or write always into /sys/kernel/mm/transparent_hugepage/enabled; both count from the next secondary on")
	MemoryShort = define("memory-short",
		"the cache of sent pages is reduced, so checkpoints carry more",
		"free memory on that host; the cache then grows again")
	NoWriteLog = define("no-write-log",
		"disk writes are not logged, so after the loss of a host the disks are compared in full",
		"repair or free the storage of state_dir; the log begins again with the next secondary")
	DisplacedImage = define("displaced-image",
		"the VM cannot start again from the images of that host",
		"undo the move or the mount that hides the image; or run colod host drain and colod host resume there, so that it gets a new copy")
	FullResync = define("full-resync",
		"the disks are compared or copied in full, so protection returns later",
		"nothing, if it happens once; otherwise remove the cause")
)
