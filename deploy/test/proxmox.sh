#!/bin/bash
# Two hosts of deploy/test/hosts.sh that look like Proxmox VE to colod, apt and an administrator: its packages with their conflicts and places of
# files, its bridge, and a VM that its command qm runs. colod is installed there without the loss of a package, takes the VM over, and
# keeps qm from starting it again.
#
#   deploy/test/proxmox.sh BINARY
#
# Everything of Proxmox VE is made here. QEMU is Debian's, at the places of Proxmox VE.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: proxmox.sh BINARY}")
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=typing.sh
source "$here/typing.sh"
trap hosts_finish EXIT
export HOSTS_BRIDGE=no

package() { # NAME FIELD...: of the files in $HOSTS_DIR/pve/NAME
	local tree=$HOSTS_DIR/pve/$1
	mkdir -p "$tree/DEBIAN"
	printf '%s\n' "Package: $1" "Version: 9.0.0" "Architecture: amd64" "Maintainer: test <test@localhost>" "${@:2}" "Description: stands in for the one of Proxmox VE" >"$tree/DEBIAN/control"
	dpkg-deb --root-owner-group -Znone -b "$tree" "$HOSTS_DIR/shared/pve/$1.deb" >/dev/null
}
packages() {
	local debian=$HOSTS_DIR/debian qemu=$HOSTS_DIR/pve/pve-qemu-kvm/usr needs='' p
	mkdir -p "$HOSTS_DIR/shared/pve" "$qemu/bin" "$qemu/share/kvm" "$qemu/lib/x86_64-linux-gnu"
	for p in qemu-system-x86 qemu-system-common qemu-system-data qemu-utils seabios ipxe-qemu; do
		dpkg-deb -x "$base/apt/${p}"_*.deb "$debian"
		needs+=$(dpkg-deb -f "$base/apt/${p}"_*.deb Depends | tr ',' '\n' | sed 's/^ *//' | grep -vE '^(qemu|seabios|ipxe)' || true)$'\n'
	done
	cp "$debian"/usr/bin/qemu-{system-x86_64,img,io,nbd} "$qemu/bin/"
	ln -s qemu-system-x86_64 "$qemu/bin/kvm"
	cp -r "$debian/usr/lib/x86_64-linux-gnu/qemu" "$qemu/lib/x86_64-linux-gnu/"
	find "$debian"/usr/{share/{qemu,seabios},lib/ipxe/qemu} -type f -exec cp -n -t "$qemu/share/kvm" {} +
	cp -r "$debian/usr/share/qemu/keymaps" "$qemu/share/kvm/"
	ln -s kvm "$qemu/share/qemu" # where Debian's program looks
	package pve-qemu-kvm "Depends: libjemalloc2, $(grep . <<<"$needs" | sort -u | paste -sd,)" \
		"Provides: qemu-system-arm, qemu-system-x86, qemu-utils" "Replaces: qemu-system-arm, qemu-system-x86, qemu-utils" \
		"Conflicts: kvm, qemu, qemu-kvm, qemu-system-arm, qemu-system-common, qemu-system-x86, qemu-utils"
	install -D -m 644 -t "$HOSTS_DIR/pve/pve-edk2-firmware/usr/share/pve-edk2-firmware" /usr/share/OVMF/OVMF_{CODE,VARS}_4M.fd
	package pve-edk2-firmware
	programs "$HOSTS_DIR/pve/qemu-server/usr/sbin"
	package qemu-server "Depends: pve-qemu-kvm, pve-edk2-firmware"
	package pve-manager "Depends: qemu-server"
	package proxmox-ve "Depends: pve-manager"
}
# programs writes qm and pvesm, with what colod and this test use of them. The VM is QEMU with its disk, and waits before its first instruction.
programs() {
	mkdir -p "$1"
	cat >"$1/qm" <<'QM'
#!/bin/bash
set -e
verb=$1 id=${2:-} conf=/etc/pve/qemu-server/${2:-}.conf pid=/run/qemu-server/${2:-}.pid
value() { sed -n "s/^$1: //p" "$conf"; }
runs() { kill -0 "$(cat "$pid")"; } 2>/dev/null # QEMU removes the file as it ends
fail() { echo "$*" >&2; exit 255; }
script() { echo "/var/lib/vz/${1#local:}"; }
[[ $verb == list || -e $conf ]] || fail "there is no VM $id"
case $verb in
list)
	printf '%10s %-20s %-10s %-10s %12s %s\n' VMID NAME STATUS 'MEM(MB)' 'BOOTDISK(GB)' PID
	for conf in /etc/pve/qemu-server/*.conf; do
		id=$(basename "$conf" .conf) pid=/run/qemu-server/$id.pid
		printf '%10s %-20s %-10s %-10s %12s %s\n' "$id" "$(value name)" "$(runs && echo running || echo stopped)" "$(value memory)" 2.00 0
	done ;;
config) cat "$conf" ;;
status) echo "status: $(runs && echo running || echo stopped)" ;;
start)
	! runs || fail "VM $id runs already"
	hook=$(value hookscript)
	[[ -z $hook ]] || "$(script "$hook")" "$id" pre-start || fail "the hook refuses the start of VM $id"
	mkdir -p /run/qemu-server
	disk=$(value scsi0)
	disk=${disk%%,*}
	kvm -S -m 64 -display none -daemonize -pidfile "$pid" -drive "if=none,file=/var/lib/vz/images/${disk#local:}" ;;
shutdown) ! runs || { kill "$(<"$pid")"; while runs; do sleep 0.1; done; } ;;
set)
	option=${3#--} new=$4
	[[ $option != delete ]] || option=$4 new=''
	[[ $option != hookscript || -z $new || -x $(script "$new") ]] || fail "$new is no program"
	sed -i "/^$option: /d" "$conf"
	[[ -z $new ]] || echo "$option: $new" >>"$conf" ;;
*) fail "this test has no qm $verb" ;;
esac
QM
	cat >"$1/pvesm" <<'PVESM'
#!/bin/sh
[ "$1" = path ] && echo "/var/lib/vz/${2#local:}"
PVESM
	chmod 755 "$1"/*
}
vm() { # HOST ID NAME MAC LINE...: a VM as the web page of Proxmox VE makes it
	on "$1" sh -c "cat >/etc/pve/qemu-server/$2.conf" <<-END
		agent: 1
		boot: order=scsi0;ide2;net0
		cores: 1
		cpu: x86-64-v2-AES
		ide2: none,media=cdrom
		memory: 512
		meta: creation-qemu=9.0.0,ctime=1760000000
		name: $3
		net0: virtio=$4,bridge=vmbr0,firewall=1
		numa: 0
		onboot: 1
		ostype: l26
		scsi0: local:$2/vm-$2-disk-0.qcow2,iothread=1,size=64M
		scsihw: virtio-scsi-single
		smbios1: uuid=$(cat /proc/sys/kernel/random/uuid)
		sockets: 1
		$(printf '%s\n' "${@:5}")
	END
	# It holds no system, so the guest stays in its firmware.
	on "$1" sh -ec "mkdir -p /var/lib/vz/images/$2; qemu-img create -q -f qcow2 /var/lib/vz/images/$2/vm-$2-disk-0.qcow2 64M"
}
# shellcheck disable=SC2016 # for dpkg-query
installed() { on "$1" dpkg-query -W -f '${Package} ${Version}\n'; }
apt() { on "$1" apt-get -q -y "${@:2}" >"$HOSTS_DIR/apt-$1.log" 2>&1; }

step "two hosts of Proxmox VE, and a witness"
hosts_up a b m
packages
for n in a b m; do
	apt "$n" update
	if [[ $n == m ]]; then apt m install --no-install-recommends etcd-server; else apt "$n" install /srv/shared/pve/{proxmox-ve,pve-manager,qemu-server,pve-qemu-kvm,pve-edk2-firmware}.deb; fi ||
		{ tail "$HOSTS_DIR/apt-$n.log" >&2; die "the packages of $n"; }
done
address=11
for n in a b; do
	on "$n" mkdir -p /etc/network /etc/pve/qemu-server
	printf '%s\n' 'auto lo' 'iface lo inet loopback' 'iface lan0 inet manual' 'auto vmbr0' 'iface vmbr0 inet static' "	address 192.0.2.$address/24" \
		'	bridge-ports lan0' '	bridge-stp off' '	bridge-fd 0' >"$HOSTS_DIR/$n/root/etc/network/interfaces"
	printf 'dir: local\n\tpath /var/lib/vz\n\tcontent iso,vztmpl,backup,images\n\n' >"$HOSTS_DIR/$n/root/etc/pve/storage.cfg"
	on "$n" sh -ec "ip link add vmbr0 type bridge forward_delay 0; ip link set lan0 master vmbr0; ip link set vmbr0 up; ip addr add 192.0.2.$address/24 dev vmbr0"
	address=$((address + 1))
done
hosts_ssh a b m

step "colod's package"
deb=/srv/shared/$(basename "$(hosts_deb 1.0.0)")
for n in a b; do
	installed "$n" >"$HOSTS_DIR/before"
	! apt "$n" install --no-install-recommends --no-remove qemu-system-x86 qemu-utils libjemalloc2 || die "Debian's QEMU was installed on Proxmox VE"
	apt "$n" install "$deb" || { cat "$HOSTS_DIR/apt-$n.log" >&2; die "colod cannot be installed"; }
	installed "$n" | diff "$HOSTS_DIR/before" - | grep '^[<>]' >"$HOSTS_DIR/changed" || true
	[[ $(<"$HOSTS_DIR/changed") == "> colod "* && $(wc -l <"$HOSTS_DIR/changed") == 1 ]] || die "other packages have changed: $(<"$HOSTS_DIR/changed")"
	sed "s/^/   $n: /" "$HOSTS_DIR/changed"
done

step "colod setup"
on a colod setup --ssh b --witness-ssh m </dev/null >"$HOSTS_DIR/a.out" 2>&1 || { cat "$HOSTS_DIR/a.out" >&2; die "colod setup"; }
sed 's/^/   a: /' "$HOSTS_DIR/a.out"
for n in a b; do on "$n" grep -x 'spare: {bridge: vmbr0}' /etc/colod/colod.yaml || die "$n has not got its bridge"; done
guest_emulated a b

step "a VM of Proxmox VE"
vm a 100 web1 BC:24:11:00:00:01
vm a 101 other BC:24:11:00:00:02 'bios: ovmf' 'efidisk0: local:101/vm-101-disk-1.qcow2,efitype=4m,size=528K'
on a qemu-img convert -O qcow2 /usr/share/pve-edk2-firmware/OVMF_VARS_4M.fd /var/lib/vz/images/101/vm-101-disk-1.qcow2
on a qm start 100
on a colod protect 101 --check >"$HOSTS_DIR/a.out" 2>&1 || { cat "$HOSTS_DIR/a.out" >&2; die "a VM with UEFI"; }
# forget gives the VM back to Proxmox VE, as it was.
forget() { passes a 'colod shutdown web1 --now; colod delete web1 --disks --yes; qm set 100 --delete hookscript; qm set 100 --onboot 1; qm start 100'; }
typed a import-proxmox
typed a add-entry
await web1
fails a 'qm start 100'
says "colod runs its guest as web1"
forget
ANSWER=web1 typed a protect-proxmox
await web1
forget
began=$SECONDS
passes a 'colod import /etc/pve/qemu-server/100.conf --check'
ANSWER=web1 passes a 'colod protect 100'
echo "   protected after $((SECONDS - began)) s"

step "no second start"
on a qm config 100 | grep -x 'onboot: 0' || die "Proxmox VE starts the VM with the host"
! on a qm start 100 >"$HOSTS_DIR/refused" 2>&1 || die "Proxmox VE starts the VM beside colod"
sed 's/^/   a: /' "$HOSTS_DIR/refused"
grep -q "colod runs its guest as web1" "$HOSTS_DIR/refused" || die "this does not say why"
on a qm start 101
on a qm shutdown 101

step "the way back"
on a colod shutdown web1 --now
on a colod delete web1 --yes
on a qm start 100
step "done"
