#!/bin/bash
# Types the manual's recipes on hosts of deploy/test/hosts.sh, in the order of a site's life: getting started, daily tasks, repairs, and
# uninstalling. The VM is a boot sector, so the other tests have to show that clients stay connected.
#
#   deploy/test/manual-tasks.sh BINARY
#
# KEEP=DIR keeps the logs, and COLOD_DEB=PATH is taken instead of a package of BINARY.
# shellcheck disable=SC2317 # functions that hosts_wait calls
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: manual-tasks.sh BINARY}")
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=typing.sh
source "$here/typing.sh"
trap hosts_finish EXIT
images=/var/lib/colod-images
pair() { holds "$1" "status web1" "(lambda p: $2)(j['pairs'][0])"; } # HOST EXPRESSION of p, the status of web1
runs_on() { await web1; pair a "p['speaker'] == '$1'" || die "web1 does not run on $1"; }
qemu_has() { on a pgrep -fa 'qemu-system.*/vm/web1/' | grep -Eq -e "$1" || die "QEMU lacks $1"; }
healthy() { on m /usr/local/bin/colod-witness status; }
snapshots() { on a colod snapshot list web1; }

step "get started"
hosts_up a b m
deb=$(hosts_deb 1.0.0)
cp "$deb" "$HOSTS_DIR/a/root/root/"
"$here/../witness.sh" 1.0.0 "$(go env GOARCH)" "$HOSTS_DIR/a/root/root/colod-witness-1.0.0"
names="s/colod_VERSION_amd64.deb/${deb##*/}/; s/colod-witness-VERSION-linux-arm64/colod-witness-1.0.0/"
hosts_ssh a b m
typed a install "$names" >/dev/null
hosts_install a curl
hosts_keep b m
typed a setup "$names"
guest_emulated a b
hosts_offer_guest a
typed a trial
boot_sector "$HOSTS_DIR/web1.img"
qemu-img convert -f raw -O qcow2 "$HOSTS_DIR/web1.img" "$HOSTS_DIR/a/root/root/web1.qcow2"
ANSWER=web1 typed a protect-image
runs_on a
qemu_has '-m (size=)?4(096|G)'
passes a 'colod set web1 memory=64M smp=1 grace=0s --restart' # a boot sector ignores the power button
runs_on a
on a sh -c "$(recipe power-cut)" || true # the command ends with its host
hosts_ended a
hosts_wait 60 "b does not take over" pair b "p['state'] == 'solo'"
hosts_boot a
runs_on b

step "watch"
typed a switchover
runs_on a
typed a tls
token=$(grep -o 'colod_[^ ]*' "$out")
on a sh -c "$(recipe tunnel | sed 's/^ssh/& -o ControlPath=none/')" &
hosts_wait 30 "the tunnel shows no VM" on a sh -c "curl -sf -H 'Authorization: Bearer $token' http://localhost:8080/v1/overview | grep -q web1"
on a pkill -f 'ssh.* -L 8080'
hosts_wait 30 "a does not listen" on a sh -c 'ss -ltn | grep -q :7443'
typed a api-tls "1i TOKEN=$token; cd /etc/colod"
says '"pair": *"web1"'
typed a api
runs_on b
interrupted a "$(recipe console)" 'Ctrl-]' '\035'
typed b crashes
typed b help >/dev/null

step "stop, start and maintenance"
typed b stop-start
runs_on b
typed b drain
says 'Moved away: web1'
typed b resume-host
runs_on b
typed a maintenance
passes a 'colod audit'
says "new switch in rack 3"
on b sh -c "$(recipe reboot)" || true # the command may end with its host
hosts_ended b
pair a "p['speaker'] == 'a' and p['state'] == 'solo'" || die "the VM has not moved"
hosts_boot b
runs_on a

step "snapshots and backups"
typed a snapshot
ANSWER=web1 typed a rollback
await web1
snapshots | grep replaced- || die "the replaced disks are not kept"
ANSWER=web1 typed a snapshot-memory
await web1
passes a 'mkdir /backup /mnt/nas; ssh b mkdir -p /mnt/nas/colod'
typed a backup
typed a incremental
typed a drop-base
passes a 'colod restore web1 /backup/tuesday.qcow2 --check'
typed a nightly
passes a 'systemctl start colod-nightly'
before=$(snapshots | wc -l)
ANSWER=web1 typed a restore
runs_on a
(($(snapshots | wc -l) > before)) || die "the replaced disks are not kept"

step "damaged disks"
typed a verify
await web1
offset=$(on b qemu-img map -U --output json $images/web1.qcow2 | python3 -c 'import json, sys; print(json.load(sys.stdin)[0]["offset"])')
passes b "echo damage | dd of=$images/web1.qcow2 bs=1 seek=$((offset + 100)) conv=notrunc,fsync"
fails a 'colod disk verify web1'
says damaged
typed a repair
await web1
passes a 'colod disk verify web1'

step "change the VM"
typed b tolerance
await web1
typed b mode
await web1
passes a 'colod site'
says 'header.*Date'
says epoch
typed a resize-vm
await web1
qemu_has '-m (size=)?8(192|G)'
passes a 'colod set web1 memory=64M smp=1'
qemu_has guest_agent
passes a 'colod set web1 screen=true disk_bus=scsi network.model=virtio on_crash=reboot --restart'
await web1
typed a enlarge-disk
await web1
typed a add-disk
await web1
passes b "for image in $images/web1*.qcow2; do qemu-img info -U \$image; done"
says 'virtual size: 40 GiB'
says 'virtual size: 20 GiB'

step "certificates, and the witness"
typed b renew
says 'witness *renewed'
typed m witness-status '1i PATH=/usr/local/bin:/usr/bin'
says healthy
passes a 'scp colod-witness-1.0.0 m:'
typed m witness-upgrade "$names"
hosts_wait 60 "the new witness is not healthy" healthy

step "replace the witness and a host"
hosts_wipe m
on a ssh -O exit m 2>/dev/null || true
typed a replace-witness "$names"
hosts_wait 60 "the new witness is not healthy" healthy
passes a 'colod witness accept'
hosts_wait 120 "the witness makes no backup" on m sh -c 'ls /var/lib/colod-witness/a/backups/*.db'
typed m witness-restore '1i PATH=/usr/local/bin:/usr/bin'
hosts_wait 60 "the restored witness is not healthy" healthy
hosts_wipe b
on a ssh -O exit b 2>/dev/null || true
hosts_wait 60 "a does not continue alone" pair a "p['state'] == 'solo'"
passes a 'ssh-keygen -R b; colod setup --ssh b' # manual-hosts.sh has the recipe
guest_emulated b
await web1

step "upgrade"
next=$(COLOD_DEB='' hosts_deb 1.0.1)
for n in b a; do
	cp "$next" "$HOSTS_DIR/$n/root/root/"
	typed "$n" upgrade "s/colod_VERSION_amd64.deb/${next##*/}/"
	await web1
done

step "remove the VM, and uninstall"
ANSWER=web1 typed a remove
for n in a b; do
	[[ -z $(on "$n" find $images -name 'web1*.qcow2') ]] || die "$n has $(on "$n" ls $images)"
	typed "$n" uninstall
	! on "$n" test -e /usr/bin/colod || die "$n still has colod"
done
hosts_wait 90 "the witness cannot be removed" on m /usr/local/bin/colod-witness remove a
step "done"
