#!/bin/bash
# Runs the examples of colod's --help on hosts of deploy/test/hosts.sh: a, b, later c, and the witness m. Each example is one quoted
# argument, which TestExamplesAreRun in cmd/internal/cli looks for. Those of colod lab are in examples-lab.sh.
#
#   deploy/test/examples.sh BINARY
#
# Needs root, and Debian's packages for "colod trial image". KEEP=DIR keeps the logs, and COLOD_DEB=PATH is taken instead of a package of
# BINARY.
# shellcheck disable=SC2016,SC2317 # the hosts' shells expand the commands; functions that hosts_wait calls
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "${1:?usage: examples.sh BINARY}")
# shellcheck source-path=SCRIPTDIR source=hosts.sh
source "$here/hosts.sh"
# shellcheck source-path=SCRIPTDIR source=guest.sh
source "$here/guest.sh"
# shellcheck source-path=SCRIPTDIR source=typing.sh
source "$here/typing.sh"
trap hosts_finish EXIT
mkdir -p "$HOSTS_DIR"/{bin,here}
ln -s "$binary" "$HOSTS_DIR/bin/colod"
PATH=$HOSTS_DIR/bin:$PATH
cd "$HOSTS_DIR/here"

home=$HOSTS_DIR/a/root/root images=/var/lib/colod-images

# begin HOST COMMAND runs a command in the background. finish [SIGNAL] waits until it has passed, after sending it the signal.
begin() {
	begun=$1
	: >"$HOSTS_DIR/begun.log"
	out=$HOSTS_DIR/begun.log passes "$1" "echo \$\$ >/run/begun; exec $2" &
	begun_pid=$!
}
shows() { hosts_wait 120 "the output lacks: $1" grep -aq -e "$1" "$HOSTS_DIR/begun.log"; }
signal() { on "$begun" sh -c "kill -$1 \$(cat /run/begun)"; }
finish() {
	[[ -z ${1-} ]] || signal "$1"
	wait "$begun_pid"
	cp "$HOSTS_DIR/begun.log" "$out"
}
line() { shows "colod setup $1@" && grep -ao -m 1 "colod setup $1@[^[:space:]]*" "$HOSTS_DIR/begun.log"; } # ROLE: what setup shows to type there
gives_json() { passes "$1" "$2 >/run/json; python3 -m json.tool /run/json >/dev/null"; } # on standard output: warnings go to the other
exists() { on "$1" env -C /root test -s "$2" || die "$1 has no $2"; }
undo() { for n in "$@"; do passes "$n" 'colod setup --undo; rm -rf colod-ca'; done; }
# patient HOST... prepares hosts for emulated guests on a machine that has other work.
patient() {
	for n in "$@"; do on "$n" sh -c 'sed -i -e "\$a heartbeat: {interval: 250ms, timeout: 5s}" -e /^heartbeat:/d /etc/colod/colod.yaml && systemctl restart colod'; done
	guest_emulated "$@"
}

web1() { ask "$1" 'status web1' "j['pairs'][0].get('$2')"; } # HOST KEY
is() { [[ $(web1 "$1" "$2") == "$3" ]]; }
becomes() { hosts_wait 120 "on $1, $2 of web1 does not become $3" is "$@"; }
# on_a waits until web1 is protected, and makes a its primary.
on_a() {
	await web1
	is a speaker a || { passes a 'colod migrate web1' && await web1; }
}
qemu() { on "$1" pgrep -f '^[^ ]*qemu-system.*web1'; }
has_argument() { on a cat "/proc/$(qemu a)/cmdline" | tr '\0' ' ' | grep -E -e "$1" >/dev/null || die "QEMU has no argument $1"; }
kill_qemu() { on "$1" kill -KILL "$(qemu "$1")"; }
# impatient has colod power a boot sector off, because that ignores the power button.
impatient() { passes a 'colod set web1 grace=0s' && await web1; }
witness() { on m systemctl "$1" colod-witness@a; }

