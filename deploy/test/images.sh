#!/bin/bash
# Shows that no run copies a first image over a disk, and that other files are still renewed. On the controller alone, in check mode.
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
- hosts: localhost
  gather_facts: false
  vars:
    ansible_python_interpreter: /usr/bin/python3
    colod_images: [$images]
    colod_read:
      - {disks: [{path: $tmp/vm/disk.img}, {path: $tmp/link/linked}]}
      - {vm: {nvram: $tmp/vm/variables}}
      - {vm: {}, disks: [{path: $tmp/vm/directory/template}, {path: $tmp/vm/missing.qcow2}]}
  tasks:
    - ansible.builtin.include_role: {name: node, tasks_from: images.yml}
END
if ! (cd "$top/deploy/ansible" && ansible-playbook -i localhost, -c local --check "$tmp/play.yml") >"$tmp/log" 2>&1 ||
	[[ $(sed -n 's|^changed:.*/vm/\(.*\))$|\1|p' "$tmp/log" | xargs) != "initrd.img missing.qcow2" ]]; then
	echo "images.sh: only initrd.img and missing.qcow2 are to be copied" >&2
	sed 's/^/    /' "$tmp/log" >&2
	exit 1
fi
