#!/bin/bash
# A domain of a real libvirtd becomes a protected pair by colod protect, after a try that fails, and survives the loss of its VM.
# libvirtd runs in a lab's node, with its own configuration and state in a mount namespace of its own. The lab's hosts have
# neither systemd nor sshd, so two small programs stand in for systemctl and ssh.
#
#   deploy/libvirt/protect.sh BINARY
#
# (root; needs what test.sh needs)
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source-path=SCRIPTDIR source=libvirtd.sh
source deploy/libvirt/libvirtd.sh
if [[ ${1-} != --inside ]]; then
	binary=$(realpath "${1:?usage: protect.sh BINARY}")
	libvirt_needs virsh:libvirt-clients
	lab=lp$$
	trap '"$binary" lab down --name "$lab" >/dev/null || true' EXIT
	"$binary" lab up --name "$lab" --arbiter etcd --members 1 --heartbeat-timeout 3s
	unshare --mount --propagation private nsenter --net="/run/netns/colod-$lab-a" "$PWD/deploy/libvirt/protect.sh" --inside "$binary" "$lab"
	exit
fi

binary=$2 lab=$3
dir=/run/colod-lab/$lab
tmp=$(mktemp -d)
die() {
	echo "protect.sh: $*" >&2
	"$binary" status --socket "$dir/a/r/api.sock" >&2 || true
	exit 1
}
clear() {
	libvirt_end
	rm -rf "$tmp"
}
trap clear EXIT
libvirt_begin
export LIBVIRT_DEFAULT_URI=qemu:///system

# Both hosts have one file system, so each has its images in its state_dir.
mkdir -p "$tmp/bin" "$dir/a/state/images"
ln -s "$binary" "$tmp/bin/colod"
cat >"$tmp/bin/systemctl" <<END
#!/bin/sh
[ "\$1" = restart ] || exit 0
rm $tmp/broken 2>/dev/null && { echo "Job for colod.service failed" >&2; exit 1; }
$binary lab fault restart-colod --name $lab --node a >&2 || exit
# The real service has Type=notify, so systemctl returns when the daemon answers.
exec timeout 60 sh -c 'until colod host list >/dev/null 2>&1; do sleep 0.1; done'
END
chmod +x "$tmp/bin"/*
export PATH=$tmp/bin:$PATH COLOD_SOCKET=$dir/a/r/api.sock

# The lab's guest as a domain, with a disk.
colod shutdown guest --now
value() { sed -n "s/^ *$1: \"\\{0,1\\}\\([^\"]*\\)\"\\{0,1\\}\$/\\1/p" "$dir/a/colod.yaml"; }
shim=$(sed -n 's/.*LD_PRELOAD: "\([^"]*\)".*/\1/p' "$dir/a/colod.yaml" | head -1)
type=kvm
[[ -z $shim ]] || type=qemu
for n in a b; do # without KVM, new pairs need what repairs QEMU
	sed -i "s|^pairs:|spare: {bridge: br0${shim:+, env: {LD_PRELOAD: \"$shim\"\}}}\n&|" "$dir/$n/colod.yaml"
done
"$binary" lab fault restart-colod --name "$lab" --node b
for ((i = 0; i < 30; i++)); do
	! colod host list --json | tr -d ' \n' | grep -q '"spare":true' || break
	sleep 1
done
truncate -s 64M "$tmp/web1.img"
cat >"$tmp/web1.xml" <<END
<domain type="$type">
  <name>web1</name>
  <memory unit="MiB">256</memory>
  <os>
    <type arch="x86_64" machine="pc">hvm</type>
    <kernel>$(value kernel)</kernel>
    <initrd>$(value initrd)</initrd>
    <cmdline>$(value append)</cmdline>
  </os>
  <features><acpi/></features>
  <devices>
    <disk type="file" device="disk"><driver name="qemu" type="raw"/><source file="$tmp/web1.img"/><target dev="vda" bus="virtio"/></disk>
    <interface type="bridge"><mac address="52:54:00:00:00:01"/><source bridge="br0"/><model type="virtio"/></interface>
    <serial type="pty"/>
  </devices>
</domain>
END
virsh define "$tmp/web1.xml"
virsh autostart web1
virsh start web1
serves() { ip netns exec "colod-$lab-client" curl -sSf -m 5 http://192.0.2.10/counter 2>/dev/null; }
answers() { # WHAT
	for ((i = 0; i < 180; i++)); do
		serves >"$tmp/said" && { echo "$1: the guest answers"; return; }
		sleep 1
	done
	die "$1: the guest does not answer"
}
is() { # STATE AUTOSTART
	[[ $(virsh dominfo web1 | grep -c "^State: *$1\$\|^Autostart: *$2\$") == 2 ]]
}
protect() { colod protect web1 --config "$dir/a/colod.yaml" --to "$dir/a/state/images" "$@"; }
answers "with libvirt"

touch "$tmp/broken"
! protect --yes || die "colod was not restarted, and the VM is protected"
is running enable || die "the old VM is not as it was"
answers "after a failure, with libvirt again"

for ((i = 0; i < 30; i++)); do # colod may have just been restarted
	! protect --check >"$tmp/said" 2>&1 || break
	sleep 1
done
protect --yes
is 'shut off' disable || die "the old VM is still there"
answers "protected"
"$binary" lab fault kill-vm --name "$lab" --node a
answers "after the loss of its VM"
