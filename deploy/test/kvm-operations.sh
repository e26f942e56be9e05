#!/bin/bash
# Does what operators do with a guest on two hosts with KVM, while connections to it check each byte.
#
#   deploy/test/kvm-operations.sh BINARY [PART...]      (without: modes planned, and bond on emulated hosts)
#
#   modes    epoch and lockstep, each with a restart of both daemons and the loss of the primary's VM
#   planned  a pause, a switchover, a snapshot, a backup, a comparison of the disks, and a reboot of the primary's host
#   bond     both hosts reach their clients and each other by a bond, which loses a cable before a takeover, a move and the way back
#   clock    the guest's clock and timers after MINUTES (60) of protection, and after a takeover by a host whose clock is 100 ppm slow and
#            whose time stamp counter is behind
#   hyperv   a guest that takes KVM for Hyper-V, as Windows does, for its clock and timers: they are right after each of three takeovers. All
#            parts of the run have this guest
#   processors  what answers cost that depend on what other connections asked, and such that do not; the guest has GUEST_SMP processors
#   memory   the first copy of a guest of GUEST_MEMORY=4G, half of which is in use
#
# A machine whose own /dev/kvm works is used as it is; on others the hosts are emulated (kvm-hosts.sh). Prints a line of JSON for each step
# with how long clients waited at most, and how long the step took. Needs root; the lab's guest is taken from the cache of colod lab.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: kvm-operations.sh BINARY [PART...]}")
parts=("${@:2}")
[[ ${#parts[@]} != 0 ]] || parts=(modes planned)
export HOSTS_KVM=${HOSTS_KVM-auto} GUEST_AGENT=yes
[[ " ${parts[*]} " != *" memory "* ]] || export GUEST_MEMORY=${GUEST_MEMORY:-4G} HOSTS_MEMORY=${HOSTS_MEMORY:-10G} GUEST_WAIT=600
[[ " ${parts[*]} " == *" memory "* ]] || export GUEST_DISK=${GUEST_DISK:-64M}
[[ ! ${parts[*]} =~ clock|hyperv ]] || export HOSTS_DILATION=1 # they compare the guest's clock with this machine's
if [[ " ${parts[*]} " == *" hyperv "* ]]; then
	# What colod import gives Windows, and timers without messages, which Linux needs. With kvm=off it does not see KVM's own clock.
	GUEST_CPU=qemu64,kvm=off$(sed -n 's/^const hyperV = "\(.*\)"$/\1/p' "$here/../../cmd/internal/admin/vmimport/windows.go"),hv_stimer_direct
	export GUEST_CPU GUEST_APPEND=loglevel=7
fi
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=nodes.sh
source "$here/nodes.sh"
[[ $# != 1 || -z $HOSTS_KVM ]] || parts+=(bond)
trap finish EXIT
finish() {
	local rc=$? host
	set +e
	((rc == 0)) || for host in "${HOSTS_UP[@]}"; do
		echo "the end of the guest's console on host $host:" >&2
		on "$host" tail -n 15 /run/colod/vm/guest1/console.log >&2 || true
	done
	((rc == 0)) || ! processor_failed || echo "kvm-operations.sh: an emulated processor has failed (docs/dev/kvm.md): try again" >&2
	(exit "$rc")
	hosts_finish
}

now() { date +%s%3N; }
primary() { speaks a && echo a || echo b; }
ready() { hosts_wait 600 "the guest is not protected" either || die "$(status "$(primary)")"; }

# try STEP COMMAND...: the command succeeds, the guest is protected after it, and no byte is lost, repeated or changed.
try() {
	local began ended
	load_ask mark >/dev/null || die "the load has failed before $1: $(tail -n 1 "$HOSTS_DIR/load.out")"
	began=$(now)
	"${@:2}" >"$HOSTS_DIR/said" 2>&1 || { cat "$HOSTS_DIR/said" >&2; die "$1"; }
	ended=$(now)
	ready
	load_check "$1" >&2
	printf '{"step": "%s", "took_ms": %d, "protected_ms": %d, "silence_ms": %d}\n' "$1" $((ended - began)) $(($(now) - began)) "$(load_wait)"
}

lose_vm() {
	local p
	p=$(primary)
	protected_by "$p" "$(other "$p")" || { echo "the protection was lost without a fault"; return 1; }
	on "$p" pkill -KILL -f '[g]uest=guest1' && hosts_wait 120 "no takeover" speaks "$(other "$p")"
}

modes() {
	local mode p
	for mode in epoch lockstep; do
		for p in a b; do on "$p" sed -i "/^    mode:/d; s/^  - name: guest1\$/&\n    mode: $mode/" /etc/colod/colod.yaml; done
		p=$(primary)
		try "$mode: restart of the secondary's daemon" on "$(other "$p")" systemctl restart colod
		try "$mode: restart of the primary's daemon" on "$p" systemctl restart colod
		try "$mode: loss of the primary's VM" lose_vm
	done
}

planned() {
	local p
	try pause on "$(primary)" sh -c 'colod pause guest1 && sleep 2 && colod resume guest1'
	try switchover on "$(primary)" colod migrate guest1
	try snapshot on "$(primary)" colod snapshot create guest1 before
	try backup on "$(primary)" colod backup guest1 /root/guest1.qcow2
	try "comparison of the disks" on "$(primary)" colod disk verify guest1
	p=$(primary)
	try "reboot of the primary's host" reboot "$p"
	[[ $(primary) != "$p" ]] || die "the guest was not handed over"
}
reboot() {
	on "$1" systemctl reboot || true # it hangs up
	hosts_ended "$1"
	hosts_boot "$1" && processor_watch "$1"
}

# pull_cables lets the active cable of each bond lose all frames, and report that 750 ms later, as copper may. Then it is plugged in again.
pull_cables() {
	local before host
	before=$(generation a)
	# shellcheck disable=SC2016 # expanded on the host
	for host in a b; do on $host timeout 60 sh -ec 'for net in lan repl; do
		active=/sys/class/net/$net-bond/bonding/active_slave; card=$(cat $active); port=$net-port${card#*card}
		ip link set $port nomaster; sleep 0.75; ip link set $port down
		while [ "$(cat $active)" = $card ]; do sleep 0.1; done
		ip link set $port master $net-switch up
	done' || return; done
	load_check "the pulled cables" && [[ $(generation a) == "$before" ]]
}

bond() {
	local host
	for host in a b; do bond_up $host lan; bond_up $host repl; done
	on a sh -c 'grep -v ^heartbeat /etc/colod/colod.yaml >/etc/colod/default.yaml; colod doctor --config /etc/colod/default.yaml; true' |
		grep 'pulled cable of repl-bond' >&2 || die "colod doctor does not name the bond"
	try "bond: pulled cables" pull_cables
	try "bond: loss of the primary's VM" lose_vm
	try "bond: switchover" on "$(primary)" colod migrate guest1
	try "bond: the other cables" pull_cables
	try "bond: the way back" on "$(primary)" colod migrate guest1
}

clock() {
	local s
	s=$(other "$(primary)")
	if [[ -n ${HOSTS_KVM:-} ]]; then
		try "power cut of the secondary's host" cut "$s" # its counter begins anew
		# What adjtimex(2) takes: ADJ_FREQUENCY, and ppm with a fraction of 16 bits.
		on "$s" python3 -c 'import ctypes, struct; ctypes.CDLL(None).adjtimex(ctypes.create_string_buffer(struct.pack("=I12xq", 2, -100 << 16), 208))'
	fi
	times "at the beginning"
	for ((i = 0; i < ${MINUTES:-60}; i++)); do
		sleep 60
		load_check "minute $((i + 1))" >&2
	done
	times "after ${MINUTES:-60} minutes"
	try "loss of the primary's VM" lose_vm
	times "after the takeover"
}
cut() { hosts_kill "$1" && hosts_boot "$1" && processor_watch "$1"; }

# times prints how far the guest's clock is from this machine's at least, from that of its host by colod's word, and how late its timers are.
times() {
	client python3 - "$1" "$(status "$(primary)" | grep -o '"lag_ms": [-0-9.]*' | grep -o '[-0-9.]*$')" <<'END'
import datetime, json, sys, time, urllib.request
def get(path):
    began = time.time()
    with urllib.request.urlopen("http://192.0.2.10/" + path, timeout=120) as r:
        return began, r.read().decode().strip(), time.time()
away, late = [], []
for _ in range(10):
    asked, text, answered = get("time")
    whole, _, part = text.rstrip("Z").partition(".")
    at = datetime.datetime.fromisoformat(whole + "+00:00").timestamp() + float("0." + (part or "0"))
    away.append(round(1000 * (at - min(max(at, asked), answered))))
    asked, _, answered = get("sleep/1s")
    late.append(round(1000 * (answered - asked - 1)))
print(json.dumps({"times": sys.argv[1], "clock_away_ms": sorted(away), "behind_its_host_ms": sys.argv[2], "sleeps_of_1s_late_ms": sorted(late)}), flush=True)
END
}

hyperv() {
	local i
	on "$(primary)" colod console guest1 --log | grep -a 'clocksource: Switched to clocksource hyperv_clocksource_tsc_page' >&2 ||
		die "the guest does not use the clock of Hyper-V"
	times "with the clock of Hyper-V"
	for i in 1 2 3; do
		try "hyperv: loss $i of the primary's VM" lose_vm
		times "after takeover $i"
	done
}

# processors asks each service 400 times over 8 connections, and prints what the two copies did not answer alike.
processors() {
	local service
	load_stop "the beginning of the count" >&2 # it reads the same counter
	for service in 'GET /static/1k' 'GET /counter' 'INCR number:CONNECTION' 'INCR number'; do
		ready
		status "$(primary)" >"$HOSTS_DIR/before"
		client python3 - "$service" 8 400 <<'END'
import http.client, socket, sys, threading
service, connections, answers = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
done = []
def ask(number):
    verb, what = service.replace("CONNECTION", str(number)).split()
    http_client = http.client.HTTPConnection("192.0.2.10", timeout=120)
    redis = socket.create_connection(("192.0.2.10", 6379), timeout=120).makefile("rwb", buffering=0)
    for _ in range(answers // connections):
        if verb == "GET":
            http_client.request("GET", what)
            answer = http_client.getresponse()
            right = answer.status == 200 and answer.read()
        else:
            redis.write(f"INCR {what}\r\n".encode())
            right = redis.readline().startswith(b":")
        if not right:
            sys.exit("a wrong answer")
    done.append(number)
threads = [threading.Thread(target=ask, args=(i,)) for i in range(connections)]
for t in threads:
    t.start()
for t in threads:
    t.join()
sys.exit(len(done) != connections)
END
		status "$(primary)" | python3 -c '
import json, sys
def pair(f):
    return json.load(f)["pairs"][0]
before, now = pair(open(sys.argv[1])), pair(sys.stdin)
had, has = before["divergences"]["by_reason"], now["divergences"]["by_reason"]
print(json.dumps({"processors": int(sys.argv[2]), "service": sys.argv[3], "answers": 400,
    "checkpoints": now["checkpoints"]["count"] - before["checkpoints"]["count"],
    "divergences": {r: has[r] - had.get(r, 0) for r in has if has[r] > had.get(r, 0)}}), flush=True)' "$HOSTS_DIR/before" "${GUEST_SMP:-1}" "$service"
	done
	load_start >&2
}

memory() {
	local mib=$((${GUEST_MEMORY%G} * 1024)) i
	for ((i = 0; i < mib / 2 / 128; i++)); do # 128 MiB of ones
		client timeout 300 bash -c "exec 3<>/dev/tcp/192.0.2.10/6379
			printf 'SETRANGE zeros 134217727 x\r\nBITOP NOT ones$i zeros\r\nDEL zeros\r\nQUIT\r\n' >&3; cat <&3" >&2
	done
	try "first copy of $GUEST_MEMORY" lose_copy
	try "loss of the primary's VM of $GUEST_MEMORY" lose_vm
}
lose_copy() { on "$(other "$(primary)")" pkill -KILL -f '[g]uest=guest1' && sleep 1; }

guest_find
nodes_up a b >&2
for host in "${HOSTS_UP[@]}"; do processor_watch "$host"; done
echo "protected after $SECONDS s" >&2
load_start >&2
for part in "${parts[@]}"; do "$part"; done
load_stop "the end" >&2
