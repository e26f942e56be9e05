#!/bin/bash
# Runs the tests of package qmp that need KVM: on this machine if its KVM works, else on an emulated host (kvm-hosts.sh).
#
#   deploy/test/kvm-qmp.sh BINARY TESTS [FLAG...]
#
# TESTS is the program of "go test -c -tags kvm ./qmp", which gets the flags. Needs root.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
usage="usage: kvm-qmp.sh BINARY TESTS [FLAG...]"
binary=$(realpath "${1:?$usage}")
tests=$(realpath "${2:?$usage}")
flags=(-test.v -test.run '^TestKVM' -test.timeout 1h "${@:3}")
export HOSTS_KVM=${HOSTS_KVM-auto}
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
trap hosts_finish EXIT

guest_make
guest=$(compgen -G "$(guest_cache)" | sort -V | tail -n 1)
if [[ -z $HOSTS_KVM ]]; then
	COLOD_GUEST=$guest "$tests" "${flags[@]}"
	exit
fi
hosts_up a
processor_check a
cp "$guest/vmlinuz" "$guest/base.cpio" "$HOSTS_DIR/shared/"
cp "$tests" "$HOSTS_DIR/shared/qmp.test"
on a timeout 120 sh -c 'cp /srv/shared/vmlinuz /srv/shared/base.cpio /srv/shared/qmp.test /root/ && until [ -e /dev/kvm ]; do sleep 0.2; done'
on a COLOD_GUEST=/root /root/qmp.test "${flags[@]}"
