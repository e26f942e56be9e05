#!/bin/bash
# Runs the Go tests that need more than CI's kernel: those of qmp that need KVM, and all of
# netfilter and of the flooded segments, of which none may be skipped.
# They run on this machine if its KVM works, else with Debian's kernel on an emulated host (kvm-hosts.sh).
#
#   deploy/test/kvm-go.sh BINARY [qmp|netfilter [FLAG...]]
#
# Needs root, and beside BINARY the programs of "go test -c", as make test-kvm builds them.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: kvm-go.sh BINARY [qmp|netfilter [FLAG...]]}")
flags=(-test.v -test.timeout 1h "${@:3}")
export HOSTS_KVM=${HOSTS_KVM-auto} HOSTS_DILATION=1 # these tests mostly wait
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
trap hosts_finish EXIT

guest_make
guest=$(compgen -G "$(guest_cache)" | sort -V | tail -n 1)
files=$HOSTS_DIR/shared/go
mkdir -p "$files/tests"
cp "$guest/vmlinuz" "$guest/base.cpio" "$files/"
(cd "$here/../.." && cp -r --parents docs/dev deploy/udev "$files/") # which tests of netfilter read
cp "${binary%/*}"/{qmp,netfilter,firewall,flooded}.test "$files/tests/"
if [[ -z $HOSTS_KVM ]]; then
	on() { env "${@:2}"; }
else
	hosts_up a
	processor_check a
	on a timeout 120 sh -c 'cp -r /srv/shared/go /root/ && until [ -e /dev/kvm ]; do sleep 0.2; done'
	on a modprobe br_netfilter # Linux loads the other modules by itself
	files=/root/go
fi
if [[ ${2:-netfilter} == netfilter ]]; then
	for tests in netfilter firewall flooded; do on a env -C "$files/tests" "./$tests.test" "${flags[@]}"; done | tee "$HOSTS_DIR/said"
	! grep -e '--- SKIP' "$HOSTS_DIR/said" || die "this kernel lacks what these tests need: HOSTS_KVM=yes takes Debian's"
fi
[[ ${2:-qmp} != qmp ]] || on a COLOD_GUEST="$files" "$files/tests/qmp.test" -test.run '^TestKVM' "${flags[@]}"
