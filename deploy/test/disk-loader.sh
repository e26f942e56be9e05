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
	fi
	# With the features of the VM's own Debian: its boot loader may not know those of a newer one.
	MKE2FS_CONFIG=$R/etc/mke2fs.conf mke2fs -q -F -t ext4 "${features[@]}" -L root -U "$uuid" -d "$R" -E offset=$((start << 20)) "$raw" "${root_mib}M"
}

# replace_devices LOOP leaves in /dev the usual devices, and the files and names that udev would make for the VM's disk.
replace_devices() {
	local dev=$work/dev device
	mkdir "$dev"
	mount -t tmpfs -o mode=755 dev "$dev"
	cp -a /dev/{null,zero,random,urandom,fd,stdin,stdout,stderr} "$dev/"
	for device in "/sys/block/$1" "/sys/block/$1/$1"p*; do
		# shellcheck disable=SC2046 # two numbers
		mknod "$dev/${device##*/}" b $(tr : ' ' <"$device/dev")
	done
	mkdir -p "$dev"/disk/by-{uuid,partuuid}
	ln -s "../../$1p1" "$dev/disk/by-uuid/$uuid"
	ln -s "../../$1p1" "$dev/disk/by-partuuid/$(blkid -p -o value -s PART_ENTRY_UUID "$dev/$1p1")"
	mount --move "$dev" /dev
}

# install_loader runs in a mount namespace of its own. The kernel frees the loop device when that ends, also after a crash.
install_loader() {
	local root=$work/mounted loop
	loop=$(losetup --find --show --partscan "$raw")
	exec {holder}<"$loop"
	losetup --detach "$loop"
	partx --add "$loop" 2>/dev/null || [[ -e /sys/block/${loop##*/}/${loop##*/}p1 ]] # not every kernel reads partition tables
	replace_devices "${loop##*/}"
	mkdir "$root"
	mount "${loop}p1" "$root"
	mount --bind /dev "$root/dev"
	mount -t proc proc "$root/proc"
	mount -t sysfs -o ro sys "$root/sys"
	# Not every kernel can mount FAT. The programs write to memory under the partition's name, and mcopy moves their files into it.
	if [[ $loader != extlinux ]]; then
		chroot "$root" mkfs.vfat "${loop}p15"
		mkdir -p "$root/boot/efi"
		mount -t tmpfs --no-canonicalize "${loop}p15" "$root/boot/efi"
	fi
	chroot "$root" bash -ec "$(declare -f "install_$loader"); install_$loader $loop"
	[[ $loader == extlinux ]] || chroot "$root" sh -c "mcopy -s -i ${loop}p15 /boot/efi/* ::/"
	umount -R "$root"
	exec {holder}<&-
}

# Each of these three runs in the VM's system, and gets its disk. The package grub-cloud-amd64 brings GRUB's settings.
install_grub() {
	grub-install --target=i386-pc "$1"
	grub-install --target=x86_64-efi --no-nvram --force-extra-removable
	update-grub
}
install_extlinux() {
	mkdir -p /boot/extlinux
	extlinux --install /boot/extlinux
	dd if=/usr/lib/EXTLINUX/mbr.bin of="$1" conv=notrunc,fsync
	u-boot-update # writes extlinux.conf, whose format U-Boot shares
}
install_systemd_boot() {
	export SYSTEMD_RELAX_ESP_CHECKS=1 SYSTEMD_ESP_PATH=/boot/efi
	awk '$2 == "/" { print "root=" $1 }' /etc/fstab >/etc/kernel/cmdline # else kernel-install takes that of this machine
	bootctl install --no-variables
	kernel-install add "$(ls /lib/modules)" /boot/vmlinuz-* /boot/initrd.img-*
}

write_disk() {
	local raw=$work/disk.raw
	write_partitions
	export work raw uuid loader
	export -f replace_devices install_loader "install_$loader"
	unshare --mount bash -euo pipefail -c install_loader
	qemu-img convert -O qcow2 "$raw" "$work/disk.qcow2"
	rm "$raw"
	rmdir "$work"/{mounted,dev}
}
