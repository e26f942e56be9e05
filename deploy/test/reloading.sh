#!/bin/bash
# Shows when the playbooks reload colod, when they restart it, and that a refusal ends the play. colod and find are stand-ins, and
# nothing is restarted.
#
#   deploy/test/reloading.sh
set -euo pipefail
top=$(cd "$(dirname "$0")/../.." && pwd)
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
cat >"$tmp/play.yml" <<'END'
- name: Decide
  hosts: all
  gather_facts: false
  any_errors_fatal: false
  vars: {colod_pairs: [{name: 101}]}
  environment: {CASE: "{{ playbook_dir }}/{{ inventory_hostname }}"}
  tasks:
    - ansible.builtin.include_role: {name: node, tasks_from: stale.yml}
    - ansible.builtin.include_role: {name: node, tasks_from: reload.yml}
    - ansible.builtin.debug:
        msg: "{{ inventory_hostname }} restart={{ colod_restart_due | bool }} changed={{ colod_reload is changed }} asked={{ colod_reload is not skipped }}"
END
cat >"$tmp/find" <<'END'
#!/bin/sh
cat "$CASE.newer"
END
cat >"$tmp/colod" <<'END'
#!/bin/sh
tail -n +2 "$CASE.answer"
exit "$(head -n 1 "$CASE.answer")"
END
chmod +x "$tmp/find" "$tmp/colod"
declare -A want
given() { # NAME NEWER STATUS ANSWER WANT: each case is a host
	echo "$1 ansible_connection=local ansible_python_interpreter=/usr/bin/python3" >>"$tmp/hosts"
	printf %b "$2" >"$tmp/$1.newer"
	printf '%s\n' "$3" "$4" >"$tmp/$1.answer"
	want[$1]=$5
}
file=/etc/colod/colod.yaml applied='{"pair": "g", "kind": "added", "applied": true}' restart='this needs systemctl restart colod'
given nothing '' 0 '' 'restart=False changed=False asked=False'
given pair $file 0 "{\"changes\": [$applied]}" 'restart=False changed=True asked=True'
given again $file 0 '{"changes": []}' 'restart=False changed=False asked=True'
given key $file 1 "{\"changes\": [$applied, {\"kind\": \"changed\", \"keys\": [\"log\"], \"applied\": false, \"reason\": \"$restart\"}]}" 'restart=True changed=True asked=True'
given wrong $file 2 '{"error": {"message": "a wrong file"}}' 'colod reload refuses[^:]*: a wrong file'
given program /usr/bin/colod 0 '' 'restart=True changed=False asked=False'
given both "/usr/bin/colod\n$file" 0 '{"changes": []}' 'restart=True changed=False asked=True'
unknown='{"error": {"message": "reload: /etc/colod/colod.yaml:7:1: new_key: unknown key"}}'
given upgrade "/usr/bin/colod\n$file" 1 "$unknown" 'restart=True changed=False asked=True'
runs='{"pair": "app1", "kind": "removed", "applied": false, "reason": "it runs here"}'
given runs $file 1 "{\"changes\": [$runs]}" 'colod reload refuses[^:]*: removed: app1: it runs here'
given foreign $file 1 "{\"changes\": [${runs/removed/added}]}" 'restart=False changed=False asked=True'
given own $file 1 '{"changes": [{"pair": "101", "kind": "added", "applied": false, "reason": "no bridge"}]}' 'colod reload refuses[^:]*: added: 101'
given undriven $file 1 "{\"changes\": [${runs/it runs here/$restart}]}" 'colod reload refuses[^:]*: removed: app1'
given mixed "/usr/bin/colod\n$file" 1 "{\"changes\": [{\"kind\": \"changed\", \"applied\": false, \"reason\": \"$restart\"}, $runs]}" \
	'colod reload refuses[^:]*: removed: app1: it runs here'
given unfit "/usr/bin/colod\n$file" 1 '{"error": {"message": "reload: g: nothing was changed"}}' 'colod reload refuses[^:]*: reload: g: nothing was changed'
given conflict $file 1 '{"changes": [{"pair": "g", "kind": "conflict", "keys": ["vm.memory"], "applied": false, "reason": "2G here, 4G there"},
	{"kind": "conflict", "applied": false, "reason": "another"}]}' '.*conflict: g: vm.memory: 2G here, 4G there; .*another'
(cd "$top/deploy/ansible" && PATH=$tmp:$PATH ANSIBLE_NOCOLOR=1 ANSIBLE_HOME=$tmp/ansible HOME=$tmp ANSIBLE_ROLES_PATH=$PWD/roles \
	ansible-playbook -i "$tmp/hosts" "$tmp/play.yml") >"$tmp/log" 2>&1 || true
failed=0
for name in "${!want[@]}"; do
	tr -s ' \n' ' ' <"$tmp/log" | grep -E "$name:? ${want[$name]}" >/dev/null || { echo "reloading.sh: $name: want ${want[$name]}" >&2; failed=1; }
done
for name in conflict runs own undriven mixed unfit wrong; do
	grep -Eq "^$name .*failed=1" "$tmp/log" || { echo "reloading.sh: $name: the play continues after a refusal" >&2; failed=1; }
done
((failed == 0)) || sed 's/^/    /' "$tmp/log" >&2
exit $failed