# mail_server takes mail on port 587, after STARTTLS.
mail_server() {
	openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=mail -addext subjectAltName=DNS:mail.example.org \
		-keyout mail.key -out "$home/mail.pem" 2>/dev/null
	controller python3 -u - "$home/mail.pem" mail.key >"$HOSTS_DIR/mail.log" 2>&1 <<-'END' &
		import socketserver, ssl, sys
		tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
		tls.load_cert_chain(*sys.argv[1:])
		class Mail(socketserver.BaseRequestHandler):
		    def handle(self):
		        f = self.request.makefile("rwb")
		        def send(text): f.write(text.encode() + b"\r\n"); f.flush()
		        send("220 mail")
		        while verb := f.readline()[:4].upper():
		            if verb == b"EHLO": send("250-mail\r\n250 STARTTLS")
		            elif verb == b"STAR":
		                send("220 ready")
		                f = tls.wrap_socket(self.request, server_side=True).makefile("rwb")
		            elif verb == b"QUIT": return send("221 bye")
		            elif verb == b"DATA":
		                send("354 go on")
		                for text in iter(f.readline, b".\r\n"): print(text.decode().rstrip())
		                send("250 ok")
		            else: send("250 ok")
		server = socketserver.ThreadingTCPServer(("198.51.100.254", 587), Mail)
		print("listening")
		server.serve_forever()
	END
	disown $! # it ends with its network
	hosts_wait 20 "no mail server" grep -q listening "$HOSTS_DIR/mail.log"
}

# capture HOST ADDRESS COMMAND runs tcpdump while a client fetches a page of the host.
capture() {
	on "$1" ip link property add dev repl0 altname eth0
	on "$1" systemd-run -q -u web python3 -m http.server -d /usr/share/common-licenses 80
	hosts_wait 60 "$1 has no web server" controller curl -sf -o /dev/null "http://$2/BSD"
	begin "$1" "$3"
	shows "listening on"
	controller curl -sf -o /dev/null -H 'Host: web' "http://$2/BSD"
	hosts_wait 20 "the capture is not complete" captured "$1"
	finish TERM
	on "$1" systemctl stop web
}
captured() { signal USR2 && (($(on "$1" sh -c 'tcpdump -r - "tcp[tcpflags] & tcp-fin != 0" </root/web1.pcap' | wc -l) >= 2)); }

get() { client curl -sf -m 20 -o /dev/null "http://192.0.2.10/$1"; }
diverged() { get date && on a colod report suggest | grep 'header: Date' >/dev/null; }

step "four hosts"
hosts_up a b m c
deb=$(hosts_deb 1.0.0)
guest_find
hosts_ssh a b m c
cp -p "$home"/.ssh/{config,id_ed25519} "$HOSTS_DIR/b/root/root/.ssh/"
grep '^198' "$HOSTS_DIR/a/root/etc/hosts" >>"$HOSTS_DIR/b/root/etc/hosts"
installs=()
for n in a b m c; do
	packages="qemu-system-x86 qemu-utils libjemalloc2 /srv/shared/${deb##*/}"
	[[ $n != m ]] || packages=etcd-server
	on "$n" sh -c "apt-get -q update && apt-get -q -y --no-install-recommends install $packages" >"$HOSTS_DIR/$n.log" 2>&1 &
	installs+=($!)
done
for pid in "${installs[@]}"; do wait "$pid" || die "$(cat "$HOSTS_DIR"/[abmc].log)"; done
install -m 755 "$binary" "$HOSTS_DIR/m/root/usr/bin/colod"
hosts_install a tcpdump libvirt-daemon-system libvirt-clients
hosts_install b tcpdump

