#!/bin/bash
# Hosts with a KVM of their own, on any machine. hosts.sh sources this with HOSTS_KVM=yes: the same hosts, networks and functions, but
# each host is a machine with its own kernel. QEMU emulates AMD's SVM, so Debian's kernel loads kvm_amd and has /dev/kvm. That is 10 to
# 30 times slower than a real host, but it runs all of KVM's code.
#
# HOSTS_SMP=1 and HOSTS_MEMORY=4G are each host's processors and memory, HOSTS_NICE=-5 its priority on this machine. A host's console is in
# $HOSTS_DIR/HOST/console, with the journal.
# Needs gcc, mmdebstrap, e2fsprogs, qemu-utils and openssh-client.
# shellcheck disable=SC2153,SC2154 # the variables are those of hosts.sh

# How many real seconds one of a host lasts (kvm-clock.c). This machine's limits are that much longer than those on the hosts.
: "${HOSTS_DILATION:=5}"
# An emulated host often stands still for seconds.
# shellcheck disable=SC2034 # for the tests
kvm_timeout=$((15000 / HOSTS_DILATION))ms kvm_interval=$((750 / HOSTS_DILATION))ms

# The packages of a host's disk: it has what colod needs, so that nothing is installed on a slow host but colod.
kvm_packages=("${HOSTS_PACKAGES[@]}" linux-image-amd64 systemd systemd-sysv dbus udev kmod procps iproute2 openssh-server openssh-client
	ca-certificates python3-minimal python3-apt curl ovmf)

# hosts_base finds or makes the hosts' disk and the QEMU that emulates them.
hosts_base() {
	mkdir -p "$HOSTS_CACHE"
	kvm_made kvm-qemu kvm_make_qemu && kvm_qemu=$kvm_dir || return 1
	kvm_made kvm-disk kvm_make_disk && base=$kvm_dir || return 1
	cc -O2 -Wall -shared -fPIC -DDILATION="$HOSTS_DILATION" -o "$HOSTS_DIR/kvm-shim.so" "$top"/deploy/test/kvm-{shim,clock}.c
}

# kvm_made NAME FUNCTION lets the function make a directory in the cache, unless it is there. Its name has a key of what it is made of:
# the text of the function and its variables, which runs in a shell of its own, so that the first error ends it.
kvm_made() {
	local text key lock
	text="HOSTS_SUITE=$HOSTS_SUITE kvm_packages=(${kvm_packages[*]}); $(declare -f "$2")"
	key=$(sha256sum <<<"$text")
	kvm_dir=$HOSTS_CACHE/$1-${key:0:12}
	exec {lock}>"$HOSTS_CACHE/$1.lock"
	flock "$lock"
	if [[ ! -e $kvm_dir ]]; then
		echo "making $kvm_dir (once)" >&2
		rm -rf "$HOSTS_CACHE/$1"-*.part # of a run that was killed
		# shellcheck disable=SC2012 # names of this function's own making
		ls -dt "$HOSTS_CACHE/$1"-* 2>/dev/null | tail -n +3 | xargs -r rm -rf # other worktrees may use the newest
		mkdir "$kvm_dir.part"
		bash -euo pipefail -c "$text; $2 \"\$1\"" - "$kvm_dir.part" >"$kvm_dir.part/log" 2>&1 || { tail -20 "$kvm_dir.part/log" >&2; exec {lock}>&-; return 1; }
		mv "$kvm_dir.part" "$kvm_dir"
	fi
	exec {lock}>&-
}

# Debian 12's QEMU loses interrupts of idle guests when it emulates SVM. Debian's newest does not; its files are used from the cache.
kvm_make_qemu() {
	mmdebstrap --variant=extract --aptopt='Acquire::Check-Valid-Until "false"' \
		--include=qemu-system-x86,qemu-system-common,qemu-system-data,seabios sid "$1/root"
}

