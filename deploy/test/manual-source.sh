#!/bin/bash
# Types the manual's recipes that need no hosts, in a fresh clone on this machine. Part "lab" has the lab with a Debian, the packages, and the Go
# module. Part "readme" has README's two commands. The tests of the second are units of their own, so make only plans it.
#
#   deploy/test/manual-source.sh BINARY [lab|readme]      (without: both)
# shellcheck disable=SC2317 # functions that hosts_wait calls
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: manual-source.sh BINARY}")
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=typing.sh
source "$here/typing.sh"
trap hosts_finish EXIT
lab=/run/colod-lab/lab
[[ ! -e $lab ]] || die "the recipes use the lab of the default name, which is up: colod lab down"
hosts_down() { [[ ! -e $lab ]] || "$binary" lab down; rm -rf "$HOSTS_DIR"; }
hosts_guard &
disown $!
git clone -q "$top" "$HOSTS_DIR/colod"

if [[ ${2:-lab} == lab ]]; then
	step "a VM in the lab"
	cd "$HOSTS_DIR"
	ln -s "$("$here/disk.sh")/disk.qcow2" web1.qcow2
	PATH=${binary%/*}:$PATH
	typed here lab-up
	serves() { colod lab exec client -- curl -sk -m 10 -o /dev/null https://192.0.2.10/; }
	hosts_wait 300 "the VM does not serve HTTPS" serves
	typed here lab-report
	says checkpoints

	step "the packages"
	cd "$HOSTS_DIR/colod"
	typed here build
	ls dist/colod_*_amd64.deb dist/colod-witness-*-linux-arm64

	step "the Go module"
	mkdir "$HOSTS_DIR/program"
	cd "$HOSTS_DIR/program"
	go mod init program
	printf 'package main\n\nimport _ "colod/compare"\n\nfunc main() {}\n' >main.go
	typed here go-module "s|/path/to/colod|$HOSTS_DIR/colod|"
	go build
fi
if [[ ${2:-readme} == readme ]]; then
	step "README"
	cd "$HOSTS_DIR/colod"
	typed here try 's/^sudo //; s/make test/make -n test/' # make test-debian13 types them with sudo
fi
step "done"