step "a host that is not set up"
gives_json a 'colod version --json'
passes a 'colod doctor'
passes a 'colod config schema > colod.schema.json'
passes a 'python3 -m json.tool colod.schema.json >/dev/null'
passes a 'colod config example > /etc/colod/colod.yaml'
passes a 'grep -q ^pairs: /etc/colod/colod.yaml; rm /etc/colod/colod.yaml'
passes a 'colod cert ca --dir /root/colod-ca/nodes'
exists a colod-ca/nodes/ca.key
passes a 'colod cert ca --dir . --name "colod rack 7" --days 3650'
passes a 'openssl x509 -noout -subject -in ca.pem; rm -r colod-ca ca.pem ca.key'
says "colod rack 7"

step "compare"
capture a 198.51.100.1 'tcpdump -i eth0 -s 0 -w web1.pcap tcp port 80'
first=$EPOCHSECONDS
until ((EPOCHSECONDS > first)); do sleep 0.1; done # for another Date header
capture b 198.51.100.2 'tcpdump -i eth0 -s 0 -w web1.pcap tcp port 80'
on a scp b:web1.pcap /root/web2.pcap
fails a 'colod compare web1.pcap web2.pcap' # exit status 1: something differs
says Date
echo 'tolerances: [{name: date, port: 80, header: Date}]' >"$home/try.yaml"
passes a 'colod compare web1.pcap web2.pcap --tolerances try.yaml'

step "setup, with lines that are typed on the other machines"
begin a 'colod setup'
out=$HOSTS_DIR/b.log passes b "$(line host)" &
second=$!
passes m "$(line witness)"
wait "$second"
finish
guest_linked a || die "the hosts are not connected"
begin a 'colod setup --witness'
passes m "$(line witness)"
finish

step "setup, with an etcd that runs already"
passes a 'cp /etc/colod/etcd-ca.pem ca.pem; cp /etc/colod/etcd.pem a.pem; cp /etc/colod/etcd.key a.key'
undo a b
on m sh -c 'systemctl stop etcd && rm -r /var/lib/etcd/colod && systemctl start etcd'
begin a 'colod setup --etcd https://198.51.100.3:2379 --etcd-ca ca.pem --etcd-cert a.pem --etcd-key a.key'
passes b "$(line host)"
finish
guest_linked a || die "the hosts are not connected"
undo a b m

step "setup over ssh, and the daemon without systemd"
passes a 'colod setup --ssh b --witness-ssh m --yes'
passes a 'systemctl stop colod; cp /etc/colod/*.{yaml,pem,key} .'
passes a 'colod config check /etc/colod/colod.yaml'
gives_json a 'colod config check colod.yaml --json'
for example in 'colod run' 'colod run --config ./colod.yaml'; do
	begin a "$example"
	hosts_wait 60 "the hosts are not connected" guest_linked a
	finish TERM
done
on a sh -c 'rm -r /run/colod; chown -R colod: /var/lib/colod; systemctl start colod'
undo a b m

step "setup with colod-witness"
on m systemctl disable --now etcd
"$here/../witness.sh" 1.0.0 amd64 "$home/colod-witness-1.0.0-linux-amd64"
passes a 'colod setup --ssh b --witness-ssh m --witness-program colod-witness-1.0.0-linux-amd64'
passes a 'colod setup --witness --witness-ssh m --witness-program colod-witness-1.0.0-linux-amd64'
patient a b
gives_json a 'colod doctor --config /etc/colod/colod.yaml --json'
passes a 'colod site'
gives_json a 'colod site --json'
passes a 'colod host list'
says '^b  *up'
gives_json a 'colod host list --json'

