#!/bin/bash
# Shows on hosts of deploy/test/hosts.sh that each guest's QEMU is confined. A program in QEMU's place tries what a guest that has broken
# out would. Then a guest with a disk and a checked load is protected, moves to the other host, and loses that host.
#
#   deploy/test/cells.sh BINARY      (HOSTS_SUITE=trixie: with Debian 13 and its QEMU)
#
# Needs root, Go, and the lab's guest in the cache of colod lab. KEEP=DIR keeps the logs; COLOD_DEB=PATH is taken instead of a package of BINARY.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: cells.sh BINARY}")
export GUEST_DISK=${GUEST_DISK:-64M}
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=nodes.sh
source "$here/nodes.sh"
trap hosts_finish EXIT

# tried PACKAGE TEST runs a test on host a, as the user that QEMU runs as.
tried() {
	local name=${1##*/} shim=/var/lib/colod-images/tcg-shim.so
	(cd "$top" && CGO_ENABLED=0 go test -c -o "$HOSTS_DIR/shared/$name.test" "./$1")
	on a runuser -u colod -- env "COLOD_TCG_SHIM=$shim" "/srv/shared/$name.test" -test.v -test.run "^$2\$" >"$HOSTS_DIR/$name.log" 2>&1 ||
		{ cat "$HOSTS_DIR/$name.log" >&2; die "$2 of $1"; }
	grep -q "^--- PASS: $2 " "$HOSTS_DIR/$name.log" || die "$2 has not run: $(<"$HOSTS_DIR/$name.log")"
}
# confined HOST: the guest's QEMU there is.
confined() { status "$1" | grep '"confined": "yes"' >/dev/null; }
both_confined() {
	local n
	for n in a b; do
		confined "$n" || { status "$n" >&2; die "QEMU on host $n is not confined"; }
	done
}

step "a protected guest"
guest_find
nodes_up a b
echo "   $(on a qemu-system-x86_64 --version | head -n 1), Linux $(on a uname -r)"
both_confined
load_start

step "a program in QEMU's place, beside that guest"
tried internal/sys/sandbox TestReach
tried qmp TestRealCell

step "a switchover"
on a colod migrate guest1
hosts_wait 300 "not protected after a switchover" protected_by b a || die "$(status b)"
both_confined
load_check "a switchover"

step "the loss of the primary's host"
hosts_kill b
hosts_wait 120 "host a does not take over" speaks a
load_stop "the loss of the primary's host"
confined a || die "QEMU is not confined after a takeover"
! on a journalctl -u colod -o cat | grep 'Permission denied' >&2 || die "a QEMU lacked a file"
step "done"
