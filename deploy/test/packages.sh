#!/bin/bash
# Changes the package of a protected pair on hosts of deploy/test/hosts.sh, with a checked load on its guest. The collection, as
# ansible-galaxy installs it from a git URL, makes the pair. An earlier release's own playbooks set the hosts back to that release,
# and the collection upgrades them again. A setting of the site outlives both playbooks and the way back. Last, the guest moves from Debian 12's QEMU to Debian 13's.
#
#   deploy/test/packages.sh BINARY [REVISION]      (without: the newest release of docs/reference/releases.md)
#
# Needs root, a clone with its history, and the lab's guest in the cache of colod lab. KEEP=DIR keeps the logs;
# COLOD_DEB=PATH and COLOD_EARLIER_DEB=PATH are taken instead of packages of BINARY and of the release.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: packages.sh BINARY [REVISION]}")
export HOSTS_SUITE=bookworm
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=nodes.sh
source "$here/nodes.sh"
trap hosts_finish EXIT
release=${2:-$(awk -F '`' '/^\| `/ { print $2; exit }' "$top/docs/reference/releases.md")}
git -C "$top" rev-parse --verify --quiet "$release^{commit}" >/dev/null ||
	die "release $release is not in the history of this clone: a shallow clone needs git fetch --unshallow"

earlier() { hosts_play "$HOSTS_DIR/earlier/deploy/ansible" "playbooks/$1.yml" -e "colod_deb=$deb1" "${@:2}"; }
present() { ANSIBLE_COLLECTIONS_PATH=$HOSTS_DIR/empty hosts_play "$HOSTS_DIR/empty" "colod.colod.$1" -e "colod_deb=$deb2" "${@:2}"; }
# await_roles PRIMARY also says how long clients waited since the last call, and that no byte was lost.
await_roles() { # PRIMARY WHAT
	local other=a
	[[ $1 == b ]] || other=b
	hosts_wait 300 "not protected with $1 as primary after $2" protected_by "$1" "$other" || die "$(status a)"
	load_check "$2"
	load_ask mark >/dev/null || die "the load did not survive $2"
	echo "   longest wait of a client: $(load_wait) ms"
}
versions() { # VERSION WHAT
	local n
	for n in a b; do
		[[ $(on "$n" dpkg -s colod | sed -n 's/^Version: //p') == "$1" ]] || die "host $n has not got the package of $2"
	done
}
# next_qemu unpacks Debian 13's QEMU for all hosts, with the libraries that it needs.
next_qemu() {
	local program
	program=$("$here/qemu.sh" trixie)
	cp -r "$(dirname "$program")" "$HOSTS_DIR/shared/qemu-13"
	printf '#!/bin/sh\nexec /srv/shared/qemu-13/qemu-system-x86_64 "$@"\n' | install -m 755 /dev/stdin "$HOSTS_DIR/shared/qemu-13/qemu"
}
qemus() { # the versions of the running guest's VMs
	local n
	for n in a b; do
		on "$n" journalctl -u colod -o cat | sed -n 's/.*"qemu":"\([0-9.]*\)".*"VM launched".*/\1/p' | tail -n 1
	done
}

step "packages of $release and of this version"
mkdir "$HOSTS_DIR/earlier" "$HOSTS_DIR/empty"
git -C "$top" archive "$release" | tar -x -C "$HOSTS_DIR/earlier"
deb1=${COLOD_EARLIER_DEB:-}
if [[ -z $deb1 ]]; then
	(cd "$HOSTS_DIR/earlier" && CGO_ENABLED=0 go build -trimpath -ldflags "-s -w -X main.version=$release" -o "$HOSTS_DIR/colod-earlier" ./cmd/colod)
	deb1=$(hosts_deb "$release" "$HOSTS_DIR/colod-earlier" "$HOSTS_DIR/earlier")
fi
deb2=$(hosts_deb 1.0.0) # newer than the release, as dpkg sees it
version1=$(dpkg-deb -f "$deb1" Version)
version2=$(dpkg-deb -f "$deb2" Version)
git init -q --bare "$HOSTS_DIR/colod.git"
cp -r "$top/deploy/ansible" "$HOSTS_DIR/collection"
git -C "$HOSTS_DIR/collection" init -q
git -C "$HOSTS_DIR/collection" add -A
git -C "$HOSTS_DIR/collection" -c user.name=test -c user.email=test@localhost commit -q -m test
git -C "$HOSTS_DIR/collection" push -q "$HOSTS_DIR/colod.git" HEAD:refs/heads/main
git -C "$HOSTS_DIR/colod.git" symbolic-ref HEAD refs/heads/main
ansible-galaxy collection install -p "$HOSTS_DIR/empty" "git+file://$HOSTS_DIR/colod.git" >"$HOSTS_DIR/galaxy.log" 2>&1 || { cat "$HOSTS_DIR/galaxy.log" >&2; exit 1; }
guest_find

