#!/bin/bash
# Runs a command in a new, minimal Debian, on a copy of this checkout with its uncommitted changes.
#
#   deploy/test/root.sh [--suite bookworm] [--backports] [--user] [--keep DIR]... COMMAND...
#
#   --suite      the release of Debian (default: trixie, which is Debian 13)
#   --backports  apt takes QEMU from the backports of that release
#   --user       an ordinary user with sudo owns the copy and runs the command. Go's caches are empty, and only the
#                addresses of the package sources come from this machine
#   --keep       this directory of the checkout is shared with the copy, such as receipts
#
# The root has make, git and this machine's Go with its caches. The command installs all else, as "make demo" does.
# It has mounts, processes and a /run of its own, so its labs and their network namespaces are private. It shares
# this machine's network, from which it downloads packages. Its file system is in a file without a name, so the
# kernel removes everything when the command ends or this script is killed.
#
# Needs root and loop devices. It installs mmdebstrap; on a system without apt it needs debootstrap.
# This is a tool, not a test.
set -euo pipefail
top=$(cd "$(dirname "$0")/../.." && pwd)
PATH=$("$top/tools/path.sh") SUDO_UID=$(stat -c %u "$top") # as in the Makefile
export SUDO_UID
umask 022
has_apt() { command -v apt-get >/dev/null; }
die() { echo "root.sh: $*" >&2 && exit 2; }

if [[ $$ != 1 || ! -v COLOD_ROOT_UNSHARED ]]; then
	installer=(debootstrap:debootstrap)
	! has_apt || installer=(mmdebstrap:mmdebstrap '/usr/share/keyrings/debian-archive-keyring.*:debian-archive-keyring')
	GOAL="$0 $*" "$top/tools/setup.sh" root /dev/loop-control:loop mkfs.ext4:e2fsprogs git:git "${installer[@]}"
	# Not exec: unshare does not end by SIGTERM. So it dies with this shell, and takes all others along.
	COLOD_ROOT_UNSHARED=1 setpriv --pdeathsig KILL unshare --mount --uts --ipc --pid --fork --kill-child --mount-proc bash "$0" "$@"
	exit
fi
trap 'exit 130' INT # a first process has no default actions

suite=trixie backports='' user='' keep=() packages=make,git,ca-certificates home=/root
while [[ ${1-} == -* ]]; do
	case $1 in
	--suite) suite=${2:?--suite needs a name, such as bookworm} && shift ;;
	--backports) backports=yes ;;
	--user) user=user packages+=,sudo home=/home/user ;;
	--keep) keep+=("${2:?--keep needs a directory, such as receipts}") && shift ;;
	*) die "unknown option $1" ;;
	esac
	shift
