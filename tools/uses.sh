#!/bin/bash
# Prints these test scripts with all that they source or run, for make list-units. The helpers of emulated hosts are left out,
# because only the units kvm/ reach them.
#
#   tools/uses.sh SCRIPT...
set -euo pipefail
cd "$(dirname "$0")/.."
all=("$@")
for ((i = 0; i < ${#all[@]}; i++)); do
	while read -r name; do
		for path in "${all[i]%/*}/$name" "deploy/test/$name"; do
			[[ ! -e $path || $name == kvm* || " ${all[*]} " == *" $path "* ]] || all+=("$path")
		done
	done < <(grep -oP '^\s*#.*(*SKIP)(*F)|/\K[\w-]+\.sh\b' "${all[i]}")
done
echo "${all[*]}"
