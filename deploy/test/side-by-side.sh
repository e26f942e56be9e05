#!/bin/bash
# Uses commands and playbooks on one site of deploy/test/hosts.sh. A VM of colod create, with a CD and two cards, outlives site.yml. Then
# the inventory's first host leaves, and a spare protects that VM. At last a new machine gets that host's name.
#
#   deploy/test/side-by-side.sh BINARY [stay|leave]
#
# stay ends before the first host leaves, and leave goes straight there.
# KEEP=DIR keeps the logs, and COLOD_DEB=PATH is taken instead of a package of BINARY.
# shellcheck disable=SC2317 # functions that hosts_wait calls
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: side-by-side.sh BINARY [stay|leave]}")
part=${2:-}
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=typing.sh
source "$here/typing.sh"
trap hosts_finish EXIT
images=/var/lib/colod-images
play() { hosts_play "$top/deploy/ansible" "playbooks/$1" "${@:2}"; }
daemons() { for n in a b; do on "$n" systemctl show --value -p MainPID colod; done; }

# inventory HOSTS VM... describes those hosts, and VMs that run on the first two.
inventory() {
	local n vm number=0 hosts spare='{bridge: br0}' emulated='' files=''
	local -A addresses=([a]=1 [b]=2 [c]=4)
	read -ra hosts <<<"$1"
	if [[ $guest_accel == tcg ]]; then
		spare="{bridge: br0, env: {LD_PRELOAD: $images/tcg-shim.so}}" emulated=", accel: tcg, env: {LD_PRELOAD: $images/tcg-shim.so}"
		files="{src: $HOSTS_DIR/tcg-shim.so, dest: $images/tcg-shim.so}"
	fi
	{
		echo "colod_arbiter_members: {hosts: {m: {ansible_host: 198.51.100.3, colod_address: 198.51.100.3}}}"
		printf 'colod_nodes:\n  hosts:\n'
		for n in "${hosts[@]}"; do echo "    $n: {ansible_host: 198.51.100.${addresses[$n]}, colod_address: 198.51.100.${addresses[$n]}}"; done
	} >"$HOSTS_DIR/inv/hosts.yml"
	{
		hosts_vars
		cat <<-END
			ansible_user: root
			colod_deb: $deb
			colod_ca_dir: $HOSTS_DIR/ca
			colod_controller_program: $binary
			colod_witness_program: $HOSTS_DIR/witness
			colod_settings: {heartbeat: {interval: 200ms, timeout: 3s}}
			colod_protect_timeout: 120
			colod_spare: $spare
			colod_images: [$files]
			colod_pairs:
		END
		for vm in "${@:2}"; do
			echo "  - {name: $vm, nodes: [${hosts[0]}, ${hosts[1]}], network: {bridge: br0, tap: $vm, mac: '52:54:00:12:34:5$((++number))'}, vm: {memory: 64M, grace: 0s$emulated}}"
		done
	} >"$HOSTS_DIR/inv/group_vars/all.yml"
}

step "a site of the playbooks"
guest_find
hosts_up a b m c
deb=$(hosts_deb 1.0.0)
"$top/deploy/witness.sh" 1.0.0 "$(go env GOARCH)" "$HOSTS_DIR/witness"
for n in a b m c; do on "$n" apt-get -q update >"$HOSTS_DIR/apt.log"; done
hosts_keep a
mkdir -p "$HOSTS_DIR/inv/group_vars"
inventory 'a b c' guest1 guest2
play site.yml

step "a VM of a command"
boot_sector "$HOSTS_DIR/shared/vm.img"
passes a 'colod create app1 --with b --image /srv/shared/vm.img --memory 64M --address 192.0.2.10/24; colod set app1 grace=0s; colod network add app1 --restart'
await app1

stay() {
	step "it outlives site.yml, also with its entry in the file"
	passes a 'colod config save; colod reload; grep -q "name: \"\?app1" /etc/colod/colod.yaml'
	running=$(daemons)
	play site.yml
	passes a 'grep -q "name: \"\?app1" /etc/colod/colod.yaml; colod checkpoint app1'
	[[ $(daemons) == "$running" ]] || die "the play has restarted colod"

	step "the third host"
	passes c 'colod list; colod status'
	says 'app1  *protected  *a,b  *64M'
	! grep -a 'cannot run a copy' "$out" || die "the spare cannot carry all VMs"
	fails c 'colod backup app1 /root/app1.qcow2'
	says 'run the command on host a'
	passes c 'ip link set br0 down; ip link set br0 name br9; colod set app1 grace=2s'
	is_named() { on b colod status app1 | grep -q 'Host c cannot run a copy of it: .*no bridge br0'; }
	hosts_wait 90 "the status does not name the missing bridge" is_named
	passes c 'ip link set br9 name br0; ip link set br0 up; colod set app1 grace=0s'

	step "a VM that runs cannot leave the inventory"
	before=$(on a cat /etc/colod/colod.yaml)
	inventory 'a b c' guest1
	! play site.yml 2>/dev/null || die "guest2 has lost its entry"
	tr -s ' \n' ' ' <"$HOSTS_DIR/play.log" | grep -F 'a runs guest2, which colod_pairs no longer gives this host' >/dev/null || die "$(cat "$HOSTS_DIR/play.log")"
	[[ $(on a cat /etc/colod/colod.yaml) == "$before" && $(daemons) == "$running" ]] || die "the refused play has changed host a"
}

leave() {
	step "the first host leaves the inventory"
	passes b 'colod delete guest2 --yes'
	play evacuate.yml -e colod_host=a
	inventory 'b c' guest1
	play site.yml
	[[ $(on m ls /var/lib/colod-witness/ /etc/colod-witness | grep -vc '^/\|^$\|^a$') == 0 ]] || die "the witness has a second group of hosts"
	for vm in guest1 app1; do hosts_wait 120 "$vm is not protected" protected c "$vm"; done
	passes c "ls $images/app1*.iso; colod migrate app1 c; colod snapshot create app1 s1; colod backup app1 /root/app1.qcow2; colod list"

	step "a new machine gets the name of the removed host"
	passes b 'colod host remove a'
	hosts_wipe a
	inventory 'b c a' guest1
	play site.yml
	is_back() { holds b 'host list' "any(n['name'] == 'a' and n['up'] for n in j['nodes'])"; }
	hosts_wait 60 "the new host a is cut off" is_back
}

[[ $part == leave ]] || stay
[[ $part == stay ]] || leave
step "done"
