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
{
	sed "s|/root/colod-witness-[^ ]*|$HOSTS_DIR/colod-witness|; s|/root/colod_[^ ]*|$deb|; s|/root/colod-ca|$HOSTS_DIR/ca|; /colod_pairs:/,\$d" "$top/deploy/ansible/inventories/two-nodes/hosts.yml"
	{ hosts_vars; echo "colod_controller_program: $binary"; echo "colod_images: $(guest_images)"; echo colod_pairs:; guest_pair web1 192.0.2.10 2001:db8::10 vm0 52:54:00:12:34:56; } | sed 's/^/    /'
} >"$HOSTS_DIR/edited.yml"
export EDITOR="cp $HOSTS_DIR/edited.yml" ANSIBLE_NOCOLOR=1 ANSIBLE_HOME=$HOSTS_DIR/ansible-home ANSIBLE_SSH_CONTROL_PATH_DIR=$HOSTS_DIR/cp ANSIBLE_SSH_PIPELINING=true
in_controller="s|^ansible-playbook|ip netns exec $HOSTS_ID-controller &|"
cd "$HOSTS_DIR/ansible"
typed here playbooks "$in_controller" >/dev/null
await web1
mkdir "$HOSTS_DIR/elsewhere"
cd "$HOSTS_DIR/elsewhere"
cp -r ../ansible/inventories .
cp "$(COLOD_DEB='' hosts_deb 1.0.1)" colod.deb
typed here collection "$in_controller; s|https://HOST/colod.git|file://$top|" >/dev/null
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
