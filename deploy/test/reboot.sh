#!/bin/bash
# Shuts hosts down in all the ways that end their services, under a checked load on the guest: no byte may be lost while the other
# node is there. Then the same without it: the guest shuts down in order, and starts again with its host.
#
#   deploy/test/reboot.sh BINARY
#   deploy/test/reboot.sh BINARY ROUNDS HOSTS COMMAND      only COMMAND, such as "systemctl poweroff", on two or three
#                                                          hosts, as many times; how long clients waited for each
#
# Needs root; the lab's guest is taken from the cache of colod lab. KEEP=DIR keeps the logs; COLOD_DEB=PATH is taken instead of a package of BINARY.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
usage="usage: reboot.sh BINARY [ROUNDS HOSTS COMMAND]"
binary=$(realpath "${1:?$usage}")
rounds=${2:-0}
hosts=(a b c)
hosts=("${hosts[@]:0:${3:-2}}")
command=${4:-}
((rounds == 0)) || [[ -n $command ]] || { echo "$usage" >&2; exit 2; }
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=nodes.sh
source "$here/nodes.sh"
trap hosts_finish EXIT

guest_pid() { on "$1" pgrep -f guest=guest1; }

# console opens the console's log of the guest on a host; it can be read from the descriptor $console_fd also when the host has ended.
console() { exec {console_fd}<"/proc/$(hosts_pid "$1")/root/run/colod/vm/guest1/console.log"; }
pressed() { # the guest has shut itself down, as its power button asked for
	grep -aq 'power button: shutting down' <&"$console_fd" || die "the guest did not shut itself down"
	exec {console_fd}<&-
}

# down HOST COMMAND...: the host ends by this command, and another one, $active, has the guest before that.
down() {
	local n=$1 o
	step "${*:2} on $n, where the guest runs"
	load_ask mark >/dev/null || die "the load has failed: $(tail -n 1 "$HOSTS_DIR/load.out")"
	on "$n" "${@:2}" || true # its own end may be quicker than its answer
	hosts_wait 120 "no other host takes over" moved "$n"
	hosts_ended "$n"
	load_check "${*:2}"
	waits+=("$(load_wait)")
	echo "   clients waited ${waits[-1]} ms at most"
	hosts_boot "$n"
	hosts_wait 300 "not protected again after ${*:2}" again || { for o in "${hosts[@]}"; do status "$o" >&2; done; die "${*:2}"; }
}
moved() { # HOST: the guest runs on another one
	for active in "${hosts[@]}"; do
		[[ $active == "$1" ]] || ! speaks "$active" || return 0
	done
	return 1
}
again() { # all hosts are there, and one of them has the copy
	local n copies=0
	for n in "${hosts[@]}"; do
		on "$n" colod status >/dev/null || return 1
		if [[ $n != "$active" ]] && protected_by "$active" "$n"; then copies=$((copies + 1)); fi
	done
	((copies == 1))
}
waits=()

step "${#hosts[@]} hosts"
guest_find
nodes_up "${hosts[@]}"
load_start
active=a

if ((rounds > 0)); then
	for ((round = 1; round <= rounds; round++)); do
		# shellcheck disable=SC2086 # a command and its words
		down "$active" $command
	done
	load_stop "all of them"
	printf '%s\n' "${waits[@]}" | sort -n | awk -v what="$command on ${#hosts[@]} hosts" \
		'{ w[NR] = $1 } END { printf "%s, %d times: clients waited %d ms (median), %d ms (worst)\n", what, NR, w[int((NR + 1) / 2)], w[NR] }'
	exit
fi

step "a restart of colod alone leaves the guest where it is"
vm=$(guest_pid a)
on a systemctl restart colod
hosts_wait 300 "not protected after a restart" protected_by a b || die "$(status a)"
[[ $(guest_pid a) == "$vm" ]] || die "the VM was replaced"
on a systemctl is-active -q colod-handover || die "colod-handover does not run"
load_check "a restart of colod"

for how in "systemctl reboot" "systemctl poweroff" "systemctl reboot --force"; do
	# shellcheck disable=SC2086 # a command and its words
	down "$active" $how
done

step "colod-handover was stopped, so colod has to find out itself"
on "$active" systemctl stop colod-handover
down "$active" systemctl reboot

step "rescue mode on $active, and back"
on "$active" systemctl --no-block isolate rescue.target
o=$(other "$active")
hosts_wait 120 "$o does not take over" speaks "$o"
load_check "rescue mode"
on "$active" systemctl --no-block default
hosts_wait 300 "not protected after rescue mode" protected_by "$o" "$active" || die "$(status "$o")"
active=$o

step "without D-Bus and logind"
on "$active" systemctl --runtime mask dbus.service dbus.socket systemd-logind.service
on "$active" systemctl stop systemd-logind.service dbus.socket dbus.service || true
down "$active" systemctl reboot
load_stop "all of them"

step "the host of a guest that no other node can take"
o=$(other "$active")
on "$o" systemctl stop colod
hosts_wait 120 "$active does not run the guest alone" solo "$active"
[[ $(on "$active" colod status) == *"a reboot of host $active shuts the VM down"* ]] || die "the status does not say that the guest ends with its host"
[[ $(on "$active" colod doctor) == *"a reboot of this host shuts down guest guest1"* ]] || die "doctor does not say that the guest ends with its host"
console "$active"
on "$active" systemctl reboot
hosts_ended "$active"
pressed
hosts_boot "$active"
hosts_wait 300 "the guest was not started again" solo "$active"

step "the same when colod was stopped before"
hosts_wait 120 "the guest does not answer" guest_answers
on "$active" systemctl stop colod
guest_pid "$active" >/dev/null || die "a stop of colod has ended the guest"
console "$active"
on "$active" systemctl poweroff
hosts_ended "$active"
pressed
hosts_boot "$active"
on "$o" systemctl start colod
hosts_wait 300 "not protected at the end" protected_by "$active" "$o" || die "$(status "$active")"
step "done"