kvm_make_disk() {
	local r=$1/root
	# For dpkg alone: as an option of mmdebstrap it would start a filter for each package.
	printf 'path-exclude=%s/*\n' /usr/share/{doc,man,locale,info} \
		'/lib/modules/*/kernel/'{sound,drivers/{gpu,media,staging,infiniband,iio,usb,isdn,scsi,hwmon,net/{wireless,ethernet}}} >"$1/excluded"
	# shellcheck disable=SC2016 # expanded by that shell
	mmdebstrap --mode=root --variant=minbase --include="$(IFS=,; echo "${kvm_packages[*]}")" --dpkgopt=force-unsafe-io \
		--essential-hook="cp $1/excluded \"\$1/etc/dpkg/dpkg.cfg.d/excluded\"" \
		--essential-hook='mkdir -p "$1/etc/initramfs-tools/conf.d"' \
		--essential-hook='printf "MODULES=list\nCOMPRESS=gzip\nCOMPRESSLEVEL=1\n" >"$1/etc/initramfs-tools/conf.d/small"' \
		--essential-hook='printf "virtio_pci\nvirtio_blk\nvirtio_net\next4\n9p\n9pnet_virtio\n" >"$1/etc/initramfs-tools/modules"' \
		"$HOSTS_SUITE" "$r"
	chroot "$r" systemctl -q disable etcd apt-daily.timer apt-daily-upgrade.timer e2scrub_reap.service fstrim.timer
	mkdir -p "$r/srv/own" "$r/srv/shared" "$r/etc/systemd/journald.conf.d"
	cat >"$r/etc/fstab" <<-END
		/dev/vda / ext4 defaults 0 1
		own /srv/own 9p trans=virtio,version=9p2000.L,msize=512000 0 0
		shared /srv/shared 9p trans=virtio,version=9p2000.L,msize=512000 0 0
	END
	printf '[Journal]\nForwardToConsole=yes\nTTYPath=/dev/ttyS0\nMaxLevelConsole=info\n' >"$r/etc/systemd/journald.conf.d/console.conf"
	cat >"$r/etc/systemd/system/own.service" <<-END
		[Unit]
		Description=Make this the host that it is
		RequiresMountsFor=/srv/own /srv/shared
		Before=ssh.service
		[Service]
		Type=oneshot
		RemainAfterExit=yes
		ExecStart=/bin/bash /srv/own/boot.sh
		[Install]
		WantedBy=multi-user.target
	END
	chroot "$r" systemctl -q enable own.service
	echo "deb [trusted=yes] file:/srv/shared/apt ./" >"$r/etc/apt/sources.list"
	echo force-unsafe-io >"$r/etc/dpkg/dpkg.cfg.d/unsafe-io"
	rm -f "$r"/etc/ssh/ssh_host_* "$r"/var/cache/apt/archives/*.deb
	: >"$r/etc/machine-id"
	# What is installed already needs no packages, but apt wants a list of them.
	mkdir "$1/apt"
	: >"$1/apt/Packages"
	cp "$r"/boot/vmlinuz-* "$1/vmlinuz"
	cp "$r"/boot/initrd.img-* "$1/initrd"
	truncate -s 8G "$1/disk.raw"
	mkfs.ext4 -q -F -d "$r" "$1/disk.raw"
	rm -rf "$r"
}

# hosts_cable HOST ADDRESS makes the other ends of the host's network cards; it sets the cards up itself when it boots.
hosts_cable() {
	local n=$1 own=$HOSTS_DIR/$1/up b
	mkdir -p "$own"
	echo "$2" >"$HOSTS_DIR/$1/address"
	for b in lan repl; do
		ip -n "$HOSTS_ID-sw" tuntap add "$b-$n" mode tap
		ip -n "$HOSTS_ID-sw" link set "$b-$n" master "$b" up
	done
	cat >"$own/boot.sh" <<-END
		set -e
		[[ -e /etc/own ]] || { cp -r /srv/own/etc /srv/own/root /; chmod 700 /root /root/.ssh; chmod 600 /etc/ssh/*_key; touch /etc/own; }
		until [[ -e /sys/class/net/eth1 ]]; do sleep 0.1; done
		ip link set eth0 name lan0
		ip link set eth1 name repl0
		ip link set lan0 up
		if [[ ${HOSTS_BRIDGE:-yes} == yes ]]; then
			ip link add br0 type bridge forward_delay 0 mcast_snooping 0
			ip link set lan0 master br0
			ip link set br0 up
		fi
		ip addr add $2/24 dev repl0
		ip link set repl0 up
	END
}

hosts_start() {
	local n=$1 d=$HOSTS_DIR/$1 i=0 b r=$kvm_qemu/root/usr cards=()
	[[ -e $d/disk.qcow2 ]] || qemu-img create -q -f qcow2 -b "$base/disk.raw" -F raw "$d/disk.qcow2"
	for b in lan repl; do
		i=$((i + 1))
		cards+=(-netdev "tap,id=$b,ifname=$b-$n,script=no,downscript=no"
			-device "virtio-net-pci,netdev=$b,romfile=,mac=52:54:00:$(printf '%s' "$n" | md5sum | sed 's/\(..\)\(..\).*/\1:\2/'):0$i")
	done
	HOSTS_UP+=("$n")
	# It ends with this script, however that ends.
	# shellcheck disable=SC2016 # expanded by that shell
	nice -n "${HOSTS_NICE:--5}" setsid sh -c 'nice 2>/dev/null >/proc/self/autogroup; exec "$@"' - \
		ip netns exec "$HOSTS_ID-sw" setpriv --pdeathsig KILL "$r/lib/x86_64-linux-gnu/ld-linux-x86-64.so.2" --library-path "$r/lib/x86_64-linux-gnu" \
		--preload "$HOSTS_DIR/kvm-shim.so" "$r/bin/qemu-system-x86_64" -L "$r/share/qemu" -L "$r/share/seabios" -name "$HOSTS_ID-$n" \
		-accel tcg,thread=multi,tb-size=1024 -cpu EPYC -smp "${HOSTS_SMP:-1}" -m "${HOSTS_MEMORY:-4G}" \
		-nodefaults -no-reboot -display none -chardev "file,id=console,path=$d/console,append=on" -serial chardev:console \
		-drive "file=$d/disk.qcow2,if=virtio" -kernel "$base/vmlinuz" -initrd "$base/initrd" \
		-append "root=/dev/vda rw console=ttyS0 net.ifnames=0 mitigations=off nowatchdog audit=0 tsc=reliable modprobe.blacklist=ata_piix,ata_generic,floppy,psmouse,i2c_piix4,pcspkr,evdev,serio_raw systemd.hostname=$n systemd.machine_id=$(cat "$d/up/etc/machine-id")" \
		-virtfs "local,path=$d/up,mount_tag=own,security_model=none" -virtfs "local,path=$HOSTS_DIR/shared,mount_tag=shared,security_model=none" \
		"${cards[@]}" >"$d/qemu" 2>&1 </dev/null &
	echo $! >"$d/pid"
}
hosts_booted() {
	hosts_wait 600 "host $1 has not booted" kvm_answers "$1" && kvm_measure "$1" && return
	echo "the end of its console, and of what QEMU said:" >&2
	tail -n 20 "$HOSTS_DIR/$1/console" "$HOSTS_DIR/$1/qemu" >&2
	return 1
}
kvm_answers() { ! kill -0 "$(hosts_pid "$1")" || on "$1" true; } # or has ended

