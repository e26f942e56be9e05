#!/bin/bash
# Shows that a VM's neighbours notice only that its MAC address has moved, in a takeover, a move and the way back. The VM of a lab runs:
#
#   radvd       as the client's IPv6 router: the default route stays
#   keepalived  with a partner in a second VM: the address that it holds stays, and one that it has given up is not taken back
#   socat       as a multicast receiver, behind a switch that forwards only reported groups
#
#   deploy/test/neighbours.sh BINARY
#
# Needs root. The three programs are downloaded from Debian, and not installed.
set -euo pipefail
binary=$(realpath "${1:?usage: neighbours.sh BINARY}")
name=near$$ tmp=$(mktemp -d)
lab() { "$binary" lab --name "$name" "$@"; }
trap 'lab down >/dev/null; rm -rf "$tmp"' EXIT
die() { echo "neighbours.sh: $*" >&2; exit 1; }
client() { ip netns exec "colod-$name-client" "$@"; }
switch() { ip netns exec "colod-$name-sw" "$@"; }
on() { COLOD_SOCKET=/run/colod-lab/$name/$1/r/api.sock "$binary" "${@:2}"; }
vm() { client ssh -q -F none -o BatchMode=yes -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -i "$key" "root@192.0.2.$1" "${@:2}"; }
await() { # SECONDS WHAT COMMAND...
	local end=$((SECONDS + $1))
	until "${@:3}" >/dev/null 2>&1; do ((SECONDS < end)) || die "$2"; sleep 0.2; done
}
is_protected() { on "$1" status guest --json | python3 -c 'import json, sys; p = json.load(sys.stdin)["pairs"][0]; sys.exit((p["state"], p["role"]) != ("protected", "speaker"))'; }
serves() { client curl -gsf -m 10 -o /dev/null "http://$1/static/1"; }
is_at() { serves "$1" && client ip neigh show "${1//[][]/}" | grep -q "$2"; }
hears_group() {
	client python3 -c 'import socket, sys
s = socket.socket(type=socket.SOCK_DGRAM); s.settimeout(1); s.bind(("192.0.2.1", 0)); s.sendto(b"x", ("239.1.1.1", 5000)); s.recv(1)'
}

# The programs, with all their libraries, in one directory.
mkdir -p "$tmp/debs/partial" "$tmp/opt"
apt-get -qq install --download-only --reinstall --no-install-recommends -o Dir::Cache::archives="$tmp/debs" -o APT::Sandbox::User=root radvd keepalived socat
for deb in "$tmp"/debs/*.deb; do dpkg -x "$deb" "$tmp/root"; done
cp "$tmp"/root/usr/{sbin/{radvd,keepalived},bin/socat} "$tmp/opt/"
LD_LIBRARY_PATH=$tmp/root/usr/lib/x86_64-linux-gnu:$tmp/root/lib/x86_64-linux-gnu ldd "$tmp"/opt/* | awk '$2 == "=>" && $1 != "libc.so.6" { print $3 }' | sort -u | xargs cp -t "$tmp/opt"
echo 'interface eth0 { AdvSendAdvert on; MinRtrAdvInterval 600; MaxRtrAdvInterval 1800; };' >"$tmp/opt/radvd.conf"

key=$(lab up --heartbeat-timeout 3s --json | python3 -c 'import json, sys; print(json.load(sys.stdin)["guest"]["ssh_key"])')
await 120 "not protected on a" is_protected a
switch ip link set brc type bridge mcast_snooping 1 mcast_querier 1 mcast_query_response_interval 100 mcast_startup_query_count 1 mcast_query_interval 360000 \
	mcast_membership_interval 720000
client sysctl -q net.ipv6.conf.lan0.accept_ra=1

# The partner boots as the lab's VM does. It ends with the lab's switch.
mapfile -t boot < <(python3 -c 'import json, sys; a = json.load(sys.stdin)["args"]
for o in "-kernel", "-initrd", "-append": print(o, a[a.index(o) + 1].replace(".10/", ".11/").replace("::10/", "::11/"), sep="\n")' <"/run/colod-lab/$name/a/r/vm/guest/vm.json")
partner=52:54:00:00:00:11
switch ip tuntap add partner mode tap
switch ip link set partner master brc up
switch qemu-system-x86_64 -nodefaults -display none -daemonize -m 256 -serial null "${boot[@]}" \
	-netdev tap,id=n,ifname=partner,script=no,downscript=no -device "virtio-net-pci,netdev=n,romfile=,mac=$partner"
await 180 "the partner does not boot" vm 11 true
own=$(vm 10 cat /sys/class/net/eth0/address)

start_keepalived() { # VM PRIORITY4 PRIORITY6
	printf 'vrrp_instance v%s {\n interface eth0\n virtual_router_id %s\n priority %s\n virtual_ipaddress {\n %s\n }\n}\n' \
		4 4 "$2" 192.0.2.50/24 6 6 "$3" 2001:db8::50/64 >"$tmp/opt/keepalived.conf"
	tar -C "$tmp" -c opt | vm "$1" 'tar -C / -x; mkdir -p /run; LD_LIBRARY_PATH=/opt /opt/keepalived -nlP -f /opt/keepalived.conf >/opt/log 2>&1 &'
}
start_keepalived 10 200 100
vm 10 'echo 1 >/proc/sys/net/ipv6/conf/all/forwarding; ip addr add 2001:db8:99::1/128 dev lo; export LD_LIBRARY_PATH=/opt
	/opt/radvd -n -C /opt/radvd.conf -p /opt/radvd.pid -m stderr >/opt/radvd.log 2>&1 &
	/opt/socat UDP4-RECVFROM:5000,ip-add-membership=239.1.1.1:eth0,fork PIPE >/opt/socat.log 2>&1 &'
await 60 "keepalived does not take its address" is_at '[2001:db8::50]' "$own"
start_keepalived 11 100 200
await 60 "the partner does not take the IPv6 address" is_at '[2001:db8::50]' "$partner"
await 60 "the client gets no route" serves '[2001:db8:99::1]'
await 60 "the VM gets no multicast" hears_group
client ip -6 monitor route neigh >"$tmp/changes" 2>&1 &

move() { # WHAT TO COMMAND...
	switch bridge mdb del dev brc port "lan-$2" grp 239.1.1.1 2>/dev/null || true # as after a long absence
	client ip -6 neigh flush to fe80::/64 # so the VM advertises itself, as for each new client
	serves '[2001:db8:99::1]'
	"${@:3}" >/dev/null
	await 120 "$1: not protected on $2" is_protected "$2"
	! grep -E "^Deleted default|^2001:db8::50 .*$own" "$tmp/changes" || die "$1: the client was told something wrong"
	serves '[2001:db8:99::1]' || die "$1: the VM no longer routes"
	{ is_at 192.0.2.50 "$own" && is_at '[2001:db8::50]' "$partner"; } || die "$1: an address of keepalived has moved"
	await 10 "$1: the VM gets no multicast" hears_group
	switch bridge mdb show | grep -q "lan-$2 grp 239.1.1.1" || die "$1: the switch has not learned the group"
	! vm 11 'grep "v4.*MASTER" /opt/log' || die "$1: the partner has missed the VM"
	echo "$1: the route, both addresses and the group are as before"
}
move takeover b lab fault kill-vm
move move a on b migrate guest
move "the way back" b on a migrate guest
