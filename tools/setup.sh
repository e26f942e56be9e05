#!/bin/bash
# Checks that this machine can run the demo or the tests, and then installs the Debian packages that it lacks.
# If the check fails, it names all that is missing, and changes nothing.
#
#   tools/setup.sh NEED...
#
#   PROGRAM:PACKAGE  a program in PATH
#   /FILES:PACKAGE   a pattern of files
#   /dev/NAME:MODULE a device, and the kernel's module for it
#   root             the rights to make namespaces and mounts
#   apt              apt, also if no package is missing: the lab's VM is made of packages
#   node             the Node.js that the tests of the pages require, which is newer than Debian's
#
# GOAL is the command that the advice repeats, and GO the Go to use.
set -euo pipefail
cd "$(dirname "$0")/.."
PATH=$(tools/path.sh)
goal=${GOAL:-make setup}
# These packages would bring a service. They are only unpacked, so that no server of this machine is added, started or stopped.
servers=' etcd-server prometheus iperf3 postgresql nginx '
unpacked=/var/cache/colod-tools

problems=() packages=() needs_root='' needs_apt=''
has() { command -v "$1" >/dev/null; }
is_root() { ((EUID == 0)); }
privileged='start the container with --privileged'

for need; do
	what=${need%:*} from=${need##*:}
	case $need in
	root) needs_root=yes ;;
	apt) needs_apt=yes ;;
	node)
		wanted=$(sed -n 's/.*"node": ">=\(.*\)"/\1/p' coordinator/server/web/test/package.json) found=$(node --version 2>/dev/null || echo none)
		[[ $found =~ ^v([0-9]+) ]] && ((BASH_REMATCH[1] >= wanted)) ||
			problems+=("Node.js $wanted or newer (found: $found). Debian's own is too old: unpack the archive from https://nodejs.org/en/download into /usr/local. For a Node.js elsewhere, run 'sudo env \"PATH=\$PATH\" $goal'")
		;;
	/dev/*) [[ -c $what ]] || problems+=("$what: run 'sudo modprobe $from'. In a container, do that on its host, and $privileged") ;;
	/*) compgen -G "$what" >/dev/null || compgen -G "$unpacked/$from$what" >/dev/null || packages+=("$from") ;;
	*) has "$what" || packages+=("$from") ;;
	esac
done
((${#packages[@]} == 0)) || mapfile -t packages < <(printf '%s\n' "${packages[@]}" | sort -u)

if ! is_root && [[ $needs_root${packages[*]} ]]; then
	problems+=("root${packages[*]:+, also to install ${packages[*]}}: run 'sudo $goal'")
elif [[ $needs_root ]] && ! unshare --net --mount true 2>/dev/null; then
	problems+=("the right to make namespaces and mounts: $privileged, or use a VM")
elif [[ $needs_root ]] && ! unshare --net test -w /proc/sys/net/ipv4/ip_forward; then
	problems+=("the right to configure networks: $privileged, or use a VM")
fi
if ! has apt-get && [[ $needs_apt ]]; then
	problems+=("apt: 'sudo deploy/test/root.sh $goal' runs in a temporary Debian instead. It needs this system's package debootstrap")
elif ! has apt-get && [[ ${packages[*]} ]]; then
	problems+=("${packages[*]}: install these with this system's package manager")
fi
# Go refuses a module that is newer than itself, unless it may download a newer Go.
if ! "${GO:-go}" list -m >/dev/null 2>&1; then
	problems+=("Go $(sed -n 's/^go //p' go.mod) or newer: unpack the archive from https://go.dev/dl/ into /usr/local. For a Go elsewhere, run 'sudo env \"PATH=\$PATH\" $goal'")
fi
if ((${#problems[@]})); then
	{ echo "setup: nothing was installed or built, because this is missing:" && printf '  - %s\n' "${problems[@]}"; } >&2
	exit 1
fi
((${#packages[@]})) || exit 0

# list_additions PACKAGE prints the packages that its installation would add.
list_additions() { apt-get install -s --no-install-recommends "$1" | awk '$1 == "Inst" { print $2 }'; }

# unpack_server PACKAGE unpacks it with its parts, such as postgresql-15. The links come last, so an interrupted run is repeated.
unpack_server() (
	mkdir -p "$unpacked/bin"
	new=$(mktemp -d "$unpacked/new.XXXXXX")
	trap 'rm -rf "$new"' EXIT
	cd "$new"
	{ echo "$1" && list_additions "$1" | sed -n "/^$1-/p"; } | xargs apt-get download -q -o APT::Sandbox::User=root
	for deb in *.deb; do dpkg-deb -x "$deb" root; done
	rm -rf "${unpacked:?}/$1"
	mv root "$unpacked/$1"
	find "$unpacked/$1" -regex "$unpacked/$1/usr/s?bin/.*" -type f -exec ln -sft "$unpacked/bin" {} +
)

echo "setup: installing ${packages[*]}"
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 # needrestart would restart the machine's services
umask 022
apt-get update -q || echo "setup: not all of apt's sources answer; trying with the others" >&2
to_install=() to_unpack=()
for package in "${packages[@]}"; do
	if [[ $servers == *" $package "* ]]; then
		to_unpack+=("$package")
		# Its shared libraries, and Debian 13's own package for promtool.
		mapfile -t -O "${#to_install[@]}" to_install < <(list_additions "$package" | grep -E '^(lib|promtool$)' | grep -vE '^libjs|-perl$')
	else
		to_install+=("$package")
	fi
done
((${#to_install[@]} == 0)) || apt-get install -q -y --no-remove --no-install-recommends "${to_install[@]}"
for package in "${to_unpack[@]}"; do
	echo "setup: unpacking $package into $unpacked, without its service"
	unpack_server "$package"
done
