#!/bin/bash
# Installs the tarball with the commands of docs/install.md, in a copy of this system that ends with the script (root).
#
#   deploy/test/tarball.sh TARBALL
set -euo pipefail
tarball=$(realpath "${1:?usage: tarball.sh TARBALL}")
if [[ -z "${COLOD_APART:-}" ]]; then # mounts of a namespace of its own are gone when it ends
	COLOD_APART=yes exec unshare --mount "$0" "$tarball"
fi
fail() { echo "tarball.sh: $*" >&2; exit 1; }

mount -t tmpfs tmpfs /mnt
mkdir /mnt/{new,work,root}
mount -t overlay overlay -o lowerdir=/,upperdir=/mnt/new,workdir=/mnt/work /mnt/root
mount -t proc proc /mnt/root/proc
mount --bind /dev /mnt/root/dev
mkdir /mnt/root/mnt/colod
tar -C /mnt/root/mnt/colod --strip-components=1 -xf "$tarball"
"$(dirname "$0")"/recipe.sh tarball >/mnt/root/mnt/commands
inside() { env -u TMPDIR chroot /mnt/root "$@"; }
# The manager does not run there.
sed -i 's/^ *systemctl daemon-reload$//' /mnt/root/mnt/commands
inside sh -exc 'cd /mnt/colod; . /mnt/commands'
inside systemd-analyze verify --man=no --recursive-errors=no /etc/systemd/system/colod.service /etc/systemd/system/colod-handover.service
inside id colod
[[ $(inside stat -c %U:%a /var/lib/colod-images) == colod:750 ]] || fail "the directory of the images is not colod's"
inside setpriv --reuid colod --regid colod --clear-groups /usr/bin/colod version
said=$(inside /usr/bin/colod compare /etc/passwd /etc/passwd 2>&1) || true
[[ $said == *"not a capture"* ]] || fail "colod compare does not find its program: $said"
