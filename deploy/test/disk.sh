#!/bin/bash
# The disk of an administrator's own VM, to try colod on: Debian 12 with its boot
# loader (GRUB, for BIOS and UEFI), systemd with its time service, sshd, nginx with
# HTTPS, PostgreSQL and the QEMU guest agent. Made once; no VM runs for it.
#
#    disk.sh      prints the directory with disk.qcow2, id_ed25519, known_hosts, web1.pem
#    disk.sh usb  the same, with USB/IP and the kernel that has USB: the one for clouds has none
#    disk.sh cloud  as a cloud image has it: with cloud-init, and without servers, address, name and keys
#    disk.sh services  the same, with the servers of services.sh. Its files are also in root/, for their clients
#
# Needs root, mmdebstrap, e2fsprogs, fdisk, openssh-client, qemu-utils.
# This is a tool, not a test.
set -euo pipefail
: "${HOSTS_CACHE:=${XDG_CACHE_HOME:-$HOME/.cache}/colod/deploy}"
PATH=$PATH:/usr/sbin:/sbin
unset TMPDIR TMP TEMP # the new system does not have these directories
disk=$HOSTS_CACHE/disk-5${1:+-$1}
work=$disk.part
R=$work/root

packages=(systemd-sysv systemd-timesyncd udev dbus kmod iproute2 procps openssh-server nginx-light postgresql-15 qemu-guest-agent
	grub-pc-bin grub-efi-amd64-bin openssl dosfstools mtools)
kind=${1-} root_mib=1278 clock=
case $kind in
"") packages+=(linux-image-cloud-amd64) ;;
usb) packages+=(linux-image-amd64 usbip) ;;
cloud) packages=(systemd-sysv udev dbus kmod iproute2 openssh-server grub-pc-bin grub-efi-amd64-bin dosfstools mtools linux-image-cloud-amd64 cloud-init netplan.io sudo) ;;
services)
	# shellcheck source=deploy/test/services.sh
	. "$(dirname "$0")/services.sh"
	packages+=(linux-image-cloud-amd64 "${service_packages[@]}") root_mib=2046
	# Without KVM a pause can shift the TSC against the HPET by half a millisecond. Linux then reads all times from the HPET
	# until it reboots, which is slow to emulate. With KVM it uses kvm-clock.
	clock=tsc=reliable
	;;
*) echo "usage: disk.sh [usb|cloud|services]" >&2 && exit 2 ;;
esac
# PostgreSQL runs without its compiler for large queries, a quarter of the disk.
excluded=('/usr/share/doc/*' '/usr/share/man/*' '/usr/share/locale/*' '/usr/lib/*/libLLVM*' '/usr/lib/*/libz3*' '/usr/lib/llvm*'
	'/usr/lib/postgresql/*/lib/bitcode/*' '/usr/lib/postgresql/*/lib/llvmjit*' '/lib/modules/*/kernel/sound/*'
	'/lib/modules/*/kernel/drivers/gpu/*' '/lib/modules/*/kernel/drivers/media/*' '/lib/modules/*/kernel/drivers/net/wireless/*')
address=192.0.2.10
router=192.0.2.1 # has the time, too
second=198.18.0.10 # of the second network card, whose MAC address colod lab has

# install_system unpacks and configures the packages.
install_system() {
	local options=() e
	for e in "${excluded[@]}"; do
		options+=(--dpkgopt="path-exclude=$e")
	done
	# The initial file system holds what disks of virtio need. A cloud image has the driver for CDs there too: cloud-init
	# looks for its data before other modules are loaded.
	# shellcheck disable=SC2016 # expanded by that shell
	[[ $kind != cloud ]] || options+=(--essential-hook='mkdir -p "$1/usr/share/initramfs-tools/modules.d"; echo sr_mod >"$1/usr/share/initramfs-tools/modules.d/cd"')
	# shellcheck disable=SC2016 # expanded by that shell
	mmdebstrap --mode=root --variant=minbase --include="$(tr ' ' , <<<"${packages[*]}")" "${options[@]}" --dpkgopt=force-unsafe-io \
		--essential-hook='mkdir -p "$1/etc/initramfs-tools/conf.d"' \
		--essential-hook='printf "MODULES=list\nCOMPRESS=gzip\nCOMPRESSLEVEL=1\n" >"$1/etc/initramfs-tools/conf.d/small"' \
		--essential-hook='printf "virtio_pci\nvirtio_blk\nvirtio_scsi\nsd_mod\nvirtio_net\next4\n" >"$1/etc/initramfs-tools/modules"' \
		bookworm "$R"
}

