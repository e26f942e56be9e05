#!/bin/bash
# make test-due, test-full and release: runs units of the tests on the commit that is checked out.
#
#   tools/run-units.sh core | all | release VERSION KEY
#
# A unit that passes leaves the stamp RECEIPTS/COMMIT/UNIT.stamp, and does not run again for that
# commit. A release is built and signed when each unit of the core has a stamp. tools/units.mk lists
# the units, and docs/dev/testing.md describes the variables RECEIPTS, ONLY, REQUIRE and FOR.
set -euo pipefail
cd "$(dirname "$0")/.."
top=$PWD goal=$1 version=${2-} key=${3:+$(realpath -s "$3")}
: "${RECEIPTS:=receipts}" "${ONLY=}" "${REQUIRE=}" "${FOR:=1000h}"
fail() { echo "$*" >&2 && exit 1; }

[[ $FOR =~ ^(0|(([0-9]+)h)?(([0-9]+)m)?(([0-9]+)s)?)$ ]] || fail "FOR=$FOR: want a time such as 150m or 2h30m, or 0"
limit=$((10#0${BASH_REMATCH[3]} * 3600 + 10#0${BASH_REMATCH[5]} * 60 + 10#0${BASH_REMATCH[7]}))
REQUIRE=${REQUIRE,,}
[[ $REQUIRE =~ ^((kvm|all)[,\ ]*)*$ ]] || fail "REQUIRE=$REQUIRE: there are kvm and all"
changes=$(git status --porcelain)
[[ -z $changes ]] || fail "there are changes that are not committed, and only a commit is tested: see git status"
commit=$(git rev-parse HEAD)
stamps=$(realpath -m "$RECEIPTS/$commit")
mkdir -p "$stamps"
exec {lock}<"$RECEIPTS"
((limit == 0)) || flock -n $lock || fail "another run uses $RECEIPTS; FOR=0 shows how far it is"

# The units get only the variables that describe the machine. Others, such as COLOD_PROGRAM or
# GOFLAGS, could change what is tested.
of_machine='PATH|HOME|USER|SUDO_UID|LANG|TMPDIR|XDG_\w+|SSH_\w+|SSL_\w+|\w+_CA(_CERTS|_BUNDLE|INFO)|(?i:\w+_proxy|npm_config_\w+)'
of_machine+='|GO(ROOT|PATH|CACHE|MODCACHE|PROXY|SUMDB|NOSUMDB|TOOLCHAIN)'
mapfile -d '' environment < <(env -0 | grep -zP "^($of_machine)=")

# stop_unit ends the process group of the running unit, and gives its tests five minutes to clear up.
stop_unit() {
	[[ $group ]] || return 0
	kill -TERM -- "$group" "-$group" 2>/dev/null || true
	await_group
}
await_group() {
	for _ in {1..1500}; do
		pgrep -g "$group" -r D,R,S >/dev/null || break
		sleep 0.2
	done
	group=''
}

# Everything runs in a clone, so that neither ignored files nor edits during the run count.
work=$(mktemp -d --tmpdir colod-units.XXXXXX) group=''
trap 'trap "" INT TERM HUP; stop_unit; cd /; rm -rf "$work"' EXIT
trap 'fail "commit ${commit:0:8} is not finished; the same command continues"' INT TERM HUP
chmod 755 "$work"
git clone -q --no-checkout "$top" "$work/colod"
cd "$work/colod"
reset_clone() { git checkout -q --force --detach "$commit" && git clean -fdxq; }
reset_clone

# run_make LOG ARGUMENT... returns 124 if the time of FOR has run out.
run_make() {
	local status=0 left=$((limit - SECONDS))
	((left > 0)) || return 124
	setsid setpriv --pdeathsig TERM env --default-signal -i "${environment[@]}" \
		timeout $left make "${@:2}" >"$1" 2>&1 </dev/null {lock}<&- &
	group=$!
	wait "$group" || status=$?
	((status != 124)) || await_group
	group=''
	return $status
}

# list_skips LOG prints the Go tests that were skipped, with their last messages, as members of a JSON array.
list_skips() {
	awk '$1 == "===" { test = $3 }
		$1 ~ /\.go:[0-9]+:$/ { $1 = ""; gsub(/["\\]|[^ -~]/, ""); said[test] = substr($0, 2) }
		$1 $2 == "---SKIP:" { why = said[$3]; gsub(/["\\]/, "", $3); printf "%s{\"test\":\"%s\",\"reason\":\"%s\"}", comma, $3, why; comma = "," }' "$1"
}

# run_unit UNIT leaves a stamp if the unit passes, and else notes in results why it has none.
declare -A results=()
run_unit() {
	local file=$stamps/$1 began=$EPOCHSECONDS status=0 seed qemu log
	# A retry gets the same seed, so it cannot draw an easier one.
	seed=$(($(cksum <<<"$1 $commit" | cut -d ' ' -f 1) % 1000000000 + 1))
	mkdir -p "${file%/*}"
	rm -f "$file.stamp"
	reset_clone
	if [[ $1 == kvm/hardware ]]; then
		run_make "$file.log" probe/kvm || status=$?
		if ((status == 0)) && grep '^missing: ' "$file.log"; then
			[[ $REQUIRE ]] && results[$1]='failed' || results[$1]='not run here'
			return
		fi
	fi
	((status != 0)) || run_make "$file.log" "$1" "GATE=$seed" || status=$?
	((status != 124)) || return 0
	if ((status != 0)); then
		results[$1]='failed'
		tail -n 20 "$file.log"
		log=$file.failed-$(($(count_failures "$1") + 1)).log
		mv "$file.log" "$log"
		echo "$1 has failed: see $log. To repeat it in this checkout: make $1 GATE=$seed"
		return
	fi
	qemu=$({ cat "$file.log" && qemu-system-x86_64 --version; } 2>/dev/null | grep -aom 1 -P '^QEMU emulator version \K[\d.]+') || true
	printf '{"unit":"%s","commit":"%s","result":"passed","seed":%d,"go":"%s","qemu":"%s","processors":%d,"began":"%s","seconds":%d,"failed_attempts":%d,"skipped":[%s]}\n' \
		"$1" "$commit" $seed "$(go env GOVERSION)" "$qemu" "$(nproc)" "$(date -ud "@$began" +%FT%TZ)" \
		$((EPOCHSECONDS - began)) "$(count_failures "$1")" "$(list_skips "$file.log")" >"$file.tmp"
	mv "$file.tmp" "$file.stamp"
	has_passed "$1" || { results[$1]='failed' && echo "$1 has skipped a test that REQUIRE=$REQUIRE asks for: see $file.stamp"; }
}
count_failures() { compgen -G "$stamps/$1.failed-*.log" | grep -c '' || true; }

# has_passed UNIT is false for a stamp with a skipped test that REQUIRE asks for.
has_passed() {
	local forbidden='"reason":"[^"]*kvm'
	[[ $REQUIRE != *all* ]] || forbidden='"reason":'
	[[ -s $stamps/$1.stamp ]] && { [[ -z $REQUIRE ]] || ! grep -qi "$forbidden" "$stamps/$1.stamp"; }
}

list=$(env -i "${environment[@]}" make -s list-units)
mapfile -t all < <(cut -d ' ' -f 1 <<<"$list")
mapfile -t needed < <(awk -v require="$REQUIRE" '$2 == "core" || require && $1 == "kvm/hardware" { print $1 }' <<<"$list")
((${#needed[@]})) || fail "make list-units names no unit of the core"
[[ $goal != all ]] || needed=("${all[@]}")
chosen=("${needed[@]}")
if [[ $ONLY ]]; then
	mapfile -t chosen < <(printf '%s\n' "${all[@]}" | grep -xE -- "$ONLY")
	((${#chosen[@]})) || fail "ONLY=$ONLY matches no unit: make list-units names them"
	[[ $goal == release ]] || needed=("${chosen[@]}")
fi

for i in "${!chosen[@]}"; do
	if ((SECONDS < limit)) && ! has_passed "${chosen[i]}"; then
		printf '%(%T)T  unit %d of %d: %s\n' -1 $((i + 1)) ${#chosen[@]} "${chosen[i]}"
		run_unit "${chosen[i]}"
	fi
done

# describe_unit UNIT prints its result. A failure of an earlier run counts until the unit passes.
describe_unit() {
	if has_passed "$1"; then
		echo passed
	elif [[ -v results[$1] ]]; then
		echo "${results[$1]}"
	elif (($(count_failures "$1") > 0)); then
		echo failed
	else
		echo 'to do'
	fi
}
# A unit outside the core is not needed, but a release is not signed while it is known to fail.
for unit in "${all[@]}"; do
	result=$(describe_unit "$unit")
	if [[ " ${needed[*]} " == *" $unit "* || $goal == release && $result == failed ]]; then printf '%-40s %s\n' "$unit" "$result"; fi
done >"$work/table"
echo && cat "$work/table"
! grep -q ' failed$' "$work/table" || fail "commit ${commit:0:8} has failed, so nothing is signed; the logs are in $stamps"
! grep -q ' to do$' "$work/table" || fail "commit ${commit:0:8} is not finished; the same command continues"
[[ $goal == release ]] || exit 0

# The signed file has each unit's result, and the stamps of this commit.
join_lines() { sed '$!s/$/,/'; }
{
	echo "{\"commit\":\"$commit\",\"results\":["
	for unit in "${all[@]}"; do
		echo "{\"unit\":\"$unit\",\"result\":\"$([[ -s $stamps/$unit.stamp ]] && echo passed || echo 'not run here')\"}"
	done | join_lines
	echo '],"receipts":['
	for unit in "${all[@]}"; do [[ ! -s $stamps/$unit.stamp ]] || cat "$stamps/$unit.stamp"; done | join_lines
	echo ']}'
} >"$work/stamps.json"
reset_clone
env -i "${environment[@]}" make build "VERSION=$version"
env -i "${environment[@]}" deploy/release.sh "$version" bin/colod dist "$key" "$work/stamps.json"
cp -rT --remove-destination dist "$top/dist"
echo "The signed release is in dist. To tag it: git tag v${version#v} ${commit:0:12}"
