#!/bin/bash
# Ends VMs and hosts under a guest with a real KVM and a checked load, again and again, and counts what clients lose.
#
#   deploy/test/kvm.sh BINARY HOSTS [FAULT [ROUNDS]]
#
# HOSTS  1   both nodes are a "colod lab" on one host: quick, for many losses
#        2   colod's package on two hosts, with etcd beside them
#
# A machine whose own /dev/kvm works is used as it is. On others the hosts are emulated machines with a KVM (kvm-hosts.sh). HOSTS_KVM=yes
# always emulates them; with HOSTS_KVM= the machine is used as it is, also without KVM.
#
# FAULT  vm     the primary's VM is killed at a random moment of a checkpoint
#        power  the primary's host loses power, and boots again (2 hosts)
#        both   in turns
# ROUNDS is 3 unless it is given.
#
# An emulated processor sometimes fails (docs/dev/kvm.md). Then new hosts go on with the round.
#
# Prints a line of JSON for each round and one for all; fails if a byte was lost, repeated or changed, a connection broke, or protection
# did not come back. GUEST_CPU=host, GUEST_SMP=2 and GUEST_DISK=64M change the guest, whose processor has colod's default model. HOSTS_SMP
# and HOSTS_MEMORY are those of a host (kvm-hosts.sh). KEEP=DIR keeps the logs; COLOD_DEB=PATH is taken instead of a package of BINARY.
# GUEST_FILES=BYTES adds a load in which the guest writes, receives and reads files of that size, and checks them after each loss.
# Needs root; the lab's guest is taken from the cache of colod lab, and made if it is not there.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
usage="usage: kvm.sh BINARY 1|2 [vm|power|both [ROUNDS]]"
again=("$0" "$@")
binary=$(realpath "${1:?$usage}")
hosts=${2:?$usage} fault=${3:-vm} rounds=${4:-3}
[[ "$hosts $fault" =~ ^(1 vm|2 (vm|power|both))$ && $rounds =~ ^[1-9][0-9]*$ ]] || { echo "$usage" >&2; exit 2; }
export HOSTS_KVM=${HOSTS_KVM-auto}
((hosts == 2)) || export HOSTS_BRIDGE=no HOSTS_SMP=${HOSTS_SMP:-2} HOSTS_MEMORY=${HOSTS_MEMORY:-6G}
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=nodes.sh
source "$here/nodes.sh"
export KVM_BEGAN=${KVM_BEGAN:-$(date +%s)}
: "${KVM_ROUNDS:=}" "${KVM_TRIES:=0}" "${KVM_DROPPED:=0}" # the rounds that earlier hosts have given, how many in a row gave none, and how many failed
printf '%s' "${KVM_ROUNDS:+$KVM_ROUNDS
}" >"$HOSTS_DIR/rounds"
trap finish EXIT
# shellcheck disable=SC2034 # of guest.sh
loads='[{"kind": "echo", "host": "192.0.2.10", "rate": 20000}, {"kind": "counter", "host": "192.0.2.10", "rate": 4},
	{"kind": "echo", "name": "echo over IPv6", "host": "2001:db8::10", "rate": 20000}, {"kind": "redis", "host": "192.0.2.10", "rate": 4, "size": 4},
	{"kind": "download", "host": "192.0.2.10", "rate": 20000, "size": 200000}]'
