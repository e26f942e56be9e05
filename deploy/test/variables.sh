#!/bin/bash
# Shows the roles variables as people write them, on the controller alone: each is read right, or refused before a host is touched.
# This is done with the roles of this directory, and with those of the collection as ansible-galaxy installs it from a git URL.
#
#   deploy/test/variables.sh BINARY
set -euo pipefail
top=$(cd "$(dirname "$0")/../.." && pwd)
binary=$(realpath "${1:?usage: variables.sh BINARY}")
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
touch "$tmp/colod.deb"
cat >"$tmp/hosts.yml" <<END
all:
  children:
    colod_nodes:
      hosts:
        a: {colod_address: 198.51.100.1}
        b: {colod_address: 198.51.100.2, colod_port: 7421, colod_etcd_peer_port: 2390}
      vars:
        ansible_connection: local
        colod_deb: $tmp/colod.deb
        colod_firewall_api_port: 7443
        colod_firewall_api_from: 192.0.2.0/24
        colod_firewall_nodes_from: []
        colod_controller_program: $binary
        colod_arbiter: {etcd: {endpoints: ["https://198.51.100.1:2379"]}}
        colod_pairs:
          - name: 101
            nodes: [a, b]
            network: {bridge: br0, tap: vm0, mac: 52:54:00:12:34:56}
            vm: {memory: 256M}
    colod_arbiter_members:
      hosts: {a: , b: , c: {colod_address: 198.51.100.3}}
END
cat >"$tmp/play.yml" <<'END'
- name: Check variables
  hosts: colod_nodes
  gather_facts: false
  tasks:
    - name: Leave out hosts that the others only have to know
      ansible.builtin.meta: end_host
      when: inventory_hostname in colod_known_only | default([])
    - name: Say what kind of host it is
      ansible.builtin.set_fact:
        os_family: Debian
        architecture: x86_64
        service_mgr: systemd
        interfaces: [lo, br0]
        default_ipv4: {}
        all_ipv4_addresses: [198.51.100.1, 198.51.100.2]
        all_ipv6_addresses: []
        cacheable: true
    - name: Check those of the nodes
      ansible.builtin.include_role:
        name: ROLES.node
        tasks_from: validate.yml
        public: true
      when: colod_part | default('nodes') == 'nodes'
    - name: Check those of the members of etcd
      ansible.builtin.include_role:
        name: ROLES.arbiter
        tasks_from: validate.yml
        public: true
      when: inventory_hostname in groups['colod_arbiter_members']
    - name: Check those of the certificates
      ansible.builtin.include_role:
        name: ROLES.certs
        tasks_from: validate.yml
    - name: Show the configuration
      ansible.builtin.debug:
        msg: "{{ lookup('ansible.builtin.template', 'roles/node/templates/colod.yaml.j2') }}"
    - name: Show the rules of the firewall
      ansible.builtin.debug:
        msg: "{{ lookup('ansible.builtin.template', 'roles/firewall/templates/firewall.nft.j2') }}"
    - name: Show that of etcd
      ansible.builtin.debug:
        msg: "{{ lookup('ansible.builtin.template', 'roles/arbiter/templates/etcd.yaml.j2') }}"
