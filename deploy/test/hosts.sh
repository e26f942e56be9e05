#!/bin/bash
# Hosts to try deployments on: each is a small Debian of its own, booted by its
# own systemd, in namespaces of this machine. Sourced by the tests; needs root,
# debootstrap, iproute2, and unified cgroups.
#
#          clients 192.0.2.0/24                replication 198.51.100.0/24
#   client 192.0.2.1 ---- a, b, c: bridge br0     controller .254 ---- a .1, b .2, c .3 (sshd)
#
# The hosts have no way out. What their package manager can install is a directory of
# packages, made once for all of them: HOSTS_PACKAGES with what they depend on.
#
# hosts_up NAME...   boots the hosts; hosts_down removes everything again. With
#                    HOSTS_BRIDGE=no they have no bridge, only its wire lan0; with
#                    HOSTS_RECORDS=SIZE /srv/shared/arbiter is a file system of that size.
# on HOST CMD...     runs a command on a host; controller CMD..., client CMD...
#                    run one of this machine in the respective network.
#
# A test has the program in $binary, and "trap hosts_finish EXIT". KEEP=DIR keeps the logs of a run, COLOD_DEB=PATH is
# taken instead of a package of the program. The hosts have this machine's Debian, or the one of HOSTS_SUITE, such as trixie. HOSTS_KVM=yes
# makes them machines with a kernel and a KVM of their own (kvm-hosts.sh), and HOSTS_KVM=auto does so if this machine's own KVM does not work.

: "${HOSTS_CACHE:=${XDG_CACHE_HOME:-$HOME/.cache}/colod/deploy}"
: "${HOSTS_ID:=colod-deploy-$$}"
: "${HOSTS_DIR:=$(mktemp -d --tmpdir=/var/tmp --suffix=".$HOSTS_ID")}"
HOSTS_UP=()
top=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)

# shellcheck source=/dev/null
own_suite=$(. /etc/os-release && [[ $ID == debian ]] && echo "${VERSION_CODENAME-}") || own_suite=
: "${HOSTS_SUITE:=${own_suite:-trixie}}"
HOSTS_PACKAGES=(qemu-system-x86 qemu-utils libjemalloc2 etcd-server nftables)

# hosts_base makes the file system that all hosts start from, once.
hosts_base() {
	base=$HOSTS_CACHE/base-2
	[[ $HOSTS_SUITE == bookworm ]] || base+=-$HOSTS_SUITE
	[[ -e $base/complete ]] && return
	mkdir -p "$HOSTS_CACHE"
	exec {base_lock}>"$HOSTS_CACHE/lock"
	flock "$base_lock"
	hosts_make_base || { exec {base_lock}>&-; return 1; }
	exec {base_lock}>&-
}

