#!/bin/bash
# The tasks of an administrator's second day, on hosts of deploy/test/hosts.sh with colod's default timeouts. Three guests are under checked
# load, and keep their generations while each task is done with at most two commands and no editor. Then changes meet each other and faults:
# all hosts must end with one description that has every confirmed change. Last, each host and the witness are replaced.
#
#   deploy/test/second-day.sh BINARY
#
# Needs a machine without other work. KEEP=DIR keeps the logs, and COLOD_DEB=PATH is taken instead of a package of BINARY.
# shellcheck disable=SC2317 # functions that hosts_wait calls
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: second-day.sh BINARY}")
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=typing.sh
source "$here/typing.sh"
trap hosts_finish EXIT
shared=$HOSTS_DIR/shared images=/var/lib/colod-images
busy=(one two three)

qemu() { on "$1" pgrep -fa "qemu-system.*/vm/$2/"; } # HOST GUEST: its command line
generations() { ask a status "[(p['pair'], p['generation']) for p in j['pairs'] if p['pair'] != 'web1']"; }
daemons() { for n in a b; do on "$n" systemctl show --value -p InvocationID colod; done; }
watch() { untouched=$(generations; daemons); }
# unnoticed TASK: since watch, the busy guests have kept their generations, and the daemons their processes.
unnoticed() {
	load_check "$1"
	[[ $(generations; daemons) == "$untouched" ]] || die "$1 has touched other guests: $untouched, and now $(generations; daemons)"
}
# prepare HOST gives a host what the emulated guests need, which have no boot loader.
prepare() {
	cp "$HOSTS_DIR"/{vmlinuz,initrd.img} "$HOSTS_DIR/$1/root/usr/share/"
	on "$1" ln -sfn /srv/shared/nas /mnt/nas
	guest_emulated "$1"
}
mails() { grep -c '^Subject:' "$HOSTS_DIR/mail.log" || true; }
# mail_server takes mail over TLS from a client that knows the password.
mail_server() {
	openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=mail -addext subjectAltName=IP:198.51.100.254 \
		-keyout "$HOSTS_DIR/mail.key" -out "$shared/mail.pem" 2>/dev/null
	controller python3 -u - "$shared/mail.pem" "$HOSTS_DIR/mail.key" >"$HOSTS_DIR/mail.log" 2>&1 <<-'END' &
		import base64, socketserver, ssl, sys
		tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
		tls.load_cert_chain(*sys.argv[1:])
		class Mail(socketserver.BaseRequestHandler):
		    def handle(self):
		        f, known = tls.wrap_socket(self.request, server_side=True).makefile("rwb"), False
		        def say(text): f.write(text.encode() + b"\r\n"); f.flush()
		        say("220 mail")
		        for line in f:
		            verb = line[:4].upper()
		            if verb == b"EHLO": say("250-mail\r\n250 AUTH PLAIN")
		            elif verb == b"AUTH":
		                known = base64.b64decode(line.split()[2]).endswith(b"\0sesame")
		                say("235 ok" if known else "535 wrong password")
		            elif verb == b"QUIT": return say("221 bye")
		            elif not known: say("530 log in first")
		            elif verb == b"DATA":
		                say("354 go on")
		                for text in iter(f.readline, b".\r\n"): print(text.decode().rstrip())
		                say("250 ok")
		            else: say("250 ok")
		socketserver.ThreadingTCPServer(("198.51.100.254", 465), Mail).serve_forever()
	END
	disown $! # it ends with its network
}

step "three hosts"
hosts_up a b m
deb=$(hosts_deb 1.0.0)
guest_find
hosts_ssh a b m
cp -p "$HOSTS_DIR"/a/root/root/.ssh/{config,id_ed25519} "$HOSTS_DIR/b/root/root/.ssh/"
grep '^198' "$HOSTS_DIR/a/root/etc/hosts" >>"$HOSTS_DIR/b/root/etc/hosts"
for n in a b; do echo 'UserKnownHostsFile /dev/null' >>"$HOSTS_DIR/$n/root/root/.ssh/config"; done
installs=()
for n in a b m; do
	packages="qemu-system-x86 qemu-utils libjemalloc2 /srv/shared/${deb##*/}"
	[[ $n != m ]] || packages=etcd-server
	on "$n" sh -c "apt-get -q update && apt-get -q -y --no-install-recommends install $packages" >"$HOSTS_DIR/$n.log" 2>&1 &
	installs+=($!)
done
for pid in "${installs[@]}"; do wait "$pid" || die "$(cat "$HOSTS_DIR"/[abm].log)"; done
hosts_keep a b m
mkdir -p "$shared/nas/colod"
mail_server
passes a 'colod setup --ssh b --witness-ssh m'
for n in a b; do prepare "$n"; done

