#!/bin/bash
# Removes colod from hosts of deploy/test/hosts.sh on which there is more than colod's: images of guests, keys, a bridge that
# something else uses. All of that has to stay.
#
#   deploy/test/removal.sh BINARY
#
# Needs root; no guest is started. COLOD_DEB=PATH is taken instead of a package of BINARY.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: removal.sh BINARY}")
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
trap hosts_finish EXIT

hosts_up a b
deb=$(hosts_deb 1.0.0)

mkdir "$HOSTS_DIR/inv"
cat >"$HOSTS_DIR/inv/hosts.yml" <<END
all:
  children:
    colod_nodes:
      hosts: {a: {ansible_host: 198.51.100.1}, b: {ansible_host: 198.51.100.2}}
      vars:
        ansible_user: root
$(hosts_vars | sed 's/^/        /')
END
kept=(/var/lib/colod/images/guest1.qcow2 /var/lib/colod/guest2.qcow2 /var/lib/colod-images/guest3.qcow2 /var/lib/colod/disks/guest1/ledger.json /etc/colod/ca/ca.key
	/etc/systemd/system/colod.service.d/override.conf)
written=(/etc/colod/colod.yaml /etc/colod/node.key /etc/systemd/system/colod.service.d/50-site.conf /etc/sysctl.d/60-colod.conf /var/lib/colod/events/00000001.jsonl)
for n in a b; do
	on "$n" sh -c "apt-get -q update && apt-get install -q -y --no-install-recommends /srv/shared/${deb##*/}" >"$HOSTS_DIR/apt.log" 2>&1 || { cat "$HOSTS_DIR/apt.log" >&2; die "no package on $n"; }
	for f in "${kept[@]}" "${written[@]}"; do on "$n" sh -c "mkdir -p ${f%/*}; echo '# Ansible managed' >$f"; done
	on "$n" chown -R colod: /var/lib/colod /var/lib/colod-images
	for br in br7 br8; do # both made by the role; the second has a port of somebody else's
		on "$n" sh -c "printf '[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/ip link add name $br type bridge\n' >/etc/systemd/system/colod-bridge-$br.service
			systemctl daemon-reload; systemctl start colod-bridge-$br"
	done
	on "$n" ip link add other type veth peer name other1
	on "$n" ip link set other master br8
done
on b sed -i '1a rm -rf /etc/colod /var/lib/colod' /var/lib/dpkg/info/colod.postrm
! hosts_play "$top/deploy/ansible" playbooks/uninstall.yml -e colod_end_guests=true 2>/dev/null || die "uninstall.yml runs a purge that deletes images"
unchanged "a refused uninstall.yml"
on b sed -i 2d /var/lib/dpkg/info/colod.postrm
hosts_play "$top/deploy/ansible" playbooks/uninstall.yml -e colod_end_guests=true || die "uninstall.yml fails"
for n in a b; do
	# shellcheck disable=SC2016 # for dpkg-query
	[[ -z $(on "$n" dpkg-query -W -f '${db:Status-Status}' colod 2>/dev/null) ]] || die "host $n: the package is still known"
	for f in "${kept[@]}"; do on "$n" test -s "$f" || die "host $n: $f was deleted"; done
	for f in "${written[@]}"; do ! on "$n" test -e "$f" || die "host $n: $f is left"; done
	on "$n" id colod >/dev/null || die "host $n: the user was deleted, and files are his"
	on "$n" ip link show br8 >/dev/null || die "host $n: a bridge was deleted that something else uses"
	! on "$n" ip link show br7 >/dev/null 2>&1 || die "host $n: the bridge that the role made is left"
done
for f in /var/lib/colod/images /var/lib/colod-images/guest3.qcow2 /etc/colod/ca colod-bridge-br8; do
	grep -q "$f.*" "$HOSTS_DIR/play.log" || { cat "$HOSTS_DIR/play.log" >&2; die "$f is not listed"; }
done
hosts_play "$top/deploy/ansible" playbooks/uninstall.yml -e colod_end_guests=true || die "a second uninstall.yml fails"
unchanged "a second uninstall.yml"
sed -n '/List what is left/,/^$/p' "$HOSTS_DIR/play.log"
echo "done"