hosts_make_base() {
	[[ -e $base/complete ]] && return # another test has made it meanwhile
	local t
	for t in debootstrap:debootstrap dpkg-scanpackages:dpkg-dev ssh-keygen:openssh-client; do
		command -v "${t%%:*}" >/dev/null || { echo "${t%%:*} is missing: install ${t##*:}" >&2; return 1; }
	done
	rm -rf "$base"
	mkdir -p "$base"
	echo "making a Debian ($HOSTS_SUITE) for the hosts in $base (once)"
	nice -n 19 debootstrap --variant=minbase --include=systemd,systemd-sysv,dbus,udev,python3-minimal,python3-apt,iproute2,procps,kmod,openssh-server,ca-certificates \
		"$HOSTS_SUITE" "$base/root" >"$base/log" 2>&1 || { tail -5 "$base/log" >&2; return 1; }
	local download=(hosts_download "$base/apt" "$base/root/var/lib/dpkg/status" "${HOSTS_PACKAGES[@]}")
	{ "${download[@]}" || { apt-get -q update && "${download[@]}"; }; } >>"$base/log" 2>&1 || { tail -5 "$base/log" >&2; return 1; }
	rm -f "$base/root/etc/machine-id" "$base"/root/var/cache/apt/archives/*.deb
	rm -f "$base"/root/etc/ssh/ssh_host_*
	echo "deb [trusted=yes] file:/srv/shared/apt ./" >"$base/root/etc/apt/sources.list"
	# The hosts' disks are this machine's, several of which are not worth waiting for.
	echo force-unsafe-io >"$base/root/etc/dpkg/dpkg.cfg.d/unsafe-io"
	touch "$base/root/etc/machine-id" "$base/complete"
}

# hosts_download DIR STATUS PACKAGE... fetches packages with what a system of that status file of dpkg lacks for them, and makes an
# index. It uses this machine's sources if it has the hosts' Debian.
hosts_download() {
	if [[ $HOSTS_SUITE != "$own_suite" ]]; then
		hosts_sources "$HOSTS_SUITE" "$base/sources" >"$base/apt.conf"
		local -x APT_CONFIG=$base/apt.conf
		apt-get -q update || return 1
	fi
	rm -rf "$1"
	mkdir -p "$1/partial"
	apt-get -q -y --no-install-recommends -o Dir::State::status="$2" -o Dir::Cache::archives="$1" -o Debug::NoLocking=1 \
		--download-only install "${@:3}" || return 1
	rm -rf "$1/partial" "$1/lock" "$base/sources"
	(cd "$1" && dpkg-scanpackages -m . >index && mv index Packages)
}

# hosts_offer_guest HOST lets a host, which has no way out, download what the trial's VM is made of.
hosts_offer_guest() {
	local dir=$base/trial-guest
	[[ -e $dir/Packages ]] || hosts_download "$dir" /dev/null linux-image-cloud-amd64 busybox-static openssh-server redis-server redis-tools \
		iperf3 tcc qemu-guest-agent >"$HOSTS_DIR/apt.log" 2>&1 || { tail -5 "$HOSTS_DIR/apt.log" >&2; return 1; }
	cp -r "$dir" "$HOSTS_DIR/shared/"
	on "$1" sh -c 'echo "deb [trusted=yes] copy:/srv/shared/trial-guest ./" >/etc/apt/sources.list.d/trial-guest.list && apt-get -q update' >"$HOSTS_DIR/apt.log"
}

# hosts_sources SUITE DIR prints a configuration of apt that installs from this Debian, with its state in DIR.
hosts_sources() {
	local uri
	rm -rf "$2"
	mkdir -p "$2"/{lists/partial,cache/archives/partial,parts}
	# shellcheck disable=SC2016 # apt's own variable
	uri=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Label: Debian' | sed -n 1p)
	echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $uri $1 main" >"$2/sources.list"
	: >"$2/status"
	cat <<-END
		Dir::State::Lists "$2/lists";
		Dir::State::Status "$2/status";
		Dir::Cache "$2/cache";
		Dir::Etc::SourceList "$2/sources.list";
		Dir::Etc::SourceParts "$2/parts";
		Debug::NoLocking "1";
	END
}

# hosts_accel prints kvm or tcg: what COLOD_ACCEL names, or else what colod lab has found to work on this machine; nothing if it has not
# run yet. The lab does not look for KVM while COLOD_ACCEL is set.
hosts_accel() {
	[[ ${COLOD_ACCEL:-auto} == auto ]] || { echo "$COLOD_ACCEL"; return; }
	sed -n 's/.*"accel":"\([a-z]*\)".*/\1/p' "${XDG_CACHE_HOME:-$HOME/.cache}/colod/accel.json" 2>/dev/null || true
}

