#!/bin/bash
# Runs the playbooks against hosts of deploy/test/hosts.sh, with two guests, and a checked load on the
# first from its first minute to the uninstall:
#
#   two     two nodes and colod-witness on a third machine: from nothing to a protected
#           guest, no change at a second run, colod trial, rolling upgrade, switchover, new
#           certificates, a larger disk, another pair, evacuation, the loss of a host, uninstall
#   three   three nodes with etcd on each, firewall and bridges of the role's: new
#           authorities, the loss of the speaker's host with its member of etcd,
#           evacuation to the third node, uninstall
#
#   deploy/test/playbooks.sh BINARY [two|three [1|2]]      (without: one after the other)
#
# 1 and 2 are halves: the second begins after the new certificates or authorities. Each installs, loses a host, and uninstalls.
# Needs root; the lab's guest is taken from the cache of colod lab. KEEP=DIR keeps
# the logs; COLOD_DEB=PATH is taken instead of a package of BINARY.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: playbooks.sh BINARY [two|three [1|2]]}")
if [[ -z ${2:-} ]]; then
	"$0" "$binary" two
	exec "$0" "$binary" three
fi
half=${3:-}
[[ $2/$half =~ ^(two|three)/[12]?$ ]] || { echo "usage: playbooks.sh BINARY [two|three [1|2]]" >&2; exit 2; }
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=nodes.sh
source "$here/nodes.sh"
trap hosts_finish EXIT

