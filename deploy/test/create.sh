#!/bin/bash
# colod create on hosts of deploy/test/hosts.sh, without ssh between them. A CD installs a system, under BIOS and UEFI. A Debian
# with the real cloud-init keeps an ssh connection, and the results of a program with AVX2, through the loss of its host.
#
#   deploy/test/create.sh BINARY [cd|cloud]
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
part=${2-}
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
guest() { client ssh -q -F /dev/null -i "$home/.ssh/id_ed25519" -o BatchMode=yes -o ConnectTimeout=20 -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null debian@192.0.2.10 "$@"; }
has_lines() { (($(wc -l <"$HOSTS_DIR/sums") >= $1)); }

step "two hosts"
site_up

if [[ $part != cloud ]]; then
	make_installer "$home/installer.iso"
	make_medium "$HOSTS_DIR/b/root/root/rescue.iso" 'the rescue boots'
	for firmware in --uefi ''; do
		step "an installer, and a rescue CD $firmware"
		typed a create "1d; s/fw1/web1/; s/4G/512M $firmware/" # as in: colod create fw1 --cdrom installer.iso --disk 32G --memory 4G
		hosts_wait 300 "the installer does not end" has_installed
		[[ -n $firmware ]] || await_boot web1 system # UEFI needs a boot entry for that, which this installer does not make
		passes b 'colod set web1 grace=1s cdroms= --restart'
		await_boot web1 system
		typed b rescue
		await_boot web1 rescue
		passes a 'colod set web1 --restart'
		await_boot web1 system
		holds a 'show web1' "not j['settings']['cdroms']" || die "the CD is not ejected"
		passes a 'colod delete web1 --disks --yes'
		for n in a b; do [[ $(on "$n" ls /var/lib/colod-images) == rescue.iso ]] || die "host $n has other files than the rescue CD"; done
	done
fi
[[ $part != cd ]] || exit 0

step "a cloud image"
cp "$("$here/disk.sh" cloud)/disk.qcow2" "$home/debian-13-genericcloud-amd64.qcow2"
rm -f "$home"/.ssh/id_ed25519*
ssh-keygen -q -t ed25519 -N '' -f "$home/.ssh/id_ed25519"
# The first line is: colod create web1 --image debian-13-genericcloud-amd64.qcow2 --disk 20G --ssh-key ~/.ssh/id_ed25519.pub
typed a create '2d; s|$| --address 192.0.2.10/24 --gateway 192.0.2.1|'
says 'ssh debian@192.0.2.10'
hosts_wait 900 "the VM takes no login" guest true
[[ $(guest 'hostname; ip route | cut -d" " -f1-3 | head -n 1; lsblk -dno SIZE /dev/vda' | xargs) == "web1 default via 192.0.2.1 20G" ]] || die "cloud-init has not configured the VM"
cc -x c -O2 -mavx2 -o "$HOSTS_DIR/sum" - <<'END'
#include <immintrin.h>
#include <stdio.h>
/* The state is only in vector registers while it computes. */
int main(void) {
	__m256i v = _mm256_setr_epi32(1, 2, 3, 4, 5, 6, 7, 8), turn = _mm256_setr_epi32(5, 0, 7, 2, 1, 6, 3, 4);
	for (;;) {
		for (int i = 0; i < 3000000; i++)
			v = _mm256_add_epi32(_mm256_mullo_epi32(_mm256_permutevar8x32_epi32(v, turn), _mm256_set1_epi32(69069)), turn);
		printf("%08x %08x\n", _mm256_extract_epi32(v, 0), _mm256_extract_epi32(v, 7));
		if (fflush(stdout)) return 0;
	}
}
END
guest 'cat >sum; chmod +x sum' <"$HOSTS_DIR/sum"
: >"$HOSTS_DIR/sums"
guest ./sum >>"$HOSTS_DIR/sums" &
hosts_wait 120 "the program prints nothing" has_lines 5
await web1
hosts_kill "$(ask a 'status web1' "j['pairs'][0]['speaker']")"
lines=$(($(wc -l <"$HOSTS_DIR/sums") + 40))
hosts_wait 180 "the connection has not survived" has_lines $lines
cmp <(head -n $lines "$HOSTS_DIR/sums") <("$HOSTS_DIR/sum" | head -n $lines) || die "the results differ from this machine's"
pkill -f "$home/.ssh/id_ed25519"
step "done"