# boot.sh is the first process of a host, in its namespaces. A host gets no KVM that is known not to work: one that only crawls would
# pass colod's trial on one host and fail it on the other.
hosts_boot_script() {
	cat >"$HOSTS_DIR/boot.sh" <<'END'
set -e
root=$1
mount --bind "$root" "$root"
mount -t proc proc "$root/proc"
mount -t sysfs sys "$root/sys"
mount -t cgroup2 none "$root/sys/fs/cgroup"
mount -t tmpfs -o mode=755 tmpfs "$root/run"
mount -t tmpfs -o mode=755 tmpfs "$root/dev"
mkdir "$root/dev/pts" "$root/dev/net" "$root/dev/shm"
mount -t devpts -o newinstance,ptmxmode=0666,mode=620 devpts "$root/dev/pts"
ln -s pts/ptmx "$root/dev/ptmx"
ln -s /proc/self/fd "$root/dev/fd"
while read -r name major minor; do
	mknod -m 666 "$root/dev/$name" c "$major" "$minor"
done <<NODES
null 1 3
zero 1 5
full 1 7
random 1 8
urandom 1 9
tty 5 0
net/tun 10 200
kvm 10 232
NODES
[ "$4" != tcg ] || rm "$root/dev/kvm"
mkdir -p "$root/srv/shared"
mount --rbind "$3" "$root/srv/shared"
cd "$root"
mkdir -p .old
pivot_root . .old
umount -l .old
rmdir .old
hostname "$2"
exec env -i container=colod-deploy PATH=/usr/sbin:/usr/bin:/sbin:/bin /lib/systemd/systemd --show-status=0
END
}

# hosts_up boots the named hosts and makes the networks; the first gets the address .1, the second .2, ...
hosts_up() {
	hosts_base || return 1
	! declare -F guest_make >/dev/null || guest_make # for hosts_accel
	hosts_guard &
	disown $!
	hosts_boot_script
	local n i=0 ns
	mkdir -p "$HOSTS_DIR/shared" # on every host: /srv/shared, as a cluster file system would give it
	cp -r "$base/apt" "$HOSTS_DIR/shared/apt"
	mkdir -m 777 "$HOSTS_DIR/shared/arbiter"
	[[ -z ${HOSTS_RECORDS:-} ]] || mount -t tmpfs -o "mode=777,size=$HOSTS_RECORDS" records "$HOSTS_DIR/shared/arbiter"
	ssh-keygen -q -t ed25519 -N '' -f "$HOSTS_DIR/key"
	for ns in sw client controller "$@"; do
		ip netns add "$HOSTS_ID-$ns"
		ip -n "$HOSTS_ID-$ns" link set lo up
	done
	ip -n "$HOSTS_ID-sw" link add lan type bridge forward_delay 0 mcast_snooping 0
	ip -n "$HOSTS_ID-sw" link add repl type bridge forward_delay 0 mcast_snooping 0
	ip -n "$HOSTS_ID-sw" link set lan up
	ip -n "$HOSTS_ID-sw" link set repl up
	hosts_wire client lan
	ip -n "$HOSTS_ID-client" addr add 192.0.2.1/24 dev lan0
	hosts_wire controller repl
	ip -n "$HOSTS_ID-controller" addr add 198.51.100.254/24 dev repl0
	for n in "$@"; do
		i=$((i + 1))
		hosts_cable "$n" "198.51.100.$i"
		hosts_make "$n" "198.51.100.$i"
		hosts_start "$n"
	done
	for n in "$@"; do
		hosts_booted "$n" || return 1
	done
}