# settings are what an administrator has made of the installed system.
settings() {
	local pg=$R/etc/postgresql/15/main
	uuid=$(cat /proc/sys/kernel/random/uuid)
	mkdir -p "$R/boot/grub" "$R/root/.ssh" "$R/etc/systemd/network"
	# Without KVM the kernel's protection from its own programs makes each system call many times slower, and on a busy host the
	# kernel finds that the timer does not tick, and panics.
	cat >"$R/boot/grub/grub.cfg" <<-E
		serial --speed=115200
		terminal_output console serial
		linux /vmlinuz root=UUID=$uuid ro quiet mitigations=off no_timer_check $clock console=tty0 console=ttyS0,115200
		initrd /initrd.img
		boot
	E
	echo "UUID=$uuid / ext4 errors=remount-ro 0 1" >"$R/etc/fstab"
	chroot "$R" systemctl -q enable systemd-networkd
	[[ $kind != cloud ]] || return 0
	echo web1 >"$R/etc/hostname"
	printf '127.0.0.1\tlocalhost\n127.0.1.1\tweb1\n' >"$R/etc/hosts"
	tr -d - </proc/sys/kernel/random/uuid >"$R/etc/machine-id"
	printf '[Match]\nMACAddress=52:54:00:c0:10:0e\n[Network]\nAddress=%s/24\n' $second >"$R/etc/systemd/network/10-storage.network"
	printf '[Match]\nName=en*\n[Network]\nDHCP=ipv4\n' >"$R/etc/systemd/network/lan.network"
	printf '[Time]\nNTP=%s\n' $router >"$R/etc/systemd/timesyncd.conf"
	chmod 700 "$R/root" "$R/root/.ssh"
	install -m 600 "$work/id_ed25519.pub" "$R/root/.ssh/authorized_keys"
	rm -f "$R"/etc/ssh/ssh_host_*
	ssh-keygen -q -t ed25519 -N '' -C '' -f "$R/etc/ssh/ssh_host_ed25519_key"
	awk -v a=$address '{ print a, $1, $2 }' "$R/etc/ssh/ssh_host_ed25519_key.pub" >"$work/known_hosts"
	chroot "$R" openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650 -subj /CN=web1 \
		-addext "subjectAltName=IP:$address,IP:$second" -keyout /etc/ssl/private/web1.key -out /etc/ssl/certs/web1.pem 2>/dev/null
	cp "$R/etc/ssl/certs/web1.pem" "$work/"
	seq 20000 >"$R/var/www/html/numbers"
	cat >"$R/etc/nginx/sites-available/default" <<-E
		server {
			listen 443 ssl default_server;
			ssl_certificate /etc/ssl/certs/web1.pem;
			ssl_certificate_key /etc/ssl/private/web1.key;
			root /var/www/html;
		}
	E
	echo "listen_addresses = '*'" >>"$pg/postgresql.conf"
	echo "host all all ${address%.*}.0/24 trust" >>"$pg/pg_hba.conf"
	chroot "$R" systemctl -q disable apt-daily.timer apt-daily-upgrade.timer e2scrub_reap.service
	# Nothing has to be brought up to date at the first start.
	touch -r "$R/usr" "$R/etc/.updated" "$R/var/.updated"
}

# boot_loader makes GRUB's programs, and the file system from which UEFI starts the one of them.
boot_loader() {
	chroot "$R" grub-mkimage -O i386-pc -p '(hd0,msdos1)/boot/grub' -o /boot/grub/core.img biosdisk part_msdos ext2 normal linux serial terminal
	chroot "$R" grub-mkimage -O x86_64-efi -p '(hd0,msdos1)/boot/grub' -o /boot/grub/bootx64.efi part_msdos ext2 normal linux serial terminal
	chroot "$R" mkfs.vfat -C /boot/grub/esp 8192 >/dev/null
	chroot "$R" mmd -i /boot/grub/esp ::/EFI ::/EFI/BOOT
	chroot "$R" mcopy -i /boot/grub/esp /boot/grub/bootx64.efi ::/EFI/BOOT/BOOTX64.EFI
	mv "$R/boot/grub/esp" "$work/"
}

# write_disk: the first partition begins at 1 MiB. GRUB's first sector loads what is in front of it.
write_disk() {
	local raw=$work/disk.raw
	truncate -s $((root_mib + 10))M "$raw"
	printf 'start=1MiB, size=%dMiB, type=83, bootable\nstart=%dMiB, size=8MiB, type=ef\n' $root_mib $((root_mib + 1)) | sfdisk -q --label dos "$raw"
	# With the features of the VM's own Debian: its boot loader may not know those of a newer one.
	MKE2FS_CONFIG=$R/etc/mke2fs.conf mke2fs -q -F -t ext4 -L root -U "$uuid" -d "$R" -E offset=1048576 "$raw" ${root_mib}M
	dd if="$R/usr/lib/grub/i386-pc/boot.img" of="$raw" bs=440 count=1 conv=notrunc status=none
	dd if="$R/boot/grub/core.img" of="$raw" bs=512 seek=1 conv=notrunc status=none
	dd if="$work/esp" of="$raw" bs=1M seek=$((root_mib + 1)) conv=notrunc status=none
	qemu-img convert -O qcow2 "$raw" "$work/disk.qcow2"
}

make_disk() {
	rm -rf "$work" # of a run that was killed
	mkdir -p "$work"
	ssh-keygen -q -t ed25519 -N '' -C '' -f "$work/id_ed25519"
	install_system
	settings
	[[ $kind != services ]] || set_up_services "$R" $address
	boot_loader
	write_disk
	[[ $kind == services ]] || rm -rf "$R"
	rm -f "$work"/{disk.raw,esp,id_ed25519.pub}
}

mkdir -p "$HOSTS_CACHE"
exec {lock}>"$HOSTS_CACHE/disk.lock"
flock "$lock"
if [[ ! -e $disk/disk.qcow2 ]]; then
	echo "making the disk of a Debian 12 in $disk (once)" >&2
	trap 'tail -20 "$disk.log" >&2' EXIT
	make_disk >"$disk.log" 2>&1
	trap - EXIT
	mv "$work" "$disk"
	rm -rf "$HOSTS_CACHE"/disk-{1,2}{,.log} # of an earlier version
fi
echo "$disk"