END
sed "s|ROLES.||; s|'roles/|'$top/deploy/ansible/roles/|" "$tmp/play.yml" >"$tmp/by-path.yml"
sed "s|ROLES|colod.colod|; s|'roles/|'$tmp/ansible_collections/colod/colod/roles/|" "$tmp/play.yml" >"$tmp/by-name.yml"
export ANSIBLE_NOCOLOR=1 ANSIBLE_HOME=$tmp/ansible HOME=$tmp
# Less processor time for each task and module: Ansible reads the variables beside the inventory once, and starts fewer processes.
export ANSIBLE_RUN_VARS_PLUGINS=start ANSIBLE_PIPELINING=1
one='{"colod_known_only": ["b"]}'
by=path
play() {
	local dir=$top/deploy/ansible roles=$top/deploy/ansible/roles
	[[ $by == path || $by == group ]] || dir=$tmp roles=$tmp/none
	(cd "$dir" && ANSIBLE_ROLES_PATH=$roles ANSIBLE_COLLECTIONS_PATH=$tmp ansible-playbook -i "$tmp/hosts.yml" "$tmp/by-$by.yml" "$@") >"$tmp/log" 2>&1
}
failed=0
fail() { echo "variables.sh: $*" >&2; sed 's/^/    /' "$tmp/log" >&2; failed=1; }
says() { # WORDS: they are in what is read, however it is wrapped and quoted
	tr -s " \n'" ' ' | grep -F -e "$(tr -s " '" ' ' <<<"$1")" >/dev/null
}
refused() { # WORDS ARGS...: the variables are refused on the first host, which is a member of etcd too
	! play -e "$one" "${@:2}" || { fail "accepted: ${*:2}"; return; }
	says "$1" <"$tmp/log" || fail "the message about ${*:2} does not say: $1"
}
# One play shows the roles many hosts, each with variables of its own.
words=() variables=()
host() { # WORDS VARIABLES: those of one more host, and why they are refused; without WORDS they are right
	words+=("$1")
	variables+=("$2")
}
hosts() { # those that host was given
	local i told
	{
		printf 'colod_nodes:\n  hosts:\n'
		for i in "${!words[@]}"; do printf '    host%s: %s\n' "$i" "${variables[i]}"; done
		printf '  vars: {colod_address: 198.51.100.1}\ncolod_arbiter_members:\n  hosts:\n'
		for i in "${!words[@]}"; do [[ ${variables[i]} != *'"members"'* ]] || printf '    host%s:\n' "$i"; done
	} >"$tmp/more.yml"
	ANSIBLE_ANY_ERRORS_FATAL=false play -i "$tmp/more.yml" -e '{"colod_known_only": ["a", "b"]}' || true
	for i in "${!words[@]}"; do
		told=$(awk -v host="[host$i]" '/^[^ ]/ { on = /^(fatal|failed): / && index($2, host) == 1 } on' "$tmp/log")
		if [[ -z ${words[i]} ]]; then
			grep -q "^host$i  *: .* failed=0 " "$tmp/log" || fail "refused: ${variables[i]}"
		elif [[ -z $told ]]; then
			fail "accepted: ${variables[i]}"
		else
			says "${words[i]}" <<<"$told" || fail "the message about ${variables[i]} does not say: ${words[i]}"
		fi
	done
}
reads() {
	play || fail "by $by: a MAC address without quotes, or a pair named 101, is refused"
	grep -q "name: '101'" "$tmp/log" || fail "by $by: the pair is not named 101"
	# Each host knows the others' ports, not its own for theirs.
	local port
	for port in "address: 198.51.100.1:7420" "address: 198.51.100.2:7421" "a=https://198.51.100.1:2380,b=https://198.51.100.2:2390,c=https://198.51.100.3:2380"; do
		(($(grep -c -F -e "$port" "$tmp/log") == 2)) || fail "by $by: not both hosts have $port"
	done
	grep -q "ip saddr {.*192.0.2.0/24.*} tcp dport { 7443 } accept" "$tmp/log" || fail "by $by: one network without brackets may not call the API"
	grep -q "mac: 52:54:00:12:34:56\|mac: '52:54:00:12:34:56'" "$tmp/log" || fail "by $by: the MAC address is another one"
}
reads
refused "--limit leaves out b of pair 101" --limit a
# A host that is lost does not keep the other from being configured.
cp "$tmp/hosts.yml" "$tmp/both.yml"
sed -i 's/b: {/b: {ansible_connection: ssh, ansible_ssh_common_args: -o ProxyCommand=false, /' "$tmp/hosts.yml"
play --check --limit a || fail "--limit a is refused although b cannot be reached"
grep -q "address: 198.51.100.2:7421" "$tmp/log" || fail "without b, a does not get its address"
sed -i 's/colod_address: 198.51.100.2/colod_address: "{{ ansible_facts.default_ipv4.address }}"/' "$tmp/hosts.yml"
refused "b does not answer, so the inventory must have its address" --limit a
mv "$tmp/both.yml" "$tmp/hosts.yml"
pairs() { # NAME CARDS VM
	printf '{"colod_pairs": [{"name": %s, "nodes": ["{{ inventory_hostname }}", "b"], "networks": [%s], "vm": {"memory": "%s"}}]}' "$@"
}
card='{"bridge": "br0", "tap": "vm0", "mac": "52:54:00:12:34:56"}'
host "" "$(pairs '"g"' "$card, {\"bridge\": \"br0\", \"tap\": \"vm1\", \"mac\": \"52:54:00:12:34:57\"}" 256M)"
host "network.bridge br9 does not exist" "$(pairs '"g"' "$card, {\"bridge\": \"br9\", \"tap\": \"vm1\", \"mac\": \"52:54:00:12:34:57\"}" 256M)"
host "bridge, tap and mac of each item of networks" "$(pairs '"g"' "$card, {\"bridge\": \"br0\", \"tap\": \"vm1\"}" 256M)"
host "a pair's name must be in quotes: without them YAML reads it as True" "$(pairs true "$card" 256M)"
host 'pairs[0].vm.memory: "lots" is not a size' "$(pairs '"g"' "$card" lots)"
host "put a third machine into the group colod_arbiter_members" '{"colod_arbiter": {"file": {"path": "/srv/shared/arbiter"}}}'
host "colod_port a port (it is 99999)" '{"colod_port": 99999}'
host "an IP address of this host (it is here)" '{"colod_address": "here"}'
host "not an address (it is 198.51.100.1)" '{"colod_node": "198.51.100.1"}'
host "colod_images" '{"colod_images": [{"src": "/nonexistent", "dest": "/x"}]}'
host "colod_bridges" '{"colod_bridges": [{"ports": []}]}'
host "colod_bridges must be a list" '{"colod_bridges": {"name": "br0"}}'
host "colod_paths must be a list" '{"colod_paths": "203.0.113.1:7421"}'
host "colod_settings must be a mapping" '{"colod_settings": "debug"}'
host "colod_notify must be a mapping" '{"colod_notify": "admin@example.org"}'
host "colod_unit_overrides calls a command" '{"colod_unit_overrides": "[Service]\nExecStop=/usr/bin/colod handover --at-shutdown"}'
host "" '{"colod_spare": {"bridge": "br0"}, "colod_unit_overrides": "[Service]\nExecStop=/usr/bin/colod host handover --at-shutdown"}'
host "colod_spare" '{"colod_spare": {"bridge": "br7"}}'
host "colod_pairs" '{"colod_pairs": [{"name": "x", "nodes": ["a", "z"]}]}'
host "colod_trial_guest must be a directory" '{"colod_trial_guest": "/nonexistent"}'
host "colod_certs must be own or files (it is paper)" '{"colod_part": "certs", "colod_certs": "paper"}'
host "colod_cert_files.ca must name an existing file" '{"colod_part": "certs", "colod_certs": "files"}'
host "colod_etcd_election_ms must be at least five times" '{"colod_part": "members", "colod_etcd_election_ms": 10}'
host "must be an address of this host (it is 192.0.2.99)" '{"colod_part": "members", "colod_etcd_address": "192.0.2.99"}'
hosts
# The inventories that people begin with have the safe arbiter.
for inventory in "$top"/deploy/ansible/inventories/*; do
	ansible-inventory -i "$inventory" --list >"$tmp/log" 2>&1 || fail "${inventory##*/} cannot be read"
	! grep -E '"colod_arbiter(_shared)?"' "$tmp/log" >&2 || fail "${inventory##*/} overrides the group colod_arbiter_members"
	python3 -c 'import json, sys; sys.exit(len(json.load(sys.stdin)["colod_arbiter_members"]["hosts"]) not in (1, 3))' <"$tmp/log" || fail "${inventory##*/} has no members of etcd"
