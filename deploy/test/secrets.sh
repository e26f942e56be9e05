#!/bin/bash
# Shows that passwords and keys from ansible-vault reach the configuration, but neither what --diff shows nor messages; and that
# the authorities' keys beside an inventory get neither into Git nor into the collection. Files are given by paths from where ansible-playbook runs.
# On the controller alone, and in check mode for all that concerns a host.
#
#   deploy/test/secrets.sh BINARY
set -euo pipefail
top=$(cd "$(dirname "$0")/../.." && pwd)
binary=$(realpath "${1:?usage: secrets.sh BINARY}")
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
export ANSIBLE_NOCOLOR=1 ANSIBLE_HOME=$tmp/ansible HOME=$tmp ANSIBLE_VAULT_PASSWORD_FILE=$tmp/password
echo opensesame >"$ANSIBLE_VAULT_PASSWORD_FILE"
touch "$tmp/colod.deb"
"$binary" cert ca --dir "$tmp/inventory/ca" >/dev/null
"$binary" cert host a --dir "$tmp/inventory/ca" >/dev/null
cp -r "$tmp/inventory/ca" "$tmp/etcd"
mv "$tmp/etcd" "$tmp/inventory/ca/etcd"
from=$(realpath --relative-to="$top/deploy/ansible" "$tmp")
secret=$(ansible-vault encrypt_string hunter2 2>/dev/null | sed 1d)
value() { # INDENT: a single value, for a line that ends with its key
	echo '!vault |'
	awk -v indent="$(printf "%$1s")" '{ print indent $1 }' <<<"$secret"
}
cat >"$tmp/inventory/hosts.yml" <<END
all:
  children:
    colod_nodes:
      hosts:
        a: {colod_address: 198.51.100.1}
        b: {colod_address: 198.51.100.2}
      vars:
        ansible_connection: local
        ansible_python_interpreter: /usr/bin/python3
        colod_packages: []
        colod_deb: $from/colod.deb
        colod_images: [{src: $from/colod.deb, dest: /var/lib/colod-images/guest1}]
        colod_ca_dir: $from/inventory/ca
        colod_controller_program: $binary
        colod_arbiter: {etcd: {endpoints: ["https://198.51.100.1:2379"]}}
        colod_etcd_settings:
          further: $(value 12)
        colod_settings:
          fencing:
            command:
              - /usr/sbin/fence
              - $(value 16)
        colod_pairs:
          - name: guest1
            nodes: [a, b]
            network: {bridge: br0, tap: vm0, mac: "52:54:00:12:34:56"}
            vm:
              memory: 256M
              env:
                PASSWORD: $(value 18)
              args:
                - $(value 18)
    colod_arbiter_members:
      hosts: {a: }
END
cat >"$tmp/configure.yml" <<'END'
- name: Configure a node
  hosts: a
  gather_facts: false
  tasks:
    - name: Read colod_pairs
      ansible.builtin.include_role: {name: node, tasks_from: pairs.yml, public: true}
    - name: Bring its package
      ansible.builtin.include_role: {name: node, tasks_from: install.yml}
    - name: Bring its certificate
      ansible.builtin.include_role: {name: certs}
    - name: Write its configuration
      ansible.builtin.include_role: {name: node, tasks_from: configure.yml}
    - name: Write the configurations here
      ansible.builtin.copy:
        content: "{{ lookup('ansible.builtin.template', 'roles/' ~ item) }}"
        dest: "{{ colod_ca_dir | realpath }}/{{ item | basename }}"
        mode: "0600"
      loop: [node/templates/colod.yaml.j2, arbiter/templates/etcd.yaml.j2]
      vars: {colod_etcd_name: a, colod_etcd_address: 198.51.100.1, colod_etcd_client_port: 2379, colod_etcd_peer_port: 2380,
             colod_etcd_heartbeat_ms: 100, colod_etcd_election_ms: 1000}
      check_mode: false
      diff: false