# hosts_guard removes everything if the test cannot do it, since it was killed.
hosts_guard() {
	local d
	trap '' INT TERM HUP
	set +e
	exec >/dev/null 2>&1 </dev/null
	tail --pid=$$ -f /dev/null
	[[ -d $HOSTS_DIR ]] || return 0
	for d in "$HOSTS_DIR"/*/pid; do
		HOSTS_UP+=("$(basename "$(dirname "$d")")")
	done
	hosts_down
}

hosts_cable() { # HOST ADDRESS: its wires, and its bridge for guests
	hosts_wire "$1" lan
	hosts_wire "$1" repl
	if [[ ${HOSTS_BRIDGE:-yes} == yes ]]; then
		ip -n "$HOSTS_ID-$1" link add br0 type bridge forward_delay 0 mcast_snooping 0
		ip -n "$HOSTS_ID-$1" link set lan0 master br0
		ip -n "$HOSTS_ID-$1" link set br0 up
	fi
	ip -n "$HOSTS_ID-$1" addr add "$2/24" dev repl0
}

hosts_wire() { # HOST BRIDGE: a wire from the switch to the host's BRIDGE0
	ip -n "$HOSTS_ID-sw" link add "$2-$1" type veth peer name "${2}0" netns "$HOSTS_ID-$1"
	ip -n "$HOSTS_ID-sw" link set "$2-$1" master "$2" up
	ip -n "$HOSTS_ID-$1" link set "${2}0" up
}

# hosts_make makes the host's own part of its file system, and its keys.
hosts_make() {
	local n=$1 d=$HOSTS_DIR/$1
	mkdir -p "$d/up/etc" "$d/up/root/.ssh" "$d/up/var/log/journal" "$d/work" "$d/root" # the journal outlives the host
	echo "$n" >"$d/up/etc/hostname"
	printf '127.0.0.1\tlocalhost\n127.0.1.1\t%s\n::1\tlocalhost ip6-localhost\n' "$n" >"$d/up/etc/hosts" # as Debian's installer does
	# Else systemd takes the machine's own for it, and from that makes equal MAC addresses.
	tr -d - </proc/sys/kernel/random/uuid >"$d/up/etc/machine-id"
	mkdir -p "$d/up/etc/ssh"
	ssh-keygen -A -f "$d/up" >/dev/null
	chmod 700 "$d/up/root" "$d/up/root/.ssh"
	install -m 600 "$HOSTS_DIR/key.pub" "$d/up/root/.ssh/authorized_keys"
	awk -v h="$2" '{print h, $1, $2}' "$d/up/etc/ssh/ssh_host_ed25519_key.pub" >>"$HOSTS_DIR/known_hosts"
}

# hosts_boot boots a host that was made, also again after hosts_kill and hosts_ended.
hosts_boot() { hosts_start "$1" && hosts_booted "$1"; }
hosts_booted() { hosts_wait 60 "host $1 has not booted" on "$1" systemctl is-active -q ssh; }
hosts_start() {
	local n=$1 d=$HOSTS_DIR/$1 cg
	mount -t overlay -o "lowerdir=$base/root,upperdir=$d/up,workdir=$d/work" overlay "$d/root"
	cg=$(hosts_cgroup)/$HOSTS_ID-$n
	mkdir "$cg"
	HOSTS_UP+=("$n")
	# shellcheck disable=SC2016 # expanded by that shell
	setsid sh -c 'echo $$ >"$1/cgroup.procs"; shift; exec "$@"' - "$cg" \
		ip netns exec "$HOSTS_ID-$n" unshare --mount --pid --uts --ipc --cgroup --fork --kill-child \
		bash "$HOSTS_DIR/boot.sh" "$d/root" "$n" "$HOSTS_DIR/shared" "$(hosts_accel)" >"$d/console" 2>&1 </dev/null &
	echo $! >"$d/pid"
	hosts_wait 20 "host $n has not started" hosts_pid "$n" >/dev/null
}

# hosts_kill ends a host at once, as a loss of power; its disk and its wires stay.
hosts_kill() {
	local p
	p=$(hosts_pid "$1") || p=$(cat "$HOSTS_DIR/$1/pid") # it may only be starting
	kill -KILL "$p" || true # its pid namespace goes with it, if it is not gone
	hosts_ended "$1"
}

# hosts_ended waits for a host that is ending, such as by its own systemctl reboot; hosts_boot boots it again.
hosts_ended() {
	local n=$1 cg i
	wait "$(cat "$HOSTS_DIR/$n/pid")" 2>/dev/null || true
	cg=$(hosts_cgroup)/$HOSTS_ID-$n
	hosts_wait 20 "host $n leaves processes" hosts_empty "$cg"
	find "$cg" -depth -type d -exec rmdir {} \;
	umount "$HOSTS_DIR/$n/root"
	for i in "${!HOSTS_UP[@]}"; do
		[[ ${HOSTS_UP[i]} != "$n" ]] || unset "HOSTS_UP[i]"
	done
}

hosts_cgroup() { awk '$3 == "cgroup2" { print $2; exit }' /proc/mounts; }

# hosts_pid prints the process that is a host's first one.
hosts_pid() { pgrep -P "$(cat "$HOSTS_DIR/$1/pid")" -x systemd; }

on() {
	local n=$1
	shift
	nsenter -t "$(hosts_pid "$n")" -a env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root "$@"
}
controller() { ip netns exec "$HOSTS_ID-controller" "$@"; }
client() { ip netns exec "$HOSTS_ID-client" "$@"; }

# hosts_wait SECONDS COMPLAINT CMD... waits until CMD succeeds. On a machine with other work, HOSTS_PATIENCE=5 waits five times as long.
hosts_wait() {
	local end=$((SECONDS + $1 * ${HOSTS_PATIENCE:-1})) what=$2
	shift 2
	until "$@" 2>/dev/null; do
		((SECONDS < end)) || { echo "$what" >&2; return 1; }
		sleep 0.2
	done
}

hosts_down() {
	local n ns
	for n in "${HOSTS_UP[@]}"; do
		hosts_kill "$n"
	done
	for ns in $(ip netns list | awk -v p="$HOSTS_ID-" 'index($1, p) == 1 { print $1 }'); do
		ip netns pids "$ns" | xargs -r kill -KILL
		ip netns del "$ns"
	done
	[[ -z ${HOSTS_RECORDS:-} ]] || umount "$HOSTS_DIR/shared/arbiter"
	rm -rf "$HOSTS_DIR"
}
hosts_journal() { journalctl --no-pager -n "$2" -o short-precise -D "$HOSTS_DIR/$1/up/var/log/journal"; } # HOST LINES
hosts_empty() { grep -q 'populated 0' "$1/cgroup.events"; }

step() { echo "== $* ($SECONDS s)"; }
die() { echo "${0##*/}: $*" >&2; exit 1; }

