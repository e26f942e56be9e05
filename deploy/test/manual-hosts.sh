#!/bin/bash
# Types the recipes of docs/hosts.md on hosts of deploy/test/hosts.sh, with the package and colod-witness.
#
#   deploy/test/manual-hosts.sh BINARY [PART...]
#
#   change  b is replaced, and then the site of a and b becomes one of c and d, under a checked load. Nobody edits a file.
#   losses  a host loses its state_dir, all machines lose power, and a lost host is removed.
#
# KEEP=DIR keeps the logs, and COLOD_DEB=PATH is taken instead of a package of BINARY.
# shellcheck disable=SC2317 # functions that hosts_wait calls
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: manual-hosts.sh BINARY [PART...]}")
if (($# != 2)); then # each part has hosts of its own
	(($# > 2)) || set -- "$1" change losses
	for part in "${@:2}"; do KEEP=${KEEP:+$KEEP/$part} "$0" "$1" "$part"; done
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
address=192.0.2.10

has_no_vm_in_file() { on "$1" grep -qx 'pairs: \[\]' /etc/colod/colod.yaml || die "the file of host $1 was edited"; }
is_removed() { holds "$1" status "not j['pairs'] and 'was removed' in str(j.get('warnings'))"; }
check_idle() {
	hosts_wait 60 "host $1 does not know that it was removed" is_removed "$1"
	! on "$1" pgrep -a colod-web1 || die "the removed host $1 runs a VM"
}

# await_loss SURVIVOR LOST: a killed host closes its connections, so the VM is alone before the heartbeats are missed.
await_loss() {
	hosts_wait 60 "$1 has not noticed the loss of $2" holds "$1" 'host list' "[n['up'] for n in j['nodes'] if n['name'] == '$2'] == [False]"
	hosts_wait 60 "$1 does not continue alone" holds "$1" 'status web1' "j['pairs'][0]['state'] == 'solo'"
}

# begin HOST... makes a site of a and b with web1, which has a CD, two cards and a snapshot. The other hosts have the package.
begin() {
	step "two hosts"
	prepare_hosts "$@"
	install_package "$deb" a b "$@"
	adapt_setup a b "$@"
	hosts_keep b m
	passes a "colod setup --ssh b --witness-ssh m --witness-program /srv/shared/$witness" >/dev/null
	passes a "colod create web1 --image /srv/shared/data.img --memory 256M --address $address/24"
	passes a "colod network add web1; colod set web1 $(serve_settings $address) --restart"
	await_on a b web1
	store_data $address first
	passes b 'colod snapshot create web1 monday'
	has_no_vm_in_file a
}

change() {
	begin c d
	load_start

	step "replace b"
	hosts_wipe b
	on a ssh -O exit b 2>/dev/null || true
	await_loss a b
	typed a replace-host
	await_on a b web1
	load_check "the replacement of b"

	step "add c, and retire a"
	generation=$(ask a 'status web1' "j['pairs'][0]['generation']")
	passes a "echo 'notify: {command: [/bin/true]}' >>/etc/colod/colod.yaml && colod reload"
	typed a add-host
	says 'host a has notify.command, but it is missing on host b, host c'
	holds a 'status web1' "j['pairs'][0]['generation'] == $generation" || die "the VM has lost its protection for the new host"
	ANSWER=a typed b remove-host
	says 'Protected on other hosts: web1'
	await_on b c web1
	check_gone a web1 b c
	check_idle a
	load_check "the removal of a"

	step "add d, and retire b"
	passes c 'colod host add d --ssh d'
	passes b 'colod host remove b'
	await_on c d web1
	check_gone b web1 c d
	passes d 'colod snapshot list web1'
	says 'monday.*\(c, d\|d, c\)'
	for n in b c d; do has_no_vm_in_file $n; done

	step "a is switched on again, and the witness is replaced"
	hosts_kill a
	hosts_boot a
	check_idle a
	typed a clean-host
	hosts_wipe m
	passes c "colod setup --witness --witness-ssh m --witness-program /srv/shared/$witness"
	passes d 'colod migrate web1'
	await_on c d web1
	load_stop "the change of all hosts"
	passes d 'colod set web1 --restart'
	await_data $address first
}

losses() {
	begin c
	for n in b a; do
		step "$n loses its state_dir"
		store_data $address "before-$n"
		cut_power $n
		rm -r "$HOSTS_DIR/$n/up/var/lib/colod"
		hosts_boot $n
		await_on a b web1
		await_data $address "before-$n"
	done

	step "a power cut of all machines"
	store_data $address power-cut
	cut_power a b m
	for n in m a b; do hosts_boot $n; done
	await_data $address power-cut
	await_on a b web1
	has_no_vm_in_file a

	step "a is lost, and is removed before another host comes"
	store_data $address lost
	cut_power a
	await_loss b a
	typed b remove-host
	says 'Switch it off'
	passes b 'colod cert replace --off a'
	check_gone a web1 b
	typed b add-host
	await_on b c web1
	hosts_boot a
	hosts_wait 60 "the removed host a still reaches the witness" holds a status "'was removed' in str(j.get('supervision'))"
	! on a pgrep -a colod-web1 || die "the removed host a runs a VM"
	passes a 'colod disk list --here'
	says 'Only this host may have .*\.snapshots'
	typed a clean-host
	says 'Save .*\.snapshots before'
	check_gone a web1 b c
	await_data $address lost
	passes c 'colod config save; colod reload; grep -A3 nodes: /etc/colod/colod.yaml'
	says 'name: *"\?c'
}

case $2 in
change) change ;;
losses) losses ;;
*) die "there is no part $2" ;;
esac
step "done"
