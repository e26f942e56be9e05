#!/bin/bash
# Runs "colod trial" on hosts of deploy/test/hosts.sh beside a guest of their own: with nothing in the way, and with faults that
# the trial has to name with their cure. Nothing of a trial may be left after it, and the other guest may not notice it.
#
#   deploy/test/trial.sh BINARY [CASE...]      (without: all)
#
#   clean     nothing is in the way
#   security  the switch port of host b accepts only the addresses that it knows
#   sticky    the switch keeps the guest's address at the port of host a
#   udp       a firewall on host b drops UDP
#   mtu       the bridge of host b has a smaller MTU
#   invalid   both firewalls drop invalid packets, as Proxmox VE's does: a note, and the connections survive
#   processor QEMU on host b cannot give the VM a feature
#   full      the directory of the ownership records is full
#   bond      only by name, and last: the heartbeats use a bond, and have a short timeout. It needs HOSTS_KVM=yes, for the kernel
#
# Host a makes the trial's guest from its own Debian's packages, unless it is emulated (HOSTS_KVM).
# Needs root; the other guest is taken from the cache of colod lab. KEEP=DIR keeps the reports and logs; COLOD_DEB=PATH is taken
# instead of a package of BINARY.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: trial.sh BINARY [CASE...]}")
cases=("${@:2}")
[[ ${#cases[@]} != 0 ]] || cases=(clean security sticky udp mtu invalid processor full)
export HOSTS_RECORDS=256k
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=nodes.sh
source "$here/nodes.sh"
trap hosts_finish EXIT
switch() { nsenter --mount="/proc/$(hosts_pid a)/ns/mnt" --net="/run/netns/$HOSTS_ID-sw" "$@"; } # with the programs of host a

# contents lists what a trial makes on both hosts, beside what was there. The nodes' own logs go on.
contents() {
	local n
	for n in a b; do
		on "$n" sh -c 'find /var/lib/colod /var/lib/colod-images /run/colod /srv/shared/arbiter /tmp /dev/shm; ip -o link show | sed "s/^[0-9]*: //; s/[@:].*//"; pgrep -x colod; pgrep -f "[q]emu-system" || true' |
			sed "s/^/$n: /" | grep -Ev '/(audit.log|[0-9]+\.jsonl)$' | sort
	done
}

# try CASE OBSTACLE [OPTIONS]: a trial names this obstacle, with its cure, and no other; none if it is "".
try() {
	local rc=0
	contents >"$HOSTS_DIR/before"
	on a sh -c "cd && colod trial ${3---guest /srv/shared/guest} --load 10s --report trial-$1" >"$HOSTS_DIR/trial-$1.log" 2>&1 || rc=$?
	sed 's/^/   /' "$HOSTS_DIR/trial-$1.log"
	on a cat "/root/trial-$1.json" | python3 -c '
import json, sys
r = json.load(sys.stdin)
bad = sorted({o["name"] for o in r["obstacles"] if o["bad"]})
want = [w for w in sys.argv[1:2] if w]
notes = [o["name"] for o in r["obstacles"] if not o["bad"] and o["name"] in ("firewall", "bond", "vendors", "release")]
if notes != sys.argv[2].split():
    sys.exit(f"the notes are {notes}")
if bad != want or r["ok"] != (not want) or r.get("error") or not all(o["cure"] for o in r["obstacles"]):
    sys.exit(f"found {bad}, not {want}; {r.get('"'error'"')}")' "$2" "${notes:-}" || die "$1"
	((rc == (${#2} > 0))) || die "$1: the exit code is $rc"
	contents | comm -13 "$HOSTS_DIR/before" - >"$HOSTS_DIR/left"
	[[ ! -s $HOSTS_DIR/left ]] || { cat "$HOSTS_DIR/left" >&2; die "$1: something is left of the trial"; }
}
ready() { hosts_wait 120 "the guest is not protected" either || die "$(status a)"; } # by any host: the loss of heartbeats may move it
vms() { for n in a b; do on "$n" pgrep -f guest=guest1; done; }

step "two hosts"
guest_find
nodes_up a b
if [[ -n ${HOSTS_KVM:-} ]]; then
	install -D -t "$HOSTS_DIR/shared/guest" "$HOSTS_DIR/vmlinuz" "$HOSTS_DIR/initrd.img"
else
	hosts_offer_guest a
	[[ ${cases[*]} == clean ]] || on a colod trial image /srv/shared/guest
fi
vms=$(vms)

clean() {
	try clean '' "${HOSTS_KVM:+--guest /srv/shared/guest}"
	ready
	[[ $(vms) == "$vms" ]] || die "the other guest was touched"
}

security() {
	switch nft "table bridge test { chain in { type filter hook prerouting priority 0; iifname lan-b ether saddr != $(on b cat /sys/class/net/br0/address) drop; }; }"
	try security switch-port
	switch nft delete table bridge test
}

sticky() {
	keep_address &
	try sticky sticky-port
	wait $!
}
# keep_address does it as soon as the trial has a guest: its name says its address.
keep_address() {
	local id
	hosts_wait 60 "no trial" trial_id >/dev/null
	id=$(trial_id)
	switch bridge fdb replace "52:54:00:${id:0:2}:${id:2:2}:${id:4:2}" dev lan-a master static sticky
}
trial_id() { on a colod status --json | grep -o 'colod-trial-[0-9a-f]*' | head -1 | sed 's/.*-//' | grep .; }

udp() {
	local before
	before=$(generation a)
	on b nft 'table inet test { chain in { type filter hook input priority 0; meta l4proto udp drop; }; chain out { type filter hook output priority 0; meta l4proto udp drop; }; }'
	hosts_wait 60 "the loss of heartbeats is not noticed" on a sh -c 'journalctl -u colod | grep -q "no heartbeats"'
	# The other guest loses its secondary only after the roll call. Its next QEMU must not look like something that the trial has left.
	hosts_wait 60 "the guest keeps its secondary" has_left_generation "$before"
	ready
	try udp udp
	on b nft delete table inet test
}
has_left_generation() { [[ $(generation a) != "$1" ]]; }

mtu() {
	on b ip link set lan0 mtu 1400
	try mtu mtu
	on b ip link set lan0 mtu 1500
}

invalid() {
	local n
	for n in a b; do
		on $n sysctl -q net.bridge.bridge-nf-call-iptables=1 net.bridge.bridge-nf-call-ip6tables=1
		on $n nft 'table inet test { chain through { type filter hook forward priority 0; ct state invalid drop; }; }'
	done
	notes=firewall try invalid ''
	for n in a b; do on $n nft delete table inet test; done
}

# Both hosts have one processor, so the QEMU of b asks for a feature that it does not get: only Xeon Phi had this one.
processor() {
	printf '#!/bin/sh\nexec /usr/bin/qemu-system-x86_64 -global x86_64-cpu.avx512er=on "$@"\n' | on b install /dev/stdin /usr/local/bin/qemu-system-x86_64
	try processor processor
	on b rm /usr/local/bin/qemu-system-x86_64
}

full() {
	head -c 1M /dev/zero >"$HOSTS_DIR/shared/arbiter/large" 2>/dev/null && die "the directory is not full"
	try full record
	rm "$HOSTS_DIR/shared/arbiter/large"
}

# Emulated hosts cannot keep so short a timeout under load. So the other guest is off, and a smaller MTU ends the trial early.
bond() {
	local n
	on a colod shutdown guest1 --now
	bond_up b repl
	on b ip link set lan0 mtu 1400
	for n in a b; do on $n sh -c 'sed -i "s/^heartbeat.*/heartbeat: {interval: 100ms, timeout: 1400ms}/" /etc/colod/colod.yaml; systemctl restart colod'; done
	hosts_wait 60 "the hosts do not meet" on a sh -c 'colod host list | grep -q "^b path 0: up"'
	notes=bond try bond mtu
	step "done"
	exit
}

for c in "${cases[@]}"; do
	step "$c"
	ready
	"$c"
done
ready
step "done"