# hosts_finish ends a test: it keeps or shows what the hosts have logged, and removes them. A signal ends a test in order: timeout(1) sends
# two at once, of which the second would end the removal.
trap 'exit 143' INT TERM HUP
hosts_finish() {
	local rc=$?
	trap '' INT TERM HUP
	set +e
	hosts_logs "$rc"
	hosts_down
	exit "$rc"
}

# hosts_logs keeps what the hosts have logged in $KEEP, or else shows the end of it if the test failed.
hosts_logs() {
	local d n
	for d in "$HOSTS_DIR"/*/up; do
		[[ -d $d ]] || continue
		n=$(basename "${d%/up}")
		if [[ -n ${KEEP:-} ]]; then
			mkdir -p "$KEEP"
			hosts_journal "$n" all >"$KEEP/journal-$n" 2>&1
		elif (($1 != 0)); then
			hosts_journal "$n" 40 2>&1 | sed "s/^/$n: /" >&2
		fi
	done
	[[ -z ${KEEP:-} ]] || cp "$HOSTS_DIR"/*.log "$HOSTS_DIR"/load.out "$HOSTS_DIR"/load.err "$HOSTS_DIR"/*/up/root/trial-* "$KEEP" 2>/dev/null
}

# hosts_deb VERSION prints a package of $binary. The hosts have it in /srv/shared.
hosts_deb() {
	local shared=$HOSTS_DIR/shared
	mkdir -p "$shared"
	if [[ -n ${COLOD_DEB:-} ]]; then
		cp "$COLOD_DEB" "$shared/"
		echo "$shared/${COLOD_DEB##*/}"
		return
	fi
	# shellcheck disable=SC2154 # set by the test
	SOURCE_DATE_EPOCH=1790000000 DPKG_DEB_COMPRESSOR_LEVEL=0 "$top/deploy/deb/build.sh" "$1" "$binary" "$shared" # fast to make
}

