#!/bin/bash
# Shows which entries of colod.yaml a play keeps, and which group it takes on the witness. Each case is a host whose root is a directory
# here, to which wrappers lead cat, grep and find. colod is a stand-in. side-by-side.sh does the same with real hosts.
#
#   deploy/test/keeping.sh
set -euo pipefail
top=$(cd "$(dirname "$0")/../.." && pwd)
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
mkdir "$tmp/bin"
for program in cat grep find; do
	install -m 755 /dev/stdin "$tmp/bin/$program" <<END
#!/bin/bash
[[ -n \${CASE:-} ]] || exec $(command -v $program) "\$@"
set -o pipefail
$(command -v $program) "\${@/#\//\$CASE/}" | sed "s|^\$CASE||"
END
done
install -m 755 /dev/stdin "$tmp/bin/colod" <<'END'
#!/bin/sh
[ -e "$CASE/status" ] || exit 3
sed 's/.*/{"pairs": [&]}/' "$CASE/status"
END
cat >"$tmp/play.yml" <<END
- name: Write the configuration
  hosts: all:!witness*
  gather_facts: false
  any_errors_fatal: false
  environment: {CASE: "$tmp/{{ inventory_hostname }}"}
  vars:
    colod_node: a
    colod_known: {a: "{{ inventory_hostname }}"}
    colod_arbiter: {etcd: {endpoints: ["https://198.51.100.3:2379"]}}
    colod_spare: {bridge: br0}
    colod_pairs:
      - {name: own, nodes: [a, b], vm: {memory: 1G}}
      - {name: moved, nodes: [b, c], vm: {memory: 1G}}
  tasks:
    - ansible.builtin.include_role: {name: node, tasks_from: pairs.yml, public: true}
    - ansible.builtin.include_role: {name: node, tasks_from: kept.yml}
    - ansible.builtin.template: {src: $top/deploy/ansible/roles/node/templates/colod.yaml.j2, dest: "$tmp/{{ inventory_hostname }}/etc/colod/colod.yaml"}
- name: Find the group
  hosts: witness*
  gather_facts: false
  any_errors_fatal: false
  environment: {CASE: "$tmp/{{ inventory_hostname }}"}
  vars: {colod_ca_dir: $tmp/ca}
  tasks:
    - ansible.builtin.include_role: {name: arbiter, tasks_from: group.yml, public: true}
    - ansible.builtin.copy: {content: "{{ colod_witness_hosts }}", dest: "$tmp/{{ inventory_hostname }}/group"}
END
host() { # NAME [VARIABLE=VALUE]
	echo "$* ansible_connection=local ansible_python_interpreter=/usr/bin/python3 colod_address=198.51.100.1" >>"$tmp/hosts"
	mkdir -p "$tmp/$1/etc/colod"
}
declare -A want
given() { # NAME STATUS WANT, with the file as input. Without STATUS, colod does not answer
	host "$1"
	cat >"$tmp/$1/etc/colod/colod.yaml"
	[[ -z $2 ]] || echo "$2" >"$tmp/$1/status"
	want[$1]=$3
}
vm() { echo "{\"pair\": \"$1\", \"role\": \"$2\"${3:+, \"ended\": \"$3\"}}"; }

# YAML 1.1 would make a number of this MAC address, and Jinja a number of these braces.
created='node: a
pairs:
- name: own
  vm: {memory: 1G}
- name: app1
  network:
    mac: 52:54:00:12:34:56
  vm:
    append: "{{ 6 * 7 }} hunter2"
# about the next key
spare: {bridge: br0}'
given created "$(vm own speaker), $(vm app1 speaker)" 'own app1' <<<"$created"
given silent '' 'own app1' <<<"$created"
given deleted "$(vm app1 none deleted)" 'own app1' <<<"$created"
given unloaded "$(vm own speaker)" 'own app1' <<<"$created"
given indented "$(vm app1 none stopped), $(vm app2 secondary)" 'own app1 app2' <<<$'pairs:\n    - name: app1\n      vm:\n        memory: 1G\n    - {name: app2,\n       vm: {}}'
made=$'# The inventory has made VM old\npairs:\n- name: old\n- name: moved'
given dropped "$(vm old none stopped), $(vm moved secondary)" own <<<"$made"
given runs "$(vm old speaker)" 'old moved' <<<"$made"
given primary "$(vm moved speaker)" 'old moved' <<<"$made"
given launched '' 'old moved' <<<"$made"
given undriven "$(vm old none)" 'old moved' <<<"$made"
for name in launched undriven; do install -D /dev/null "$tmp/$name/run/colod/vm/old/vm.json"; done
install -D /dev/null "$tmp/dropped/run/colod/vm/moved/vm.json"
given fresh '' own </dev/null
rm "$tmp/fresh/etc/colod/colod.yaml"

authority() { # FILE
	mkdir -p "${1%/*}"
	openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=authority -keyout /dev/null -out "$1" 2>/dev/null
}
authority "$tmp/ca/etcd/ca.pem"
authority "$tmp/foreign.pem"
group() { # HOST AUTHORITY DIRECTORY...
	local dir
	for dir in "${@:3}"; do install -D "$2" "$tmp/$1/$dir/ca.pem"; done
}
declare -A groups=([witness-new]=c [witness-old]=Gone [witness-foreign]=c [witness-named]=mine)
for name in new old foreign; do host witness-$name; done
host witness-named colod_witness_hosts=mine
for name in old foreign named; do group witness-$name "$tmp/foreign.pem" {etc,var/lib}/colod-witness/others; done
for name in old named; do group witness-$name "$tmp/ca/etcd/ca.pem" etc/colod-witness/{A,Gone,z} var/lib/colod-witness/gone; done
printf '%s\n' '[colod_nodes]' c >>"$tmp/hosts"

failed=0
fail() { echo "keeping.sh: $*" >&2; failed=1; }
play() { # HOSTS
	(cd "$top/deploy/ansible" && PATH=$tmp/bin:$PATH ANSIBLE_NOCOLOR=1 ANSIBLE_HOME=$tmp/ansible HOME=$tmp ANSIBLE_ROLES_PATH=$PWD/roles \
		ansible-playbook -v -i "$tmp/hosts" --limit "$1" "$tmp/play.yml") >"$tmp/log" 2>&1 || true
}
play '!c'
for name in "${!want[@]}"; do
	got=$(/usr/bin/python3 -c 'import sys, yaml; print(*[p["name"] for p in yaml.safe_load(sys.stdin)["pairs"]])' <"$tmp/$name/etc/colod/colod.yaml") || true
	[[ $got == "${want[$name]}" ]] || fail "$name: the file has the VMs '$got', want '${want[$name]}'"
	[[ $got != 'old moved' ]] || grep -Eq "^$name .*failed=1" "$tmp/log" || fail "$name: the play continues"
done
for name in "${!groups[@]}"; do
	got=$(cat "$tmp/$name/group") || true
	[[ $got == "${groups[$name]}" ]] || fail "$name: the group is '$got', want ${groups[$name]}"
done
file=$tmp/created/etc/colod/colod.yaml
[[ $(<"$file") == *"$(sed -n '/name: app1/,/append/p' <<<"$created")"* ]] || fail "the entry has changed: $(<"$file")"
! grep hunter2 "$tmp/log" || fail "a password is shown"
if ((failed == 0)); then
	play created
	grep -Eq '^created .*changed=0 .*failed=0' "$tmp/log" || fail "a second run changes the file"
fi
((failed == 0)) || sed 's/^/    /' "$tmp/log" >&2
exit $failed
