#!/bin/bash
# Runs a command on a machine that stalls: all its processes are frozen for 0.3 s every 1 to 4 s, while
# the clocks run on. A test that fails only here will fail by chance elsewhere.
#
#   deploy/test/stall.sh COMMAND...      (STALL=1 freezes for a second)
#
# The freezer of cgroups does it, because SIGCONT would also wake what a test has stopped on purpose. Needs root.
# This is a tool, not a test.
set -euo pipefail
(($# > 0)) || { echo "usage: stall.sh COMMAND..." >&2 && exit 2; }
group=$(awk '$3 == "cgroup2" { print $2; exit }' /proc/mounts)$(sed -n 's/^0:://p' /proc/self/cgroup)/colod-stall-$SRANDOM
mkdir "$group"

# The loop outlives this script, so that nothing stays frozen if the script is killed.
(
	trap '' INT TERM HUP
	stalls=0
	while sleep "$((1 + RANDOM % 3)).$((RANDOM % 10))" && ! grep -q 'populated 0' "$group/cgroup.events"; do
		echo 1 >"$group/cgroup.freeze"
		sleep "${STALL:-0.3}"
		echo 0 >"$group/cgroup.freeze"
		stalls=$((stalls + 1))
	done
	rmdir "$group"
	echo "stall.sh: $stalls stalls" >&2
) &
status=0
(echo "$BASHPID" >"$group/cgroup.procs" && exec "$@") || status=$?
wait
exit "$status"