step "certificates, tokens and mail"
passes a 'colod cert client prometheus --role metrics --ca-dir /root/colod-ca/nodes'
passes a 'colod cert client alice --role operate --ca-dir /root/colod-ca/nodes --days 90'
passes a 'colod cert host c --ca-dir /root/colod-ca/nodes'
passes a 'colod cert host member1 --address 198.51.100.11 --ca-dir /root/colod-ca/etcd'
passes a 'openssl verify -CAfile colod-ca/nodes/ca.pem prometheus.pem alice.pem c.pem; openssl verify -CAfile colod-ca/etcd/ca.pem member1.pem'
gives_json a 'colod cert renew --json'
passes a 'colod access create alice --role operate'
says colod_
passes a 'colod access list'
says 'alice  *operate'
passes a 'colod access delete alice'
passes a 'colod access delete alice --certificate'
gives_json a 'colod access create grafana --print-only --json'
mail_server
for n in a b; do echo '198.51.100.254 mail.example.org' >>"$HOSTS_DIR/$n/root/etc/hosts"; done
passes a 'colod set mail.to=admin@example.org mail.server=mail.example.org:587'
passes a 'colod set notify.ca=/root/mail.pem'
passes a 'colod notify test'
grep -q '^To: .*admin@example.org' "$HOSTS_DIR/mail.log" || die "no mail has arrived: $(cat "$HOSTS_DIR/mail.log")"

step "import"
boot_sector web1.img
qemu-img convert -O qcow2 web1.img "$home/web1.qcow2"
passes a 'colod import web1.qcow2 --node a=198.51.100.1 --node b=198.51.100.2 --bridge br0'
says 'name: web1'
passes a "rm $images/web1*"
qemu-img convert -O vmdk -o subformat=streamOptimized web1.img web1.vmdk
cat >web1.ovf <<'END'
<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1" xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1"
  xmlns:rasd="http://schemas.dmtf.org/wbem/wscim/1/cim-schema/2/CIM_ResourceAllocationSettingData">
  <References><File ovf:id="file1" ovf:href="web1.vmdk"/></References>
  <DiskSection><Disk ovf:diskId="disk1" ovf:capacity="1048576" ovf:fileRef="file1"/></DiskSection>
  <VirtualSystem ovf:id="web1"><VirtualHardwareSection>
    <Item><rasd:InstanceID>1</rasd:InstanceID><rasd:ResourceType>3</rasd:ResourceType><rasd:VirtualQuantity>1</rasd:VirtualQuantity></Item>
    <Item><rasd:InstanceID>2</rasd:InstanceID><rasd:ResourceType>4</rasd:ResourceType><rasd:VirtualQuantity>64</rasd:VirtualQuantity>
      <rasd:AllocationUnits>byte * 2^20</rasd:AllocationUnits></Item>
    <Item><rasd:InstanceID>3</rasd:InstanceID><rasd:ResourceType>17</rasd:ResourceType><rasd:HostResource>ovf:/disk/disk1</rasd:HostResource></Item>
    <Item><rasd:InstanceID>4</rasd:InstanceID><rasd:ResourceType>10</rasd:ResourceType><rasd:Connection>LAN</rasd:Connection></Item>
  </VirtualHardwareSection></VirtualSystem>
</Envelope>
END
tar -cf "$home/appliance.ova" web1.ovf web1.vmdk
passes a 'colod import appliance.ova --bridge br0 > web1.yaml'
passes a "grep 'memory: 64M' web1.yaml; rm $images/*"
printf '%s\n' 'security_driver = "none"' 'cgroup_controllers = [ ]' 'namespaces = [ ]' 'remember_owner = 0' >>"$HOSTS_DIR/a/root/etc/libvirt/qemu.conf"
cat >"$home/domain.xml" <<'END'
<domain type="qemu">
  <name>web1</name>
  <memory unit="MiB">64</memory>
  <os><type arch="x86_64" machine="pc">hvm</type></os>
  <features><acpi/></features>
  <devices>
    <disk type="file"><driver name="qemu" type="qcow2"/><source file="/var/lib/libvirt/images/web1.qcow2"/><target dev="vda" bus="virtio"/></disk>
    <interface type="bridge"><source bridge="br0"/><model type="virtio"/></interface>
  </devices>
</domain>
END
passes a 'systemctl restart libvirtd; cp web1.qcow2 /var/lib/libvirt/images/; virsh define domain.xml'
passes a 'virsh dumpxml web1 | colod import - --check'
passes a 'virsh dumpxml web1 | colod import - > web1.yaml'
passes a 'colod config add web1.yaml'
passes a 'ssh b colod config add <web1.yaml'
for n in a b; do passes "$n" 'colod reload'; done
await web1
passes a 'colod shutdown web1 --now'
becomes b state stopped
for n in a b; do
	passes "$n" 'colod config remove web1'
	passes "$n" "colod reload; rm $images/web1*"