END
cat >"$tmp/refuse.yml" <<'END'
- name: Refuse what is wrong
  hosts: colod_nodes
  gather_facts: false
  tasks:
    - name: Say what kind of host it is
      ansible.builtin.set_fact: {os_family: Debian, architecture: x86_64, service_mgr: systemd, interfaces: [lo], cacheable: true}
    - name: Check the variables of hosts without the bridge
      ansible.builtin.include_role: {name: node, tasks_from: validate.yml}
END
failed=0
fail() { echo "secrets.sh: $*" >&2; sed 's/^/    /' "$tmp/log" >&2; failed=1; }
sed -i "s|'roles/'|'$top/deploy/ansible/roles/'|" "$tmp/configure.yml"
play() { (cd "$top/deploy/ansible" && ansible-playbook -i "$tmp/inventory" --check --diff "$@") >"$tmp/log" 2>&1; }

! play "$tmp/configure.yml" "$tmp/refuse.yml" || fail "a bridge that does not exist is accepted"
tr -s ' \n' ' ' <"$tmp/log" | grep -F 'network.bridge br0 does not exist' >/dev/null || fail "the play ends before its last check"
! grep 'Unable to parse' "$tmp/log" || fail "the authority beside the inventory is taken for a part of it"
! grep -e hunter2 -e 'PRIVATE KEY' "$tmp/log" || fail "a password or key is shown"
[[ $(grep -c hunter2 "$tmp/inventory/ca/colod.yaml.j2") == 3 ]] || { cp "$tmp/inventory/ca/colod.yaml.j2" "$tmp/log"; fail "single values of ansible-vault are not read in colod.yaml"; }
grep -q 'further: hunter2' "$tmp/inventory/ca/etcd.yaml.j2" || { cp "$tmp/inventory/ca/etcd.yaml.j2" "$tmp/log"; fail "single values of ansible-vault are not read in etcd.yaml"; }

play "$tmp/configure.yml" -e '{"colod_settings": {}, "colod_pairs": [{"name": "plain", "nodes": ["a", "b"]}]}' || true
grep -q '^+ *- name: plain' "$tmp/log" || fail "--diff does not show a configuration without passwords"

cat >"$tmp/issue.yml" <<'END'
- name: Make a certificate
  hosts: a
  gather_facts: false
  check_mode: false
  tasks:
    - name: Make it on the controller
      ansible.builtin.include_role: {name: certs, tasks_from: issue.yml}
      vars: {colod_issuer: "{{ colod_ca_dir | realpath }}", colod_identity: {dir: "{{ colod_issuer }}", name: b}}
END
play "$tmp/issue.yml" || fail "no certificate is made"
git -c init.defaultBranch=main init -q "$tmp/git"
git -C "$tmp/git" --work-tree "$tmp/inventory" ls-files --others --exclude-standard >"$tmp/log"
if ! grep -q '^ca/b.pem$' "$tmp/log" || grep -q '[.]key' "$tmp/log"; then fail "Git would take a private key, or no certificate"; fi

ansible-vault encrypt "$tmp/inventory/ca/ca.key" 2>/dev/null
sed -i 's/{name: node, tasks_from: validate.yml}/{name: certs, tasks_from: validate.yml}/' "$tmp/refuse.yml"
! play "$tmp/refuse.yml" || fail "an encrypted authority is accepted"
tr -s ' \n' ' ' <"$tmp/log" | grep -F 'ansible-vault has encrypted ca.key' >/dev/null || fail "it is not said that the authority is encrypted"

cp -r "$top/deploy/ansible" "$tmp/source"
mkdir -p "$tmp/source/inventories/mine"
cp -r "$tmp/inventory/ca" "$tmp/source/inventories/mine/"
ansible-galaxy collection install -p "$tmp/collections" "$tmp/source" >"$tmp/log" 2>&1 || fail "the collection cannot be installed from a directory"
find "$tmp/collections" -name '*.key' >"$tmp/log"
[[ ! -s $tmp/log ]] || fail "the collection has the authority's key"
exit $failed
