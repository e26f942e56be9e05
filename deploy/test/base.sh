#!/bin/bash
# Builds the release from which the upgrade tests start, with that release's own Makefile.
#
#   deploy/test/base.sh TARGET DIR      TARGET is build (DIR/bin/colod) or deb (DIR/dist); DIR gets the sources
#
# COLOD_BASE=REVISION builds another revision. The version is the one that a clone at that revision gives.
# This is a tool, not a test.
set -euo pipefail
target=${1:?usage: base.sh TARGET DIR} dir=${2:?usage: base.sh TARGET DIR}
top=$(cd "$(dirname "$0")/../.." && pwd)
base=${COLOD_BASE:-$(sed -n 's/^const BaseRelease = "\(.*\)"$/\1/p' "$top/deploy/lab/release.go")}
commit=$(git -C "$top" rev-parse --verify --quiet --short "$base^{commit}") || {
	echo "base.sh: revision $base is not in the history of this clone: a shallow clone needs git fetch --unshallow" >&2
	exit 1
}
mkdir -p "$dir"
git -C "$top" archive "$commit" | tar -x -C "$dir"
version=$(sed -n 's/^NUMBER *:= *//p' "$dir/Makefile")-pre$(git -C "$top" rev-list --count "$commit").$commit
SOURCE_DATE_EPOCH=$(git -C "$top" log -1 --format=%ct "$commit") DPKG_DEB_COMPRESSOR_LEVEL=0 MAKEFLAGS='' \
	make -s -C "$dir" "$target" VERSION="$version" >/dev/null
