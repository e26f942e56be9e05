#!/bin/bash
# Types the manual's recipes for moving VMs in and out, on hosts of deploy/test/hosts.sh with a real libvirtd. The VMs are boot sectors,
# except where a recipe needs the power button: those are the lab's guest.
#
#   deploy/test/manual-moves.sh BINARY
#
# KEEP=DIR keeps the logs, and COLOD_DEB=PATH is taken instead of a package of BINARY.
# shellcheck disable=SC2317 # functions that hosts_wait calls
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: manual-moves.sh BINARY}")
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=typing.sh
source "$here/typing.sh"
trap hosts_finish EXIT
home=$HOSTS_DIR/a/root/root images=/var/lib/colod-images
convert() { qemu-img convert -f raw -O "$1" "$HOSTS_DIR/sector" "$home/$2" "${@:3}"; } # FORMAT FILE [OPTIONS]
forget() { # takes web1 from both hosts, with what was imported
	passes a "colod shutdown web1 --now; colod delete web1 --disks --yes; rm -rf $images/web1*; ssh b 'rm -rf $images/web1*'"
}
entry_has() { # TEXT: the import has described this. Its copies are removed.
	grep -Eq -e "$1" "$home/web1.yaml" || die "the entry lacks $1: $(cat "$home/web1.yaml")"
	on a sh -c "rm $images/web1*"
}
cmdline() { guest_pair web1 192.0.2.10 2001:db8::10 - - | sed -n 's/^ *append: //p'; }
# define NETWORK... defines the lab's guest as the domain web1, with a card in each of these networks.
define() {
	local interfaces='' source type=kvm
	[[ $guest_accel == kvm ]] || type=qemu
	for source in "$@"; do interfaces+="<interface type='${source%=*}'><source ${source%=*}='${source#*=}'/><model type='virtio'/></interface>"; done
	cat >"$home/web1.xml" <<-END
		<domain type='$type'>
		  <name>web1</name><memory unit='MiB'>256</memory><features><acpi/></features>
		  <os><type arch='x86_64' machine='pc'>hvm</type><kernel>/usr/share/vmlinuz</kernel><initrd>/usr/share/initrd.img</initrd>
		    <cmdline>$(cmdline)</cmdline></os>
		  <devices>
		    <disk type='file'><driver name='qemu' type='qcow2'/><source file='/root/web1.qcow2'/><target dev='vda' bus='virtio'/></disk>$interfaces
		  </devices>
		</domain>
	END
	passes a 'virsh define web1.xml'
}
boot() {
	passes a 'virsh start web1'
	client ip neigh flush all
	hosts_wait 120 "the domain does not answer" guest_answers
}
shut_off() { [[ $(on a virsh domstate web1) == "shut off" ]]; }

step "two hosts, one of them with libvirt"
hosts_up a b m
deb=$(hosts_deb 1.0.0)
guest_find
cp "$deb" "$home/"
hosts_ssh a b m
typed a install "s/colod_VERSION_amd64.deb/${deb##*/}/" >/dev/null
on m sh -c 'apt-get -q update && apt-get -q -y --no-install-recommends install etcd-server' >"$HOSTS_DIR/m.log" 2>&1
hosts_install a libvirt-daemon-system libvirt-clients ovmf
# A host in namespaces cannot give QEMU namespaces and cgroups of its own.
printf '%s\n' 'user = "root"' 'namespaces = []' 'cgroup_controllers = []' 'security_driver = "none"' 'remember_owner = 0' >>"$HOSTS_DIR/a/root/etc/libvirt/qemu.conf"
passes a 'systemctl restart libvirtd; colod setup --ssh b --witness-ssh m'
guest_emulated a b
for n in a b; do cp "$HOSTS_DIR"/{vmlinuz,initrd.img} "$HOSTS_DIR/$n/root/usr/share/"; done
boot_sector "$HOSTS_DIR/sector"
convert qcow2 web1.qcow2

step "adopt and release"
guest_pair web1 192.0.2.10 2001:db8::10 vm0 52:54:00:12:34:56 |
	sed "s|\[a, b\]|[{name: a, address: '198.51.100.1:7420'}, {name: b, address: '198.51.100.2:7420'}]|; s|$images/tcg|/usr/lib/tcg|; s|$images|/usr/share|; s|^    vm:|&\n      adopt: true|" >"$home/web1.yaml"
