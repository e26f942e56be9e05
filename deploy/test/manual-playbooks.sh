#!/bin/bash
# Types the manual's recipes for the playbooks and for Pacemaker, on hosts of deploy/test/hosts.sh.
#
#   deploy/test/manual-playbooks.sh BINARY
#
# KEEP=DIR keeps the logs, and COLOD_DEB=PATH is taken instead of a package of BINARY.
# shellcheck disable=SC2317 # functions that hosts_wait calls
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: manual-playbooks.sh BINARY}")
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=typing.sh
source "$here/typing.sh"
trap hosts_finish EXIT

step "playbooks"
hosts_up a b m
guest_find
deb=$(hosts_deb 1.0.0)
"$here/../witness.sh" 1.0.0 "$(go env GOARCH)" "$HOSTS_DIR/colod-witness"
for n in a b m; do on "$n" apt-get -q update >"$HOSTS_DIR/$n.log"; done
cp -r "$top/deploy/ansible" "$HOSTS_DIR/"
# The example's images have a boot sector that writes itself to the second sector.
{ printf '\061\300\216\300\270\001\003\273\000\174\271\002\000\266\000\315\023\364\353\375'; head -c 490 /dev/zero; printf '\125\252'; } >"$HOSTS_DIR/sector"
for vm in web1 guest2; do
	qemu-img convert -f raw -O qcow2 "$HOSTS_DIR/sector" "$HOSTS_DIR/$vm.qcow2"
	qemu-img resize -q "$HOSTS_DIR/$vm.qcow2" 20G
done
emulated=''
[[ $guest_accel != tcg ]] || emulated='\n          accel: tcg\n          env: {LD_PRELOAD: /var/lib/colod-images/tcg-shim.so}'
{
	sed "s|/root/colod-witness-[^ ]*|$HOSTS_DIR/colod-witness|; s|/root/colod_[^ ]*|$deb|; s|guest1|web1|g; s|/root/colod-ca|$HOSTS_DIR/ca|; s|src: /root|src: $HOSTS_DIR|
		s|memory: 1G|memory: 128M$emulated|" "$top/deploy/ansible/inventories/two-nodes/hosts.yml"
	[[ -z $emulated ]] || echo "      - {src: $HOSTS_DIR/tcg-shim.so, dest: /var/lib/colod-images/tcg-shim.so}"
	{ hosts_vars; echo "colod_controller_program: $binary"; } | sed 's/^/    /'
} >"$HOSTS_DIR/edited.yml"
has_written() { # HOST VM
	on "$1" qemu-io -U -r -f qcow2 -c 'read -P 0xaa 1023 1' "/var/lib/colod-images/$2.qcow2" >/dev/null
}
export EDITOR="cp $HOSTS_DIR/edited.yml" ANSIBLE_NOCOLOR=1 ANSIBLE_HOME=$HOSTS_DIR/ansible-home ANSIBLE_SSH_CONTROL_PATH_DIR=$HOSTS_DIR/cp ANSIBLE_SSH_PIPELINING=true
in_controller="s|^ansible-playbook|ip netns exec $HOSTS_ID-controller &|"
cd "$HOSTS_DIR/ansible"
typed here playbooks "$in_controller" >/dev/null
for vm in web1 guest2; do
	await $vm
	for n in a b; do hosts_wait 60 "$vm has not written on $n" has_written $n $vm; done
done
controller ansible-playbook -i inventories/mine playbooks/site.yml >"$HOSTS_DIR/play.log" || die "the second run"
unchanged "the second run"
for n in a b; do for vm in web1 guest2; do has_written $n $vm || die "$n has lost what $vm wrote"; done; done
mkdir "$HOSTS_DIR/elsewhere"
cd "$HOSTS_DIR/elsewhere"
cp -r ../ansible/inventories .
cp "$(COLOD_DEB='' hosts_deb 1.0.1)" colod.deb
typed here collection "$in_controller; s|https://HOST/colod.git|file://$top|" >/dev/null
step "a trial by the collection"
mkdir guest
ln "$HOSTS_DIR/vmlinuz" "$HOSTS_DIR/initrd.img" guest/
controller ansible-playbook -i inventories/mine colod.colod.site -e colod_deb=colod.deb -e colod_trial=true -e colod_trial_guest=guest \
	>"$HOSTS_DIR/play.log" || die "the trial: $(tail -n 60 "$HOSTS_DIR/play.log")"
on a sh -c 'cat /root/colod-trial-*.txt'
cd /
for n in a b; do on "$n" dpkg-query -W colod | grep 1.0.1 || die "$n was not upgraded"; done
await web1

step "Pacemaker"
primary=$(ask a "status web1" "j['pairs'][0]['speaker']")
hosts_install "$primary" pacemaker corosync pcs pacemaker-cli-utils
hosts_wait 120 "Pacemaker does not start" on "$primary" pcs property set stonith-enabled=false
typed "$primary" pacemaker
promoted() { on "$primary" crm_mon -1 | grep -E 'Promoted:'; }
hosts_wait 120 "Pacemaker does not show the primary" promoted
await web1
step "done"
