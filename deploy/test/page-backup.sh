#!/bin/bash
# Tests the page's button Back up on hosts of deploy/test/hosts.sh. There the daemon is not root, so the backup is made by the unit
# colod-backup-wanted.service. Chromium uses the page of the secondary's host, and reloads it while the unit runs. One backup
# succeeds, and one finds its file system full. make setup-web installs the browser.
#
#   deploy/test/page-backup.sh BINARY
#
# KEEP=DIR keeps the logs, COLOD_PICTURES=DIR gets pictures, and COLOD_DEB=PATH is taken instead of a package of BINARY.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: page-backup.sh BINARY}")
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=typing.sh
source "$here/typing.sh"
trap hosts_finish EXIT
gate=$HOSTS_DIR/shared/gate
backups=/mnt/backups

press_back_up() { # [ERROR]
	rm -f "$gate" "$gate.reached"
	controller env TMPDIR="$HOSTS_DIR" COLOD_WEB_MODULES="${COLOD_WEB_MODULES:-${XDG_CACHE_HOME:-$HOME/.cache}/colod/web}" \
		COLOD_CHROMIUM=/usr/bin/chromium COLOD_URL=https://198.51.100.2:7443/ COLOD_TOKEN="$token" COLOD_PAIR=web1 COLOD_GATE="$gate" \
		COLOD_FAILURE="${1:-}" node "$here/../../coordinator/server/web/test/backup.mjs" </dev/null
}
has_page() { controller curl -sfk --noproxy '*' -o /dev/null -H "Authorization: Bearer $token" https://198.51.100.2:7443/v1/status; }
unit_is() { [[ $(on a systemctl show -P ActiveState colod-backup-wanted.service) == "$1" ]]; }
list_backups() { on a find "$backups" -name '*.qcow2'; }

step "two hosts and a VM"
site_up
boot_sector "$HOSTS_DIR/a/root/root/web1.img"
passes a 'colod protect /root/web1.img --name web1 --memory 64M --yes'
await web1
passes b "mkdir $backups"
passes a "mkdir $backups; mount -t tmpfs -o size=16M backups $backups; colod set backup.to=$backups"
typed a tls
token=$(grep -o 'colod_[^ ]*' "$out")
hosts_wait 60 "b has no page" has_page
[[ $(on a ps -o user= -p "$(on a systemctl show -P MainPID colod)") == colod ]] || die "the daemon does not run as the user colod"

# The unit says that it runs, and waits until the browser has reloaded the page.
install -D -m 644 /dev/stdin "$HOSTS_DIR/a/root/etc/systemd/system/colod-backup-wanted.service.d/gate.conf" <<'END'
[Service]
ExecStartPre=/bin/sh -c 'touch /srv/shared/gate.reached; until [ -e /srv/shared/gate ]; do sleep 0.1; done'
END
on a systemctl daemon-reload

step "a backup that succeeds"
press_back_up
hosts_wait 30 "the unit has not ended well" unit_is inactive
first=$(list_backups)
[[ $first == "$backups"/_requested/web1/* ]] || die "the backups are: $first"
boot_sector "$HOSTS_DIR/shared/disk.img"
passes a "qemu-img compare $first /srv/shared/disk.img"

step "a backup that fails"
fails a "cat /dev/zero >$backups/filler"
press_back_up 'has 0 KiB free'
hosts_wait 30 "the unit has not failed" unit_is failed
[[ $(list_backups) == "$first" ]] || die "after the failure, the backups are: $(list_backups)"
passes a 'systemctl is-active colod-backup-wanted.path'
step "done"