# kvm_measure HOST sets HOSTS_PATIENCE, the factor of the tests' time limits, by how long the host takes to start 100 processes. Like
# KVM's work, that is mostly page faults and switches of address spaces. The limits are written for a host that takes one second.
kvm_measure() {
	local ms
	# shellcheck disable=SC2016 # expanded on the host
	ms=$(on "$1" bash -c 'began=$(date +%s%3N); for i in {1..100}; do /bin/true; done; echo $(($(date +%s%3N) - began))') || return 1
	((ms / 1000 < ${HOSTS_PATIENCE:-1} / HOSTS_DILATION)) || HOSTS_PATIENCE=$(((ms / 1000 + 1) * HOSTS_DILATION))
	echo "host $1 starts 100 processes in $ms of its ms: time limits are multiplied by ${HOSTS_PATIENCE:-1}" >&2
	export COLOD_LAB_PATIENCE=${HOSTS_PATIENCE:-1}
}

hosts_pid() { cat "$HOSTS_DIR/$1/pid"; }

# hosts_kill ends a host at once, as a loss of power; its disk stays.
hosts_kill() {
	{ kill -KILL "$(hosts_pid "$1")" && wait "$(hosts_pid "$1")"; } 2>/dev/null || true # the shell would report its end
	hosts_ended "$1"
}

