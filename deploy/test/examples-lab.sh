#!/bin/bash
# Runs the examples of "colod lab ... --help" on this machine. They run in namespaces with their own /run, /var/tmp and processes, so
# "colod lab down --all" does not see other labs, and nothing is left if the test is killed.
#
#   deploy/test/examples-lab.sh BINARY
#
# Needs root, and what make setup installs and disk.sh needs.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: examples-lab.sh BINARY}")
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
if [[ ${2-} != --inside ]]; then
	guest_make
	"$here/disk.sh" >/dev/null
	exec unshare --mount --pid --fork --kill-child --mount-proc "$0" "$binary" --inside
fi
HOSTS_DIR=/run/examples
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=typing.sh
source "$here/typing.sh"
mount -t tmpfs none /run
install -D "$binary" "$HOSTS_DIR/bin/colod"
mount -t tmpfs none /var/tmp
export PATH=$HOSTS_DIR/bin:$PATH TMPDIR=/var/tmp
cd /var/tmp

lab_protected() { colod lab status --json | grep -Eq '"state": "(protected|checkpointing)"'; }
await_lab() { hosts_wait 240 "the lab's guest is not protected" lab_protected; }
no_labs() { [[ -z $(colod lab list) ]] || die "labs are left: $(colod lab list)"; }

step "a first lab"
passes here 'colod lab up'
passes here 'colod lab exec client -- curl -s http://192.0.2.10/counter'
says '^1$'
passes here 'colod lab fault kill-vm'
passes here 'colod lab status'
passes here 'colod lab exec client -- curl -s http://192.0.2.10/counter'
says '^2$'
passes here 'colod lab exec b -- ip addr'
says br0
passes here 'colod lab down'
no_labs

step "faults of the network and of etcd"
passes here 'colod lab up --paths 2 --arbiter etcd --members 3'
passes here 'colod lab fault blip --path 1 --for 2s'
passes here 'colod lab fault stop-arbiter --member m2'
passes here 'colod lab fault partition --from a --to b'
passes here 'colod lab fault heal'
await_lab
passes here 'colod lab down'

step "many VMs"
passes here 'colod lab up --vms 8 --defaults'
passes here 'colod lab down'

step "two labs at once"
passes here 'colod lab up --native'
passes here 'colod lab up --name two --smp 2 --memory 512M --json'
passes here 'colod lab down --all'
no_labs

step "a disk image"
ln -s "$("$here/disk.sh")/disk.qcow2" web1.qcow2
passes here 'colod lab up --image web1.qcow2 --mac 52:54:00:12:34:56 --address 10.0.0.5/24'
says 'guest 10.0.0.5'
passes here 'colod lab down'

step "demo"
passes here 'colod lab demo'
passes here 'colod lab demo --json'
no_labs
passes here 'colod lab demo --keep'
[[ -n $(colod lab list) ]] || die "the lab of the demo is gone"
passes here 'colod lab down --all'

step "torture"
passes here 'colod lab torture --for 30s'
passes here 'colod lab torture --seed 7 --for 30s --nodes 3 --paths 2 --arbiter etcd --members 3 --json'
passes here 'colod lab torture --seed 7 --from 12 --steps 1'
no_labs
step "done"