done

limited() { # WORDS PLAYBOOK ARGS...: the playbook refuses --limit a
	! (cd "$top/deploy/ansible" && ansible-playbook -i "$tmp/hosts.yml" "playbooks/$2" --check --limit a "${@:3}") >"$tmp/log" 2>&1 || { fail "accepted: $2 --limit a"; return; }
	tr -s " \n" ' ' <"$tmp/log" | grep -F -e "$1" >/dev/null || fail "the message about $2 --limit a does not say: $1"
}
limited "--limit must name b and the other hosts" evacuate.yml -e colod_host=b
limited "--limit must name a and the other hosts" return.yml -e colod_host=a
limited "--limit leaves out b, c" rotate-authority.yml

# No certificate of the role runs out, also where an authority of ten years has issued one of two.
cat >"$tmp/issue.yml" <<END
- name: Issue
  hosts: a
  gather_facts: false
  tasks:
    - name: Issue
      ansible.builtin.import_role: {name: "$top/deploy/ansible/roles/certs", tasks_from: issue.yml}
      vars: {colod_issuer: $tmp/aged, colod_identity: {dir: $tmp/aged, name: a}}
END
issue() { ansible-playbook -i "$tmp/hosts.yml" "$tmp/issue.yml" >"$tmp/log" 2>&1 </dev/null; }
{ "$binary" cert ca --dir "$tmp/aged" && "$binary" cert host a --dir "$tmp/aged" && cp "$tmp/aged/ca.pem" "$tmp/former.pem"; } >"$tmp/log"
issue || fail "a certificate cannot be issued"
openssl verify -CAfile "$tmp/former.pem" "$tmp/aged/a.pem" >/dev/null || fail "a host with the former ca.pem refuses the new certificate"
openssl verify -attime "$(date -d '+90 years' +%s)" -CAfile "$tmp/aged/ca.pem" "$tmp/aged/a.pem" >/dev/null || fail "the certificate runs out"
{ issue && grep -q 'changed=0' "$tmp/log"; } || fail "a second run changes the certificates"

