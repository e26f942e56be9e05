#!/bin/bash
# Tests a backup as the manual says, on hosts of deploy/test/hosts.sh. A VM of colod create is restored beside its running original,
# and its owner logs in and fetches a file. The VM binds its network settings to its MAC address: once with a fixed address, and once
# with DHCP. The original keeps a connection meanwhile, and the host keeps its addresses and routes.
#
#   deploy/test/backup-beside.sh BINARY
#
# KEEP=DIR keeps the logs, and COLOD_DEB=PATH is taken instead of a package of BINARY.
# shellcheck disable=SC2317 # functions that hosts_wait calls
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: backup-beside.sh BINARY}")
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=typing.sh
source "$here/typing.sh"
trap hosts_finish EXIT
home=$HOSTS_DIR/a/root/root
backups=/srv/shared/nas

original() {
	client ssh -q -F /dev/null -i "$home/.ssh/id_ed25519" -o BatchMode=yes -o ConnectTimeout=30 -o StrictHostKeyChecking=no \
		-o UserKnownHostsFile=/dev/null debian@192.0.2.10 "$@"
}
copy_takes_login() { on a ip netns exec drill ssh -q debian@192.0.2.10 true; }
await_login() { # VM COMMAND...
	hosts_wait 900 "$1 takes no login" "${@:2}" || { run a "colod console $1 --log | tail -n 30"; exit 1; }
}
# The kernel gives every new device a route for IPv6 multicast.
describe_host_network() {
	on a sh -c 'ip -4 route show table all; ip -6 route show table all; ip -o address' | sed '/^multicast ff00::/d; s/ \(expires\|valid_lft\) .*//'
}
has_ticks() { (($(wc -l <"$HOSTS_DIR/ticks") >= $1)); }

# back_up_with SETTING leaves the original's network as it is. From its next boot, it would use that setting of netplan, and only on
# a card with its MAC address.
back_up_with() {
	original "sudo sh -c 'rm -f /etc/netplan/*; umask 077; cat >/etc/netplan/own.yaml'" <<-END
		network: {version: 2, ethernets: {eth0: {match: {macaddress: "$mac"}, set-name: eth0, $1}}}
	END
	original "echo '$1' >report.txt; sync"
	passes a 'colod backup web1'
	original 'echo later >report.txt'
}

# fetch_file SETTING logs in to the copy, which must have the file of the backup.
fetch_file() {
	await_login web1-test copy_takes_login
	typed a beside-login
	[[ $(<"$home/report.txt") == "$1" ]] || die "the file is not that of the backup: $(<"$home/report.txt")"
	[[ $(original cat report.txt) == later ]] || die "clients reach the copy"
	diff <(echo "$host_network") <(describe_host_network) || die "the host's addresses or routes have changed"
}

restore_beside() {
	ANSWER=web1-test typed a beside "s|/mnt/nas/colod|$backups|"
	says 'the newest for'
	says 'keeps its MAC addresses'
	typed a beside-network
}

step "two hosts"
site_up
hosts_install a dnsmasq-base
install -m 755 "$base/root/usr/bin/ssh" "$HOSTS_DIR/a/root/usr/bin/ssh" # site_up has removed it
printf '%s\n' 'BatchMode yes' 'ConnectTimeout 30' 'StrictHostKeyChecking accept-new' >"$home/.ssh/config"
rm -f "$home"/.ssh/id_ed25519*
ssh-keygen -q -t ed25519 -N '' -f "$home/.ssh/id_ed25519"

step "the original"
cp "$("$here/disk.sh" cloud)/disk.qcow2" "$HOSTS_DIR/shared/cloud.qcow2"
cp "$home/.ssh/id_ed25519.pub" "$HOSTS_DIR/shared/owner.pub"
passes b 'colod create web1 --image /srv/shared/cloud.qcow2 --memory 512M --ssh-key /srv/shared/owner.pub --address 192.0.2.10/24'
! grep -a refused "$out" || die "the copy of the CD looks like a failure"
# An emulated VM boots much faster without a secondary. The copies inherit that setting.
passes b "mkdir $backups; colod set backup.to=$backups; colod set web1 auto_protect=false grace=0s; colod failover web1"
await_login web1 original test -e /var/lib/cloud/instance/boot-finished
mac=$(ask a 'show web1' "j['settings']['network.mac']")
host_network=$(describe_host_network)
: >"$HOSTS_DIR/ticks"
original 'while echo tick && [ ! -e stop ]; do sleep 1; done' >>"$HOSTS_DIR/ticks" &
session=$!

step "a copy with a fixed address"
back_up_with 'addresses: [192.0.2.10/24]'
restore_beside
fetch_file 'addresses: [192.0.2.10/24]'

step "it can be protected, and cannot join the original's network"
passes a 'colod protect web1-test'
hosts_wait 120 "the protected copy takes no login" copy_takes_login
for n in a b; do
	fails "$n" 'colod set web1-test network.bridge=br0'
	says "$mac"
done
ANSWER=web1-test typed a beside-end

step "a copy with DHCP"
back_up_with 'dhcp4: true'
restore_beside
typed a beside-dhcp
fetch_file 'dhcp4: true'
ANSWER=web1-test typed a beside-end
! on a pgrep -x dnsmasq || die "the DHCP server still runs"

hosts_wait 60 "the original has lost its connection" has_ticks $(($(wc -l <"$HOSTS_DIR/ticks") + 3))
original touch stop
wait "$session"
step "done"