# shellcheck disable=SC2016 # the fence of Markdown
sed -n '/^```ini$/,/^```$/{/^```/!p}' "$top/docs/existing-vms.md" | install -D -m 644 /dev/stdin "$HOSTS_DIR/a/root/etc/systemd/system/colod.service.d/adopt.conf"
passes a 'systemctl daemon-reload; systemctl restart colod; mkdir /run/guests'
emulated=''
[[ $guest_accel == kvm ]] || emulated='s|type="kvm"|type="qemu"|; s|</qemu:commandline>|<qemu:env name="LD_PRELOAD" value="/usr/lib/tcg-shim.so"/>&|'
sed "s|guest1|web1|g; s|/var/lib/guests/vmlinuz|/usr/share/vmlinuz|; s|/var/lib/guests/initrd|/usr/share/initrd.img|; s|<cmdline>.*<|<cmdline>$(cmdline)<|; $emulated" \
	"$top/deploy/libvirt/domain.xml" >"$home/web1.xml"
passes a 'virsh define web1.xml'
boot
typed a add-entry
typed a adopt
await web1
typed a release
holds a "status web1" "j['pairs'][0]['state'] == 'stopped'" || die "colod still has the VM"
hosts_wait 30 "the released VM does not answer" guest_answers
passes a 'colod delete web1 --yes; virsh destroy web1; virsh undefine web1'

step "a domain by hand"
define bridge=br0
boot
typed a import-check
hosts_wait 60 "the domain does not shut down" shut_off
typed a import-libvirt
typed a add-entry
passes a 'colod start web1 --create' # a VM of this name was deleted
await web1
forget
passes a 'virsh undefine web1; ip link add br1 type bridge; ip link set br1 up'
define network=front network=back
typed a import-cards
passes a 'virsh undefine web1'

step "disk images"
convert vhdx web1.vhdx
convert vhdx web1-data.vhdx
typed a import-disks
entry_has 'web1-vdb'
on a cp /usr/share/OVMF/OVMF_VARS_4M.fd /root/web1_VARS.fd
typed a import-uefi
entry_has 'firmware: "?uefi'

step "an appliance"
convert vmdk disk.vmdk -o subformat=streamOptimized
cat >"$home/web1.ovf" <<'END'
<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1" xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1"
  xmlns:rasd="http://schemas.dmtf.org/wbem/wscim/1/cim-schema/2/CIM_ResourceAllocationSettingData">
  <References><File ovf:id="file" ovf:href="disk.vmdk"/></References>
  <DiskSection><Disk ovf:diskId="disk" ovf:fileRef="file" ovf:capacity="1048576"/></DiskSection>
  <VirtualSystem ovf:id="web1"><Name>web1</Name><VirtualHardwareSection>
    <Item><rasd:InstanceID>1</rasd:InstanceID><rasd:ResourceType>3</rasd:ResourceType><rasd:VirtualQuantity>1</rasd:VirtualQuantity></Item>
    <Item><rasd:InstanceID>2</rasd:InstanceID><rasd:ResourceType>4</rasd:ResourceType><rasd:AllocationUnits>byte * 2^20</rasd:AllocationUnits><rasd:VirtualQuantity>128</rasd:VirtualQuantity></Item>
    <Item><rasd:InstanceID>3</rasd:InstanceID><rasd:ResourceType>17</rasd:ResourceType><rasd:HostResource>ovf:/disk/disk</rasd:HostResource></Item>
    <Item><rasd:InstanceID>4</rasd:InstanceID><rasd:ResourceType>10</rasd:ResourceType></Item>
  </VirtualHardwareSection></VirtualSystem>
</Envelope>
END
tar -C "$home" -cf "$home/web1.ova" web1.ovf disk.vmdk
ANSWER=web1 typed a protect-appliance
await web1
forget

step "a domain of libvirt, and the way back"
define bridge=br0
boot
ANSWER=web1 typed a protect-libvirt
await web1
hosts_wait 120 "the protected VM does not answer" guest_answers
fails a 'virsh start web1'
says "colod runs its guest as web1"
passes a 'virsh undefine web1'
ANSWER=web1 typed a export
[[ $guest_accel == kvm ]] || on a sed -i "s/<domain type=.kvm./<domain type='qemu'/" /srv/vm/web1.xml
typed a export-libvirt
boot
step "done"