done
(($# > 0)) || die "usage: root.sh [--suite NAME] [--backports] [--user] [--keep DIR]... COMMAND..."

# make_file_system DIR mounts an empty one. Unlike tmpfs and overlayfs, ext4 behaves as a host's disk does.
make_file_system() {
	local file
	file=$(mktemp --tmpdir=/var/tmp colod-root.XXXXXX)
	exec {disk}<>"$file"
	rm "$file"
	truncate -s 64G "/dev/fd/$disk"
	mkfs.ext4 -q -O ^has_journal -E nodiscard "/dev/fd/$disk"
	mount --no-canonicalize -t ext4 -o loop,barrier=0,discard,noinit_itable "/proc/1/fd/$disk" "$1"
	exec {disk}>&-
}

# bootstrap_with_apt uses the mirror and the proxy of this machine's apt.
bootstrap_with_apt() {
	local mirror options=() line
	# shellcheck disable=SC2016 # apt's own variable
	mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Label: Debian' | sed -n '1{/^http/p}')
	while read -r line; do
		options+=(--aptopt="$line")
	done < <(apt-config dump | grep -E '^Acquire::(Check-|https?::Proxy)')
	mmdebstrap --mode=root --variant=minbase --include="$packages" "${options[@]}" --dpkgopt=force-unsafe-io \
		--dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
		"$suite" "$root" ${mirror:+"$mirror"}
}

install_debian() {
	if has_apt; then bootstrap_with_apt; else debootstrap --variant=minbase --include="$packages" "$suite" "$root"; fi
	if [[ -d /usr/local/share/ca-certificates ]]; then
		cp -rL /usr/local/share/ca-certificates "$root/usr/local/share"
		TMPDIR=/tmp chroot "$root" update-ca-certificates
	fi
	cp -L /etc/hosts /etc/resolv.conf "$root/etc/"
	# No package may start its server on this machine's network.
	printf '#!/bin/sh\nexit 101\n' | install -m 755 /dev/stdin "$root/usr/sbin/policy-rc.d"
	if [[ $backports ]]; then
		sed -n "1s/ $suite / $suite-backports /p" "$root/etc/apt/sources.list" >"$root/etc/apt/sources.list.d/backports.list"
		printf 'Package: src:qemu src:seabios\nPin: release n=%s-backports\nPin-Priority: 990\n' "$suite" >"$root/etc/apt/preferences.d/qemu"
	fi
}

copy_checkout() {
	git clone -q --no-checkout "$top" "$root$home/colod"
	git -C "$root$home/colod" reset -q
	git -C "$top" ls-files -z --cached --others --exclude-standard |
		tar -C "$top" --null --ignore-failed-read --warning=no-failed-read -cT - | tar -C "$root$home/colod" --no-same-owner -x
}

# share DIR PLACE [OPTION] shows a directory of this machine in the root.
share() {
	mkdir -p "$1" "$root$2"
	mount --rbind ${3:+-o "$3"} "$1" "$root$2"
}

# A directory that every machine has, and that holds nothing which the root needs. Only this namespace sees the mount.
root=/dev/shm/root
make_file_system "${root%/*}"
echo "root.sh: making a new Debian ($suite${backports:+, with QEMU from its backports})" >&2
TMPDIR=${root%/*} install_debian >"${root%/*}/log" 2>&1 &
wait $! || { tail -20 "${root%/*}/log" >&2 && die "cannot make a Debian ($suite)"; }
copy_checkout

mount --bind "$root" "$root"
mount --bind /dev "$root/dev"
share /dev/pts /dev/pts
share /sys /sys
goroot=$(go env GOROOT) go_place=/usr/local/go # as README says
# Debian's package of Go links to directories in /usr/share.
while read -r dir; do share "$dir" "$dir" ro; done < <(find "$goroot/" -maxdepth 1 -type l -xtype d -exec realpath {} +)
share "$goroot" "$go_place" ro
mount -t proc proc "$root/proc"
mount -t tmpfs -o mode=755 tmpfs "$root/run"
mount -t tmpfs tmpfs "$root/dev/shm"
mkdir -p "$root/root/.config/go"
printf 'GOPROXY=%s\nGOSUMDB=%s\n' "$(go env GOPROXY)" "$(go env GOSUMDB)" >"$root/root/.config/go/env"
environment=("HOME=$home" LANG=C.UTF-8) passed=(TERM {http,https,no}_proxy {HTTP,HTTPS,NO}_PROXY)
if [[ $user ]]; then
	cp -r "$root/root/.config" "$root$home"
	chroot "$root" sh -ec "useradd -M -s /bin/bash $user; chown -R $user: $home"
	printf '%s\n' "$user ALL=(ALL) NOPASSWD: ALL" "Defaults !fqdn, env_keep += \"${passed[*]}\"" | install -m 440 /dev/stdin "$root/etc/sudoers.d/$user"
	environment+=("PATH=/usr/local/bin:/usr/bin:/bin:$go_place/bin")
	set -- setpriv --reuid "$user" --regid "$user" --init-groups "$@"
else
	share "$(go env GOCACHE)" /root/.cache/go-build
	share "$(go env GOMODCACHE)" /root/go/pkg/mod
	# Go's cache holds results of tests on this machine's system, which say nothing about the root: -count=1.
	environment+=("PATH=$go_place/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin" GOFLAGS=-count=1)
	passed+=(VERBOSE COLOD_SEED)
fi
for name in "${passed[@]}"; do
	[[ ! -v $name ]] || environment+=("$name=${!name}")
done
for dir in "${keep[@]}"; do share "$top/$dir" "$home/colod/$dir"; done

# Not chroot: the kernel refuses new user namespaces to a process in one.
cd "$root"
mkdir .old
pivot_root . .old
hash -r
umount -l /.old
rmdir /.old
cd "$home/colod"
# This shell stays the first process, and reaps the orphans.
env -i "${environment[@]}" "$@"
exit
