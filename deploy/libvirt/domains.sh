#!/bin/bash
# Domains that virt-install and a real libvirtd made of a Debian disk move to colod,
# boot there, go back with colod export, and boot under libvirt again. Everything runs
# in namespaces of its own, and ends with them.
#
#   deploy/libvirt/domains.sh BINARY [bios|q35|sata|cloud]...
#
# (root; needs virtinst beside what test.sh needs, and what deploy/test/disk.sh needs)
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source-path=SCRIPTDIR source=libvirtd.sh
source deploy/libvirt/libvirtd.sh
if [[ ${1-} != --inside ]]; then
	binary=$(realpath "${1:?usage: domains.sh BINARY [DOMAIN]...}")
	libvirt_needs virsh:libvirt-clients virt-install:virtinst genisoimage:genisoimage
	disk=$(deploy/test/disk.sh)/disk.qcow2
	# A /dev/kvm that opens says little. colod lab has started a kernel with it.
	# shellcheck source-path=SCRIPTDIR source=../test/guest.sh
	source deploy/test/guest.sh
	guest_make
	export VIRT_TYPE=qemu
	! grep -q '"accel":"kvm"' "${XDG_CACHE_HOME:-$HOME/.cache}/colod/accel.json" || VIRT_TYPE=kvm
	tmp=$(mktemp -d --tmpdir=/var/tmp)
	trap 'rm -rf "$tmp"' EXIT
	unshare --mount --propagation private --net --pid --fork --kill-child --mount-proc "$PWD/deploy/libvirt/domains.sh" --inside "$binary" "$disk" "$tmp" "${@:2}"
	exit
fi

binary=$2 disk=$3 tmp=$4
shift 4
(($#)) || set -- bios q35 sata cloud
daemon=
die() {
	echo "domains.sh: $*" >&2
	[[ ! -e $tmp/colod.log ]] || tail -20 "$tmp/colod.log" >&2
	exit 1
}
export LIBVIRT_DEFAULT_URI=qemu:///system
libvirt_begin
ip link set lo up
for bridge in br0 br1; do
	ip link add "$bridge" type bridge
	ip link set "$bridge" up
done
ip address add 198.51.100.1/24 dev br0
"$binary" cert ca --dir "$tmp/ca" >/dev/null
"$binary" cert host a --ca-dir "$tmp/ca" --dir "$tmp" >/dev/null
cp "$tmp/ca/ca.pem" "$tmp"

# define NAME ARGUMENT...: a domain as virt-install makes it.
define() {
	virt-install --virt-type "$VIRT_TYPE" --name "$1" --memory 512 --vcpus 1 \
		--import --check path_in_use=off --osinfo debian11 --print-xml 1 "${@:2}" >"$tmp/$1.new"
	virsh define "$tmp/$1.new" >/dev/null
}

# login FILE: waits until the guest's serial console asks for a login.
login() {
	for ((i = 0; i < 600; i++)); do
		grep -aq 'web1 login:' "$1" 2>/dev/null && return
		sleep 1
	done
	tail -c 2000 "$1" >&2
	die "$name: no login on the serial console after 10 minutes"
}

for name; do
	began=$SECONDS
	qemu-img create -q -f qcow2 -b "$disk" -F qcow2 "$tmp/$name.qcow2" # as cloud images have one
	case $name in
	bios) define bios --machine pc --disk "$tmp/bios.qcow2" --network bridge=br0 ;;
	q35)
		qemu-img create -q -f qcow2 "$tmp/data.qcow2" 64M
		define q35 --machine q35 --disk "$tmp/q35.qcow2" --disk "$tmp/data.qcow2" --network bridge=br0 --network bridge=br1,model=e1000e
		;;
	sata) define sata --machine q35 --disk "$tmp/sata.qcow2,bus=sata" --network bridge=br0 ;; # it keeps the name /dev/sda
	cloud)
		mkdir "$tmp/seed"
		echo 'instance-id: 1' >"$tmp/seed/meta-data"
		echo '#cloud-config' >"$tmp/seed/user-data"
		genisoimage -quiet -volid cidata -joliet -rock -o "$tmp/seed.iso" "$tmp/seed"
		define cloud --cpu host-passthrough --disk "$tmp/cloud.qcow2" --disk "$tmp/seed.iso,device=cdrom" --network bridge=br0
		;;
	*) die "no domain $name" ;;
	esac
	mkdir "$tmp/images" "$tmp/back"
	virsh dumpxml "$name" | "$binary" import - --to "$tmp/images" --node a=198.51.100.1 --node b=198.51.100.2 --bridge br0 >"$tmp/entry"
	[[ $name != sata ]] || grep -q 'disk_bus: scsi' "$tmp/entry" || die "$name: its disk gets another name"
	cat - "$tmp/entry" >"$tmp/colod.yaml" <<-END
		node: a
		listen: 198.51.100.1:7420
		state_dir: $tmp/state
		run_dir: $tmp/run
		tls: {ca: ca.pem, cert: a.pem, key: a.key}
		arbiter: {file: {path: $tmp/record, shared: true}}
		pairs:
	END
	"$binary" config check "$tmp/colod.yaml" >/dev/null
	"$binary" run --config "$tmp/colod.yaml" 2>"$tmp/colod.log" &
	daemon=$!
	for ((i = 0; i < 600; i++)); do
		"$binary" console "$name" --log --socket "$tmp/run/api.sock" >"$tmp/console" 2>/dev/null || true
		! grep -aq 'web1 login:' "$tmp/console" || break
		kill -0 "$daemon" || die "$name: colod ended"
		sleep 1
	done
	login "$tmp/console"
	"$binary" shutdown "$name" --socket "$tmp/run/api.sock" >/dev/null
	"$binary" host stop --socket "$tmp/run/api.sock" >/dev/null
	wait "$daemon" || true
	daemon=
	echo "$name: booted under colod and shut down after $((SECONDS - began)) s"

	"$binary" export "$name" --config "$tmp/colod.yaml" --to "$tmp/back"
	virsh undefine "$name" >/dev/null
	sed -i "s|<serial type=.pty.>|<serial type='file'><source path='$tmp/serial'/>|" "$tmp/back/$name.xml"
	[[ $VIRT_TYPE == kvm ]] || sed -i "s/<domain type=.kvm./<domain type='qemu'/" "$tmp/back/$name.xml"
	virsh define "$tmp/back/$name.xml" >/dev/null
	virsh start "$name" >/dev/null
	login "$tmp/serial"
	virsh destroy "$name" >/dev/null
	virsh undefine "$name" >/dev/null
	echo "$name: booted under libvirt again after $((SECONDS - began)) s"
	rm -rf "$tmp"/{images,back,state,run,record,console,serial}
done
