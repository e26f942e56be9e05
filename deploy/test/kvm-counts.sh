#!/bin/bash
# Counts what a checkpoint makes KVM do, and what the guest's requests and disk writes cost in return.
#
#   deploy/test/kvm-counts.sh BINARY
#
# The guest has GUEST_SMP=4 processors, a disk, the agent, and the display GUEST_DISPLAY=bochs-display in a graphics mode.
# The two hosts are always emulated (kvm-hosts.sh), because the counts are
# those of a whole kernel. Prints a line of JSON for each count. Fails if a checkpoint drops page mappings, or waits for more than
# 40 grace periods on both hosts together. Needs root.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: kvm-counts.sh BINARY}")
export HOSTS_KVM=yes GUEST_AGENT=yes GUEST_DISK=64M GUEST_SMP=${GUEST_SMP:-4} GUEST_DISPLAY=${GUEST_DISPLAY:-bochs-display}
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=nodes.sh
source "$here/nodes.sh"
trap hosts_finish EXIT

# set_probes HOST lets its kernel count calls. QEMU enters KVM once after each exit to it.
set_probes() {
	on "$1" sh -ec 'cd /sys/kernel/tracing
		printf "%s\n" "p:drops kvm_mmu_zap_all_fast" "p:exits kvm_arch_vcpu_ioctl_run" "p:waits1 synchronize_srcu" \
			"p:waits2 synchronize_srcu_expedited" "p:waits3 synchronize_rcu" >kprobe_events
		echo 0 >tracing_on; echo 1 >events/kprobes/enable'
}
count_calls() { on "$1" cat /sys/kernel/tracing/kprobe_profile | awk -v name="$2" 'index($1, name) == 1 { n += $2 } END { print n }'; }
# shellcheck disable=SC2016 # expanded on the host
count_ticks() { on a sh -c 'cat /proc/$(pgrep -f "[g]uest=guest1")/stat' | awk '{ print $14 + $15 }'; }
count_checkpoints() { status a | python3 -c 'import json, sys; print(json.load(sys.stdin)["pairs"][0]["checkpoints"]["count"])'; }

# price WHAT COMMAND... runs a command that does something 500 times, and prints what one time costs the guest's QEMU.
price() {
	local exits ticks
	"${@:2}" >/dev/null # warms the caches
	exits=$(count_calls a exits) ticks=$(count_ticks)
	"${@:2}" >/dev/null
	awk -v what="$1" -v ticks=$(($(count_ticks) - ticks)) -v exits=$(($(count_calls a exits) - exits)) \
		'BEGIN { printf "{\"per\": \"%s\", \"exits\": %.2f, \"cpu_ms\": %.1f}\n", what, exits / 500, ticks * 10 / 500 }'
}

# nodes_unprotected is called by nodes_up. Checkpoints would hide these costs.
nodes_unprotected() {
	set_probes a
	set_probes b
	price request client curl -sSf -m 600 'http://192.0.2.10/static/1k?[1-500]' >&3
	price "synced disk write" client curl -sSf -m 600 -d '' 'http://192.0.2.10/blocks/vda/scattered?set=32m&places=512&first=0&count=500&jobs=1' >&3
}

guest_find
# The disk is not mounted. The video mode has 1024 by 768 pixels of 32 bits.
GUEST_APPEND='colod.disk= colod.blocks=1 vga=0x344' nodes_up a b 3>&1 >&2
on a colod checkpoint guest1 >&2
checkpoints=$(count_checkpoints) drops=$(count_calls b drops) waits=$(($(count_calls a waits) + $(count_calls b waits)))
((drops > 0 && waits > 0)) || die "the probes have not seen the start of the secondary"
on a sh -ec 'for i in 1 2 3 4 5 6 7 8 9 10; do colod checkpoint guest1; done' >&2
drops=$(($(count_calls b drops) - drops)) waits=$(($(count_calls a waits) + $(count_calls b waits) - waits))
checkpoints=$(($(count_checkpoints) - checkpoints))
echo "{\"processors\": $GUEST_SMP, \"checkpoints\": $checkpoints, \"dropped_mappings\": $drops, \"grace_periods\": $waits}"
((checkpoints >= 10 && drops == 0 && waits <= 40 * checkpoints)) || die "a checkpoint costs KVM too much"
