#!/bin/bash
# Runs the commands of docs/install.md, "By hand", as they stand there, on three fresh hosts of
# deploy/test/hosts.sh: until the VM is protected, over the loss of its host, and back to libvirt.
#
#   deploy/test/byhand.sh BINARY
#
# COLOD_DEB=PATH is taken instead of a package of BINARY. Without KVM it needs the cache of colod lab.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: byhand.sh BINARY}")
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=typing.sh
source "$here/typing.sh"
trap hosts_finish EXIT

hosts_up a b m
guest_find
deb=$(hosts_deb 1.0.0)

# What the page takes for granted: names, ssh as root, and an image. It holds no system, so the guest stays in its firmware.
on m apt-get -q update >"$HOSTS_DIR/said"
cp "$deb" "$HOSTS_DIR/a/root/root/"
hosts_ssh a b m

typed a install "s/colod_VERSION_amd64.deb/${deb##*/}/"
typed a hand-certificates
typed a hand-copy
typed a hand-etcd
typed a hand-configuration
for n in a b; do hosts_wait 60 "the hosts are not connected" guest_linked "$n"; done
passes a 'colod setup --share --ssh b'
on a qemu-img create -q -f qcow2 /root/web1.qcow2 64M
emulated=''
if [[ $guest_accel == tcg ]]; then # the only thing that hosts with KVM do without
	for n in a b; do
		install -m 644 "$HOSTS_DIR/tcg-shim.so" "$HOSTS_DIR/$n/root/var/lib/colod-images/"
	done
	emulated='/^colod import/a sed -i "s|^    vm:|\&\\n      accel: tcg\\n      env: {LD_PRELOAD: /var/lib/colod-images/tcg-shim.so}|" web1.yaml'
fi
typed a hand-vm "$emulated"

# shellcheck disable=SC2317 # called by hosts_wait
state() { on "$1" colod status web1 --json | grep -Eq "\"state\": \"($2)\""; }
hosts_wait 300 "the guest is not protected" state a 'protected|checkpointing'
echo "a full etcd"
hosts_install m etcd-client
etcd='export ETCDCTL_ENDPOINTS=https://198.51.100.3:2379 ETCDCTL_CACERT=/etc/etcd/ca.pem ETCDCTL_CERT=/etc/etcd/m.pem ETCDCTL_KEY=/etc/etcd/m.key'
passes m 'echo ETCD_QUOTA_BACKEND_BYTES=2000000 >>/etc/default/etcd; systemctl restart etcd'
fails m "$etcd; for i in {1..100}; do head -c 100000 /dev/zero | tr '\\0' x | etcdctl put other >/dev/null; done"
says "database space exceeded"
typed m etcd-compact "1i $etcd"
passes m "$etcd; etcdctl put other small"
hosts_wait 60 "the witness is not ready again" holds a status "[p['state'] for p in j['supervision'] if p['part'] == 'arbiter'] == ['ok']"
echo "the loss of host a"
hosts_kill a
hosts_wait 30 "host b has not taken over" state b solo
echo "the way back"
on b colod shutdown web1 --now
on b colod export web1 --to /srv/vm >"$HOSTS_DIR/said"
on b test -s /srv/vm/web1.xml
echo "done"