done

step "protect"
ANSWER=web1 passes a 'colod protect ./web1.qcow2 --memory 512M --smp 2'
await web1
has_argument '-m (size=)?512'
impatient
ANSWER=web1 passes a 'colod delete web1 --disks'
[[ -z $(on a ls "$images") ]] || die "images are left: $(on a ls "$images")"
passes a 'colod protect web1 --check'
ANSWER=web1 passes a 'colod protect web1'
await web1
impatient
passes a 'colod protect web1 --timeout 10m'

step "look at it"
passes a 'colod status'
says web1
gives_json a 'colod status web1 --json'
passes b 'colod list'
says web1
gives_json b 'colod list --json'
passes a 'colod status --all'
says web1
interrupted a 'colod status --watch' web1
passes b 'colod show web1'
says vm.memory=
gives_json b 'colod show web1 --json'
interrupted a 'colod top' web1
interrupted a 'colod top web1 --interval 500ms' web1
passes a 'colod top --once'
says web1
passes a 'colod events'
says protected
passes a 'colod events web1 --since 7d'
says protected
passes a 'colod events --since 2026-01-31T12:00:00Z'
interrupted a 'colod events --follow --json' web1
gives_json a 'colod checkpoint web1 --json'
passes a 'colod audit'
says checkpoint
passes a 'colod audit web1 --limit 20 --json'
says checkpoint

step "move it"
on_a
passes a 'colod migrate web1 b'
becomes a speaker b
await web1
passes a 'colod migrate web1'
becomes b speaker a
await web1
passes a 'colod host drain'
says 'Moved away: web1'
passes a 'colod host resume'
is a speaker a || die "web1 is not back"
passes a 'colod failover web1'
becomes a speaker b
await web1
for example in 'colod host handover' 'colod host handover --within 1m'; do
	from=$(web1 a speaker)
	passes "$from" "$example"
	! is "$from" speaker "$from" || die "$from is still the primary"
	on "$from" systemctl restart colod
	await web1
done
passes a 'colod maintenance on --reason "new switch in rack 3"'
passes a 'colod status web1'
says "new switch in rack 3"
passes a 'colod maintenance off'
passes a 'colod maintenance on web1'
passes a 'colod maintenance off'

step "pause, stop and start"
on_a
passes a 'colod pause web1'
passes a 'colod resume web1'
await web1
passes a 'colod reset web1'
for example in 'colod shutdown web1' 'colod shutdown web1 --now'; do
	await web1
	passes a "$example"
	becomes a state stopped
	passes a 'colod start web1'
done
on_a
ANSWER=stop passes a 'colod host stop --with-guests'
hosts_wait 60 "the daemon has not ended" on a sh -c '! pgrep -x colod >/dev/null'
! qemu a || die "the guest still runs"
on a systemctl start colod
passes a 'colod start web1'
await web1
ANSWER=web1 passes a 'colod delete web1 --keep-entry'
passes a 'colod start web1 --create'
await web1
gives_json a 'colod delete web1 --keep-entry --yes --json'
passes a 'colod start web1 --create'

