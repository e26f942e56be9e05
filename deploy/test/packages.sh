#!/bin/bash
# Replaces the base release's package (base.sh) by this version's, on hosts of deploy/test/hosts.sh with a protected VM under a checked load.
#
#   deploy/test/packages.sh BINARY [CASE...]
#
#   apt        apt upgrades the secondary's host, and then the primary's, which is shut down at once. An upgrade beside a drop-in
#              with a removed command is refused, and so is going back.
#   dpkg       The primary's host is shut down with the package only unpacked. The other one is shut down before colod is restarted.
#   playbooks  The base's playbooks make the site, and the collection upgrades it, as ansible-galaxy installs it from a git URL. A setting
#              of the site outlives that. Last, the VM moves from Debian 12's QEMU to Debian 13's.
#
# Needs root, a clone with its history, and the lab's guest in the cache of colod lab. KEEP=DIR keeps the logs;
# COLOD_DEB=PATH is taken instead of a package of BINARY.
# shellcheck disable=SC2317 # functions that hosts_wait calls
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: packages.sh BINARY [CASE...]}")
if (($# != 2)); then
	(($# > 2)) || set -- "$1" apt dpkg playbooks
	for part in "${@:2}"; do KEEP=${KEEP:+$KEEP/$part} "$0" "$1" "$part"; done
	exit
fi
export HOSTS_SUITE=bookworm
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=nodes.sh
source "$here/nodes.sh"
trap hosts_finish EXIT
[[ $2 =~ ^(apt|dpkg|playbooks)$ ]] || die "there is no case $2"

play_base() {
	hosts_play "$HOSTS_DIR/base/deploy/ansible" "playbooks/$1.yml" -e "colod_deb=$deb1" -e "colod_controller_program=$HOSTS_DIR/base/bin/colod"
}
present() { ANSIBLE_COLLECTIONS_PATH=$HOSTS_DIR/empty hosts_play "$HOSTS_DIR/empty" "colod.colod.$1" -e "colod_deb=$deb2" "${@:2}"; }
# await_roles PRIMARY also says how long clients waited since the last call, and that no byte was lost.
await_roles() { # PRIMARY WHAT
	local other=a
	[[ $1 == b ]] || other=b
	hosts_wait 300 "not protected with $1 as primary after $2" protected_by "$1" "$other" || die "$(status a)"
	load_check "$2"
	load_ask mark >/dev/null || die "the load did not survive $2"
	echo "   longest wait of a client: $(load_wait) ms"
}
versions() { # VERSION WHAT
	local n
	for n in a b; do
		[[ $(on "$n" dpkg -s colod | sed -n 's/^Version: //p') == "$1" ]] || die "host $n has not got the package of $2"
	done
}
# next_qemu unpacks Debian 13's QEMU for all hosts, with the libraries that it needs.
next_qemu() {
	local program
	program=$("$here/qemu.sh" trixie)
	cp -r "$(dirname "$program")" "$HOSTS_DIR/shared/qemu-13"
	printf '#!/bin/sh\nexec /srv/shared/qemu-13/qemu-system-x86_64 "$@"\n' | install -m 755 /dev/stdin "$HOSTS_DIR/shared/qemu-13/qemu"
}
qemus() { # the versions of the running guest's VMs
	local n
	for n in a b; do
		on "$n" journalctl -u colod -o cat | sed -n 's/.*"qemu":"\([0-9.]*\)".*"VM launched".*/\1/p' | tail -n 1
	done
}

# refused HOST WORDS COMMAND: the command fails with these words, and leaves the installed version alone.
refused() {
	local before
	before=$(on "$1" colod version)
	! on "$1" sh -c "$3" >"$HOSTS_DIR/apt.log" 2>&1 || die "host $1 has accepted: $3"
	grep -F -e "$2" "$HOSTS_DIR/apt.log" || die "$(cat "$HOSTS_DIR/apt.log")"
	[[ $(on "$1" colod version) == "$before" ]] || die "host $1 has another program after: $3"
}
must() { on "$1" sh -c "$2" >"$HOSTS_DIR/apt.log" 2>&1 || die "$(cat "$HOSTS_DIR/apt.log")"; } # HOST COMMAND

# shut_down_after HOST COMMAND powers the primary's host off as soon as the command has ended. colod-handover.service itself must move
# the VM: if its command fails, the daemon still tries, but has only 20 s.
shut_down_after() {
	local said
	step "on $1: $2; systemctl poweroff"
	on "$1" sh -c "$2 && touch /root/replaced && systemctl poweroff" >"$HOSTS_DIR/apt.log" 2>&1 || true # the host may end before it answers
	[[ -e $HOSTS_DIR/$1/up/root/replaced ]] || die "$(cat "$HOSTS_DIR/apt.log")"
	hosts_wait 300 "the other host does not get the VM" speaks "$(other "$1")"
	hosts_ended "$1"
	hosts_journal "$1" all | sed -n '/Stopping colod-handover.service/,/Stopped colod-handover.service/p' >"$HOSTS_DIR/handover-$1.log"
	for said in 'VMs are handed over to other hosts' 'colod-handover.service: Deactivated successfully'; do
		grep -q "$said" "$HOSTS_DIR/handover-$1.log" || die "colod-handover.service has not moved the VM: $(cat "$HOSTS_DIR/handover-$1.log")"
	done
	hosts_boot "$1"
}

start_base_site() {
	step "a protected VM with $version1"
	COLOD_DEB=$deb1 nodes_up a b
	versions "$version1" "the base"
	load_start
}

by_apt() {
	local install='apt-get -q -y --no-install-recommends --no-remove install' own=/etc/systemd/system/colod-handover.service.d vm
	start_base_site
	vm=$(on a pgrep -f guest=guest1)

	step "a drop-in with a removed command"
	must b "mkdir $own && printf '[Service]\nExecStop=\nExecStop=/usr/bin/colod handover --at-shutdown\n' >$own/own.conf && systemctl daemon-reload"
	refused b "$own/own.conf:3:" "$install $new"
	await_roles a "a refused upgrade"
	must b "sed -i 's/colod handover/colod host handover/' $own/own.conf"

	step "the secondary's host"
	must b "$install $new"
	await_roles a "the upgrade of b"
	on b systemctl show -p ExecStop colod-handover | grep -F 'colod host handover' >/dev/null || die "systemd has not read the changed drop-in"
	for unit in colod-handover.service colod-nightly.timer colod-cert-renew.{timer,path} colod-backup-wanted.path; do
		on b systemctl is-active -q "$unit" || die "$unit does not run after the upgrade"
	done
	[[ $(on a pgrep -f guest=guest1) == "$vm" ]] || die "the primary's QEMU was replaced"

	shut_down_after a "$install $new"
	await_roles b "the upgrade and the shutdown of a"

	step "going back"
	refused a "is not supported" "$install --allow-downgrades /srv/shared/${deb1##*/}"
}

by_dpkg() {
	start_base_site
	shut_down_after a "dpkg --unpack $new"
	await_roles b "the shutdown of a with an unpacked package"
	must a "dpkg --configure colod"
	await_roles b "the end of the upgrade of a"
	shut_down_after b "COLOD_NO_RESTART=1 dpkg -i $new" # as the playbooks install it
	await_roles a "the shutdown of b before a restart of colod"
}

has_mode() { status a | grep '"mode": "epoch' >/dev/null; }
by_playbooks() {
	local n vm
	mkdir "$HOSTS_DIR/empty"
	git init -q --bare "$HOSTS_DIR/colod.git"
	cp -r "$top/deploy/ansible" "$HOSTS_DIR/collection"
	git -C "$HOSTS_DIR/collection" init -q
	git -C "$HOSTS_DIR/collection" add -A
	git -C "$HOSTS_DIR/collection" -c user.name=test -c user.email=test@localhost commit -q -m test
	git -C "$HOSTS_DIR/collection" push -q "$HOSTS_DIR/colod.git" HEAD:refs/heads/main
	git -C "$HOSTS_DIR/colod.git" symbolic-ref HEAD refs/heads/main
	ansible-galaxy collection install -p "$HOSTS_DIR/empty" "git+file://$HOSTS_DIR/colod.git" >"$HOSTS_DIR/galaxy.log" 2>&1 || { cat "$HOSTS_DIR/galaxy.log" >&2; exit 1; }

	step "hosts"
	mkdir -p "$HOSTS_DIR/inv/group_vars"
	sed /colod_witness_program/d "$HOSTS_DIR/base/deploy/ansible/inventories/two-nodes/hosts.yml" >"$HOSTS_DIR/inv/hosts.yml" # Debian's etcd
	hosts_up a b m
	next_qemu
	for n in a b m; do must "$n" "apt-get -q update"; done
	{
		cat <<-END
			$(hosts_vars)
			colod_ca_dir: $HOSTS_DIR/ca
			colod_controller_program: $binary
			colod_settings: {heartbeat: {interval: 50ms, timeout: 3s}}
			colod_images: $(guest_images)
			colod_pairs:
		END
		guest_pair guest1 192.0.2.10 2001:db8::10 vm0 52:54:00:12:34:56
	} | sed 's|/var/lib/colod-images|/var/lib/colod/images|g' >"$HOSTS_DIR/inv/group_vars/all.yml" # the role has to make this directory

	step "a protected VM with $version1, by its own playbooks"
	play_base site
	hosts_wait 300 "not protected" protected_by a b || die "$(status a)"
	hosts_wait 120 "the guest does not answer" guest_answers
	load_start
	vm=$(on a pgrep -f guest=guest1)
	on b colod set guest1 mode=epoch
	hosts_wait 60 "the guest does not get its setting" has_mode
	await_roles a "a setting"

	step "$version1 to $version2"
	present rolling_upgrade
	versions "$version2" "this version"
	await_roles a "the upgrade"
	[[ $(on a pgrep -f guest=guest1) == "$vm" ]] || die "the primary's QEMU was replaced"
	present site
	unchanged "the second run"
	has_mode || die "the playbooks have undone the setting"
	on a colod set guest1 mode=lockstep # as the inventory says, which the next run writes into the files

	step "going back"
	! present rolling_upgrade -e "colod_deb=$deb1" 2>/dev/null || die "the playbooks go back to $version1"
	grep -q 'A later version is already installed' "$HOSTS_DIR/play.log" || die "$(cat "$HOSTS_DIR/play.log")"

	step "Debian 13's QEMU"
	for n in a b; do
		on "$n" dpkg-divert --quiet --rename --add /usr/bin/qemu-system-x86_64
		on "$n" cp /srv/shared/qemu-13/qemu /usr/bin/qemu-system-x86_64
	done
	present site
	await_roles a "the secondary's new QEMU"
	present switchover -e colod_pair=guest1 -e colod_to=b
	await_roles b "the switchover to the new QEMU"
	[[ $(qemus | grep -c '^10\.') == 2 ]] || die "the guest does not run on the new QEMU: $(qemus)"
}

step "packages of the base and of this version"
deb1=$(hosts_base_deb)
deb2=$(hosts_deb 1.0.0)
new=/srv/shared/${deb2##*/}
version1=$(dpkg-deb -f "$deb1" Version)
version2=$(dpkg-deb -f "$deb2" Version)
guest_find
"by_$2"
versions "$version2" "this version"
load_stop "everything"
step "done"
