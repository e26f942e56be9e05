#!/bin/bash
# The loss of a whole site, on hosts of deploy/test/hosts.sh, with the commands of the manual. The nightly timer backs up a UEFI
# guest. Both hosts and the witness are destroyed, new ones are set up, and colod restore has to bring the same VM back.
#
#   deploy/test/restore.sh BINARY
#
# COLOD_DEB=PATH is taken instead of a package of BINARY.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: restore.sh BINARY}")
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=typing.sh
source "$here/typing.sh"
trap hosts_finish EXIT

mac=52:54:00:c0:ff:ee
redis() { client timeout 10 redis-cli -h 192.0.2.10 "$@"; }
# shellcheck disable=SC2317 # called by hosts_wait
serves() { [[ $(redis ping) == PONG ]]; } # redis-cli also succeeds if the answer is that redis still loads its data
set_up() {
	passes a 'colod setup --ssh b --witness-ssh m'
	for n in a b; do
		on "$n" ln -s /srv/shared/nas /mnt/nas
		cp "$HOSTS_DIR"/{vmlinuz,initrd.img} "$HOSTS_DIR/$n/root/usr/share/" # this guest has no boot loader
		[[ $guest_accel == tcg ]] || continue
		cp "$HOSTS_DIR/tcg-shim.so" "$HOSTS_DIR/$n/root/usr/lib/"
		passes "$n" 'sed -i "s|^spare: {|&env: {LD_PRELOAD: /usr/lib/tcg-shim.so}, |" /etc/colod/colod.yaml; systemctl restart colod'
	done
	hosts_wait 60 "the hosts are not connected" guest_linked a
}
# machine prints what the guest is made of.
# shellcheck disable=SC2016 # for sed
machine() { on "$1" colod config save >/dev/null; on "$1" sed -n '/^  - name: "\?web1/,$p' /etc/colod/colod.yaml | tr -d '"' | grep -E '^ *(mac|memory|smp|firmware|append|size):' | sort; }

step "three hosts"
hosts_up a b m
deb=$(hosts_deb 1.0.0)
guest_find
mkdir "$HOSTS_DIR/shared/nas"
hosts_ssh a b m
out=$HOSTS_DIR/m.log passes m 'apt-get -qq update && apt-get -qq -y --no-install-recommends install etcd-server >/dev/null' &
waits=($!)
for n in a b; do
	out=$HOSTS_DIR/$n.log passes "$n" "apt-get -qq update && apt-get -qq -y --no-install-recommends install qemu-system-x86 qemu-utils /srv/shared/${deb##*/} >/dev/null" &
	waits+=($!)
	install -D -m 644 -t "$HOSTS_DIR/$n/root/usr/share/OVMF" /usr/share/OVMF/OVMF_{CODE,VARS}_4M.fd
done
for pid in "${waits[@]}"; do wait "$pid"; done
install -m 755 "$binary" "$HOSTS_DIR/m/root/usr/bin/colod"
for n in a b m; do cp -a "$HOSTS_DIR/$n/up" "$HOSTS_DIR/$n/new"; done # a host as it is after the installation

step "a guest with data"
set_up
cat >"$HOSTS_DIR/shared/web1.yaml" <<END
  - name: web1
    nodes: [{name: a, address: "198.51.100.1:7420"}, {name: b, address: "198.51.100.2:7420"}]
    network:
      bridge: br0
      tap: web
      mac: "$mac"
    hold: {min: 200ms, max: 1s}
    disks:
      - path: /var/lib/colod-images/old.img
        format: raw
        size: 64M
$(GUEST_DISK=64M GUEST_MEMORY=512M guest_pair web1 192.0.2.10 2001:db8::10 web "$mac" |
	sed -n '/^    vm:/,$ {/ smp:/d; s|/var/lib/colod-images/tcg|/usr/lib/tcg|; s|/var/lib/colod-images|/usr/share|; p}')
      firmware: uefi
      nvram: /var/lib/colod-images/old.fd
