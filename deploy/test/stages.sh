#!/bin/bash
# Runs commands one after the other, and ends with a table of their times.
#
#   deploy/test/stages.sh [-k] COMMAND...
#
# It stops at the first one that fails. With -k it runs all, and fails at the end.
# This is a tool, not a test.
set -euo pipefail
keep_going=
[[ ${1:-} != -k ]] || { keep_going=yes; shift; }
(($#)) || { echo "usage: stages.sh [-k] COMMAND..." >&2; exit 2; }

times='' failed=0 number=0
trap 'printf "\n%s%3d min %02d s  in all\n" "$times" $((SECONDS / 60)) $((SECONDS % 60))' EXIT
trap 'exit 130' INT
for stage; do
	echo "== $((++number)) of $#: $stage"
	began=$SECONDS status=0
	bash -c "$stage" || status=$?
	took=$((SECONDS - began))
	printf -v line '%3d min %02d s  %s' $((took / 60)) $((took % 60)) "$stage"
	((status == 0)) || { line+=": FAILED"; failed=$status; }
	echo "== $line"
	times+=$line$'\n'
	[[ $status == 0 || -n $keep_going ]] || break
done
exit "$failed"