# A playbook of one's own, for hosts of a group of one's own.
sed 's/hosts: colod_nodes/hosts: vmhosts/' "$tmp/by-path.yml" >"$tmp/by-group.yml"
cp "$tmp/hosts.yml" "$tmp/groups.yml"
sed -i 's/colod_nodes:/vmhosts:/' "$tmp/hosts.yml"
by=group
play -e "$one" || fail "hosts of another group than colod_nodes are refused"
mv "$tmp/groups.yml" "$tmp/hosts.yml"

# The collection: what is committed and what is not, in a repository of its own, as the URL of a branch would give it.
cp -r "$top/deploy/ansible" "$tmp/repository"
git -C "$tmp/repository" init -q
git -C "$tmp/repository" add -A
git -C "$tmp/repository" -c user.name=test -c user.email=test@localhost commit -q -m test
ansible-galaxy collection install -p "$tmp" "git+file://$tmp/repository" >"$tmp/log" 2>&1 || fail "the collection cannot be installed from a git URL"
by=name
reads
refused "a pair's name must be in quotes: without them YAML reads it as True" -e '{"colod_pairs": [{"name": true, "nodes": ["a", "b"]}]}'
# A wrong variable of one host ends the play for all hosts, also without the ansible.cfg of this directory.
mkdir "$tmp/library"
cat >"$tmp/library/debian.py" <<'END'
from ansible.module_utils.basic import AnsibleModule
AnsibleModule({}, supports_check_mode=True).exit_json(ansible_facts={
    "ansible_os_family": "Debian", "ansible_architecture": "x86_64", "ansible_service_mgr": "systemd", "ansible_interfaces": ["br0"],
    "ansible_default_ipv4": {}, "ansible_all_ipv4_addresses": ["198.51.100.1", "198.51.100.2", "198.51.100.3"], "ansible_all_ipv6_addresses": []})
END
sed 's/^- name: Check variables/- ansible.builtin.import_playbook: colod.colod.site/; /import_playbook/q' "$tmp/play.yml" >"$tmp/by-site.yml"
sed -i 's/a: {colod_address: 198.51.100.1}/a: {colod_address: here}/' "$tmp/hosts.yml"
by=site
ANSIBLE_LIBRARY=$tmp/library refused "an IP address of this host (it is here)" --check -e '{"ansible_facts_modules": ["debian"], "ansible_connection": "local"}'
(($(grep -c '^PLAY \[' "$tmp/log") == 1)) || fail "a wrong variable of one host does not end the play for the others"
sed -i 's/a: {colod_address: here}/a: {colod_address: 198.51.100.1}/' "$tmp/hosts.yml"

names=()
for p in "$top"/deploy/ansible/playbooks/*.yml; do
	name=$(basename "$p" .yml)
	names+=("colod.colod.${name//-/_}")
done
(cd "$tmp" && ANSIBLE_COLLECTIONS_PATH=$tmp ansible-playbook -i "$tmp/hosts.yml" --list-tasks "${names[@]}") >"$tmp/log" 2>&1 ||
	fail "a playbook is not found by its full name, or cannot be read"
exit $failed