play() { hosts_play "$top/deploy/ansible" "playbooks/$1" "${@:2}"; }
refused() { # VARIABLE PLAYBOOK ARGS...: the play fails, and its message names the variable
	! play "${@:2}" 2>/dev/null || die "${*:2} was accepted"
	sed -En '/^(fatal|failed): /,$p' "$HOSTS_DIR/play.log" | sed -n '/^ *msg:/,$p' | grep -F "$1" >/dev/null || { cat "$HOSTS_DIR/play.log" >&2; die "the message about $* does not name $1"; }
}
active() { # HOST UNITS...: all of them are
	local unit
	for unit in "${@:2}"; do
		on "$1" systemctl is-active -q "$unit" || return 1
	done
}
# contents lists what is on a host and of no Debian package, but for logs, caches and what Ansible and systemd leave for
# themselves; and who is in passwd and group. Left out is what packages make when they are configured.
contents() {
	# shellcheck disable=SC2016 # expanded there
	on "$1" sh -c '
		owned() { cat /var/lib/dpkg/info/*.list | sed -E "s#^/(bin|sbin|lib|lib64)/#/usr/\\1/#" | sort -u; }
		owned >/run/owned
		find / -xdev \( -path /proc -o -path /sys -o -path /dev -o -path /run -o -path /tmp -o -path "/var/tmp/*" -o -path "/var/log/*" -o -path "/var/cache/*" -o -path "/var/backups/*" \
			-o -path "/var/lib/apt/*" -o -path "/var/lib/dpkg/*" -o -path "/var/lib/systemd/*" -o -path /root/.ansible -o -path /srv/shared -o -name __pycache__ \) \
			-prune -o -print | sort | comm -23 - /run/owned | grep -Ev "^/etc/rc.\\.d/K01etcd\$|^/var/lib/etcd"
		dpkg-query -W -f "\${Package} \${db:Status-Status}\n" | grep colod
		cat /etc/passwd /etc/group | grep -Ev "^(etcd|rdma):" | sort
		ip -o link show | sed "s/^[0-9]*: //; s/[@:].*//" | sort'
}
site() {
	for n in "${machines[@]}"; do contents "$n" >"$HOSTS_DIR/before-$n"; done
	if [[ $half != 1 ]]; then
		step "check mode on fresh hosts changes nothing"
		play site.yml --check
		for n in "${machines[@]}"; do
			contents "$n" | diff "$HOSTS_DIR/before-$n" - || die "check mode has changed host $n"
		done
	fi
	step "site.yml: from nothing to protected guests"
	play site.yml
	hosts_wait 120 "not protected" protected_by a b || die "$(status a)"
	hosts_wait 120 "the guest does not answer" guest_answers
	hosts_wait 120 "the second guest does not write" client curl -sf -m 10 -o /dev/null -X PUT -d WRITTEN-BY-OTHER1 http://192.0.2.12/files/disk/mark
	load_start
	[[ $half != 2 ]] || return 0
	step "second run"
	play site.yml
	unchanged "the second run"
	play site.yml --check
	unchanged "check mode"
	for n in a b; do on "$n" grep -qa WRITTEN-BY-OTHER1 /var/lib/colod-images/other1.img || die "host $n has lost what the second guest wrote"; done
}
uninstall() { # ARGS...
	client curl -sf -m 30 -o /dev/null http://192.0.2.12/files/disk/mark || die "the second guest has lost its file"
	step "uninstall"
	refused colod_end_guests uninstall.yml
	play uninstall.yml -e colod_end_guests=true "$@"
	for n in "${hosts[@]}"; do
		on "$n" test -s /var/lib/colod-images/vmlinuz || die "host $n: the guest's kernel was deleted"
		on "$n" rm -rf /var/lib/colod /var/lib/colod-images /srv/shared/arbiter
	done
	play uninstall.yml -e colod_end_guests=true # now the user has no files
	for n in "${machines[@]}"; do
		contents "$n" | diff "$HOSTS_DIR/before-$n" - >"$HOSTS_DIR/left.log" || { cat "$HOSTS_DIR/left.log" >&2; die "host $n is not as it was"; }
		[[ -z $(on "$n" sh -c "pgrep -x colod; pgrep -x etcd; pgrep -x colod-witness; pgrep -fa '[q]emu-system'" || true) ]] || die "host $n: processes are left"
	done
	play uninstall.yml -e colod_end_guests=true
	unchanged "a second uninstall"
}

step "fresh hosts"
if [[ $2 == two ]]; then
	hosts=(a b)
	machines=(a b m)
else
	hosts=(a b c)
	machines=("${hosts[@]}")
	export HOSTS_BRIDGE=no
fi
guest_find
hosts_up "${machines[@]}"
deb1=$(hosts_deb 1.0.0)
# The same under the next version's name.
deb2=$HOSTS_DIR/colod_1.0.1_amd64.deb
dpkg-deb -R "$deb1" "$HOSTS_DIR/next"
sed -i 's/^Version: .*/Version: 1:1.0.1/' "$HOSTS_DIR/next/DEBIAN/control"
dpkg-deb --root-owner-group -Znone -b "$HOSTS_DIR/next" "$deb2" >/dev/null
for n in "${machines[@]}"; do on "$n" apt-get -q update >"$HOSTS_DIR/apt.log"; done

# The example inventory, and what is of this test.
mkdir -p "$HOSTS_DIR/inv/group_vars"
cp "$top/deploy/ansible/inventories/$2-nodes/hosts.yml" "$HOSTS_DIR/inv/"
mkfs.ext4 -q "$HOSTS_DIR/other1.img" 32M >/dev/null
cat >"$HOSTS_DIR/inv/group_vars/all.yml" <<END
$(hosts_vars)
colod_deb: $deb1
colod_ca_dir: $HOSTS_DIR/ca
colod_controller_program: $binary
colod_settings: {heartbeat: {interval: 50ms, timeout: 3s}}
colod_images: $(guest_images | sed "s|^.|&{src: $HOSTS_DIR/other1.img, dest: /var/lib/colod-images/other1.img}, |")
colod_pairs:
$(guest_pair guest1 192.0.2.10 2001:db8::10 vm0 52:54:00:12:34:56)
$(GUEST_DISK=32M guest_pair other1 192.0.2.12 2001:db8::12 vm2 52:54:00:12:34:58)
END

two() {
	"$top/deploy/witness.sh" 1.0.0 "$(go env GOARCH)" "$HOSTS_DIR/witness"
	sed -i "s|colod_witness_program: [^ ]*|colod_witness_program: $HOSTS_DIR/witness|" "$HOSTS_DIR/inv/hosts.yml"
	qemu-img create -q -f qcow2 "$HOSTS_DIR/guest1.qcow2" 64M
	sed -i "s|^colod_images: .|&{src: $HOSTS_DIR/guest1.qcow2, dest: /var/lib/colod-images/guest1.qcow2}, |" "$HOSTS_DIR/inv/group_vars/all.yml"
	sed -i '/^  - name: guest1$/a\    disks: [{path: /var/lib/colod-images/guest1.qcow2, size: 64M}]' "$HOSTS_DIR/inv/group_vars/all.yml"
	site
	on m /usr/local/bin/colod-witness status | sed 's/^/   m: /'
	if [[ $half != 2 ]]; then renew_two; else play switchover.yml -e colod_pair=guest1 -e colod_to=b; fi
	[[ $half == 1 ]] || change_two
	lose_one_of_two
	load_stop "everything"
	uninstall
}

renew_two() {
	step "a trial by site.yml"
	mkdir "$HOSTS_DIR/guest"
	ln "$HOSTS_DIR/vmlinuz" "$HOSTS_DIR/initrd.img" "$HOSTS_DIR/guest/"
	play site.yml -e colod_trial=true -e "colod_trial_guest=$HOSTS_DIR/guest"
	unchanged "the trial"
	on a sh -c 'cat /root/colod-trial-*.txt && rm /root/colod-trial-*' >"$HOSTS_DIR/trial.log"
	load_check "the trial"

	step "rolling upgrade"
	vm=$(on a pgrep -f guest=guest1)
	play rolling-upgrade.yml -e "colod_deb=$deb2"
	for n in a b; do
		on "$n" dpkg -s colod | grep -x 'Version: 1:1.0.1' >/dev/null || die "host $n has not got the new package"
	done
	[[ $(on a pgrep -f guest=guest1) == "$vm" ]] || die "the speaker's VM was replaced by the upgrade"
	hosts_wait 120 "not protected after the upgrade" protected_by a b || die "$(status a)"
	load_check "the rolling upgrade"
	sed -i "s|^colod_deb: .*|colod_deb: $deb2|" "$HOSTS_DIR/inv/group_vars/all.yml"

	step "switchover"
	refused colod_to switchover.yml -e colod_pair=guest1
	play switchover.yml -e colod_pair=guest1 -e colod_to=b
	speaks b || die "b does not speak: $(status a)"
	play switchover.yml -e colod_pair=guest1 -e colod_to=b
	unchanged "a switchover to the speaker"
	load_check "the switchover"

	step "new certificates"
	old=$(on b sha256sum /etc/colod/node.pem)
	generation=$(generation b)
	play rotate-certificates.yml
	[[ $(on b sha256sum /etc/colod/node.pem) != "$old" ]] || die "the certificate was not replaced"
	play site.yml
	unchanged "site.yml after new certificates"
	[[ $(generation b) == "$generation" ]] || die "roles changed with new certificates"
	load_check "new certificates"
}

change_two() {
	step "a larger disk"
	sed -i 's/size: 64M/size: 96M/' "$HOSTS_DIR/inv/group_vars/all.yml"
	play site.yml
	for n in a b; do on "$n" colod events guest1; done >"$HOSTS_DIR/events.log"
	grep -q 'disk 0 of the running guest was enlarged from 64M to 96M' "$HOSTS_DIR/events.log" || die "the disk of the running guest has its old size"
	load_check "a larger disk"

	step "reports"
	refused colod_collect_dir collect-reports.yml
	play collect-reports.yml -e "colod_collect_dir=$HOSTS_DIR/collected" -e colod_collect_since=2h
	for n in a b; do
		for f in status.json nodes.json events.jsonl audit.jsonl reports-{guest1,other1}.{jsonl,html} colod.log; do
			[[ -e $HOSTS_DIR/collected/$n/$f ]] || die "$f of $n was not collected"
		done
		grep -q 'protected' "$HOSTS_DIR/collected/$n/events.jsonl" || die "the events of $n are empty"
	done

	step "another pair"
	refused colod_pair add-pair.yml -e colod_pair=guest2
	guest_pair guest2 192.0.2.11 2001:db8::11 vm1 52:54:00:12:34:57 >"$HOSTS_DIR/guest2"
	sed -i "/^colod_pairs:/r $HOSTS_DIR/guest2" "$HOSTS_DIR/inv/group_vars/all.yml"
	generation=$(generation b)
	play add-pair.yml -e colod_pair=guest2
	[[ $(generation b) == "$generation" ]] || die "guest1 has lost its protection for another pair"
	play site.yml
	unchanged "site.yml after a reload"
	hosts_wait 60 "the second guest does not answer" client timeout 10 curl -sf -o /dev/null http://192.0.2.11/counter
	load_check "another pair"
	on a colod delete guest2 --keep-entry --yes >/dev/null || on b colod delete guest2 --keep-entry --yes >/dev/null
	sed -i "/- name: guest2/,/^  - name: guest1/ { /^  - name: guest1/! d }" "$HOSTS_DIR/inv/group_vars/all.yml"
	play site.yml

	step "evacuation"
	refused colod_host evacuate.yml
	refused colod_unprotected evacuate.yml -e colod_host=b
	play evacuate.yml -e colod_host=b -e colod_unprotected=true
	speaks a || die "a does not speak: $(status a)"
	! on b pgrep -x colod >/dev/null || die "colod still runs on b"
	! on b pgrep -f guest=guest1 >/dev/null || die "a guest still runs on b"
	load_check "the evacuation"
	on a colod events | grep 'Host b is being drained' >/dev/null || die "the playbook has not drained b"
	! status a | grep '"maintenance": {' || die "the playbook has turned takeovers off"
	play return.yml -e colod_host=b
}

lose_one_of_two() {
	play switchover.yml -e colod_pair=guest1 -e colod_to=a
	hosts_wait 120 "not protected by b" protected_by a b || die "$(status a)"

	step "a host dies"
	hosts_kill a
	hosts_wait 60 "b does not take over" speaks b
	hosts_wait 60 "the guest does not answer after the loss of its host" guest_answers
	load_check "the loss of a host"
	sed -i 's/timeout: 3s/timeout: 4s/' "$HOSTS_DIR/inv/group_vars/all.yml"
	play site.yml --limit b
	grep -q 'guest1 is unprotected, because a cannot be reached' "$HOSTS_DIR/play.log" || die "it is not said that guest1 is unprotected"
	on b grep -q 'timeout: 4s' /etc/colod/colod.yaml || die "b has its old configuration"
	load_check "a change of the other host"
	hosts_boot a
	play site.yml
	hosts_wait 300 "the guest is not protected again" protected_by b a
}

three() {
	# A spare takes no environment from other hosts, and an emulated guest needs the lab's library.
	[[ $guest_accel != tcg ]] || sed -i 's|colod_spare: {bridge: br0|&, env: {LD_PRELOAD: /var/lib/colod-images/tcg-shim.so}|' "$HOSTS_DIR/inv/hosts.yml"
	step "a wrong variable is refused, by name" # variables.sh has more of them
	refused colod_firewall_api_from site.yml --check -e '{"colod_firewall_api_from": ["office"]}'
	site
	for n in a b c; do
		active "$n" colod colod-etcd colod-firewall colod-bridge-br0 || die "host $n: not all units are active"
	done
	[[ $half == 2 ]] || renew_three
	lose_one_of_three
	[[ $half == 1 ]] || evacuate_one_of_three
	load_stop "everything"
	uninstall -e '{"colod_remove_packages": ["etcd-server"]}'
}

protected_by_any() { protected_by "$1" "$2" || protected_by "$1" "$3"; }

renew_three() {
	step "the firewall"
	for port in 7420 2379 2380; do
		! controller timeout 3 bash -c "</dev/tcp/198.51.100.1/$port" 2>/dev/null || die "port $port can be reached from where no node is"
		on b timeout 10 bash -c "</dev/tcp/198.51.100.1/$port" || die "port $port of a cannot be reached from b"
	done

	step "rolling upgrade"
	play rolling-upgrade.yml -e "colod_deb=$deb2"
	sed -i "s|^colod_deb: .*|colod_deb: $deb2|" "$HOSTS_DIR/inv/group_vars/all.yml"
	# While b restarts, c takes the copy. It keeps the copy if its own restart is over before a chooses again.
	hosts_wait 120 "not protected after the upgrade" protected_by_any a b c || die "$(status a)"
	load_check "the rolling upgrade"
	protected_by a b || on a colod migrate guest1 --to b
	hosts_wait 120 "the copy does not return to b" protected_by a b || die "$(status a)"

	step "new authorities"
	generation=$(generation a)
	old=$(openssl x509 -noout -fingerprint -in "$HOSTS_DIR/ca/ca.pem")
	play rotate-authority.yml
	for n in a b c; do
		for f in colod/ca.pem colod/etcd-ca.pem colod-etcd/ca.pem; do
			[[ $(on "$n" grep -c BEGIN "/etc/$f") == 1 ]] || die "host $n: /etc/$f still trusts the old authority"
		done
		openssl verify -CAfile "$HOSTS_DIR/ca/ca.pem" <(on "$n" cat /etc/colod/node.pem) >/dev/null || die "host $n: the certificate is not of the new authority"
	done
	[[ $(openssl x509 -noout -fingerprint -in "$HOSTS_DIR/ca/ca.pem") != "$old" ]] || die "the authority is the old one"
	[[ $(generation a) == "$generation" ]] || die "roles changed with new authorities"
	play site.yml
	unchanged "site.yml after new authorities"
	load_check "new authorities"
}

lose_one_of_three() {
	step "the speaker's host dies, with its member of etcd"
	hosts_kill a
	hosts_wait 60 "b does not take over" speaks b
	hosts_wait 60 "the guest does not answer after the loss of its host" guest_answers
	hosts_wait 300 "the third node does not protect the guest" protected_by b c
	load_check "the loss of a host"
	hosts_boot a
	hosts_wait 120 "a does not come back" active a colod colod-etcd
	play site.yml
}

evacuate_one_of_three() {
	step "evacuation to the third node"
	play evacuate.yml -e colod_host=b
	! on b pgrep -x colod >/dev/null || die "colod still runs on b"
	hosts_wait 120 "the guest is not protected by the others" protected_by c a
	load_check "the evacuation"
	play return.yml -e colod_host=b
	play site.yml
	unchanged "site.yml after the return"
}

"$2"
step "done"
