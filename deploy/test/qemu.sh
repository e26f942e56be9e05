#!/bin/bash
# Unpacks the QEMU of a release of Debian with its libraries, once, and prints the path of a program that runs it.
# Nothing is installed, and the directory works in any place.
#
#   deploy/test/qemu.sh bookworm|trixie|trixie-backports
# This is a tool, not a test.
set -euo pipefail
suite=${1:?usage: qemu.sh SUITE}
HOSTS_DIR=/nonexistent # no hosts are made, so none is needed
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$(dirname "$0")/hosts.sh"
cache=$HOSTS_CACHE/qemu-$suite
mkdir -p "$HOSTS_CACHE"
exec 9>"$cache.lock"
flock 9

if [[ ! -x $cache/qemu-system-x86_64 ]]; then
	apt=$cache/apt
	rm -rf "$cache"
	mkdir -p "$apt"
	hosts_sources "${suite%-backports}" "$apt/state" >"$apt/apt.conf"
	[[ $suite != *-backports ]] || sed -i "p;s/ ${suite%-backports} / $suite /" "$apt/state/sources.list"
	export APT_CONFIG=$apt/apt.conf
	{ apt-get -q update && apt-get -q -y -t "$suite" --no-install-recommends --download-only install qemu-system-x86; } >"$apt/log" 2>&1 ||
		{ tail -5 "$apt/log" >&2 && exit 1; }
	mkdir -p "$cache/usr/lib" && ln -s usr/lib "$cache/lib" # Debian 12 has libraries in both
	for d in "$apt"/state/cache/archives/*.deb; do dpkg-deb --fsys-tarfile "$d" | tar -x -C "$cache" --keep-directory-symlink; done
	rm -rf "$apt" "$cache"/usr/share/{doc,man,locale}
	cat >"$cache/unfinished" <<-'END'
		#!/bin/sh
		r=$(dirname "$(realpath "$0")")/usr
		export QEMU_MODULE_DIR=$r/lib/x86_64-linux-gnu/qemu
		exec "$r/lib/x86_64-linux-gnu/ld-linux-x86-64.so.2" --library-path "$r/lib/x86_64-linux-gnu" "$r/bin/qemu-system-x86_64" \
			-L "$r/share/qemu" -L "$r/share/seabios" -L "$r/lib/ipxe/qemu" "$@"
	END
	chmod 755 "$cache/unfinished"
	mv "$cache/unfinished" "$cache/qemu-system-x86_64"
fi
echo "$cache/qemu-system-x86_64"