END
images=$HOSTS_DIR/a/root/var/lib/colod-images
mkfs.ext4 -q "$images/old.img" 64M >/dev/null
cp /usr/share/OVMF/OVMF_VARS_4M.fd "$images/old.fd"
printf 'of this guest' | dd of="$images/old.fd" bs=1 seek=$((0x40010)) conv=notrunc status=none # the firmware does not use this block
passes a 'chown colod: /var/lib/colod-images/old.*'
for n in a b; do passes "$n" 'colod config add /srv/shared/web1.yaml'; done
passes b 'systemctl stop colod' # an emulated guest boots much faster while nobody copies it
passes a 'systemctl restart colod'
hosts_wait 180 "the guest does not answer" serves
passes b 'systemctl start colod'
[[ $(redis set secret 4711) == OK && $(redis save) == OK ]] || die "the guest does not take the data"
hosts_wait 120 "the guest is not protected" protected b web1
machine a >"$HOSTS_DIR/machine"

step "the nightly backup"
# night runs what the timers of both hosts run.
night() { for n in b a; do passes "$n" 'systemctl start colod-nightly'; done; }
for n in a b; do on "$n" systemctl is-active -q colod-nightly.timer || die "on $n the timer does not run"; done
night
on a colod show web1 | grep 'Last backup: *none recorded' || die "a backup without backup.to"
typed a nightly
night
on b colod show web1 | grep 'Last backup: .* on host a' || die "$(on b colod show web1)"

step "a backup that the page of the other host requests"
curl -sSf -X POST --unix-socket "/proc/$(hosts_pid b)/root/run/colod/api.sock" http://colod/v1/hosts/a/pairs/web1/backup
hosts_wait 180 "the requested backup is not listed" on b sh -c 'colod backup list web1 | grep /_requested/web1/'

step "no second backup after a move, also if the hosts do not share the directory"
passes a 'colod migrate web1'
hosts_wait 120 "the guest is not protected after the switchover" protected b web1
passes b 'rm /mnt/nas; mkdir -p /mnt/nas/colod'
night
made=("$HOSTS_DIR"/shared/nas/colod/web1/*)
[[ ${#made[@]} == 1 && -z $(on b ls /mnt/nas/colod) ]] || die "the guest has more than one backup"

step "all three machines are destroyed"
for n in a b m; do
	hosts_kill "$n"
	rm -rf "$HOSTS_DIR/$n"/{up,work}
	mv "$HOSTS_DIR/$n/new" "$HOSTS_DIR/$n/up"
	mkdir "$HOSTS_DIR/$n/work"
	for device in web webup; do ip -n "$HOSTS_ID-$n" link del "$device" 2>/dev/null || true; done
done
for n in a b m; do hosts_start "$n"; done
for n in a b m; do hosts_booted "$n"; done
client ip neigh flush all
set_up

step "the restore"
daemons() { for n in a b; do on "$n" systemctl show -p InvocationID colod; done; }
before=$(daemons)
ANSWER=web1 typed a restore-site
[[ $(daemons) == "$before" ]] || die "the restore has restarted a daemon"
hosts_wait 180 "the restored guest does not answer" serves
secret=$(client timeout 120 redis-cli -h 192.0.2.10 get secret) || die "the restored guest does not answer a second time"
[[ $secret == 4711 ]] || die "the guest has lost its data: it answers '$secret'"
client ip neigh show 192.0.2.10 | grep "$mac" || die "the guest has another MAC address"
hosts_wait 120 "the restored guest is not protected" protected b web1
for n in a b; do
	on "$n" colod config save >/dev/null # b has the entry with the site's settings
	machine "$n" | diff "$HOSTS_DIR/machine" - >&2 || die "on $n the guest is another machine"
	hosts_wait 30 "on $n the guest has other UEFI variables" on "$n" grep -q 'of this guest' /var/lib/colod-images/web1-vars.fd
done
step "done"
