#!/bin/bash
# Runs "colod setup" on three fresh hosts of deploy/test/hosts.sh, with the packages that docs/getting-started.md installs: with lines typed
# on each of them, interrupted, repeated and undone, and over ssh. It has to leave the same files, owners and modes as the commands of
# docs/install.md, "By hand". At last the witness is colod-witness, which renews its certificate, is restored from a backup, and outlives a
# restart of its machine. Then "colod protect" has to protect a VM.
#
#   deploy/test/setup.sh BINARY
#
# COLOD_DEB=PATH is taken instead of a package of BINARY.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: setup.sh BINARY}")
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=typing.sh
source "$here/typing.sh"
trap hosts_finish EXIT

# files lists what a setup has written. Keys and certificates differ each time.
files() {
	for n in a b m; do
		on "$n" sh -c 'cd /etc; find colod etcd default/etcd -printf "%p %y %u:%g %m\n" 2>/dev/null | sort; cat colod/colod.yaml default/etcd 2>/dev/null; systemctl is-enabled colod etcd 2>/dev/null; true'
	done
}
# fresh takes the hosts back to where only packages are installed.
fresh() {
	for n in a b m; do
		on "$n" sh -c 'systemctl stop colod etcd 2>/dev/null; rm -rf /etc/colod/* /etc/etcd /var/lib/etcd/colod /var/lib/colod/* /root/colod-ca
			[ ! -e /etc/default/etcd ] || echo "# No settings: etcd has its defaults." >/etc/default/etcd'
	done
}
line() { grep -ao "colod setup $1@[^[:space:]]*" "$HOSTS_DIR/a.out"; } # ROLE: what host a shows to type there
# type_ HOST COMMAND types the command and an Enter for each question on a terminal there.
type_() { printf '\n\n\n' | on "$1" env TERM=dumb script -qefc "$2" /dev/null; }
same() { files >"$HOSTS_DIR/files"; diff "$HOSTS_DIR/byhand" "$HOSTS_DIR/files" >&2 || die "$1 leaves other files than the commands by hand"; }

step "three hosts"
hosts_up a b m
deb=$(hosts_deb 1.0.0)
cp "$deb" "$HOSTS_DIR/a/root/root/"
hosts_ssh a b m
typed a install "s/colod_VERSION_amd64.deb/${deb##*/}/"
on m sh -c "apt-get -q update && apt-get -q -y --no-install-recommends install etcd-server" >"$HOSTS_DIR/m.log" 2>&1 || { cat "$HOSTS_DIR/m.log" >&2; die "etcd"; }
install -m 755 "$binary" "$HOSTS_DIR/m/root/usr/bin/colod"

step "by hand"
typed a hand-certificates
typed a hand-copy
typed a hand-etcd
typed a hand-configuration
hosts_wait 60 "by hand the hosts are not connected" guest_linked a
files >"$HOSTS_DIR/byhand"
fresh
files >"$HOSTS_DIR/fresh"

step "interrupted"
type_ a 'colod setup' >"$HOSTS_DIR/a.out" 2>&1 &
hosts_wait 60 "no line to type" line witness >/dev/null
on a pkill -INT -x colod
wait $! && die "colod setup does not end with an error when it is interrupted"
[[ -z $(on a ls /etc/colod) ]] || die "something is left: $(on a ls /etc/colod)"

step "typed on each host"
began=$SECONDS
type_ a 'colod setup' >"$HOSTS_DIR/a.out" 2>&1 &
first=$!
hosts_wait 60 "no line to type" line host >/dev/null
echo "   after $((SECONDS - began)) s host a shows what to type"
wrong=$(line host | sed 's/0$/x/; t; s/.$/0/')
type_ b "$wrong" >"$HOSTS_DIR/wrong.out" 2>&1 && die "a wrong code is taken"
grep -a refused "$HOSTS_DIR/wrong.out" || die "$(cat "$HOSTS_DIR/wrong.out")"
type_ b "$(line host)" >"$HOSTS_DIR/b.out" 2>&1 &
second=$!
hosts_wait 60 "host b does not wait for the witness" grep -aq "Waiting for the witness" "$HOSTS_DIR/b.out"
type_ m "$(line witness)" >"$HOSTS_DIR/m.out" 2>&1 || { cat "$HOSTS_DIR/m.out" >&2; die "the witness"; }
echo "   after $((SECONDS - began)) s the witness is complete"
wait $second || { cat "$HOSTS_DIR"/[ab].out >&2; die "host b"; }
wait $first || { cat "$HOSTS_DIR/a.out" >&2; die "host a"; }
echo "   after $((SECONDS - began)) s colod runs on both hosts, connected"
sed 's/^/   a: /' "$HOSTS_DIR/a.out"
sed 's/^/   b: /' "$HOSTS_DIR/b.out"
sed 's/^/   m: /' "$HOSTS_DIR/m.out"
same "colod setup"
on a colod setup </dev/null >"$HOSTS_DIR/again.out" || die "a second run on a complete host"
type_ b "$(line host)" >"$HOSTS_DIR/again.out" 2>&1 && die "host b is set up again"
grep -aq "configured already" "$HOSTS_DIR/again.out" || die "$(cat "$HOSTS_DIR/again.out")"
same "a second run"

step "undone"
for n in a b m; do on "$n" colod setup --undo | sed "s/^/   $n: /"; done
for n in a b; do on "$n" rm -r /root/colod-ca; done
files >"$HOSTS_DIR/files"
diff "$HOSTS_DIR/fresh" "$HOSTS_DIR/files" >&2 || die "colod setup --undo does not leave the hosts as they were"
for n in a b; do [[ -z $(on "$n" ls /var/lib/colod) ]] || die "$n has $(on "$n" ls /var/lib/colod)"; done

