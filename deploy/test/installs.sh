#!/bin/bash
# No command that a page or a message names, and no playbook, removes a package when it installs others. apt is asked what it would do on a
# host of Proxmox VE, whose QEMU conflicts with Debian's: packages and state are made here, and nothing is installed.
#
#   deploy/test/installs.sh
set -euo pipefail
cd "$(dirname "$0")/../.."
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
failed=0
fail() { echo "installs.sh: $*" >&2; failed=1; }

grep -rhoE --include='*.md' --include='*.go' --exclude='*_test.go' 'apt(-get)? install [-a-z0-9. ]+' README.md docs deploy/ansible deploy/lab cmd compare coordinator internal qmp |
	sed 's/\. .*//; s/ \.$//' | sort -u >"$tmp/commands"
[[ $(wc -l <"$tmp/commands") -gt 4 ]] || fail "no commands were found"

mkdir -p "$tmp/repo" "$tmp/lists/partial" "$tmp/cache/archives/partial" "$tmp/parts"
# pve-qemu-kvm is installed below. A stand-in here would replace it with one that has no conflicts.
for p in $(sed 's/.* install//' "$tmp/commands" | tr ' ' '\n' | grep -v -e '^-' -e '^$' -e '^pve-qemu-kvm$' | sort -u); do
	printf 'Package: %s\nVersion: 1\nArchitecture: all\nMaintainer: x\nFilename: %s.deb\nSize: 1\nSHA256: %064d\nDescription: x\n\n' "$p" "$p" 0
done >"$tmp/repo/Packages"
entry() { # NAME FIELD...
	printf 'Package: %s\nStatus: install ok installed\nVersion: 1\nArchitecture: all\nMaintainer: x\n' "$1"
	printf '%s\n' "${@:2}" 'Description: x' ''
}
{
	entry pve-qemu-kvm 'Provides: qemu-system-x86, qemu-utils' 'Conflicts: qemu-system-common, qemu-system-x86, qemu-utils'
	entry qemu-server 'Depends: pve-qemu-kvm'
	entry proxmox-ve 'Depends: qemu-server'
} >"$tmp/status"
echo "deb [trusted=yes] file:$tmp/repo ./" >"$tmp/sources"
apt_there() {
	apt-get -o Dir::State::status="$tmp/status" -o Dir::State::lists="$tmp/lists" -o Dir::Cache="$tmp/cache" -o Dir::Etc::sourcelist="$tmp/sources" \
		-o Dir::Etc::sourceparts="$tmp/parts" -o Dir::Etc::preferencesparts="$tmp/parts" -o APT::Sandbox::User=root -o Debug::NoLocking=true "$@"
}
apt_there -q update >"$tmp/log" 2>&1 || { cat "$tmp/log" >&2; exit 1; }
# What apt does without care, or the rest would show nothing.
apt_there -s install -y qemu-system-x86 | grep '^Remv proxmox-ve' >/dev/null || fail "apt does not remove Proxmox VE here, so this test finds nothing"
while read -r line; do
	read -ra words <<<"${line#* install}"
	apt_there -s install -y "${words[@]}" >"$tmp/log" 2>&1 || true # a refusal is right
	! grep '^Remv' "$tmp/log" >&2 || fail "this command would remove them: $line"
done <"$tmp/commands"

# The same for Ansible's module.
while read -r file; do
	python3 - "$file" <<'PY' || fail "$file: add fail_on_autoremove: true to each ansible.builtin.apt that installs packages"
import sys, yaml
def tasks(x):
    if isinstance(x, list):
        for i in x: yield from tasks(i)
    elif isinstance(x, dict):
        yield x
        for v in x.values(): yield from tasks(v)
bad = [t for t in tasks(yaml.safe_load(open(sys.argv[1]))) if (a := t.get("ansible.builtin.apt")) and a.get("state") != "absent" and a.get("fail_on_autoremove") is not True]
sys.exit(1 if bad else 0)
PY
done < <(grep -rl 'ansible.builtin.apt:' deploy/ansible)
exit $failed