step "release and adopt"
on_a
passes a 'colod release web1'
passes a 'colod adopt web1'
on_a
gives_json a 'colod release web1 --force --json'
kill_qemu a
ANSWER=web1 passes a 'colod start web1 --force'
on_a
passes a 'colod shutdown web1 --now'
passes a 'colod adopt web1 --arguments'
arguments=$(sed 's/CHARDEV/null/; s|SOCKET|/run/web1.qmp|; s/TAP/own0/' "$out" | tr '\n' ' ')
on a mkdir -p /etc/systemd/system/colod.service.d
rights='CAP_KILL CAP_SYS_PTRACE CAP_DAC_OVERRIDE CAP_DAC_READ_SEARCH' # for a QEMU of another user
printf '%s\n' '[Service]' {CapabilityBoundingSet,AmbientCapabilities}="$rights" ProtectProc=default >"$HOSTS_DIR/a/root/etc/systemd/system/colod.service.d/adopt.conf"
passes a 'systemctl daemon-reload; systemctl restart colod'
preload=/usr/lib/tcg-shim.so
[[ $guest_accel == tcg ]] || preload=''
passes a "systemd-run -E LD_PRELOAD=$preload qemu-system-x86_64 -accel $guest_accel -display none $arguments"
hosts_wait 60 "QEMU has no tap" on a ip link set own0 master br0 up
hosts_wait 60 "QEMU has no monitor" on a test -S /run/web1.qmp
own=$(qemu a)
passes a 'colod adopt web1 --monitor /run/web1.qmp --check'
says "it fits"
passes a 'colod adopt web1 --monitor /run/web1.qmp'
await web1
[[ $(qemu a) == "$own" ]] || die "the adopted VM was replaced"
passes a 'colod shutdown web1 --now; rm -r /etc/systemd/system/colod.service.d; systemctl daemon-reload; systemctl restart colod; colod start web1'

step "snapshots"
on_a
passes a 'colod snapshot create web1'
passes a 'colod snapshot create web1 before-update'
passes a 'colod snapshot list web1'
says before-update
gives_json a 'colod snapshot list web1 --json'
passes a 'rm web1.qcow2'
passes a 'colod snapshot clone web1 before-update web1.qcow2'
qemu-img compare web1.img "$home/web1.qcow2"
ANSWER=web1 passes a 'colod snapshot rollback web1 before-update'
await web1
passes a 'colod snapshot delete web1 before-update'
passes a 'colod snapshot create web1 before-update --memory'
await web1
passes a 'colod snapshot rollback web1 before-update --yes --json'
await web1
ANSWER=web1 passes a 'colod snapshot rollback web1 before-update --boot'

step "backups"
on_a
on a mkdir /backup
passes a 'colod backup web1 /backup/web1.qcow2'
passes a 'colod backup web1 /backup/web1.qcow2 --replace --rate 50M'
qemu-img compare web1.img "$HOSTS_DIR/a/root/backup/web1.qcow2"
passes a 'colod backup web1 /backup/monday.qcow2'
passes a 'colod backup web1 /backup/tuesday.qcow2 --base /backup/monday.qcow2'
passes a 'colod restore web1 /backup/web1.qcow2 --check'
ANSWER=web1 passes a 'colod restore web1 /backup/web1.qcow2'
await web1
passes a 'colod backup --all /backup --keep 7'
passes a 'colod backup list web1'
gives_json a 'colod backup list web1 /backup --json'
passes a 'colod restore web1 /backup/web1 --yes'
for n in a b; do on "$n" mkdir -p /mnt/nas/colod; done
passes a 'colod set backup.to=/mnt/nas/colod backup.keep=14'

step "disks"
on_a
passes a 'colod disk verify web1'
passes a 'colod disk verify web1 --rate 200M'
gives_json a 'colod disk verify web1 --json'
image=$HOSTS_DIR/b/root$images/web1.qcow2
offset=$(qemu-img map -U --output=json "$image" | python3 -c 'import json, sys; print(json.load(sys.stdin)[0]["offset"])')
echo damage | dd of="$image" bs=1 seek=$((offset + 100)) conv=notrunc status=none
fails a 'colod disk verify web1'
passes a 'colod disk repair web1'
await web1
ANSWER=web1 fails a 'colod disk choose web1 b' # TestRestoredWitness has disks that have parted
says "there is nothing to choose"
passes a 'colod disk verify web1'
passes a 'colod disk resize web1 4G'
await web1
passes a 'colod disk add web1 1G --restart'
passes a 'colod disk list --here'
passes a 'colod disk list web1'
says '^1  *1G'
await web1
passes a 'rm -r /backup/web1'
passes a 'colod backup web1 /backup/web1/ --json'
exists a /backup/web1/web1-disk1.qcow2
passes a 'colod disk resize web1 2G --disk 1'
await web1
passes a 'colod disk remove web1 --disk 1 --restart'
await web1
passes a 'colod network add web1 --bridge br0 --restart'
await web1
passes a 'colod network remove web1 --restart'
await web1

