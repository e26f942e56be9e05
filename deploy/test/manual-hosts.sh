#!/bin/bash
# Types the manual's recipes for preparing hosts, on hosts of deploy/test/hosts.sh: the bridge, the firewall, Open vSwitch, the playbooks, and
# Pacemaker.
#
#   deploy/test/manual-hosts.sh BINARY
#
# KEEP=DIR keeps the logs, and COLOD_DEB=PATH is taken instead of a package of BINARY.
# shellcheck disable=SC2317 # functions that hosts_wait calls
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: manual-hosts.sh BINARY}")
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=typing.sh
source "$here/typing.sh"
trap hosts_finish EXIT
reaches() { on m ping -c 1 -W 1 "$1" >/dev/null; }

step "a bridge by NetworkManager"
hosts_up a b m c
hosts_install m iputils-ping
on m ip address add 192.0.2.3/24 dev br0
hosts_install c network-manager iptables openvswitch-switch
# NetworkManager leaves a veth alone unless it is told otherwise. Here it stands for the only card.
printf '%s\n' '[device]' 'match-device=interface-name:enp1s0' 'managed=1' >"$HOSTS_DIR/c/root/etc/NetworkManager/conf.d/card.conf"
passes c 'ip link del br0; ip link set lan0 down; ip link set lan0 name enp1s0; systemctl restart NetworkManager
nmcli connection add type ethernet con-name wired ifname enp1s0 ipv4.method manual ipv4.addresses 192.0.2.11/24
nmcli connection up wired'
typed c bridge
passes c 'ip -brief address show br0; bridge link show dev enp1s0'
says '^br0 .*192.0.2.11/24'
says 'master br0'
hosts_wait 30 "the host has lost its address" reaches 192.0.2.11

step "a firewall like Docker's"
# far BRIDGE ADDRESS puts a machine behind a bridge of host c.
far() { passes c "ip netns add $1; ip link add to-$1 type veth peer eth0 netns $1; ip link set to-$1 master $1 up; ip -n $1 addr add $2/24 dev eth0; ip -n $1 link set eth0 up"; }
far br0 192.0.2.20
passes c 'sysctl -w net.bridge.bridge-nf-call-iptables=1; iptables -N DOCKER-USER; iptables -A FORWARD -j DOCKER-USER; iptables -P FORWARD DROP'
! reaches 192.0.2.20 || die "the firewall drops nothing"
typed c docker
hosts_wait 10 "the rule does not help" reaches 192.0.2.20
passes c 'iptables -F DOCKER-USER'
! reaches 192.0.2.20 || die "the firewall drops nothing"
typed c no-bridge-firewall
hosts_wait 10 "the setting does not help" reaches 192.0.2.20

step "Open vSwitch"
# Its switch in user space needs no module of the kernel.
passes c 'systemctl stop NetworkManager; ip link del br0
/usr/share/openvswitch/scripts/ovs-ctl --no-ovs-vswitchd --system-id=random start; pidof ovs-vswitchd || ovs-vswitchd --pidfile --detach --no-chdir
ovs-vsctl add-br ovsbr0 -- set bridge ovsbr0 datapath_type=netdev -- add-port ovsbr0 enp1s0; ip link set enp1s0 up'
typed c open-vswitch
far br-colod 192.0.2.21
hosts_wait 30 "nothing passes from Open vSwitch to the bridge" reaches 192.0.2.21
hosts_kill c

step "playbooks"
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
