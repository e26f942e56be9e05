#!/bin/bash
# Renews certificates, and replaces each host from the other one, on three hosts of deploy/test/hosts.sh that "colod setup" has set up: first
# with Debian's etcd, then with colod-witness and a small guest.
#
#   deploy/test/certificates.sh BINARY
#
# COLOD_DEB=PATH is taken instead of a package of BINARY, and COLOD_WITNESS=PATH instead of a new build of colod-witness.
# shellcheck disable=SC2317 # functions that hosts_wait calls
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: certificates.sh BINARY}")
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=typing.sh
source "$here/typing.sh"
trap hosts_finish EXIT

# shown PORT ADDRESS NAME prints the end of the certificate that a running program shows, in seconds. NAME is that of host a's own one.
shown() {
	date +%s -d "$(on a sh -c "openssl s_client -connect $2:$1 -cert /etc/colod/$3.pem -key /etc/colod/$3.key </dev/null 2>/dev/null | openssl x509 -noout -enddate" | cut -d= -f2)"
}
witness_end() { shown 2379 198.51.100.3 etcd; }
end() { date +%s -d "$(on "$1" openssl x509 -noout -enddate -in "/etc/colod/$2.pem" | cut -d= -f2)"; } # HOST node|etcd
ends() { end a node; end a etcd; end b node; end b etcd; witness_end; }
lasts() { (($("$@") > $(date +%s) + 700 * 86400)); }
pids() { for n in "$@"; do on "$n" systemctl show --value -p MainPID colod; done; }
witness_pid() { on m pgrep -x 'etcd|colod-witness'; }
# renew_all HOST renews from there, and checks that all five certificates have a later end, and that nothing was restarted.
renew_all() {
	local before running
	before=$(ends) running=$(pids a b; witness_pid)
	passes "$1" 'colod cert renew'
	paste <(echo "$before") <(ends) | awk '$2 <= $1 { bad = 1 } END { exit bad || NR != 5 }' || die "not all certificates are new"
	[[ $(pids a b; witness_pid) == "$running" ]] || die "the renewal has restarted something"
	for n in a b; do [[ $(on "$n" stat -c %U:%G:%a /etc/colod/{node,etcd}.pem | sort -u) == root:colod:640 ]] || die "$n: owner or mode has changed"; done
}
# shorten HOST FILE AUTHORITY DAYS lets a certificate expire after so many days. The file keeps its key, if it has one.
shorten() {
	local key=${2%.pem}.key
	on "$1" test -e "$key" || key=$2
	on "$1" cat "$2" >"$HOSTS_DIR/old.pem"
	{
		on "$1" openssl x509 -x509toreq -copy_extensions copy -in "$2" -key "$key" |
			on a openssl x509 -req -copy_extensions copy -CA "/root/colod-ca/$3/ca.pem" -CAkey "/root/colod-ca/$3/ca.key" -days "$4"
		sed -n '/BEGIN PRIVATE KEY/,$p' "$HOSTS_DIR/old.pem"
	} >"$HOSTS_DIR/new.pem"
	on "$1" sh -c "cat >$2" <"$HOSTS_DIR/new.pem"
}
# has_authorities HOST: it has both authorities, and only root can read them.
has_authorities() {
	[[ $(on "$1" stat -c %U:%a /root/colod-ca/{nodes,etcd}/ca.key | sort -u) == root:600 ]] || die "$1 does not hold the authorities"
	! on "$1" setpriv --reuid colod --regid colod --clear-groups ls /root/colod-ca/nodes 2>/dev/null || die "the user colod can list the authorities on $1"
}
linked() { on "$1" colod host list | grep -E '^[a-z]+ +up ' >/dev/null; }
lost() { ! linked "$1"; }
# wipe HOST SURVIVOR cuts the power of a host, and boots it with nothing but its packages.
wipe() {
	hosts_kill "$1"
	rm -rf "$HOSTS_DIR/$1"/up/{etc/colod/*,root/colod-ca,var/lib/colod/*,var/lib/colod-images/*}
	hosts_boot "$1"
	hosts_wait 60 "$2 does not miss $1" lost "$2"
}
# replace HOST SURVIVOR
replace() {
	local running
	running=$(pids "$2")
	passes "$2" "colod setup --ssh $1" # as existing scripts do; manual-hosts.sh types colod host add
	[[ $(pids "$2") == "$running" ]] || die "the daemon of $2 was restarted"
	has_authorities "$1"
}
status() { on "$1" colod status web1 --json | tr -d ' \n'; }
generation() { status "$1" | grep -o '"generation":[0-9]*' | head -n 1; }

step "three hosts"
hosts_up a b m
deb=$(hosts_deb 1.0.0)
hosts_ssh a b m
cp -p "$HOSTS_DIR"/a/root/root/.ssh/{config,id_ed25519} "$HOSTS_DIR/b/root/root/.ssh/"
grep '^198' "$HOSTS_DIR/a/root/etc/hosts" >>"$HOSTS_DIR/b/root/etc/hosts"
add() { on "$1" sh -c "apt-get -q update && apt-get -q -y --no-install-recommends install ${*:2}" >"$HOSTS_DIR/$1.log" 2>&1 || { cat "$HOSTS_DIR/$1.log" >&2; return 1; }; }
installs=()
for n in a b; do
	add "$n" qemu-system-x86 qemu-utils libjemalloc2 "/srv/shared/${deb##*/}" &
	installs+=($!)
done
add m etcd-server
for p in "${installs[@]}"; do wait "$p"; done

step "both hosts hold the authorities, and the witness does not"
passes a 'colod setup --ssh b --witness-ssh m'
has_authorities a
has_authorities b
for ca in nodes etcd; do
	! grep -rqsF "$(on a sed -n 2p "/root/colod-ca/$ca/ca.key")" "$HOSTS_DIR"/m/up/{etc,root,var} || die "the witness has the key of the authority $ca"
done

step "renewed from b, with Debian's etcd, after an upgrade"
add a --reinstall "/srv/shared/${deb##*/}"
renew_all b

step "new authorities, with Debian's etcd, and a power cut half way"
# knock ADDRESS PORT KEYS prints whether these keys in /srv/shared open a port. The hosts' port wants a preamble before TLS.
knock() {
	on b python3 - "$@" <<-'END'
		import socket, ssl, sys
		address, port, keys = sys.argv[1:]
		context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
		context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
		context.load_cert_chain(f"/srv/shared/{keys}.pem", f"/srv/shared/{keys}.key")
		raw = socket.create_connection((address, port), 30)
		raw.sendall(b"COLOD\1\5".ljust(16, b"\0") if port == "7420" else b"")
		try:
		    conn = context.wrap_socket(raw)
		    conn.settimeout(5)
		    conn.recv(1) # a refusal comes after the client's part of the handshake
		    print("open")
		except TimeoutError:
		    print("open")
		except ssl.SSLError as e:
		    print("refused" if "ALERT" in e.reason else e)
	END
}
knock_all() { echo "$(knock 198.51.100.1 7420 b-node) $(knock 198.51.100.2 7420 a-node) $(knock 198.51.100.3 2379 b-etcd)"; }
typed a replace-authorities
for n in a b; do on "$n" sh -c "cd /etc/colod; for f in node.pem node.key etcd.pem etcd.key; do cp \$f /srv/shared/$n-\$f; done"; done
doors=$(knock_all)
[[ $doors == "open open open" ]] || die "with the present keys, a, b and the witness are: $doors"
trusts() { [[ $(on "$1" grep -c BEGIN /etc/colod/ca.pem) == "$2" ]]; }
on a systemd-run -q --uid=root sh -c 'colod cert replace'
hosts_wait 60 "b does not trust two authorities" trusts b 2
hosts_kill b
hosts_boot b
replaced() { trusts a 1 && trusts b 1 && ! on a test -e /root/colod-ca/replacement.key; }
hosts_wait 240 "the replacement does not finish" replaced
renew_all b
doors=$(knock_all)
[[ $doors == "refused refused refused" ]] || die "with the old keys, a, b and the witness are: $doors"

step "a site with the authorities on one host"
on b rm -r /root/colod-ca
on a rm /root/colod-ca/group
for n in a b; do
	passes "$n" 'colod setup'
	says "colod setup --share"
done
run b 'colod doctor --config /etc/colod/colod.yaml' || true
says "colod setup --share --ssh b"
fails b 'colod cert renew'
says "colod setup --share"
typed a share
has_authorities b
for n in a b; do ! on "$n" colod setup </dev/null | grep -e --share || die "$n still advises to share"; done

step "the witness from b, with Debian's etcd"
passes b 'colod setup --witness --witness-ssh m'

step "a host with only the address, or only the name, of the lost one"
wipe b a
on b hostname c
fails a 'colod setup --ssh b'
says "hostnamectl set-hostname b"
on b hostname b
on b sh -c 'ip addr add 198.51.100.9/24 dev repl0 && ip route add 198.51.100.1 dev repl0 src 198.51.100.9'
fails a 'colod setup --ssh b'
says "give this machine the address 198.51.100.2"
[[ ! -e $HOSTS_DIR/b/root/root/colod-ca ]] || die "a refused host has the authorities"

step "a host with another name and address"
on b hostname c
passes a 'colod setup --ssh b'
says "colod host remove b"
has_authorities b
wipe b a
on b sh -c 'ip route del 198.51.100.1; ip addr del 198.51.100.9/24 dev repl0'

step "with colod-witness"
on m /usr/local/bin/colod-etcd-cert setup --undo
[[ -z $(on m find /etc/systemd /usr/local -name 'colod-etcd-cert*') ]] || die "colod setup --undo leaves its service on the witness"
on m systemctl disable --now etcd
for n in a b; do on "$n" sh -c 'systemctl stop colod; rm -rf /etc/colod/* /var/lib/colod/* /root/colod-ca'; done
program=$HOSTS_DIR/shared/colod-witness
if [[ -n ${COLOD_WITNESS:-} ]]; then cp "$COLOD_WITNESS" "$program"; else "$here/../witness.sh" 1.0.0 "$(go env GOARCH)" "$program"; fi
witness='--witness-ssh m --witness-program /srv/shared/colod-witness'
passes a "colod setup --ssh b $witness"

step "the timer renews what is due, and nothing else"
shorten a /etc/colod/node.pem nodes 100
shorten m /var/lib/colod-witness/a/member.pem etcd 100
! lasts witness_end || die "the witness does not show its short certificate"
before=$(end a etcd)
on a systemctl is-active -q colod-cert-renew.timer || die "the timer does not run"
passes a 'systemctl start colod-cert-renew'
lasts end a node || die "node.pem was not renewed"
lasts witness_end || die "the witness's certificate was not renewed"
[[ $(end a etcd) == "$before" ]] || die "etcd.pem was renewed, and was not due"

step "a host that is off catches up"
before=$(end b node)
hosts_kill b
fails a 'colod cert renew --wait 5s --json'
tr -d ' \n' <"$out" | grep -q '"machine":"b","state":"pending"' || die "b is not named"
hosts_boot b
later() { (($(end b node) > before)); }
hosts_wait 60 "b does not catch up" later

step "a host that was off until its certificates expired"
shorten b /etc/colod/node.pem nodes 0
shorten b /etc/colod/etcd.pem etcd 0
hosts_kill b
hosts_wait 60 "a does not miss b" lost a
hosts_boot b
hosts_wait 90 "b does not come back" linked a
lasts end b etcd || die "etcd.pem was not renewed"

step "a guest does not notice a renewal"
guest_emulated a b
boot_sector "$HOSTS_DIR/a/root/root/web1.img"
passes a 'colod protect /root/web1.img --name web1 --memory 64M --yes'
hosts_wait 120 "web1 is not protected" protected a web1
before=$(generation a)
renew_all a
loaded() { on "$1" journalctl -u colod --since "@$(($(end "$1" node) - 730 * 86400))" | grep -q "new certificates are in use"; }
for n in a b; do hosts_wait 30 "the daemon of $n does not use its new certificate" loaded "$n"; done
protected a web1 || die "web1 has lost its protection"
[[ $(generation a) == "$before" ]] || die "the generation has changed"

step "b replaces a, and then a replaces b"
for hosts in "a b" "b a"; do
	read -r gone left <<<"$hosts"
	wipe "$gone" "$left"
	replace "$gone" "$left"
	guest_emulated "$gone"
	hosts_wait 180 "web1 is not protected again" protected "$left" web1
done

step "the witness from b, and a renewal among the new machines"
passes b "colod setup --witness $witness"
[[ $(on m ls /var/lib/colod-witness) == a ]] || die "the witness has a second group of hosts"
renew_all b
step "one host is left, and nobody has the authorities"
on b rm -r /root/colod-ca
wipe a b
fails b 'colod setup --ssh a'
says "Lost authorities"
typed b new-authorities
on m sh -c 'systemctl disable --now colod-witness@a; rm -rf /var/lib/colod-witness /var/lib/private/colod-witness'
fails b "colod setup --witness $witness"
says "colod witness accept --force"
ANSWER=accept typed b witness-force
replace a b
guest_emulated a
hosts_wait 180 "web1 is not protected again" protected b web1
step "done"
