#!/bin/bash
# Disks of VMs as a distribution makes them, to try colod on. Boot loader, kernel arguments and initial file system are Debian's own.
# Each disk is made once. The script prints its directory, which has disk.qcow2.
#
#    disk.sh               a Debian 12 server with GRUB for BIOS and UEFI, systemd's time service, sshd, nginx with HTTPS, PostgreSQL
#                          and the QEMU guest agent. The directory also has id_ed25519, known_hosts and web1.pem
#    disk.sh usb           that server with USB/IP and the kernel that has USB: the one for clouds has none
#    disk.sh services      that server with those of services.sh, and the benchmark's kernel arguments. Its files are also in
#                          root/, for their clients
#    disk.sh cloud         Debian 13 like its cloud images: with cloud-init, and without servers, address, name and keys
#    disk.sh extlinux      the cloud disk with extlinux in place of GRUB, for BIOS
#    disk.sh systemd-boot  the cloud disk with systemd-boot, for UEFI
#    disk.sh installed     Debian 12 with sshd, written by its installer in an emulated VM, with id_ed25519 and known_hosts
#
# Needs root, and what make setup installs.
# This is a tool, not a test.
set -euo pipefail
PATH=$PATH:/usr/sbin:/sbin
unset TMPDIR TMP TEMP # the new system does not have these directories
here=$(dirname "$0")
HOSTS_DIR=/nonexistent # no hosts are made, so none is needed
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=disk-loader.sh
source "$here/disk-loader.sh"
# shellcheck source-path=SCRIPTDIR source=disk-installer.sh
source "$here/disk-installer.sh"
# shellcheck source-path=SCRIPTDIR source=services.sh
source "$here/services.sh"

kind=${1:-server}
disk=$HOSTS_CACHE/disk-6-$kind
work=$disk.part
R=$work/root
address=192.0.2.10
router=192.0.2.1 # has the time, too
second=198.18.0.10 # of the second network card, whose MAC address colod lab has

common=(systemd-sysv udev dbus kmod iproute2 openssh-server zstd dosfstools)
server=(grub-cloud-amd64 systemd-timesyncd procps nginx-light postgresql-15 qemu-guest-agent openssl)
cloud=(linux-image-cloud-amd64 cloud-init cloud-guest-utils fdisk e2fsprogs netplan.io sudo)
suite=bookworm loader=grub root_mib=1278
case $kind in
server) packages=("${server[@]}" linux-image-cloud-amd64) ;;
usb) packages=("${server[@]}" linux-image-amd64 usbip) ;;
services) packages=("${server[@]}" linux-image-cloud-amd64 "${service_packages[@]}") root_mib=2046 ;;
cloud) suite=trixie packages=("${cloud[@]}" grub-cloud-amd64) ;;
extlinux) suite=trixie packages=("${cloud[@]}" extlinux u-boot-menu) loader=extlinux ;;
systemd-boot) suite=trixie packages=("${cloud[@]}" systemd-boot) loader=systemd_boot ;;
installed) ;;
*) echo "usage: disk.sh [usb|services|cloud|extlinux|systemd-boot|installed]" >&2 && exit 2 ;;
esac
# PostgreSQL runs without its compiler for large queries, a quarter of the disk.
excluded=('/usr/share/doc/*' '/usr/share/man/*' '/usr/share/locale/*' '/usr/lib/*/libLLVM*' '/usr/lib/*/libz3*' '/usr/lib/llvm*'
	'/usr/lib/postgresql/*/lib/bitcode/*' '/usr/lib/postgresql/*/lib/llvmjit*' '/lib/modules/*/kernel/sound/*'
	'/lib/modules/*/kernel/drivers/gpu/*' '/lib/modules/*/kernel/drivers/media/*' '/lib/modules/*/kernel/drivers/net/wireless/*')

# install_system unpacks and configures the packages.
install_system() {
	mmdebstrap --mode=root --variant=minbase --include="${common[*]} ${packages[*]}" "${excluded[@]/#/--dpkgopt=path-exclude=}" \
		--dpkgopt=force-unsafe-io "$suite" "$R"
	uuid=$(cat /proc/sys/kernel/random/uuid)
	echo "UUID=$uuid / ext4 errors=remount-ro 0 1" >"$R/etc/fstab"
	chroot "$R" systemctl -q enable systemd-networkd
}

# clear_identity takes out what each VM of a cloud image makes for itself, and what mmdebstrap has copied from this machine.
clear_identity() {
	rm -f "$R"/etc/ssh/ssh_host_* "$R"/etc/{hostname,resolv.conf}
	: >"$R/etc/machine-id"
}

# set_up_server does what an administrator has done to the installed system.
set_up_server() {
	local pg=$R/etc/postgresql/15/main
	mkdir -p "$R/root/.ssh" "$R/etc/systemd/network"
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

make_disk() {
	rm -rf "$work" # of a run that was killed
	mkdir -p "$work"
	ssh-keygen -q -t ed25519 -N '' -C '' -f "$work/id_ed25519"
	if [[ $kind == installed ]]; then
		make_mirror
		run_installer
	else
		install_system
		if [[ $suite == trixie ]]; then clear_identity; else set_up_server; fi
		[[ $kind != services ]] || set_up_services "$R" $address
		write_disk
	fi
	[[ $kind == services ]] || rm -rf "$R"
	rm "$work/id_ed25519.pub"
}

mkdir -p "$HOSTS_CACHE"
exec {lock}>"$disk.lock"
flock "$lock"
if [[ ! -e $disk/disk.qcow2 ]]; then
	echo "making the disk $disk (once; $disk.log shows the progress)" >&2
	trap 'tail -20 "$disk.log" >&2' EXIT
	make_disk >"$disk.log" 2>&1
	trap - EXIT
	mv "$work" "$disk"
	rm -rf "$HOSTS_CACHE"/disk-[1-5]* # of an earlier version
fi
echo "$disk"