step "over ssh"
began=$SECONDS
on a colod setup --ssh b --witness-ssh m </dev/null >"$HOSTS_DIR/a.out" 2>&1 || { cat "$HOSTS_DIR/a.out" >&2; die "over ssh"; }
sed 's/^/   a: /' "$HOSTS_DIR/a.out"
echo "   it took $((SECONDS - began)) s"
same "colod setup over ssh"

step "playbooks that would replace it refuse"
mkdir "$HOSTS_DIR/inv"
{ sed "s|^    colod_ca_dir: .*|    colod_ca_dir: $HOSTS_DIR/ca|" "$top/deploy/ansible/inventories/two-nodes/hosts.yml"; hosts_vars | sed 's/^/    /'; } >"$HOSTS_DIR/inv/hosts.yml"
for playbook in rotate-certificates rotate-authority; do
	! hosts_play "$top/deploy/ansible" playbooks/$playbook.yml 2>/dev/null || die "$playbook.yml was accepted"
	grep -q 'colod setup has made' "$HOSTS_DIR/play.log" || die "$(cat "$HOSTS_DIR/play.log")"
	unchanged $playbook.yml
done

step "Debian's etcd gets another address"
on m ip address add 198.51.100.34/24 dev repl0
passes a 'colod setup --witness --witness-ssh m --witness-address 198.51.100.34'
passes b 'colod set copy_rate=50M'
on m ip address del 198.51.100.34/24 dev repl0

step "with colod-witness"
fresh
on m apt-get -q -y purge etcd-server >"$HOSTS_DIR/m.log" 2>&1
"$here/../witness.sh" 1.0.0 "$(go env GOARCH)" "$HOSTS_DIR/a/root/root/colod-witness"
typed a setup 's/colod-witness-VERSION-linux-arm64/colod-witness/'
# shellcheck disable=SC2317 # called by hosts_wait
witness() { on m /usr/local/bin/colod-witness "$@"; }
# shellcheck disable=SC2317 # called by hosts_wait
healthy() { witness status --json | tr -d ' \n' | grep -q '"name":"a","connected":true},{"name":"b","connected":true}.*"healthy":true'; }
hosts_wait 60 "the witness does not know its hosts" healthy
witness status | sed 's/^/   m: /'
ends() { on m openssl x509 -noout -serial -in /var/lib/colod-witness/a/member.pem; }
before=$(ends)
type_ a 'colod setup --witness' >"$HOSTS_DIR/a.out" 2>&1 &
first=$!
hosts_wait 60 "no line for a new certificate" line witness >/dev/null
witness setup "$(line witness | head -1 | cut -d' ' -f3)" | sed 's/^/   m: /'
wait $first || { cat "$HOSTS_DIR/a.out" >&2; die "a new certificate"; }
[[ $(ends) != "$before" ]] || die "the certificate is the old one"
# shellcheck disable=SC2317 # called by hosts_wait
saved() { on m sh -c 'ls /var/lib/colod-witness/a/backups/*.db'; }
hosts_wait 120 "no backup" saved >/dev/null
witness restore a | sed 's/^/   m: /'
hosts_wait 60 "after a restore the witness is not well" healthy
hosts_kill m
hosts_boot m
hosts_wait 120 "after a restart of its machine the witness is not well" healthy
hosts_wait 60 "the hosts are not connected" guest_linked a

step "a VM with a disk of its own"
guest_emulated a b
cp "$("$here/disk.sh")/disk.qcow2" "$HOSTS_DIR/a/root/root/web1.qcow2"
daemons() { for n in a b; do on "$n" systemctl show --value -p MainPID colod; done; }
running=$(daemons)
typed a protect-image 's/ --memory.*/ --memory 512M --yes/'
on b colod status web1 --json | grep -q '"state": *"protected"' || die "on b: $(on b colod status web1)"
[[ $(daemons) == "$running" ]] || die "colod protect has restarted a daemon"

step "a reload"
passes a 'colod config save; colod reload'
on a sed -i 's/^\( *\)- name: "\?web1"\?$/&\n\1  mode: epoch/' /etc/colod/colod.yaml
on a systemctl reload colod
# shellcheck disable=SC2317 # called by hosts_wait
has_new_mode() { on a colod status web1 --json | tr -d ' \n' | grep '"mode":"epoch' | grep -q '"state":"protected"'; }
hosts_wait 300 "the guest is not protected in its new mode" has_new_mode
[[ $(daemons) == "$running" ]] || die "a reload has restarted a daemon"

step "the witness gets another address"
generation=$(ask a "status web1" "j['pairs'][0]['generation']")
on m sh -c 'ip address del 198.51.100.3/24 dev repl0; ip address add 198.51.100.33/24 dev repl0'
: >"$HOSTS_DIR/a.out"
type_ b "$(recipe witness-address)" >"$HOSTS_DIR/a.out" 2>&1 &
first=$!
hosts_wait 60 "no line for a new address" line witness >/dev/null
witness setup "$(line witness | head -1 | cut -d' ' -f3)" --address 198.51.100.33 | sed 's/^/   m: /'
wait $first || { cat "$HOSTS_DIR/a.out" >&2; die "a new address"; }
holds a "status web1" "j['pairs'][0]['generation'] == $generation" || die "the guest has lost its protection"
passes a 'colod migrate web1'
[[ $(daemons) == "$running" ]] || die "a daemon was restarted for the address"
passes b 'colod config save; colod reload; grep 198.51.100.33 /etc/colod/colod.yaml'
passes a 'systemctl restart colod; colod cert renew'
await web1
step "done"
