#!/bin/bash
# VMs as distributions make them (disk.sh), on hosts of deploy/test/hosts.sh. Each boots by the manual's words, is protected, and keeps
# an ssh connection and the results of a program with AVX2 through the loss of its host.
#
#   deploy/test/distributions.sh BINARY [CASE]...
#
#   bios, uefi              Debian 13 with GRUB and cloud-init, by colod create
#   extlinux, systemd-boot  the same with these boot loaders
#   installed               the disk that Debian 12's installer has written, by colod protect
#   domain                  that disk as a running domain of libvirt, by colod protect
#   headless                bios, restarted without a screen and without a display device
#   kernel                  bios, only as far as the kernel's first line. This one runs only if it is named
#
# KEEP=DIR keeps the logs, and COLOD_DEB=PATH is taken instead of a package of BINARY.
# shellcheck disable=SC2317 # functions that hosts_wait calls
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: distributions.sh BINARY [CASE]...}")
shift
(($#)) || set -- bios uefi extlinux systemd-boot headless installed domain
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=typing.sh
source "$here/typing.sh"
trap hosts_finish EXIT
home=$HOSTS_DIR/a/root/root

guest() {
	client ssh -q -F /dev/null -i "$key" -o BatchMode=yes -o ConnectTimeout=30 -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null \
		"$user@192.0.2.10" "$@"
}
has_lines() { (($(wc -l <"$HOSTS_DIR/sums") >= $1)); }
has_kernel() { [[ $(on a colod console web1 --log) == *'Linux version'* ]]; }
await_login() { hosts_wait 900 "the VM takes no login" guest "$@" || { run a 'colod console web1 --log | tail -n 30'; exit 1; }; }

# create_vm KIND [FLAG] types the manual's first line, with a disk of disk.sh in place of Debian's image.
create_vm() {
	key=$HOSTS_DIR/owner user=debian
	cp "$("$here/disk.sh" "$1")/disk.qcow2" "$home/$1.qcow2"
	# The line is: colod create web1 --image debian-13-genericcloud-amd64.qcow2 --disk 20G --ssh-key ~/.ssh/id_ed25519.pub
	typed a create "2d; s|debian-13-[^ ]*|$1.qcow2|; s|\$| --address 192.0.2.10/24 --gateway 192.0.2.1 ${2-}|"
	says 'ssh .*@192.0.2.10'
}

# check_cloud FIRMWARE waits until cloud-init has configured the VM.
check_cloud() {
	await_login test -e /var/lib/cloud/instance/boot-finished
	local seen
	# shellcheck disable=SC2016 # expanded in the VM
	seen=$(guest 'hostname; ip route | cut -d" " -f1-3 | head -n 1; df -BG --output=size / | tail -n 1
		[ -d /sys/firmware/efi ] && echo uefi || echo bios' | xargs)
	[[ $seen == "web1 default via 192.0.2.1 20G $1" ]] || die "cloud-init has not configured the VM for $1: $seen"
}

take_installed_disk() {
	local disk
	disk=$("$here/disk.sh" installed)
	key=$disk/id_ed25519 user=root
	cp "$disk/disk.qcow2" "$1"
}

# start_domain installs libvirt on host a, and starts the installed disk there.
start_domain() {
	local type=kvm
	[[ $guest_accel == kvm ]] || type=qemu
	hosts_install a libvirt-daemon-system libvirt-clients virtinst
	take_installed_disk "$HOSTS_DIR/a/root/var/lib/libvirt/images/web1.qcow2"
	# The host is no machine of its own, so libvirt can make no namespace or cgroup for the VM.
	printf '%s\n' 'namespaces = []' 'cgroup_controllers = []' 'remember_owner = 0' >>"$HOSTS_DIR/a/root/etc/libvirt/qemu.conf"
	passes a "systemctl restart libvirtd
		virt-install --virt-type $type --name web1 --memory 1024 --machine pc --import --osinfo debian11 --noautoconsole \\
			--disk /var/lib/libvirt/images/web1.qcow2 --network bridge=br0 --graphics vnc"
}

# lose_host cuts the power of the primary's host while a program runs over ssh, and boots that host again.
lose_host() {
	local primary lines session
	guest 'cat >sum; chmod +x sum' <"$HOSTS_DIR/sum"
	: >"$HOSTS_DIR/sums"
	guest ./sum >>"$HOSTS_DIR/sums" &
	session=$!
	hosts_wait 120 "the program prints nothing" has_lines 5
	await web1
	primary=$(ask a 'status web1' "j['pairs'][0]['speaker']")
	hosts_kill "$primary"
	lines=$(($(wc -l <"$HOSTS_DIR/sums") + 40))
	hosts_wait 180 "the connection has not survived" has_lines $lines
	cmp <(head -n $lines "$HOSTS_DIR/sums") <("$HOSTS_DIR/sum" | head -n $lines) || die "the results differ from this machine's"
	# shellcheck disable=SC2016 # expanded in the VM
	guest 'kill $(pidof sum)'
	wait "$session" || true
	hosts_boot "$primary"
	await web1
}

# build_program FLAG... makes the program that runs through the loss.
build_program() {
	cc -x c -O2 "$@" -o "$HOSTS_DIR/sum" - <<-'END'
		#include <stdio.h>
		typedef unsigned vector __attribute__((vector_size(32)));
		/* With AVX2, the state is only in vector registers while it computes. */
		int main(void) {
			vector v = {1, 2, 3, 4, 5, 6, 7, 8}, turn = {5, 0, 7, 2, 1, 6, 3, 4};
			for (;;) {
				for (int i = 0; i < 3000000; i++) v = __builtin_shuffle(v, turn) * 69069 + turn;
				printf("%08x %08x\n", v[0], v[7]);
				if (fflush(stdout)) return 0;
			}
		}
	END
}

step "two hosts"
site_up
ssh-keygen -q -t ed25519 -N '' -f "$HOSTS_DIR/owner"
cp "$HOSTS_DIR/owner.pub" "$home/.ssh/id_ed25519.pub"

for name; do
	step "$name"
	client ip neigh flush all
	build_program -mavx2
	case $name in
	kernel)
		create_vm cloud
		hosts_wait 120 "the kernel does not start" has_kernel || { run a 'colod console web1 --log | tail -n 30'; exit 1; }
		await web1
		;;
	bios) create_vm cloud; check_cloud bios ;;
	uefi) create_vm cloud --uefi; check_cloud uefi ;;
	extlinux) create_vm extlinux; check_cloud bios ;;
	systemd-boot) create_vm systemd-boot; check_cloud uefi ;;
	headless)
		create_vm cloud
		passes a 'colod set web1 grace=0s; colod set web1 screen=false vm.args=[-device,virtio-rng-pci] machine=pc,smm=off --restart'
		check_cloud bios
		guest '! grep -q ^0x03 /sys/bus/pci/devices/*/class' || die "the VM has a display device"
		;;
	installed)
		take_installed_disk "$home/web1.qcow2"
		passes a 'colod protect ./web1.qcow2 --yes'
		await_login true
		;;
	domain)
		build_program # the domain keeps libvirt's default processor, which may lack AVX2
		start_domain
		await_login true
		passes a 'colod protect web1 --yes'
		await_login true
		;;
	*) die "there is no case $name" ;;
	esac
	[[ $name == kernel ]] || lose_host
	passes a 'colod set web1 grace=0s; colod delete web1 --disks --yes'
done
step "done"
