#!/bin/bash
# Crosses the features of VMs with the changes of a site, on hosts of deploy/test/hosts.sh that the playbooks have set up with the
# package and colod-witness. Each change gets a site with five VMs: one of each origin, and each with another feature. Over all changes,
# each origin meets each feature.
#
#   deploy/test/crossing.sh BINARY [CHANGE...]
#
# Afterwards each VM must be protected, have its data and its connection, and be changed and backed up from each host. The hosts take
# turns at deleting them. TINY=yes takes VMs that only halt, for a slow machine: their disks are compared, and they have no connection.
# KEEP=DIR keeps the logs, and COLOD_DEB=PATH is taken instead of a package of BINARY.
# shellcheck disable=SC2317 # functions that hosts_wait calls
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: crossing.sh BINARY [CHANGE...]}")
origins=(created protected restored played released)
features=(cd cards disks uefi snapshot)
changes=(grow retire replace witness play)
if (($# != 2)); then
	(($# > 2)) || set -- "$1" "${changes[@]}"
	for change in "${@:2}"; do KEEP=${KEEP:+$KEEP/$change} "$0" "$1" "$change"; done
	exit
fi
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=typing.sh
source "$here/typing.sh"
# shellcheck source-path=SCRIPTDIR source=changing.sh
source "$here/changing.sh"
trap hosts_finish EXIT

# Each VM has the name of its origin.
declare -A feature address
for turn in "${!changes[@]}" none; do [[ $turn == none || ${changes[turn]} != "$2" ]] || break; done
[[ $turn != none ]] || die "there is no change $2"
for i in "${!origins[@]}"; do
	feature[${origins[i]}]=${features[(i + turn) % 5]} address[${origins[i]}]=192.0.2.1$i
	echo "${origins[i]} has: ${feature[${origins[i]}]}"
done
uefi() { [[ ${feature[$1]} != uefi ]] || echo "${2:---uefi}"; } # VM [TEXT]

# play_site DEB runs site.yml with that package.
play_site() {
	local env=
	[[ $guest_accel != tcg ]] || env=', env: {LD_PRELOAD: /usr/lib/tcg-shim.so}'
	cat >"$HOSTS_DIR/inv" <<-END
		all:
		  children:
		    colod_arbiter_members:
		      hosts:
		        m: {ansible_host: 198.51.100.3, colod_address: 198.51.100.3, colod_witness_program: $HOSTS_DIR/shared/$witness}
		    colod_nodes:
		      hosts:
		        a: {ansible_host: 198.51.100.1, colod_address: 198.51.100.1}
		        b: {ansible_host: 198.51.100.2, colod_address: 198.51.100.2}
		  vars:
		$(hosts_vars | sed 's/^/    /')
		    ansible_user: root
		    colod_deb: $1
		    colod_ca_dir: $HOSTS_DIR/ca
		    colod_controller_program: $binary
		    colod_settings: {heartbeat: {interval: 200ms, timeout: 3s}}
		    colod_spare: {bridge: br0$env}
		    colod_images: [{src: $image, dest: $images/played.img}]
		    colod_pairs:
		      - name: played
		        nodes: [a, b]
		        network: {bridge: br0, tap: played, mac: "52:54:00:12:34:56"}
		        vm: {memory: 64M, grace: 0s, accel: $guest_accel$env$(uefi played ", firmware: uefi, nvram: $images/played-vars.fd")}
		        disks: [{path: $images/played.img, format: raw, size: $(($(stat -c %s "$image") >> 20))M}]
	END
	hosts_play "$top/deploy/ansible" playbooks/site.yml
}

# add VM COMMAND runs a command that adds a VM, and returns when the VM is protected. The command goes on waiting for a sign of life.
adding=()
add() {
	out=$HOSTS_DIR/$1.log passes a "$2" &
	adding+=($!)
	await_on a b "$1"
}

step "a site of the playbooks with the base release"
prepare_hosts c
image=$HOSTS_DIR/shared/data.img
[[ -z ${TINY:-} ]] || image=$HOSTS_DIR/shared/tiny.img
there=/srv/shared/${image##*/}
release=$(hosts_base_deb)
install_package "$deb" c
adapt_setup b c
hosts_keep m
play_site "$release"
passes a "colod create released --image $there --memory 64M $(uefi released)"
for n in b a; do install_package "$deb" $n && await_on a b played released; done
# colod host add and colod setup --witness need the authorities on a host.
mkdir -m 700 "$HOSTS_DIR/a/root/root/colod-ca"{,/nodes,/etcd}
cp "$HOSTS_DIR"/ca/ca.{pem,key} "$HOSTS_DIR/a/root/root/colod-ca/nodes/"
cp "$HOSTS_DIR"/ca/etcd/ca.{pem,key} "$HOSTS_DIR/a/root/root/colod-ca/etcd/"

step "the other origins"
add original "colod protect $there --name original --memory 64M --yes $(uefi restored)"
add created "colod create created --image $there --memory 64M --address ${address[created]}/24 $(uefi created)"
add protected "colod protect $there --name protected --memory 64M --yes $(uefi protected)"
passes b 'colod backup original /srv/shared/nas --keep 1'
add restored 'colod restore restored /srv/shared/nas/original --bridge br0 --yes'
for job in "${adding[@]}"; do wait "$job"; done

step "their features"
mkdir "$HOSTS_DIR/cd"
grub-mkrescue --fonts= --themes= --locales= --install-modules= -o "$HOSTS_DIR/a/root$images/tools.iso" "$HOSTS_DIR/cd" 2>"$out" || die "$(cat "$out")"
for vm in "${origins[@]}"; do
	case ${feature[$vm]} in
	cd) passes a "colod set $vm cdroms+=$images/tools.iso" ;;
	cards) passes a "colod network add $vm" ;;
	disks) passes a "colod disk add $vm 8M" ;;
	esac
	settings=grace=0s
	[[ -n ${TINY:-} ]] || settings=$(serve_settings "${address[$vm]}" "$(uefi "$vm" 512M)") # with less, the firmware cannot load the initrd
	passes a "colod set $vm $settings --restart"
done
await_on a b "${origins[@]}"
loads=
for vm in "${origins[@]}"; do
	[[ -n ${TINY:-} ]] || store_data "${address[$vm]}" "$vm"
	[[ ${feature[$vm]} != snapshot ]] || passes b "colod snapshot create $vm monday"
	loads+=", {\"kind\": \"echo\", \"host\": \"${address[$vm]}\", \"rate\": 400}"
done
loads="[${loads#, }]"
[[ -n ${TINY:-} ]] || load_start

step "the change: $2"
hosts=(a b)
case $2 in
grow)
	passes a 'colod host add c --ssh c'
	cut_power a
	hosts=(b c)
	;;
retire)
	passes a 'colod host add c --ssh c'
	passes b 'colod host remove a'
	says 'On host b, /etc/colod/colod.yaml still lists host a for played'
	hosts=(b c)
	for vm in "${origins[@]}"; do check_gone a "$vm" b c; done
	;;
