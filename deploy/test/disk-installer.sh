# shellcheck shell=bash
# What "disk.sh installed" does: Debian 12's own installer writes the disk, in a plain QEMU with a screen. It gets the answers that
# a person would type from a file, and its packages from a mirror in a network namespace that leads nowhere.
# shellcheck disable=SC2154 # disk.sh sets work, address and router

installer_files=usr/lib/debian-installer/images/12/amd64/text/debian-installer/amd64
installer_steps=(apt-setup base-installer clock-setup debian-installer-utils debootstrap finish-install grub-installer hw-detect os-prober
	partman-{auto,base,basicfilesystems,basicmethods,ext3,partitioning,target} pkgsel tzsetup user-setup)
installer_builders=(debhelper dh-di po-debconf pkg-config iso-codes isoquery tzdata libdebconfclient0-dev libdebian-installer4-dev libparted-dev)
# The programs and libraries that those steps call. They come from Debian's ordinary packages.
installer_tools=(e2fsprogs libext2fs2 libcom-err2 dosfstools dmidecode libparted2 libparted-fs-resize0 libdevmapper1.02.1)

# fetch_packages DIRECTORY PACKAGE... downloads packages with all that they depend on.
fetch_packages() {
	mkdir -p "$1/partial"
	apt-get -q -y --no-install-recommends -o Dir::Cache::archives="$1" --download-only install "${@:2}"
	rm -rf "$1/partial" "$1/lock"
}

