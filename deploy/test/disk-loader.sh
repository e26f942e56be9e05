# shellcheck shell=bash
# How disk.sh turns a directory with a Debian into a disk. Debian's own programs install and configure the boot loader, as they do
# on a real disk.
# shellcheck disable=SC2154 # disk.sh sets work, R, loader and root_mib

esp_start_mib=4 esp_mib=124

# write_partitions makes the disk, with the files of $R. It has the layout of Debian's cloud images. With extlinux it has that of
# Alpine's: an MBR, and a file system without 64-bit block numbers, which extlinux cannot read.
write_partitions() {
	local start=$((esp_start_mib + esp_mib)) features=()
	truncate -s $((start + root_mib + 1))M "$raw"
	if [[ $loader == extlinux ]]; then
		features=(-O ^64bit)
		echo "start=${start}MiB, size=${root_mib}MiB, type=83, bootable" | sfdisk -q --label dos "$raw"
	else
		sfdisk -q --label gpt "$raw" <<-E
			${raw}1: start=${start}MiB, size=${root_mib}MiB, type=linux
			${raw}14: start=1MiB, size=3MiB, type=21686148-6449-6E6F-744E-656564454649
			${raw}15: start=${esp_start_mib}MiB, size=${esp_mib}MiB, type=uefi
		E
		[[ $loader == grub ]] || sfdisk -q --delete "$raw" 14 # only GRUB has a part for BIOS
	fi
	# With the features of the VM's own Debian: its boot loader may not know those of a newer one.
	MKE2FS_CONFIG=$R/etc/mke2fs.conf mke2fs -q -F -t ext4 "${features[@]}" -L root -U "$uuid" -d "$R" -E offset=$((start << 20)) "$raw" "${root_mib}M"
}

# Each of these three runs in the VM. The package grub-cloud-amd64 brings GRUB's settings.
install_grub() {
	grub-install --target=i386-pc /dev/vda
	grub-install --target=x86_64-efi --no-nvram --force-extra-removable
	update-grub
}
install_extlinux() {
	mkdir -p /boot/extlinux
	extlinux --install /boot/extlinux
	dd if=/usr/lib/EXTLINUX/mbr.bin of=/dev/vda conv=fsync
	u-boot-update # writes extlinux.conf, whose format U-Boot shares
}
install_systemd_boot() {
	awk '$2 == "/" { print "root=" $1 }' /etc/fstab >/etc/kernel/cmdline # else kernel-install takes those of this boot
	bootctl install --no-variables
	kernel-install add "$(uname -r)" /boot/vmlinuz-* /boot/initrd.img-*
}

# install_loader is the first process of the VM. When it ends, the kernel panics, and QEMU ends.
install_loader() {
	if [[ -e /dev/vda15 ]]; then
		mkfs.vfat /dev/vda15
		mkdir -p /boot/efi
		mount /dev/vda15 /boot/efi
	fi
	"install_$1"
	[[ ! -e /dev/vda15 ]] || umount /boot/efi
	rm /install-loader
	mount -o remount,ro /
	echo "the boot loader is installed"
}

# write_disk boots the system once without a boot loader, so that it installs one.
write_disk() {
	local raw=$work/disk.raw
	{ echo 'export PATH=/usr/sbin:/usr/bin'; declare -f install_loader "install_$loader"; } >"$R/install-loader"
	write_partitions
	rm "$R/install-loader"
	timeout 30m qemu-system-x86_64 -m 512M -nographic -nic none -no-reboot -drive "file=$raw,format=raw,if=virtio,cache=unsafe" \
		-kernel "$R"/boot/vmlinuz-* -initrd "$R"/boot/initrd.img-* \
		-append "root=UUID=$uuid rw console=ttyS0 quiet panic=-1 no_timer_check norandmaps init=/bin/bash -- -ec \". /install-loader; install_loader $loader\"" \
		</dev/null | tee "$work/console"
	grep -q 'the boot loader is installed' "$work/console"
	qemu-img convert -O qcow2 "$raw" "$work/disk.qcow2"
	rm "$raw" "$work/console"
}