replace)
	cut_power b
	rm -r "$HOSTS_DIR"/b/up/{etc/colod/*,var/lib/colod,var/lib/colod-images/*}
	hosts_boot b
	hosts_wait 60 "a has not noticed the loss of b" holds a 'host list' "[n['up'] for n in j['nodes'] if n['name'] == 'b'] == [False]"
	passes a 'colod host add b --ssh b'
	;;
witness)
	hosts_wipe m
	passes a "colod setup --witness --witness-ssh m --witness-program /srv/shared/$witness"
	;;
play) play_site "$deb" ;;
esac

step "afterwards"
await_on "${hosts[@]}" "${origins[@]}"
if [[ -z ${TINY:-} ]]; then
	read -ra before <<<"$(load_ask report)"
	have_all_gone_on() {
		local now i
		read -ra now <<<"$(load_ask report)"
		for i in "${!origins[@]}"; do ((${now[i]:-0} > ${before[i]:?})) || return 1; done
	}
	hosts_wait 120 "a connection does not go on" have_all_gone_on
	load_stop "$2"
fi
for i in "${!origins[@]}"; do
	vm=${origins[i]}
	for n in "${hosts[@]}"; do
		passes "$n" "colod set $vm start.order=$((RANDOM % 99 + 1)); colod backup $vm /srv/shared/nas/$vm-$n.qcow2"
		first=$HOSTS_DIR/shared/nas/$vm-$n.qcow2
		[[ ! -d $first ]] || first+=/$vm-disk0.qcow2 # several disks make a directory
		[[ -z ${TINY:-} ]] || qemu-img compare -q -F raw "$first" "$image" || die "the disk of $vm has changed"
	done
	passes "${hosts[i % 2]}" "colod migrate $vm; colod set $vm --restart; colod show $vm"
	case ${feature[$vm]} in
	cd) says tools.iso ;;
	cards) holds "${hosts[0]}" "show $vm" "'networks[1].mac' in j['settings']" || die "$vm has lost a card" ;;
	disks) holds "${hosts[0]}" "show $vm" "'disks[1].path' in j['settings']" || die "$vm has lost a disk" ;;
	uefi) holds "${hosts[0]}" "show $vm" "j['settings']['vm.firmware'] == 'uefi'" || die "$vm has lost its UEFI" ;;
	snapshot) passes "${hosts[0]}" "colod snapshot list $vm | grep monday" ;;
	esac
	[[ -n ${TINY:-} ]] || await_data "${address[$vm]}" "$vm"
	passes "${hosts[(i + 1) % 2]}" "colod delete $vm --disks --yes"
	for n in "${hosts[@]}"; do
		! on "$n" ls $images | grep -E "^$vm(\.qcow2|\.img|-disk|-vars|-own)" || die "host $n has kept files of $vm"
	done
done
step "done"