# hosts_ended waits for a host that is ending, such as by its own systemctl reboot; hosts_boot boots it again.
hosts_ended() {
	local i
	wait "$(hosts_pid "$1")" 2>/dev/null || true
	kvm_ssh "$1" -O exit "$1" 2>/dev/null || true
	for i in "${!HOSTS_UP[@]}"; do
		[[ ${HOSTS_UP[i]} != "$1" ]] || unset "HOSTS_UP[i]"
	done
}

# kvm_ssh HOST ARGS... uses one connection for all commands, since the emulated processor is slow to open one.
kvm_ssh() {
	controller ssh -F none -i "$HOSTS_DIR/key" -o UserKnownHostsFile="$HOSTS_DIR/known_hosts" -o LogLevel=ERROR -o ConnectTimeout=20 \
		-o ControlMaster=auto -o ControlPersist=yes -o ControlPath="$HOSTS_DIR/$1/ssh" -o ServerAliveInterval=20 -o ServerAliveCountMax=6 "${@:2}"
}
on() { kvm_ssh "$1" "root@$(cat "$HOSTS_DIR/$1/address")" "$(printf '%q ' env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root "COLOD_LAB_PATIENCE=$((${HOSTS_PATIENCE:-1} / HOSTS_DILATION))" "${@:2}")"; }

hosts_journal() { if [[ $2 == all ]]; then cat "$HOSTS_DIR/$1/console"; else tail -n "$2" "$HOSTS_DIR/$1/console"; fi; }

# processor_check fails if the processors of a host disturb each other, which would end guests at random later.
processor_check() {
	((${HOSTS_SMP:-1} > 1)) || return 0
	cc -O2 -Wall -static -pthread -o "$HOSTS_DIR/shared/kvm-check" "$top/deploy/test/kvm-check.c"
	on "$1" timeout 120 sh -c 'until [ -e /dev/kvm ]; do sleep 0.2; done; /srv/shared/kvm-check' ||
		{ echo "the emulated processors of host $1 disturb each other: see deploy/test/kvm-shim.c" >&2; return 1; }
}

# processor_watch has the host note each processor of a guest that resets itself because it cannot even deliver a fault (exit 127 of SVM).
processor_watch() {
	on "$1" timeout 120 sh -c 'until cd /sys/kernel/tracing/events/kvm/kvm_exit 2>/dev/null; do sleep 0.2; done
		echo "exit_reason == 127" >filter; echo 1 >enable'
}

# processor_failed tells whether a guest's processor has, or had when it reset itself, the registers of its host: it runs in the host's own
# kvm_amd. A host that no longer answers has lost a processor itself.
processor_failed() {
	local n
	for n in "${HOSTS_UP[@]}"; do
		on "$n" true || return 0
		# shellcheck disable=SC2016 # expanded by that shell
		on "$n" sh -c 'cd /sys/kernel/tracing; grep "reason shutdown" trace; echo now:; echo 0 >events/kvm/kvm_exit/filter; echo 1 >events/kvm/kvm_exit/enable
			timeout 5 head -n 20 trace_pipe; echo 0 >events/kvm/kvm_exit/enable; grep "^kvm_amd " /proc/modules' 2>/dev/null | python3 -c '
import re, sys
resets, _, now = sys.stdin.read().partition("now:")
size, start = re.search(r"(?m)^kvm_amd (\d+) .* (0x\w+)", now).groups()
def inside(text):
    at = [int(a, 16) - int(start, 16) for a in re.findall(r" rip (0x\w+)", text)]
    return sum(0 <= a < int(size) for a in at), len(at)
(resets, _), (runs, all) = inside(resets), inside(now)
sys.exit(not resets and 2 * runs <= all)' 2>/dev/null && return
	done
	return 1
}
