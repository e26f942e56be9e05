#!/bin/bash
# What colod says on hosts of deploy/test/hosts.sh. nodes_up installs it by its package, with the lab's guest as pair guest1 and
# the ownership records in a directory that the hosts share, or with HOSTS_KVM in etcd on the controller. Sourced by the tests, after
# hosts.sh and guest.sh.

status() { on "$1" colod status guest1 --json; }
is() { # HOST WORD STATE: what the status says of the pair there; what it says of other nodes is further to the right
	status "$1" 2>/dev/null | grep -E "^ {6}\"$2\": \"($3)\"" >/dev/null # not -q, which would break the pipe
}
speaks() { is "$1" speaker "$1"; }
solo() { is "$1" state solo; }
generation() { status "$1" | sed -n 's/.*"generation": \([0-9]*\),.*/\1/p'; }
other() { [[ $1 == a ]] && echo b || echo a; }
protected_by() { speaks "$1" && is "$1" state 'protected|checkpointing' && is "$2" state 'protected|checkpointing'; }
either() { protected_by a b || protected_by b a; }

# nodes_up HOST... boots the hosts, the first of which runs the guest, and waits until it is protected.
nodes_up() {
	local shared=$HOSTS_DIR/shared deb n i=0 making=() nodes='' heartbeat='{interval: 50ms, timeout: 3s}' arbiter='{file: {path: /srv/shared/arbiter, shared: true}}'
	nodes_boot "$@"
	# shellcheck disable=SC2154 # set by the test
	"$binary" cert ca --dir "$shared/ca" >/dev/null
	for n in "$@"; do
		i=$((i + 1))
		nodes+="{name: $n, address: \"198.51.100.$i:7420\"}, "
	done
	if [[ -n ${HOSTS_KVM:-} ]]; then
		nodes_etcd
		# shellcheck disable=SC2154 # of kvm-hosts.sh
		heartbeat="{interval: $kvm_interval, timeout: $kvm_timeout}"
		arbiter="{etcd: {endpoints: ['https://198.51.100.254:2379']}}"
	fi
	i=0
	for n in "$@"; do
		i=$((i + 1))
		nodes_make "$n" "198.51.100.$i" >"$HOSTS_DIR/making-$n" 2>&1 &
		making+=($!)
	done
	for n in "$@"; do
		wait "${making[0]}" || { tail -n 20 "$HOSTS_DIR/making-$n" >&2; return 1; }
		making=("${making[@]:1}")
	done
	if [[ -n ${GUEST_DISK:-} ]]; then # made here: Debian 13's smallest installation has no mkfs.ext4
		truncate -s "$GUEST_DISK" "$shared/guest1.img"
		mkfs.ext4 -q "$shared/guest1.img"
		on "$1" sh -c 'cp --sparse=always /srv/shared/guest1.img /var/lib/colod-images/ && chown colod: /var/lib/colod-images/guest1.img'
	fi
	if [[ -n ${HOSTS_KVM:-} ]]; then # checkpoints of a booting guest take an emulated host minutes
		for n in "$@"; do on "$n" sync; done # what the test has written must survive a power cut; colod has not run yet
		on "$1" systemctl start colod
		hosts_wait "${GUEST_WAIT:-120}" "the guest does not boot" guest_answers || { status "$1" >&2; return 1; }
		! declare -F nodes_unprotected >/dev/null || nodes_unprotected
	fi
	for n in "$@"; do on "$n" systemctl start colod; done
	hosts_wait 300 "not protected" protected_by "$1" "$2" || { status "$1" >&2; return 1; }
	hosts_wait "${GUEST_WAIT:-120}" "the guest does not answer" guest_answers
}

# nodes_boot HOST... boots the hosts, and makes the package meanwhile, whose path on them is $deb.
nodes_boot() {
	local making
	hosts_deb 1.0.0 >"$HOSTS_DIR/deb" &
	making=$!
	hosts_up "$@"
	wait $making
	deb=/srv/shared/$(basename "$(cat "$HOSTS_DIR/deb")")
}

# nodes_make HOST ADDRESS installs and configures a node, with the variables of nodes_up.
nodes_make() {
	local n=$1 f
	"$binary" cert host "$n" --dir "$shared/ca"
	on "$n" sh -c "apt-get -q update &&
		apt-get -q -y --no-install-recommends install qemu-system-x86 qemu-utils libjemalloc2 nftables $deb"
	on "$n" sh -c "mkdir -p /var/lib/colod-images /etc/systemd/system/colod.service.d &&
		printf '[Service]\nReadWritePaths=/srv/shared/arbiter\n' >/etc/systemd/system/colod.service.d/arbiter.conf &&
		cp /srv/shared/ca/ca.pem /etc/colod/ && cp /srv/shared/ca/$n.pem /etc/colod/node.pem && cp /srv/shared/ca/$n.key /etc/colod/node.key"
	for f in vmlinuz initrd.img tcg-shim.so; do
		[[ ! -e $HOSTS_DIR/$f ]] || on "$n" sh -c "cat >/var/lib/colod-images/$f" <"$HOSTS_DIR/$f"
	done
	on "$n" sh -c 'cat >/etc/colod/colod.yaml' <<-END
		node: $n
		listen: $2:7420
		tls: {ca: ca.pem, cert: node.pem, key: node.key}
		heartbeat: $heartbeat
		arbiter: $arbiter
		pairs:
		$(guest_pair guest1 192.0.2.10 2001:db8::10 vm0 52:54:00:12:34:56 | sed "s/nodes: .*/nodes: [${nodes%, }]/")
	END
	on "$n" sh -c 'chown -R root:colod /etc/colod && chown -R colod: /var/lib/colod-images && chmod 640 /etc/colod/* && systemctl daemon-reload'
}

# nodes_etcd runs an etcd on the controller.
nodes_etcd() {
	local ca=$HOSTS_DIR/shared/ca
	"$binary" cert host etcd --address 198.51.100.254 --dir "$ca" >/dev/null
	controller etcd --data-dir "$HOSTS_DIR/etcd" --listen-client-urls https://198.51.100.254:2379 --advertise-client-urls https://198.51.100.254:2379 \
		--listen-peer-urls http://127.0.0.1:2380 --cert-file "$ca/etcd.pem" --key-file "$ca/etcd.key" --trusted-ca-file "$ca/ca.pem" \
		--client-cert-auth >"$HOSTS_DIR/etcd.log" 2>&1 </dev/null &
}

# bond_up HOST NETWORK puts a bond with two cables, and a switch for them, in the place of the host's card.
bond_up() {
	local own="ip link set $2-bond master br0" address
	address=$(<"$HOSTS_DIR/$1/address")
	[[ $2 == lan ]] || own="ip addr flush repl0; ip addr add $address/24 dev $2-bond"
	on "$1" sh -ec "ip link add $2-switch up type bridge mcast_snooping 0
		ip link add $2-bond address \$(cat /sys/class/net/${2}0/address) type bond mode active-backup miimon 100
		for c in 1 2; do
			ip link add $2-card\$c type veth peer name $2-port\$c
			ip link set $2-port\$c master $2-switch up
			ip link set $2-card\$c master $2-bond
		done
		sysctl -q net.ipv4.conf.all.arp_ignore=1
		ip link set $2-bond up
		ip link set ${2}0 address \$(cat /sys/class/net/$2-port1/address) master $2-switch
		$own"
}
