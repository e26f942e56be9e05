#!/bin/bash
# Shows which VMs of the playbooks get a screen and a CPU model: new ones do, and keep both in later runs. Those in service keep
# their machine. Each host's colod.yaml is a file here, to which a wrapper leads grep.
#
#   deploy/test/screens.sh
set -euo pipefail
top=$(cd "$(dirname "$0")/../.." && pwd)
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
cat >"$tmp/hosts.yml" <<'END'
colod_nodes:
  hosts: {a: {colod_address: 198.51.100.1}, b: {colod_address: 198.51.100.2}}
  vars:
    ansible_connection: local
    ansible_python_interpreter: /usr/bin/python3
    colod_arbiter: {etcd: {endpoints: ["https://198.51.100.3:2379"]}}
    colod_pairs:
      - {name: new, nodes: [a, b], vm: {memory: 1G}}
      - {name: 101, nodes: [a, b], vm: {memory: 1G}}
      - {name: old, nodes: [a, b], vm: {memory: 1G}}
      - {name: 102, nodes: [a, b], vm: {memory: 1G}}
      - {name: refuses, nodes: [a, b], vm: {memory: 1G, screen: false, cpu: Penryn}}
      - {name: direct, nodes: [a, b], vm: {memory: 1G, kernel: /vmlinuz}}
END
cat >"$tmp/play.yml" <<END
- name: Write the configuration
  hosts: all
  gather_facts: false
  environment: {FILE: "$tmp/{{ inventory_hostname }}.yaml"}
  tasks:
    - ansible.builtin.include_role: {name: node, tasks_from: pairs.yml, public: true}
    - ansible.builtin.include_role: {name: node, tasks_from: screens.yml}
    - ansible.builtin.include_role: {name: node, tasks_from: processors.yml}
    - ansible.builtin.template: {src: $top/deploy/ansible/roles/node/templates/colod.yaml.j2, dest: "$tmp/{{ inventory_hostname }}.yaml"}
END
mkdir "$tmp/bin"
install -m 755 /dev/stdin "$tmp/bin/grep" <<END
#!/bin/bash
exec $(command -v grep) "\${@/#\/etc\/colod\/colod.yaml/\$FILE}"
END
install -m 755 /dev/stdin "$tmp/bin/colod" <<'END'
#!/bin/bash
exec cat "$FILE.cpus"
END

# check WHAT runs the play, and looks at the VMs' screens and CPU models on both hosts.
check() {
	local host got
	(cd "$top/deploy/ansible" && PATH=$tmp/bin:$PATH ANSIBLE_HOME=$tmp/ansible HOME=$tmp ANSIBLE_ROLES_PATH=$PWD/roles \
		ansible-playbook -i "$tmp/hosts.yml" "$tmp/play.yml") >"$tmp/log" 2>&1 || { cat "$tmp/log" >&2; exit 1; }
	for host in a b; do
		got=$(/usr/bin/python3 -c 'import sys, yaml; print(*[p["name"] for p in yaml.safe_load(sys.stdin)["pairs"] if p["vm"].get("screen")])' <"$tmp/$host.yaml")
		[[ $got == 'new 101' ]] || { echo "screens.sh: $1: on host $host these have a screen: $got" >&2; exit 1; }
		got=$(/usr/bin/python3 -c 'import sys, yaml; print(*[p["vm"].get("cpu") for p in yaml.safe_load(sys.stdin)["pairs"]])' <"$tmp/$host.yaml")
		[[ $got == "$shared $shared None None Penryn $shared" ]] || { echo "screens.sh: $1: host $host has these models: $got" >&2; exit 1; }
	done
}

printf '%s\n' pairs: '- name: old' "- {name: '102', vm: {}}" >"$tmp/a.yaml"
echo '{"guest_cpus": ["Westmere,+avx", "Westmere", "Nehalem"], "guest_cpu_flags": ["pcid", "ssbd", "md-clear"]}' >"$tmp/a.yaml.cpus"
echo '{"guest_cpus": ["Westmere", "Nehalem"], "guest_cpu_flags": ["pcid", "md-clear", "mds-no"]}' >"$tmp/b.yaml.cpus"
shared=Westmere,+pcid,+md-clear
check "the first run"
cp "$tmp/b.yaml.cpus" "$tmp/a.yaml.cpus"
sed -i 's/"pcid", //' "$tmp/a.yaml.cpus"
rm "$tmp/a.yaml"
check "a later run, after host a was replaced"
