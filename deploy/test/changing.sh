#!/bin/bash
# What the tests of a site that changes have in common: hosts that can join it, VMs that serve and keep data, and checks.
# Sourced after typing.sh.
# shellcheck disable=SC2034,SC2154,SC2317 # variables for and of the other files; functions that hosts_wait calls

images=/var/lib/colod-images
witness=colod-witness-1.0.0

# prepare_hosts HOST... boots a, b, the witness m and these hosts, and sets $deb. Each host has QEMU, the lab's kernel, and can log
# in to the others.
prepare_hosts() {
	local n waits=()
	hosts_up a b m "$@"
	guest_find
	deb=$(hosts_deb 1.0.0)
	"$top/deploy/witness.sh" 1.0.0 "$(go env GOARCH)" "$HOSTS_DIR/shared/$witness"
	hosts_ssh a b m "$@"
	for n in a b "$@"; do
		out=$HOSTS_DIR/$n.log passes "$n" 'apt-get -qq update && apt-get -qq -y --no-install-recommends install qemu-system-x86 qemu-utils libjemalloc2 >/dev/null' &
		waits+=($!)
		install -D -m 644 -t "$HOSTS_DIR/$n/root/usr/share/OVMF" /usr/share/OVMF/OVMF_{CODE,VARS}_4M.fd
		install -D -m 644 -t "$HOSTS_DIR/$n/root/usr/share/lab" "$HOSTS_DIR"/{vmlinuz,initrd.img}
		[[ $guest_accel != tcg ]] || install -m 644 "$HOSTS_DIR/tcg-shim.so" "$HOSTS_DIR/$n/root/usr/lib/"
		[[ $n != a ]] || continue
		cp "$HOSTS_DIR"/a/root/root/.ssh/{id_ed25519,config} "$HOSTS_DIR/$n/root/root/.ssh/"
		grep '^198' "$HOSTS_DIR/a/root/etc/hosts" >>"$HOSTS_DIR/$n/root/etc/hosts"
	done
	for n in "${waits[@]}"; do wait "$n"; done
	boot_sector "$HOSTS_DIR/shared/tiny.img"
	mkfs.ext4 -q "$HOSTS_DIR/shared/data.img" 32M >/dev/null
	mkdir -m 777 "$HOSTS_DIR/shared/nas"
}

# install_package DEB HOST... installs or upgrades colod.
install_package() {
	local n
	for n in "${@:2}"; do on "$n" dpkg -i "/srv/shared/${1##*/}" >"$out" 2>&1 || die "$(cat "$out")"; done
}

# adapt_setup HOST... gives the file that colod setup will write there a longer heartbeat timeout, and without KVM the repairs of
# colod lab. It happens before colod first starts, so no test has to edit a file.
adapt_setup() {
	local n edits=$'/^heartbeat:/d\n/^listen:/a heartbeat: {interval: 200ms, timeout: 3s}'
	[[ $guest_accel != tcg ]] || edits+=$'\ns|^spare: {|&env: {LD_PRELOAD: /usr/lib/tcg-shim.so}, |'
	for n in "$@"; do
		echo "$edits" >"$HOSTS_DIR/$n/root/etc/adapt.sed"
		mkdir -p "$HOSTS_DIR/$n/root/etc/systemd/system/colod.service.d"
		printf '%s\n' '[Service]' "ExecStartPre=+/bin/sh -c 'grep -q 200ms /etc/colod/colod.yaml || sed -i -f /etc/adapt.sed /etc/colod/colod.yaml'" \
			>"$HOSTS_DIR/$n/root/etc/systemd/system/colod.service.d/adapt.conf"
		on "$n" systemctl daemon-reload
	done
}

# serve_settings ADDRESS [MEMORY] prints the settings with which a VM boots the lab's system, and keeps its data on its first disk.
serve_settings() {
	local slow=
	[[ $guest_accel != tcg ]] || slow='hold.min=200ms hold.max=1s'
	echo "grace=0s $slow memory=${2:-256M} cpu=qemu64 kernel=/usr/share/lab/vmlinuz initrd=/usr/share/lab/initrd.img" \
		"append='$(GUEST_DISK=32M guest_pair x "$1" "2001:db8::${1##*.}" x x | sed -n 's/^ *append: //p')'"
}

# redis ADDRESS WORD... prints the last line of the answer. A write is on the disk when it is answered.
redis() {
	client python3 -c '
import socket, sys
with socket.create_connection((sys.argv[1], 6379), 10) as s:
    s.sendall(" ".join(sys.argv[2:]).encode() + b"\r\n")
    print(s.recv(4096).split()[-1].decode())' "$@"
}
answers() { [[ $(redis "${@:2}") == "$1" ]]; } # TEXT ADDRESS WORD...
store_data() { hosts_wait 300 "$1 stores nothing" answers +OK "$1" SET last "$2"; } # ADDRESS TEXT
await_data() { hosts_wait 300 "$1 does not have \"$2\"" answers "$2" "$1" GET last; }

# is_on HOST VM HOST1 HOST2: the VM is protected on these two hosts, in any order.
is_on() {
	holds "$1" "status $2" "(lambda p: {p.get('speaker'), p.get('standby')} == {'$3', '$4'} and p['state'] in ('protected', 'checkpointing'))(j['pairs'][0])"
}
# await_on HOST1 HOST2 VM...
await_on() {
	local vm n
	for vm in "${@:3}"; do
		for n in "$1" "$2"; do
			hosts_wait 240 "$vm is not protected on $1 and $2" is_on "$n" "$vm" "$1" "$2" || { run "$n" 'colod status'; exit 1; }
		done
	done
}

# check_gone HOST VM OTHER...: none of the other hosts asks for it.
check_gone() {
	local n
	for n in "${@:3}"; do
		passes "$n" "colod status || true; colod host list; colod show $2 | grep Hosts:; colod set $2 start.order=\$((RANDOM % 99 + 1))"
		! grep -Eq "^$1 |[hH]ost $1\b|Hosts:.*\b$1\b" "$out" || die "host $n still asks for host $1"
	done
}

# cut_power HOST... cuts the power of all before any boots again.
cut_power() {
	local n
	for n in "$@"; do pkill -STOP --ns "$(hosts_pid "$n")" --nslist pid; done
	for n in "$@"; do hosts_kill "$n"; done
}