step "three guests under checked load"
loads=''
for i in 0 1 2; do
	g=${busy[i]}
	GUEST_DISK=32M guest_pair "$g" "192.0.2.1$i" "2001:db8::1$i" "$g" "52:54:00:12:34:0$i" |
		sed "/ hold:/d; s|\[a, b\]|[{name: a, address: '198.51.100.1:7420'}, {name: b, address: '198.51.100.2:7420'}]|; s|$images/tcg|/usr/lib/tcg|" |
		sed "s|$images/vmlinuz|/usr/share/vmlinuz|; s|$images/initrd|/usr/share/initrd|" >"$shared/$g.yaml"
	mkfs.ext4 -q "$HOSTS_DIR/a/root$images/$g.img" 32M >/dev/null
	on a chown colod: "$images/$g.img"
	on a sh -c "colod config add /srv/shared/$g.yaml && colod reload" >"$out" 2>&1 || die "$(cat "$out")"
	loads+="{\"name\": \"echo-$g\", \"kind\": \"echo\", \"host\": \"192.0.2.1$i\", \"rate\": 1000}, {\"name\": \"count-$g\", \"kind\": \"counter\", \"host\": \"192.0.2.1$i\", \"rate\": 1}, "
done
loads="[${loads%, }]"
answers() { client timeout 10 curl -sf -o /dev/null "http://$1/static/1" && client timeout 10 bash -c "</dev/tcp/$1/7"; }
for i in 0 1 2; do hosts_wait 300 "guest $i does not answer" answers "192.0.2.1$i"; done # an emulated guest boots much faster while nobody copies it
for g in "${busy[@]}"; do
	on b sh -c "colod config add /srv/shared/$g.yaml && colod reload" >"$out" 2>&1 || die "$(cat "$out")"
	await "$g"
done
load_start
watch

step "another VM"
boot_sector "$HOSTS_DIR/a/root/root/web1.img"
passes a 'colod protect /root/web1.img --name web1 --memory 64M --yes'
passes b 'colod set web1 grace=0s' # it does not shut itself down
await web1
unnoticed "another VM"

step "more memory"
passes b 'colod set web1 memory=96M --restart'
await web1
for n in a b; do qemu "$n" web1 | grep -Eq -e '-m (size=)?96' || die "on $n: $(qemu "$n" web1)"; done
unnoticed "more memory"

step "add a disk, and enlarge it"
passes b 'colod disk add web1 100M'
passes a 'colod status web1'
says "wait for its next start: disks\[1\]"
passes a 'colod set web1 --restart'
await web1
passes b 'colod disk resize web1 200M --disk 1'
await web1
for n in a b; do on "$n" sh -c "qemu-img info -U $images/web1-disk1-*.qcow2" | grep -q 'virtual size: 200 MiB' || die "on $n the disk has not grown"; done
unnoticed "a disk"

step "mail"
on b sh -c 'echo sesame >/root/mail-password'
typed b mail 's|mail.example.org:587|198.51.100.254:465 notify.ca=/srv/shared/mail.pem|'
passes a 'colod notify test'
(($(mails) > 0)) || die "no mail has arrived: $(cat "$HOSTS_DIR/mail.log")"
! grep -rqa sesame "$HOSTS_DIR/m/up/var/lib" "$HOSTS_DIR"/[ab]/up/var/{log,lib/colod/audit.log} || die "the witness or a log has the password"
unnoticed "mail"

step "the web page, by an ssh tunnel and by TLS"
controller ssh -f -N -i "$HOSTS_DIR/key" -o "UserKnownHostsFile=$HOSTS_DIR/known_hosts" -o ExitOnForwardFailure=yes -L 8080:/run/colod/page.sock root@198.51.100.2 >/dev/null 2>&1
controller curl -s http://localhost:8080/v1/overview | grep -q 'show a token' || die "the tunnel asks for no token"
passes a 'colod set api.listen=:7443'
passes a 'colod access create alice --role operate'
token=$(grep -o 'colod_[^ ]*' "$out")
controller curl -sf -H "Authorization: Bearer $token" http://localhost:8080/v1/overview | grep -q '"three"' || die "the tunnel shows no guests"
on a cat /etc/colod/ca.pem >"$HOSTS_DIR/ca.pem"
page() { controller curl -sf --cacert "$HOSTS_DIR/ca.pem" --resolve "$1:7443:$2" -H "Authorization: Bearer $token" "https://$1:7443/v1/overview" | grep -q '"three"'; }
hosts_wait 20 "a has no page" page a 198.51.100.1
hosts_wait 20 "b has no page" page b 198.51.100.2
unnoticed "the web page"

step "nightly backup"
passes b 'colod set backup.to=/mnt/nas/colod backup.keep=14'
on a systemctl start colod-nightly # as its timer does
for g in "${busy[@]}" web1; do compgen -G "$shared/nas/colod/$g/*" >/dev/null || die "$g has no backup"; done
unnoticed "nightly backup"