loads=${loads//$'\n'/}
if [[ -n ${GUEST_FILES:-} ]]; then
	loads="${loads%]}, {\"kind\": \"files\", \"host\": \"192.0.2.10\", \"size\": $GUEST_FILES, \"rate\": $((GUEST_FILES / 4))${GUEST_DISK:+, \"disk\": true}}]"
fi

# finish ends the test, or begins again with new hosts if a processor has failed.
finish() {
	local rc=$?
	trap '' INT TERM HUP
	set +e
	if ((KVM_TRIES < 3)) && { ((rc == 75)) || { ((rc != 0 && rc != 143)) && [[ -z ${judged:-} ]] && processor_failed; }; }; then
		echo "kvm.sh: an emulated processor has failed: beginning with new hosts" >&2
		[[ $(cat "$HOSTS_DIR/rounds") == "$KVM_ROUNDS" ]] || KVM_TRIES=0
		export KVM_TRIES=$((KVM_TRIES + 1)) KVM_DROPPED=$((KVM_DROPPED + 1)) KVM_ROUNDS
		KVM_ROUNDS=$(cat "$HOSTS_DIR/rounds")
		hosts_down
		trap - INT TERM HUP EXIT
		exec "${again[@]}"
	fi
	(exit "$rc")
	hosts_finish
}

kill_vm() { on "$1" pkill -KILL -f '[g]uest=guest1'; }
checkpoint() { on "$1" colod checkpoint guest1; }

# lab_up makes a lab, on this machine or on an emulated host.
lab_up() {
	lab=kvm-$$
	status() { on a colod status guest --json --socket "/run/colod-lab/$lab/$1/r/api.sock"; }
	kill_vm() { on a colod lab --name "$lab" fault kill-vm --node "$1"; }
	checkpoint() { on a colod checkpoint guest --socket "/run/colod-lab/$lab/$1/r/api.sock"; }
	hosts_journal() { on a sh -c "tail -v -n $([[ $2 == all ]] && echo +1 || echo "$2") /run/colod-lab/$lab/*/colod.log"; }
	local options=(--cpu "${GUEST_CPU:-qemu64}" --smp "${GUEST_SMP:-1}" --disk="${GUEST_DISK:-}")
	if [[ -n ${HOSTS_KVM:-} ]]; then
		lab_host
		options+=(--accel kvm --heartbeat-timeout "$kvm_timeout" --hold $((5000 / HOSTS_DILATION))ms)
	else
		mkdir -p "$HOSTS_DIR/a/up"
		ln -s "$binary" "$HOSTS_DIR/colod"
		PATH=$HOSTS_DIR:$PATH
		clients=colod-$lab-client
		on() { "${@:2}"; }
		hosts_down() { colod lab --name "$lab" down; rm -rf "$HOSTS_DIR"; }
	fi
	on a colod lab --name "$lab" up "${options[@]}" &
	boot_watch $!
	# The clients of an emulated host are on this machine, where they are not slowed down.
	[[ -z ${HOSTS_KVM:-} ]] || on a sh -c "ip -n colod-$lab-client link set lan0 down; ip link set lan0 netns colod-$lab-sw; ip -n colod-$lab-sw link set lan0 master brc up"
}

# boot_watch waits for the lab that the process $1 makes. If the guest's processor fails while the guest boots, the test begins with new hosts.
boot_watch() {
	local said=''
	[[ -z ${HOSTS_KVM:-} ]] || while processor_watch a; ! timeout 60 tail --pid="$1" -f /dev/null; do
		said=$(on a sh -c 'tail -v -n 20 /run/colod-lab/*/?/r/vm/*/console.log' 2>&1) || true
		! processor_failed || exit 75
	done
	wait "$1" || { echo "$said"; return 1; }
}

# lab_host boots an emulated host with colod's package, and with the guest from the cache.
lab_host() {
	local deb
	guest_make
	nodes_boot a
	processor_check a
	mkdir "$HOSTS_DIR/shared/cache"
	cp -r "${XDG_CACHE_HOME:-$HOME/.cache}"/colod/guest-* "$HOSTS_DIR/shared/cache/"
	rm -f "$HOSTS_DIR"/shared/cache/*/initrd-* # of another program
	on a sh -c "mkdir -p /root/.cache/colod && cp -r /srv/shared/cache/* /root/.cache/colod/ && dpkg -i $deb" >"$HOSTS_DIR/said" 2>&1 ||
		{ tail -20 "$HOSTS_DIR/said" >&2; return 1; }
}

# load begins the checked connections and returns when all of them work. The guest counts from its start: a lower number is a new guest.
load() {
	counted=$(client curl -sf -m "$((60 * ${HOSTS_PATIENCE:-1}))" http://192.0.2.10/counter)
	load_start >&2
	hosts_wait 120 "the clients' connections do not work" load_works
	load_say mark
}
load_works() { load_say report && ! tail -1 "$HOSTS_DIR/load.out" | grep -E '"bytes":0,|"error"' >/dev/null; }
# files_rounds prints how often the guest has checked its files, or more than can be if that has failed: judge reports it.
files_rounds() {
	load_say report && tail -1 "$HOSTS_DIR/load.out" | python3 -c 'import json, sys; r = json.load(sys.stdin)[-1]; print(10**9 if "error" in r else r["rounds"])'
}
files_checked() { (($(files_rounds) >= ($1 < 10 ** 9 ? $1 + 2 : $1))); } # the first check may have begun before the loss
load_end() {
	exec {load_fd}>&- # it ends with its input
	ip netns pids "$clients" | xargs -r kill
	wait "$load_pid" || true
}

# judge prints a round's line: what clients saw since the line $1 of load.out. It fails if that was not right.
judge() {
	tail -n 1 "$HOSTS_DIR/load.out" | python3 -c '
import json, sys
now, (number, fault, primary, takeover, protected, trouble, anew, unprovoked) = json.load(sys.stdin), sys.argv[2:]
before = json.loads(sys.argv[1])
def more(key):
    return sum(n[key] - b[key] for n, b in zip(now, before))
r = {"round": int(number), "fault": fault, "primary": primary, "bytes": more("bytes"), "lost": more("lost"), "repeated": more("repeated"), "changed": more("corrupt"),
     "broken": sum("error" in n for n in now), "guests_ended": int(anew), "unprovoked": int(unprovoked), "silence_ms": round(max(n["pause_ms"] for n in now)),
     "takeover_ms": int(takeover), "protected_ms": int(protected)}
errors = [n["name"] + ": " + n["error"] for n in now if "error" in n] + [t for t in [trouble] if t]
if errors:
    r["errors"] = errors
r["passed"] = not (errors or r["lost"] or r["repeated"] or r["changed"])
print(json.dumps(r), flush=True)
sys.exit(not r["passed"])' "$@"
}

seldom() { "$@" || { [[ -z ${HOSTS_KVM:-} ]] || sleep 2; false; }; } # a question takes an emulated host a second from its guest
now() { date +%s%3N; }
sum() { # of all rounds
	python3 -c '
import json, sys
all = [json.loads(line) for line in open(sys.argv[1])]
r = {key: sum(a[key] for a in all) for key in ("bytes", "lost", "repeated", "changed", "broken", "guests_ended", "unprovoked")}
waits = sorted(a["silence_ms"] for a in all)
failed = sum(not a["passed"] for a in all)
print(json.dumps({"rounds": len(all), "failed": failed, "dropped": int(sys.argv[3]), **r, "silence_ms": {"median": waits[len(waits) // 2], "longest": waits[-1]}, "seconds": int(sys.argv[2])}))
sys.exit(failed > 0)' "$@"
}

# lose_one N FAULT is a round.
lose_one() {
	local primary secondary began takeover=-1 protected=-1 trouble='' anew=0 unprovoked=0 before
	sleep "$((RANDOM % 3)).$((RANDOM % 10))"
	load_say mark
	if ! either; then
		echo "kvm.sh: the protection was lost without a fault before round $1" >&2
		unprovoked=1
		hosts_wait 300 "not protected again" seldom either || exit 1
	fi
	primary=a
	protected_by a b || primary=b
	secondary=$(other $primary)
	before=$(tail -n 1 "$HOSTS_DIR/load.out")
	if [[ $2 == vm ]]; then
		checkpoint $primary >/dev/null 2>&1 &
		sleep "$((RANDOM % 2)).$((RANDOM % 10))"
		began=$(now)
		kill_vm $primary >&2
		wait $! || true
	else
		began=$(now)
		hosts_kill $primary
	fi
	if hosts_wait 120 "$secondary does not take over" speaks "$secondary"; then
		takeover=$(($(now) - began))
	else
		trouble="no takeover"
	fi
	[[ $2 == vm ]] || { hosts_boot $primary && processor_watch $primary; } || trouble="${trouble:+$trouble, }$primary has not booted"
	if hosts_wait 300 "not protected again" seldom either; then
		protected=$(($(now) - began))
	else
		trouble="${trouble:+$trouble, }not protected again"
		status "$secondary" >&2 || true
	fi
	[[ -z ${GUEST_FILES:-} ]] || hosts_wait 300 "the guest does not check its files" seldom files_checked "$(files_rounds)" ||
		trouble="${trouble:+$trouble, }the files are not checked"
	load_say report || trouble="${trouble:+$trouble, }the clients do not answer"
	if tail -n 1 "$HOSTS_DIR/load.out" | grep '"error"' >/dev/null; then
		(($(client curl -s -m "$((60 * ${HOSTS_PATIENCE:-1}))" http://192.0.2.10/counter || echo 0) > counted)) || anew=1
	fi
	[[ -z $trouble && $anew == 0 ]] || ! processor_failed || exit 75
	judge "$before" "$1" "$2" "$primary" "$takeover" "$protected" "$trouble" "$anew" "$unprovoked" | tee -a "$HOSTS_DIR/rounds"
}

client() { ip netns exec "$clients" "$@"; }
clients=$HOSTS_ID-client
if ((hosts == 1)); then
	lab_up >&2
else
	guest_find
	nodes_up a b >&2
fi
for host in "${HOSTS_UP[@]}"; do processor_watch "$host"; done
ip -n "$clients" -6 addr replace 2001:db8::1/64 dev lan0 nodad
echo "protected after $SECONDS s" >&2
for address in 192.0.2.10 '[2001:db8::10]'; do # a client's kernel looks for a neighbour for 3 s, and a new secondary is slow at first
	hosts_wait 60 "the guest does not answer at $address" client curl -gsf -m "$((60 * ${HOSTS_PATIENCE:-1}))" -o /dev/null "http://$address/counter"
done
load
for ((round = 1 + $(wc -l <"$HOSTS_DIR/rounds"); round <= rounds; round++)); do
	what=$fault
	[[ $fault != both ]] || what=$( ((round % 2)) && echo vm || echo power)
	lose_one "$round" "$what" && continue
	either || { echo "kvm.sh: the guest has no protection after round $round" >&2; break; }
	load_end
	load
done
judged=yes
sum "$HOSTS_DIR/rounds" "$(($(date +%s) - KVM_BEGAN))" "$KVM_DROPPED"
