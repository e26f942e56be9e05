#!/bin/bash
# A domain that a real libvirtd started is adopted, protected, and survives
# virsh destroy: libvirtd runs in a lab's node, with its own configuration and
# state in a mount namespace of its own.
#
#   deploy/libvirt/test.sh BINARY
#
# (root; needs Debian's libvirt-daemon, libvirt-daemon-driver-qemu and libvirt-clients, and what make setup installs)
set -euo pipefail
cd "$(dirname "$0")/../.."
here=$PWD
# shellcheck source-path=SCRIPTDIR source=libvirtd.sh
source deploy/libvirt/libvirtd.sh
if [[ ${1-} != --inside ]]; then
	binary=$(realpath "${1:?usage: test.sh BINARY}")
	libvirt_needs virsh:libvirt-clients
	lab=lv$$
	trap '"$binary" lab down --name "$lab" >/dev/null || true' EXIT
	"$binary" lab up --name "$lab" --heartbeat-timeout 3s
	unshare --mount --propagation private nsenter --net="/run/netns/colod-$lab-a" "$here/deploy/libvirt/test.sh" --inside "$binary" "$lab"
	exit
fi

binary=$2 lab=$3
dir=/run/colod-lab/$lab/a
tmp=$(mktemp -d)
socket() { echo "/run/colod-lab/$lab/$1/r/api.sock"; }
pair() { "$binary" "$@" --socket "$(socket a)"; }
fact() { # NODE KEY: the first value of a key in the node's status
	"$binary" status --json --socket "$(socket "$1")" | sed -n "s/^ *\"$2\": \"\\([^\"]*\\)\".*/\\1/p" | head -1
}
await() { # SPEAKER: protected by it
	local i
	for ((i = 0; i < 240; i++)); do
		case $(fact "$1" state):$(fact "$1" speaker) in
		protected:"$1" | checkpointing:"$1") return ;;
		esac
		sleep 1
	done
	echo "test.sh: the pair is not protected with $1 as its speaker: $("$binary" status --socket "$(socket "$1")")" >&2
	exit 1
}
serves() { # the guest answers its clients
	ip netns exec "colod-$lab-client" curl -sSf -m 60 http://192.0.2.10/counter || {
		echo "test.sh: the guest does not answer" >&2
		exit 1
	}
}

clear() {
	libvirt_end
	rm -rf "$tmp"
}
trap clear EXIT
libvirt_begin

# The lab's guest as a domain: what the node's configuration says of it goes in.
pair shutdown guest --now
value() { sed -n "s/^ *$1: \"\\{0,1\\}\\([^\"]*\\)\"\\{0,1\\}\$/\\1/p" "$dir/colod.yaml"; }
shim=$(sed -n 's/.*LD_PRELOAD: "\([^"]*\)".*/\1/p' "$dir/colod.yaml")
type=kvm env=''
if [[ $(value accel) == tcg ]]; then
	type=qemu env="<qemu:env name=\"LD_PRELOAD\" value=\"$shim\"/>"
fi
mac=$(sed -n 's/.*mac: "\([^"]*\)".*/\1/p' "$dir/colod.yaml")
sed -e "s|type=\"kvm\"|type=\"$type\"|" -e "s|/var/lib/guests/vmlinuz|$(value kernel)|" -e "s|/var/lib/guests/initrd|$(value initrd)|" \
	-e "s|<cmdline>.*</cmdline>|<cmdline>$(value append)</cmdline>|" -e "s|52:54:00:12:34:56|$mac|" \
	-e "s|machine=\"pc-i440fx-7.2\"|machine=\"pc\"|" -e "s|/run/guests/guest1.qmp|$dir/guest1.qmp|" \
	-e "s|</qemu:commandline>|$env</qemu:commandline>|" deploy/libvirt/domain.xml >"$tmp/domain.xml"
virsh create "$tmp/domain.xml"
for ((i = 0; i < 120; i++)); do
	ip netns exec "colod-$lab-client" curl -sf -m 2 http://192.0.2.10/counter >/dev/null && break
	sleep 1
done
echo "the domain's guest answers: counter $(serves)"
pair adopt guest --monitor "$dir/guest1.qmp" --check
pair adopt guest --monitor "$dir/guest1.qmp"
await a
echo "the domain is protected: counter $(serves)"
virsh destroy guest1
await b
echo "after virsh destroy the other node has it: counter $(serves)"
