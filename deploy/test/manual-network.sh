#!/bin/bash
# Types the manual's recipes for a host's network, on hosts of deploy/test/hosts.sh: the bridge, the firewall, and Open vSwitch.
#
#   deploy/test/manual-network.sh
#
# KEEP=DIR keeps the logs.
# shellcheck disable=SC2317 # functions that hosts_wait calls
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=typing.sh
source "$here/typing.sh"
trap hosts_finish EXIT
reaches() { on m ping -c 1 -W 1 "$1" >/dev/null; }

step "a bridge by NetworkManager"
hosts_up c m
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
step "done"
