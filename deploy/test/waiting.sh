#!/bin/bash
# Shows how long playbooks wait until pairs are protected: longer while a guest is being copied, and never longer than they are told to.
# The daemon is a stand-in that goes through the states it is given, one for each question.
#
#   deploy/test/waiting.sh
set -euo pipefail
top=$(cd "$(dirname "$0")/../.." && pwd)
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
cat >"$tmp/play.yml" <<'END'
- name: Wait
  hosts: localhost
  gather_facts: false
  vars: {colod_protect_timeout: 6, colod_copy_timeout: 6}
  tasks:
    - name: Wait as the playbooks do
      ansible.builtin.include_role:
        name: node
        tasks_from: await.yml
END
cat >"$tmp/colod" <<'END'
#!/bin/bash
# The last state stays.
read -r state reason <"$STATES"
[[ $(wc -l <"$STATES") == 1 ]] || sed -i 1d "$STATES"
[[ $state != missing ]] || { echo "colod cannot be run" >&2; exit 1; }
[[ $state != silent ]] || { echo '{"error": "the daemon does not answer"}'; exit 3; }
printf '{"node": "a", "pairs": [{"pair": "g", "state": "%s", "speaker": "a", "standby": "b", "role": "none", "reason": "%s"}]}' "$state" "$reason"
END
chmod +x "$tmp/colod"
export PATH=$tmp:$PATH STATES=$tmp/states ANSIBLE_NOCOLOR=1 ANSIBLE_HOME=$tmp/ansible HOME=$tmp
export ANSIBLE_ROLES_PATH=$top/deploy/ansible/roles
failed=0
waits() { # ENDS STATE...
	local ends=$1 got=protected
	printf '%s\n' "${@:2}" >"$STATES"
	(cd "$top/deploy/ansible" && timeout 60 ansible-playbook -i localhost, -c local "$tmp/play.yml") >"$tmp/log" 2>&1 || got="status $?"
	[[ $got != "status 2" ]] || got="given up"
	if [[ $got != "$ends" ]]; then
		echo "waiting.sh: ${*:2}: $got, want $ends" >&2
		sed 's/^/    /' "$tmp/log" >&2
		failed=1
	fi
}
waits protected missing silent syncing syncing syncing protected
waits "given up" solo solo solo protected
waits "given up" syncing syncing syncing solo protected
waits "given up" syncing
drained='solo not protected: host b is drained; run colod host resume there'
waits protected "$drained"
waits "given up" "$drained; c does not answer"
# A guest that is shut down, or whose other host is lost, is not waited for, but named.
printf 'colod_nodes:\n  hosts:\n    a: {ansible_connection: local, colod_protect_timeout: 6}\n' >"$tmp/hosts.yml"
names() { # WORDS STATE ARGS...
	echo "$2" >"$STATES"
	(cd "$top/deploy/ansible" && timeout 60 ansible-playbook -i "$tmp/hosts.yml" playbooks/restart.yml "${@:3}") >"$tmp/log" 2>&1 || failed=1
	grep -q "$1" "$tmp/log" || { echo "waiting.sh: $2: it is not said: $1" >&2; sed 's/^/    /' "$tmp/log" >&2; failed=1; }
}
names 'g is shut down; colod start g' stopped
names 'g is unprotected, because b cannot be reached' solo -e '{"colod_alone": ["g"], "colod_lost": ["b"]}'
exit $failed