# hosts_base_deb prints the package of the release from which upgrades start (base.sh), whose sources and program it leaves in
# $HOSTS_DIR/base. The hosts have the package in /srv/shared.
hosts_base_deb() {
	local deb
	"$top/deploy/test/base.sh" deb "$HOSTS_DIR/base" || return 1
	deb=$(ls "$HOSTS_DIR"/base/dist/*.deb)
	install -D -m 644 -t "$HOSTS_DIR/shared" "$deb"
	echo "$deb"
}

# hosts_ssh HOST... lets the first of all hosts reach them by name, as root.
hosts_ssh() {
	local n i=0 root=$HOSTS_DIR/$1/root
	install -m 600 "$HOSTS_DIR/key" "$root/root/.ssh/id_ed25519"
	printf '%s\n' 'StrictHostKeyChecking accept-new' 'LogLevel ERROR' 'ControlMaster auto' 'ControlPersist 5m' 'ControlPath /run/ssh-%C' >"$root/root/.ssh/config"
	for n in "$@"; do
		i=$((i + 1))
		echo "198.51.100.$i $n" >>"$root/etc/hosts"
	done
}

# hosts_keep HOST... notes how the hosts are now. hosts_wipe HOST cuts the power of one, and boots it as it was then.
hosts_keep() {
	local n
	for n in "$@"; do cp -a "$HOSTS_DIR/$n/up" "$HOSTS_DIR/$n/new"; done
}
hosts_wipe() {
	local device
	hosts_kill "$1"
	rm -rf "$HOSTS_DIR/$1"/{up,work}
	cp -a "$HOSTS_DIR/$1/new" "$HOSTS_DIR/$1/up"
	mkdir "$HOSTS_DIR/$1/work"
	for device in $(ip -n "$HOSTS_ID-$1" -brief link | awk '$1 !~ /^(lo|br0|lan0|repl0)(@|$)/ { sub(/@.*/, "", $1); print $1 }'); do
		ip -n "$HOSTS_ID-$1" link del "$device" 2>/dev/null || true
	done
	hosts_boot "$1"
}

# hosts_vars prints the variables with which Ansible reaches the hosts.
hosts_vars() {
	cat <<-END
		ansible_python_interpreter: /usr/bin/python3
		ansible_ssh_private_key_file: $HOSTS_DIR/key
		ansible_ssh_common_args: -o UserKnownHostsFile=$HOSTS_DIR/known_hosts -o StrictHostKeyChecking=yes
	END
}

# hosts_play DIRECTORY PLAYBOOK ARGS... runs a playbook there, from the controller, with the inventory $HOSTS_DIR/inv.
hosts_play() {
	(cd "$1" && ANSIBLE_CONFIG=$PWD/ansible.cfg ANSIBLE_NOCOLOR=1 ANSIBLE_HOME=$HOSTS_DIR/ansible ANSIBLE_TIMEOUT=60 \
		ANSIBLE_SSH_CONTROL_PATH_DIR=$HOSTS_DIR/cp ANSIBLE_SSH_PIPELINING=true controller \
		ansible-playbook -i "$HOSTS_DIR/inv" "${@:2}") >"$HOSTS_DIR/play.log" 2>&1 ||
		{ cat "$HOSTS_DIR/play.log" >&2; return 1; }
}
# unchanged WHAT: the last play has changed nothing on any host.
unchanged() {
	! grep -q ' changed=[1-9]' "$HOSTS_DIR/play.log" || { cat "$HOSTS_DIR/play.log" >&2; die "$1 has changed something"; }
}

if [[ ${HOSTS_KVM:-} == auto ]]; then
	HOSTS_KVM=yes
	if [[ -w /dev/kvm ]]; then # a /dev/kvm that opens says little: colod lab starts a kernel with it
		"$binary" lab --name "kvm-$$" up --native --json | grep '"accel": "kvm"' >/dev/null && HOSTS_KVM=''
		"$binary" lab --name "kvm-$$" down
	fi
fi
if [[ -n ${HOSTS_KVM:-} ]]; then
	# shellcheck source-path=SCRIPTDIR source=kvm-hosts.sh
	source "$top/deploy/test/kvm-hosts.sh"
else # of this machine, which are in order
	processor_watch() { :; }
	processor_failed() { false; }
fi
