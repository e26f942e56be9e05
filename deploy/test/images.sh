#!/bin/bash
# Shows that no run copies a first image over a disk, that other files are still renewed, and that a bond is found. On the controller alone, in check mode.
#
#   deploy/test/images.sh
set -euo pipefail
top=$(cd "$(dirname "$0")/../.." && pwd)
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
export ANSIBLE_NOCOLOR=1 ANSIBLE_HOME=$tmp/ansible HOME=$tmp
mkdir -p "$tmp/vm/directory"
ln -s vm "$tmp/link"
echo first >"$tmp/template"
for file in disk.img linked variables unlisted.qcow2 added.img directory/template initrd.img; do echo written >"$tmp/vm/$file"; done
chmod 644 "$tmp"/vm/*.*
chown 65534 "$tmp/vm/added.img"
images=$(printf "{src: $tmp/template, dest: $tmp/vm/%s}, " disk.img linked variables unlisted.qcow2 added.img directory/ initrd.img missing.qcow2)
cat >"$tmp/play.yml" <<END
- hosts: all
  gather_facts: false
  vars:
    ansible_python_interpreter: /usr/bin/python3
    colod_images: [$images]
    colod_read:
      - {disks: [{path: $tmp/vm/disk.img}, {path: $tmp/link/linked}]}
      - {vm: {nvram: $tmp/vm/variables}}
      - {vm: {}, nodes: [a, b], disks: [{path: $tmp/vm/directory/template}, {path: $tmp/link/missing.qcow2}]}
  tasks:
    - ansible.builtin.include_role: {name: node, tasks_from: images.yml}
END
play() { (cd "$top/deploy/ansible" && "$@" -c local --check "$tmp/play.yml") >"$tmp/log" 2>&1; }
fail() { echo "images.sh: $1" >&2; sed 's/^/    /' "$tmp/log" >&2; exit 1; }
copied() { sed -n "s|^changed: .$1. .*/vm/\(.*\))\$|\1|p" "$tmp/log" | xargs; }
play ansible-playbook -i a,b, || fail "the play fails"
[[ $(copied a) == "initrd.img missing.qcow2" && $(copied b) == initrd.img ]] || fail "only initrd.img, and missing.qcow2 to its first host, are to be copied"

# A device below lo stands in for a bond.
cat >"$tmp/play.yml" <<END
- hosts: all
  gather_facts: false
  vars: {ansible_python_interpreter: /usr/bin/python3, colod_address: 127.0.0.1, colod_read: []}
  tasks:
    - ansible.builtin.include_role: {name: node, tasks_from: bond.yml, public: true}
    - ansible.builtin.debug: {msg: "{{ lookup('template', '$top/deploy/ansible/roles/node/templates/colod.yaml.j2') }}"}
END
if ! play ansible-playbook -i a, || grep -q heartbeat "$tmp/log"; then fail "a host without a bond gets a timeout"; fi
mkdir -p "$tmp/net/lo/lower_vlan/lower_bond0/bonding"
# shellcheck disable=SC2016 # expanded by that shell
if ! play unshare -rm sh -c 'mount --bind "$0" /sys/class/net && exec "$@"' "$tmp/net" ansible-playbook -i a, || ! grep -q 'timeout: 1.5s' "$tmp/log"; then
	fail "a host with a bond keeps the usual timeout"
fi
