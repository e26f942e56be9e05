#!/bin/sh
# Written by colod create. It installs and starts the QEMU guest agent, through which colod keeps
# this VM's clock right, and has its files written to disk before a backup.
#
# cloud-init runs it once: after the packages of the user-data, and before its commands. Logins do
# not wait for it. Downloads have a time limit. The installation has none, because one that is cut
# off would damage the package database. Only apk has one limit for both, because it downloads
# while it installs.
package=qemu-guest-agent
PATH=$PATH:/usr/sbin:/sbin

has() { command -v "$1" >/dev/null; }

install_with_apt() {
	export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
	set -- -q -y -o Acquire::Languages=none -o Acquire::Retries=0 -o Acquire::http::Timeout=10 -o DPkg::Lock::Timeout=60
	timeout 180 apt-get "$@" update # another source may fail, and the package may still be there
	set -- "$@" --no-remove --no-install-recommends -o Dpkg::Options::=--force-confold
	timeout 120 apt-get "$@" --download-only install $package && apt-get "$@" --no-download install $package
}

install_with_dnf() {
	set -- -y --setopt=timeout=10 --setopt=retries=1 --setopt=install_weak_deps=False
	timeout 300 dnf "$@" install --downloadonly $package && dnf "$@" install $package
}

install_with_apk() {
	timeout 30 apk update
	apk add --simulate $package >/dev/null && timeout 300 apk add $package
}

if has qemu-ga; then
	:
elif has apt-get; then
	install_with_apt
elif has dnf; then
	install_with_dnf
elif has apk; then
	install_with_apk
fi </dev/null

if ! has qemu-ga; then
	echo "colod: $package could not be installed; install and start it to keep this VM's clock right"
elif has systemctl; then
	systemctl start --no-block $package # at later boots, udev starts it
else
	rc-update add $package && rc-service $package start
fi
exit 0 # cloud-init would report the whole first boot as failed