step "renew certificates"
passes b 'colod cert renew'
unnoticed "new certificates"

step "remove a VM, and restore it"
passes b 'colod delete web1 --disks --yes'
for n in a b; do
	[[ -z $(on "$n" find "$images" -name 'web1*') ]] || die "$n has $(on "$n" ls "$images")"
	! on "$n" colod status --all | grep web1 || die "$n still shows web1"
done
unnoticed "a removal"
passes a 'echo web1 | colod restore web1 /mnt/nas/colod/web1'
await web1
qemu b web1 | grep -Eq -e '-m (size=)?96' || die "the restored guest: $(qemu b web1)"
unnoticed "a restore"

step "replace the witness"
passes b 'colod shutdown web1'
hosts_wipe m
fails a 'colod set three mode=epoch'
says "nothing was changed"
passes b 'colod setup --witness --witness-ssh m'
unnoticed "a new witness"
for n in a b; do holds "$n" "status web1" "j['pairs'][0]['state'] == 'stopped'" || die "on $n the stopped guest is not stopped"; done
passes a 'colod start web1'
await web1

step "a change of one busy guest, from both hosts at once"
others() { ask a status "[(p['pair'], p['generation']) for p in j['pairs'] if p['pair'] != 'three']"; }
before=$(others) confirmed=()
# change HOST PORT adds a tolerance to a guest, which is a change that no other one replaces.
change() { on "$1" colod set three "tolerances+={name: t$2, port: $2, header: Date}" >>"$HOSTS_DIR/changes.log" 2>&1; }
change a 1 &
change b 2 || die "$(cat "$HOSTS_DIR/changes.log")"
wait $! || die "$(cat "$HOSTS_DIR/changes.log")"
confirmed+=(1 2)
settings() { ask "$1" site "j['settings'], [h.get('open') for h in j['hosts']]"; }
agree() { [[ $(settings a) == "$(settings b)" && $(settings a) == *'[None, None]' ]]; }
# one_description WHAT
one_description() {
	local port n
	hosts_wait 60 "after $1 the hosts do not agree" agree
	for port in "${confirmed[@]}"; do settings a | grep -q "\"t$port\"" || die "after $1, change $port is lost: $(settings a)"; done
	await "${busy[@]}" web1
	load_check "$1"
}
one_description "two changes at once"
[[ $(others) == "$before" ]] || die "other guests were touched: $before, and now $(others)"

step "a change while the witness is off"
hosts_kill m
! change a 3 || die "a change is confirmed without the witness"
hosts_boot m
hosts_wait 60 "no change after the witness is back" change b 4
confirmed+=(4)
one_description "the witness was off"
[[ $(others) == "$before" ]] || die "other guests were touched: $before, and now $(others)"

step "changes during which the daemon is killed"
port=10
for delay in 0.02 0.05 0.08 0.12 0.2 0.4; do
	port=$((port + 1))
	change b $port &
	sleep $delay # the moment of the fault
	on b systemctl kill -s KILL --kill-whom=main colod
	if wait $!; then confirmed+=("$port"); fi
	hosts_wait 60 "colod does not return" on b colod site >/dev/null
done
change b 19 || die "$(cat "$HOSTS_DIR/changes.log")" # and both daemons right after the answer
confirmed+=(19)
for n in b a; do on "$n" systemctl kill -s KILL --kill-whom=main colod; done
for n in a b; do hosts_wait 60 "colod does not return" on "$n" colod site >/dev/null; done
one_description "kills of the daemon"
echo "   confirmed: ${confirmed[*]}; kept: $(settings a | grep -o '"t[0-9]*"' | tr -d '"t' | xargs)"

step "a change while a host is off, and that host is then replaced"
hosts_kill b
alone() { holds "$1" status "all(p['state'] == 'solo' for p in j['pairs'])"; }
hosts_wait 60 "a does not continue alone" alone a
change a 20 || die "$(cat "$HOSTS_DIR/changes.log")"
confirmed+=(20)
hosts_boot b
one_description "a host was off"
hosts_wipe a
hosts_wait 60 "b does not take over" alone b
before=$(on b systemctl show -p InvocationID colod)
passes b 'colod setup --ssh a'
prepare a
one_description "a new host"
[[ $(on b systemctl show -p InvocationID colod) == "$before" ]] || die "the daemon of b was restarted"
before=$(mails)
passes a 'colod notify test'
(($(mails) > before)) || die "the new host sends no mail"
hosts_wait 20 "the new host has no page" page a 198.51.100.1
passes a 'colod site'
passes b 'colod migrate one'
await one
load_stop "a switchover to the new host"
step "done"
