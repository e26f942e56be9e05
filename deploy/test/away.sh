#!/bin/bash
# Shows that the reports of all VMs are collected from the hosts that answer when another one is away. Both are stand-ins on the controller.
#
#   deploy/test/away.sh
set -euo pipefail
top=$(cd "$(dirname "$0")/../.." && pwd)
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
cat >"$tmp/hosts.yml" <<END
colod_nodes:
  hosts:
    a: {ansible_connection: local, ansible_python_interpreter: /usr/bin/python3}
    b: {ansible_connection: ssh, ansible_ssh_common_args: -o ProxyCommand=false}
END
cat >"$tmp/colod" <<'END'
#!/bin/sh
echo "{\"asked\": \"colod $*\", \"pairs\": [{\"pair\": \"web1\"}, {\"pair\": \"101\"}]}"
END
chmod +x "$tmp/colod"
ln -s colod "$tmp/journalctl"
export PATH=$tmp:$PATH ANSIBLE_NOCOLOR=1 ANSIBLE_HOME=$tmp/ansible HOME=$tmp
rc=0
(cd "$top/deploy/ansible" && ansible-playbook -i "$tmp/hosts.yml" playbooks/collect-reports.yml -e "colod_collect_dir=$tmp/collected") >"$tmp/log" 2>&1 || rc=$?
if ((rc == 0)) || ! grep -q 'colod status' "$tmp/collected/a/status.json" || ! grep -q 'export 101' "$tmp/collected/a/reports-101.html"; then
	echo "away.sh: exit status $rc, want 4, and the reports of host a" >&2
	sed 's/^/    /' "$tmp/log" >&2
	exit 1
fi