step "settings"
passes a 'colod set web1 mode=epoch'
passes a 'colod config save'
passes a 'grep "mode:.*epoch" /etc/colod/colod.yaml'
passes a 'colod set web1 --unset mode'
# The mark of ISO 9660 in sector 16 makes it a CD for colod.
for n in a b; do on "$n" sh -c "{ head -c 32769 /dev/zero; printf CD001; } >$images/tools.iso; truncate -s 1M $images/tools.iso"; done
passes a 'colod set web1 cdroms=/var/lib/colod-images/tools.iso'
passes a "colod set web1 'tolerances+={name: date, port: 80, header: Date}'"
on_a
passes a 'colod set web1 memory=512M smp=2 --restart'
on_a
has_argument '-m (size=)?512'
has_argument tools.iso

step "export"
passes a 'virsh undefine web1; mkdir /srv/vm'
passes a 'colod shutdown web1'
passes a 'colod export web1 --to /srv/vm'
[[ $guest_accel == kvm ]] || on a sed -i -E '/<domain /s/kvm/qemu/' /srv/vm/web1.xml
passes a 'virsh define /srv/vm/web1.xml'
passes a 'virsh undefine web1; colod delete web1 --disks --yes'

step "a guest with an operating system"
for n in a b; do cp "$HOSTS_DIR"/{vmlinuz,initrd.img} "$HOSTS_DIR/$n/root/usr/share/"; done
guest_pair web1 192.0.2.10 2001:db8::10 web1 52:54:00:12:34:56 |
	sed "s|\[a, b\]|[{name: a, address: '198.51.100.1:7420'}, {name: b, address: '198.51.100.2:7420'}]|; s|$images/tcg|/usr/lib/tcg|" |
	sed "s|$images/|/usr/share/|" >"$home/web1.yaml"
printf '      %s\n' 'screen: true' 'on_crash: reboot' >>"$home/web1.yaml"
passes a 'colod config add web1.yaml; colod reload; colod start web1 --create' # a VM of this name was deleted
hosts_wait 300 "the guest does not answer" guest_answers # an emulated guest boots much faster while nobody copies it
passes a 'ssh b "colod config add && colod reload" <web1.yaml'
on_a

step "console and screen"
interrupted a 'colod console web1' colod-guest '\035'
passes a 'echo reboot | colod console web1'
passes a 'colod console web1 --log'
says '^reboot' # the guest has no shell there, but its terminal echoes
interrupted a 'colod vnc web1' 'connect a VNC viewer'
interrupted a 'colod vnc web1 --port 5901' :5901
interrupted a 'colod vnc web1 --unix ~/web1.vnc' /root/web1.vnc
# The host has no display, so its viewer only reads the greeting of the VNC server.
cat >"$HOSTS_DIR/a/root/usr/bin/vncviewer" <<'END'
#!/bin/bash
head -n 1 <"/dev/tcp/127.0.0.1/${1##*:}" >/root/greeting
END
on a chmod +x /usr/bin/vncviewer
passes a 'colod vnc web1 --viewer'
passes a 'grep RFB greeting'

