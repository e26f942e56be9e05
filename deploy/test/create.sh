#!/bin/bash
# colod create on hosts of deploy/test/hosts.sh, without ssh between them. A CD installs a system, under BIOS and UEFI. The
# command says when a VM shows no life, and ends when a VM switches itself off. distributions.sh has the cloud images.
#
#   deploy/test/create.sh BINARY
#
# KEEP=DIR keeps the logs, and COLOD_DEB=PATH is taken instead of a package of BINARY.
# shellcheck disable=SC2317 # functions that hosts_wait calls
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: create.sh BINARY}")
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=typing.sh
source "$here/typing.sh"
trap hosts_finish EXIT
home=$HOSTS_DIR/a/root/root

# make_medium FILE TEXT [COMMANDS] makes an image of GRUB that boots as a CD and as a disk, and prints the text.
make_medium() {
	mkdir -p "$HOSTS_DIR/medium/boot/grub"
	printf 'serial\nterminal_output serial\necho %s\n%s\n' "$2" "${3:-sleep 9999}" >"$HOSTS_DIR/medium/boot/grub/grub.cfg"
	grub-mkrescue --fonts= --themes= --locales= -o "$1" "$HOSTS_DIR/medium" 2>"$out" || die "$(cat "$out")"
	rm -r "$HOSTS_DIR/medium"
}

# make_installer FILE makes a CD with the lab's kernel, which writes a system to the disk and reboots.
make_installer() {
	local more=$HOSTS_DIR/more
	mkdir "$more"
	make_medium "$more/system" 'the system boots'
	cat >"$more/install" <<-'END'
		#!/bin/busybox sh
		/bin/busybox mount -t devtmpfs dev /dev
		for round in 1 2 3; do for module in $(/bin/busybox find / -name 'virtio*.ko'); do /bin/busybox insmod "$module"; done; done 2>/dev/null
		/bin/busybox dd if=/system of=/dev/vda bs=1M conv=fsync && /bin/busybox reboot -f
	END
	chmod +x "$more/install"
	mkdir "$HOSTS_DIR/medium"
	cp "$HOSTS_DIR"/{vmlinuz,initrd.img} "$HOSTS_DIR/medium/"
	printf 'install\nsystem\n' | cpio --quiet -D "$more" -o -H newc >"$HOSTS_DIR/medium/more.img"
	make_medium "$1" 'the installer boots' $'linux /vmlinuz console=ttyS0 quiet no_timer_check rdinit=/install\ninitrd /initrd.img /more.img\nboot'
}

has_booted() { [[ $(on b colod console "$1" --log | grep -aoE 'the [a-z]+ boots' | tail -n 1) == "the $2 boots" ]]; }
has_installed() { [[ $(on b colod console web1 --log) == *'Restarting system'* ]]; }
await_boot() { # VM WHAT
	hosts_wait 300 "$1 has not booted the $2" has_booted "$1" "$2" || { run b "colod console $1 --log | tail -n 30"; exit 1; }
	await "$1"
}

step "two hosts"
site_up

step "a VM that waits, and one that switches itself off"
make_medium "$home/waits.iso" 'press a key'
passes a 'colod create waits --cdrom waits.iso --disk 1G --memory 128M'
for text in 'no sign of life' 'its console is: press a key' 'colod vnc waits'; do says "$text"; done
make_medium "$home/ends.iso" 'nothing to do' halt
fails a 'timeout 100 colod create ends --cdrom ends.iso --disk 1G --memory 128M'
says 'has switched itself off'
passes a 'colod console ends --log'
says 'nothing to do'
passes a 'colod set waits grace=0s; colod delete waits --disks --yes; colod delete ends --disks --yes'

make_installer "$home/installer.iso"
make_medium "$HOSTS_DIR/b/root/root/rescue.iso" 'the rescue boots'
for firmware in --uefi ''; do
	step "an installer, and a rescue CD $firmware"
	typed a create "1d; s/fw1/web1/; s/4G/512M $firmware/" # as in: colod create fw1 --cdrom installer.iso --disk 32G --memory 4G
	hosts_wait 300 "the installer does not end" has_installed
	[[ -n $firmware ]] || await_boot web1 system # UEFI needs a boot entry for that, which this installer does not make
	passes b 'colod set web1 grace=0s cdroms= --restart'
	await_boot web1 system
	typed b rescue
	await_boot web1 rescue
	passes a 'colod set web1 --restart'
	await_boot web1 system
	holds a 'show web1' "not j['settings']['cdroms']" || die "the CD is not ejected"
	passes a 'colod delete web1 --disks --yes'
	for n in a b; do [[ $(on "$n" ls /var/lib/colod-images) == rescue.iso ]] || die "host $n has other files than the rescue CD"; done
done
step "done"