step "hosts"
mkdir -p "$HOSTS_DIR/inv/group_vars"
sed /colod_witness_program/d "$HOSTS_DIR/earlier/deploy/ansible/inventories/two-nodes/hosts.yml" >"$HOSTS_DIR/inv/hosts.yml" # Debian's etcd
machines=(a b m) arbiter=''
if ! grep -q colod_arbiter_members "$HOSTS_DIR/inv/hosts.yml"; then # the first releases have no witness in their example
	machines=(a b)
	arbiter=$'colod_arbiter: {file: {path: /srv/shared/arbiter}}\ncolod_arbiter_shared: true\ncolod_unit_overrides: "[Service]\\nReadWritePaths=/srv/shared/arbiter"'
fi
hosts_up "${machines[@]}"
next_qemu
for n in "${machines[@]}"; do on "$n" apt-get -q update >"$HOSTS_DIR/apt.log"; done
{
	cat <<-END
		$(hosts_vars)
		colod_ca_dir: $HOSTS_DIR/ca
		colod_controller_program: $binary
		colod_settings: {heartbeat: {interval: 50ms, timeout: 3s}}
		$arbiter
		colod_images: $(guest_images)
		colod_pairs:
	END
	guest_pair guest1 192.0.2.10 2001:db8::10 vm0 52:54:00:12:34:56
} | sed 's|/var/lib/colod-images|/var/lib/colod/images|g' >"$HOSTS_DIR/inv/group_vars/all.yml" # where the first releases had them

step "a protected pair, by the collection"
present site
hosts_wait 300 "not protected" protected_by a b || die "$(status a)"
hosts_wait 120 "the guest does not answer" guest_answers
load_start
vm=$(on a pgrep -f guest=guest1)

step "$version2 to $release"
earlier rolling-upgrade
versions "$version1" "$release"
await_roles a "the way back to $release"

step "$release to $version2"
present rolling_upgrade
versions "$version2" "this version"
await_roles a "the upgrade from $release"
[[ $(on a pgrep -f guest=guest1) == "$vm" ]] || die "the primary's VM was replaced"
present site
unchanged "the second run"

step "the playbooks of $release, with this version and a setting"
earlier site -e "colod_deb=$deb2"
await_roles a "the playbooks of $release"
on b colod set guest1 mode=epoch
has_mode() { status a | grep '"mode": "epoch' >/dev/null; }
hosts_wait 60 "the guest does not get its setting" has_mode
await_roles a "a setting"
earlier site -e "colod_deb=$deb2"
unchanged "a run of the earlier playbooks"
has_mode || die "the earlier playbooks have undone the setting"
# The present playbooks add comments to the file, which say what the inventory has made.
describe_hosts() { for n in a b; do on "$n" sh -c "grep '^[^#]' /etc/colod/colod.yaml; systemctl show -p MainPID colod"; done; }
before=$(describe_hosts)
present site
diff <(echo "$before") <(describe_hosts) >&2 || die "the present playbooks have changed a key, or restarted colod"
present site
unchanged "a second run of the present playbooks"
has_mode || die "the present playbooks have undone the setting"

step "back to $release with the setting, and up again, by apt"
for deb in "$deb1" "$deb2"; do
	cp -n "$deb" "$HOSTS_DIR/shared/" 2>/dev/null || true
	for n in b a; do
		on "$n" sh -c "apt-get -q -y --allow-downgrades install /srv/shared/${deb##*/} && systemctl restart colod" >"$HOSTS_DIR/apt.log" 2>&1 || die "$(cat "$HOSTS_DIR/apt.log")"
		await_roles a "${deb##*/} on $n"
	done
	has_mode || die "with ${deb##*/} the guest has lost its setting"
done
[[ $(on a pgrep -f guest=guest1) == "$vm" ]] || die "the primary's VM was replaced"
on a colod set guest1 mode=lockstep # as the inventory says, which the next run writes into the files

step "Debian 13's QEMU"
for n in a b; do
	on "$n" dpkg-divert --quiet --rename --add /usr/bin/qemu-system-x86_64
	on "$n" cp /srv/shared/qemu-13/qemu /usr/bin/qemu-system-x86_64
done
present site
await_roles a "the secondary's new QEMU"
present switchover -e colod_pair=guest1 -e colod_to=b
await_roles b "the switchover to the new QEMU"
[[ $(qemus | grep -c '^10\.') == 2 ]] || die "the guest does not run on the new QEMU: $(qemus)"
load_stop "everything"
step "done"