step "divergences"
begin a 'colod record web1 -o web1.rec --for 10s'
while kill -0 "$begun_pid" 2>/dev/null; do get date; done
finish
hosts_wait 300 "the copies do not diverge" diverged
passes a 'colod replay web1.rec'
passes a 'colod replay web1.rec --tolerances try.yaml --list'
passes a 'colod report list --last 20'
passes a 'colod report list web1 --last 20'
passes a 'colod report list --since 2h --json'
passes a 'colod report show 1'
gives_json a 'colod report stats web1 --json'
passes a 'colod report summary --since 24h'
passes a 'colod report export --format html -o divergences.html'
exists a divergences.html
on a rm /root/divergences.html
passes a 'colod report export -o divergences.html'
passes a 'colod report export --format pcapng -o divergences.pcapng --since 1h'
passes a 'tcpdump -n -c 1 -r - <divergences.pcapng'
passes a 'colod report suggest'
passes a 'colod report suggest --since 24h'
passes a 'colod report suggest web1 --apply'
says date-80

step "trial" # its guest gets vm.env of web1, which it needs without KVM
passes here 'colod trial image guest'
mv guest "$HOSTS_DIR/b/root/root/"
passes b 'scp -r guest root@a:'
passes a 'colod trial --guest guest --with=b --load=10s --restart-colod'
passes a 'colod trial --guest /root/guest --json --report /tmp/trial'
exists a /tmp/trial.txt

step "a crash"
on_a
keys=$(compgen -G "$(guest_cache)" | sort -V | tail -n 1)
client ssh -i "$keys/id_ecdsa" -o "UserKnownHostsFile=$keys/known_hosts" -o BatchMode=yes root@192.0.2.10 \
	'(sleep 0.3; echo c >/proc/sysrq-trigger) >/dev/null 2>&1 </dev/null &' </dev/null
hosts_wait 120 "a has not noticed the crash" holds a 'crashes web1' "len(j['crashes']) > 0"
passes a 'colod crashes web1'
says "has crashed"
passes a "id=$(ask a 'crashes web1' "j['crashes'][0]['id']"); "'colod crashes web1 --id "$id"'
says "has crashed"
passes a 'colod crashes web1 --screen crash.png'
passes a 'head -c 4 crash.png | grep -aq PNG'
hosts_wait 300 "the guest does not answer after its reboot" guest_answers
passes a 'colod reboot web1'
hosts_wait 300 "the guest does not answer after its orderly reboot" guest_answers
passes a 'colod shutdown web1 --grace 2m'
! grep "in time" "$out" || die "the guest has not shut itself down"
ANSWER=web1 passes a 'colod delete web1'

step "a third host"
fails a 'colod setup --ssh c'
says 'colod host add NAME --ssh c'
passes a 'colod setup --add --ssh c' # a hidden flag for existing scripts, which makes a spare
patient c
passes a 'colod protect ./web1.qcow2 --memory 64M --with b --yes'
on_a
passes a 'colod migrate web1 --to c'
hosts_wait 120 "c has no copy" protected c web1
passes a 'colod migrate web1 --to c --role primary --timeout 10m'
becomes c speaker c
hosts_wait 120 "the guest is not protected" protected c web1
passes a 'colod host add c --ssh c'
hosts_kill c
await web1
passes a 'colod host remove c'
passes a 'colod cert replace --off c'
passes a 'colod cert replace'

step "the witness is away, and the primary's VM dies"
# stranded leaves b with a secondary that may not take over.
stranded() {
	on_a
	witness stop
	kill_qemu a
	becomes b state claiming
}
stranded
# It is refused until b's first attempt to reach the witness has failed.
ANSWER=web1 hosts_wait 60 "the forced takeover is refused" run b 'colod failover web1 --force'
becomes b state solo
witness start
stranded
hosts_wait 60 "the forced takeover is refused" run b 'colod failover web1 --force --yes --json'
becomes b state solo
witness start

step "the witness and a host are lost"
on_a
hosts_kill b
becomes a state solo
on m sh -c 'systemctl disable -q --now colod-witness@a; rm -rf /var/lib/colod-witness /var/lib/private/colod-witness'
fails a 'colod setup --witness --witness-ssh m --witness-program colod-witness-1.0.0-linux-amd64'
says "colod witness accept --force"
ANSWER=accept passes a 'colod witness accept --force'
passes a 'colod set web1 grace=0s' # needs the witness
step "done"
