#!/bin/bash
# Writes the table of bridge settings in docs/dev/testing.md. Debian's own kernel, in a VM, tries the settings that this machine's kernel
# may lack, such as VLAN-aware bridges and bonds. This machine tries the others, and measures.
#
#   deploy/test/settings.sh
#
# Needs root, Go, QEMU and what disk.sh needs.
# This is a tool, not a test.
set -euo pipefail
cd "$(dirname "$0")/../.."
page=docs/dev/testing.md
if [[ -z ${2:-} ]]; then
	disk=$(deploy/test/disk.sh)
	tmp=$(mktemp -d --tmpdir=/var/tmp)
	trap 'rm -rf "$tmp"' EXIT
	mkdir -p "$tmp/docs/dev" "$tmp/netfilter"
	cp "$page" "$tmp/$page"
	CGO_ENABLED=0 go test -c -o "$tmp/netfilter/tests" ./netfilter
	# In namespaces of its own, with which the VM ends.
	TMPDIR=$tmp unshare --net --pid --fork --kill-child --mount-proc "$0" "$disk" "$tmp"
	cp "$tmp/$page" "$page"
	go test -count=1 ./netfilter -run TestSettingsOfHosts -update
	exit
fi

disk=$1 tmp=$2
vm() { ssh -F none -i "$disk/id_ed25519" -o UserKnownHostsFile="$disk/known_hosts" -o HostKeyAlias=192.0.2.10 -o ConnectTimeout=10 -p 2222 root@127.0.0.1 "$@"; }
ip link set lo up
qemu-system-x86_64 -accel kvm -accel tcg -smp 2 -m 1G -nodefaults -display none -serial "file:$tmp/console" -snapshot \
	-drive "file=$disk/disk.qcow2,if=virtio" -nic user,model=virtio,restrict=on,hostfwd=tcp:127.0.0.1:2222-:22 2>"$tmp/qemu" &
until vm true 2>/dev/null; do
	if ((SECONDS > 300)) || ! kill -0 $! 2>/dev/null; then
		tail -n 5 "$tmp/qemu" "$tmp/console" >&2
		echo "settings.sh: the VM has not booted" >&2
		exit 1
	fi
	sleep 1
done
tar -c -C "$tmp" docs netfilter | vm tar -x
vm 'cd netfilter && ./tests -test.run TestSettingsOfHosts -test.v -update'
vm cat "$page" >"$tmp/$page"