# fetch_system fills the mirror with the packages of a small server. The installer chooses them by their priority, which only
# Debian's own index has right, so the mirror's index is an excerpt of it.
fetch_system() {
	local pool=$work/mirror/system file
	fetch_packages "$pool" '?essential' '?priority(required)' '?priority(important)' usr-is-merged linux-image-amd64 \
		firmware-linux-free apparmor busybox zstd grub-pc os-prober locales console-setup keyboard-configuration laptop-detect \
		discover pciutils usbutils installation-report eject qemu-guest-agent openssh-server dbus
	for file in "$pool"/*.deb; do
		# shellcheck disable=SC2016 # dpkg's own variables
		dpkg-deb --show --showformat='${Package}=${Version}\n' "$file"
		mv "$file" "${file%_*_*}.deb" # a version can have a colon
	done | xargs apt-cache show | sed '/^Package: /h; /^Filename: /{ g; s,Package: \(.*\),Filename: system/\1.deb, }' >"$1"
}

# build_steps fills the mirror with the installer's steps, which it loads when it has a network. Mirrors that only serve apt lack
# many of these packages (udebs), so they are built from Debian's unchanged sources. The kernel's modules are downloaded.
build_steps() {
	local pool=$work/mirror/steps kernel
	mkdir "$pool" "$work/sources"
	sed -i 's,^deb \(.*\) main$,deb \1 main/debian-installer\ndeb-src \1 main,' "$work/apt/sources.list"
	apt-get -q update
	(cd "$work/sources" && apt-get -q source --download-only --only-source "${installer_steps[@]}")
	# shellcheck disable=SC2016 # expanded by that shell
	env -u APT_CONFIG mmdebstrap --mode=root --variant=buildd --dpkgopt=force-unsafe-io --include="${installer_builders[*]}" \
		--customize-hook="copy-in $work/sources /" --customize-hook='chroot "$1" env -C /sources sh -ec "
			for dsc in *.dsc; do dpkg-source -x \$dsc next; env -C next dpkg-buildpackage -b --no-sign; rm -r next; done"' \
		--customize-hook="sync-out /sources $work/sources" bookworm /dev/null
	mv "$work"/sources/*.udeb "$pool/"
	kernel=$(zcat "$work/installer/$installer_files/initrd.gz" | cpio --quiet -t | sed -n 's,.*lib/modules/\([^/]*\)$,\1,p')
	(cd "$pool" && apt-get -q download {ext4,scsi,cdrom-core}"-modules-$kernel-di")
	(cd "$work/mirror" && dpkg-scanpackages --type udeb steps) >"$1"
}

# make_mirror fetches the installer, its steps and tools, and the packages that it installs.
make_mirror() {
	local dist=$work/mirror/dists/bookworm index
	local -x APT_CONFIG=$work/apt.conf
	hosts_sources bookworm "$work/apt" >"$APT_CONFIG"
	apt-get -q update
	mkdir -p "$work"/{installer,added} "$dist"/main/{,debian-installer/}binary-amd64
	(cd "$work/installer" && apt-get -q download debian-installer-12-netboot-amd64 "${installer_tools[@]}")
	dpkg-deb -x "$work"/installer/debian-installer-12-netboot-amd64_*.deb "$work/installer"
	for index in "${installer_tools[@]}"; do dpkg-deb -x "$work/installer/$index"_*.deb "$work/added"; done
	fetch_system "$dist/main/binary-amd64/Packages"
	build_steps "$dist/main/debian-installer/binary-amd64/Packages"
	echo 'Architecture: amd64' >"$dist/main/binary-amd64/Release"
	gzip -k "$dist"/main/{,debian-installer/}binary-amd64/Packages
	{
		printf '%s\n' 'Origin: Debian' 'Label: Debian' 'Suite: oldstable' 'Codename: bookworm' "Date: $(date -Ru)" 'Architectures: amd64' \
			'Components: main' SHA256:
		for index in "$dist"/main/{,debian-installer/}binary-amd64/Packages{,.gz}; do
			echo " $(sha256sum <"$index" | cut -c1-64) $(stat -c %s "$index") ${index#"$dist/"}"
		done
	} >"$dist/Release"
	ln -s bookworm "$work/mirror/dists/oldstable"
}

# write_answers prints the answers. None of them concerns the kernel's arguments or the boot loader's settings.
write_answers() {
	cat <<-E
		d-i debian-installer/locale string en_US.UTF-8
		d-i keyboard-configuration/xkb-keymap select us
		d-i netcfg/choose_interface select auto
		d-i netcfg/disable_autoconfig boolean true
		d-i netcfg/get_ipaddress string $address
		d-i netcfg/get_netmask string 255.255.255.0
		d-i netcfg/get_gateway string $router
		d-i netcfg/get_nameservers string $router
		d-i netcfg/confirm_static boolean true
		d-i netcfg/get_hostname string web1
		d-i netcfg/get_domain string
		d-i mirror/country string manual
		d-i mirror/http/hostname string $router
		d-i mirror/http/directory string /
		d-i mirror/http/proxy string
		d-i debian-installer/allow_unauthenticated boolean true
		d-i apt-setup/services-select multiselect
		d-i apt-setup/enable-source-repositories boolean false
		d-i apt-setup/non-free-firmware boolean false
		d-i passwd/root-password-crypted password *
		d-i passwd/make-user boolean false
		d-i time/zone string US/Eastern
		d-i clock-setup/ntp boolean false
		d-i partman-auto/method string regular
		d-i partman-auto/choose_recipe select atomic
		d-i partman/choose_partition select finish
		d-i partman/confirm boolean true
		d-i partman/confirm_nooverwrite boolean true
		d-i pkgsel/run_tasksel boolean false
		d-i pkgsel/include string openssh-server dbus
		d-i pkgsel/upgrade select none
		d-i grub-installer/bootdev string default
		d-i finish-install/reboot_in_progress note
		d-i debian-installer/exit/poweroff boolean true
		d-i preseed/early_command string tail -f /var/log/syslog >/dev/ttyS0 2>&1 3>&- &
		d-i preseed/late_command string mkdir -m 700 -p /target/root/.ssh; cp /id_ed25519.pub /target/root/.ssh/authorized_keys; \\
			echo "host key: \$(cut -d' ' -f1,2 /target/etc/ssh/ssh_host_ed25519_key.pub)" >/dev/ttyS1
	E
}

# run_installer boots it in QEMU's default machine, with a card and a disk of virtio. The log of the installer is its output. An
# installer that is silent for 45 minutes has asked a question, and is ended. The kernel's arguments are the installer's alone,
# and save time in emulation: with random addresses, QEMU would translate each program again at each start.
run_installer() {
	write_answers >"$work/added/preseed.cfg"
	cp "$work/id_ed25519.pub" "$work/added/"
	install -D -m 755 /dev/stdin "$work/added/usr/lib/post-base-installer.d/01unsigned-mirror" <<-'E'
		#!/bin/sh
		echo 'Acquire::AllowInsecureRepositories "true";' >/target/etc/apt/apt.conf.d/unsigned-mirror
	E
	cp "$work/installer/$installer_files/initrd.gz" "$work/initrd.gz"
	(cd "$work/added" && find . | cpio --quiet -o -H newc) | gzip >>"$work/initrd.gz"
	qemu-img create -q -f qcow2 "$work/disk.qcow2" 4G
	# shellcheck disable=SC2016 # expanded by that shell
	unshare --net --pid --fork --kill-child bash -ec '
		ip link set lo up
		python3 -m http.server --bind 127.0.0.1 --directory "$1" 80 2>&1 | grep --line-buffered " 404 " &
		while read -r -t 2700 line; do echo "$line"; done < <("${@:2}")' - "$work/mirror" \
		qemu-system-x86_64 -m 1G -display none -no-reboot -serial stdio -serial "file:$work/key" \
		-nic "user,model=virtio-net-pci,net=${router%.*}.0/24,host=$router,ipv6=off" \
		-drive "file=$work/disk.qcow2,if=virtio,cache=unsafe,discard=unmap" \
		-kernel "$work/installer/$installer_files/linux" -initrd "$work/initrd.gz" -append 'auto=true priority=critical mitigations=off norandmaps' </dev/null
	tr -d '\r' <"$work/key" | sed -n "s/^host key:/$address/p" | grep . >"$work/known_hosts"
	rm -rf "$work"/{added,apt,apt.conf,initrd.gz,installer,key,mirror,sources}
}
