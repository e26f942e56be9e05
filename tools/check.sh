#!/bin/bash
# make check: lints and tests what differs from a revision, also what is not committed.
#
#   tools/check.sh SKIP [REVISION]
#
# SKIP is a pattern for the tests to leave out. Without REVISION, it compares with where this branch left its upstream, or else with HEAD.
set -euo pipefail
cd "$(dirname "$0")/.."
go=${GO:-go} skip=$1
since=${2:-$(git merge-base HEAD '@{upstream}' 2>/dev/null || echo HEAD)}
files=$(git -c core.quotePath=false diff --name-only --no-renames "$since" -- && git -c core.quotePath=false ls-files --others --exclude-standard)
[[ -n $files ]] || { echo "check: nothing differs from $since; SINCE=HEAD~1 checks the last commit" && exit; }

# A file belongs to the nearest package above it. Those of no package, and all pages, are checked by the tests in docs.
declare -A changed=()
scripts=()
while read -r file; do
	[[ $file != *.sh || ! -e $file ]] || scripts+=("$file")
	dir=$(dirname "${file/\/testdata\/*//testdata}")
	until [[ $dir == . ]] || { compgen -G "$dir/*.go" >/dev/null && [[ -n $("$go" -C "$dir" list -e -f '{{or .GoFiles .TestGoFiles .XTestGoFiles ""}}') ]]; }; do dir=$(dirname "$dir"); done
	[[ $dir != . && $file != *.md ]] || dir=docs
	changed[./$dir]=yes
done <<<"$files"

run() { echo "== $*" && "$@"; }
if ((${#scripts[@]})); then
	command -v shellcheck >/dev/null || { echo "check: a script has changed, so install shellcheck" >&2 && exit 1; }
	run shellcheck -x "${scripts[@]}"
fi
unformatted=$(gofmt -l "${!changed[@]}")
[[ -z $unformatted ]] || { printf 'not formatted (gofmt -w):\n%s\n' "$unformatted" && exit 1; }

# check_packages MODULE PACKAGE...
check_packages() {
	local dir tested=()
	(($# > 1)) || return 0
	for dir in "${@:2}"; do [[ $dir == ./cmd/internal/test/e2e ]] || tested+=("$dir"); done
	run "$go" -C "$1" vet "${@:2}"
	run "$go" -C "$1" tool -modfile="$PWD/tools/go.mod" staticcheck "${@:2}"
	((${#tested[@]} == 0)) || run "$go" -C "$1" test -vet=off -skip "$skip" "${tested[@]}"
}
[[ ! -v changed[./cmd/colod-witness] ]] || check_packages cmd/colod-witness .
unset 'changed[./cmd/colod-witness]'
check_packages . "${!changed[@]}"
run "$go" build ./... # whatever imports them still compiles
