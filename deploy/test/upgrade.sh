#!/bin/bash
# Runs a pair of which one host has the base release, under checked load and with faults, both ways round.
# usage: deploy/test/upgrade.sh COLOD [REVISION]
# Without REVISION, deploy/test/base.sh chooses the release.
# FOR (90s) is how long each of the two runs makes faults, SEED (1) what they are.
set -euo pipefail

here=$(realpath "${1:?usage: deploy/test/upgrade.sh COLOD [REVISION]}")
cd "$(dirname "$0")/../.."
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM HUP

echo "building the base release"
COLOD_BASE=${2:-${COLOD_BASE:-}} deploy/test/base.sh build "$dir"
base=$dir/bin/colod

for node in a b; do
	echo "host $node runs $("$base" version | head -n 1), the other one $("$here" version | head -n 1)"
	"$here" lab torture --name "old-$node" --arbiter etcd --release "$node=$base" --seed "${SEED:-1}" --for "${FOR:-90s}"
done
