#!/bin/bash
# The lab's guest on hosts of deploy/test/hosts.sh, and a load on it that checks
# each byte. Sourced by the tests, after hosts.sh.

# guest_cache prints a pattern for the directory of this system's guest in the cache of colod lab.
guest_cache() (
	# shellcheck source=/dev/null
	. /etc/os-release
	echo "${XDG_CACHE_HOME:-$HOME/.cache}/colod/guest-*-$ID-${VERSION_CODENAME:-${VERSION_ID:-rolling}}"
)

# guest_make has colod lab fill its cache, unless the guest is there, with the shim if the VMs are emulated.
# shellcheck disable=SC2154 # binary is the test's
guest_make() {
	if compgen -G "$(guest_cache)/initrd-*.img" >/dev/null && [[ -n $(hosts_accel) ]]; then
		[[ $(hosts_accel) == tcg && -z ${HOSTS_KVM:-} ]] || return 0
		! compgen -G "${XDG_CACHE_HOME:-$HOME/.cache}/colod/tcg-shim-*.so" >/dev/null || return 0
	fi
	"$binary" lab --name "make-$$" up --heartbeat-timeout 3s >&2 && "$binary" lab --name "make-$$" down >&2
}

# guest_find takes kernel, initial file system and, without KVM, the shim from the cache of colod lab.
guest_find() {
	local cache=${XDG_CACHE_HOME:-$HOME/.cache}/colod newest
	guest_make
	newest=$(compgen -G "$(guest_cache)/initrd-*.img" | xargs -d '\n' ls -t | sed -n 1p)
	# Copies: another colod may drop them from the cache.
	cp "${newest%/*}/vmlinuz" "$HOSTS_DIR/vmlinuz"
	cp "$newest" "$HOSTS_DIR/initrd.img"
	guest_accel=$(hosts_accel)
	[[ -z ${HOSTS_KVM:-} ]] || guest_accel=kvm
	if [[ $guest_accel == tcg ]]; then
		# shellcheck disable=SC2012
		cp "$(ls -t "$cache"/tcg-shim-*.so | head -1)" "$HOSTS_DIR/tcg-shim.so"
	fi
}

# guest_emulated HOST... lets colod protect guests there without KVM, with the repairs of colod lab. It does nothing on hosts
# whose KVM works. A /dev/kvm that opens does not show that.
guest_emulated() {
	local n
	guest_find
	[[ $guest_accel == tcg ]] || return 0
	for n in "$@"; do
		on "$n" sh -c 'cat >/usr/lib/tcg-shim.so' <"$HOSTS_DIR/tcg-shim.so"
		on "$n" sh -c 'sed -i "s|^spare: {|&env: {LD_PRELOAD: /usr/lib/tcg-shim.so}, |" /etc/colod/colod.yaml && systemctl restart colod'
	done
	# The first host may still show the connection that the restart of the second one has ended.
	for n in "${@: -1}" "$1"; do hosts_wait 60 "the hosts are not connected" guest_linked "$n"; done
}
# guest_linked HOST: it is connected with another one. The list also has the host itself.
guest_linked() { (($(on "$1" colod host list --json | tr -d ' \n' | grep -o '"linked":true,"up":true' | wc -l) > 1)); }

# guest_images prints them as colod_images.
guest_images() {
	local f all=''
	for f in vmlinuz initrd.img tcg-shim.so; do
		[[ ! -e $HOSTS_DIR/$f ]] || all+="{src: $HOSTS_DIR/$f, dest: /var/lib/colod-images/$f}, "
	done
	echo "[${all%, }]"
}

# guest_pair NAME IPV4 IPV6 TAP MAC prints an element of colod_pairs. GUEST_CPU and GUEST_SMP are its processor's model and number;
# GUEST_DISK=64M gives it a disk of this size, on which redis keeps its data. GUEST_MEMORY is 256M unless it is given. GUEST_AGENT=yes has
# colod keep the guest's clock. GUEST_APPEND is added to its kernel's parameters. GUEST_DISPLAY is the device of a screen.
guest_pair() {
	cat <<END
  - name: $1
    nodes: [a, b]
    network: {bridge: br0, tap: $4, mac: "$5"}
END
	[[ $guest_accel == kvm && -z ${HOSTS_KVM:-} ]] || echo "    hold: {min: 200ms, max: 1s}" # an emulated guest or host is slow
	[[ -z ${GUEST_DISK:-} ]] || echo "    disks: [{path: /var/lib/colod-images/$1.img, format: raw, size: $GUEST_DISK}]"
	cat <<END
    vm:
      accel: $guest_accel
      cpu: ${GUEST_CPU:-qemu64}
      smp: ${GUEST_SMP:-1}
      memory: ${GUEST_MEMORY:-256M}
      kernel: /var/lib/colod-images/vmlinuz
      initrd: /var/lib/colod-images/initrd.img
END
	[[ -z ${GUEST_DISPLAY:-} ]] || printf '      %s\n' 'screen: true' "args: [-device, $GUEST_DISPLAY]"
	[[ -z ${GUEST_AGENT:-} ]] || echo "      agent: true"
	[[ $guest_accel != tcg ]] || echo "      env: {LD_PRELOAD: /var/lib/colod-images/tcg-shim.so}"
	echo "      append: console=ttyS0 quiet loglevel=4 nokaslr panic=-1 tsc=reliable no_timer_check mitigations=off audit=0 nowatchdog" \
		"rootfstype=ramfs ipv6.autoconf=0 net.ifnames=0${GUEST_DISK:+ colod.disk=vda} colod.ip4=$2/24 colod.ip6=$3/64 colod.seed=00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff${GUEST_APPEND:+ $GUEST_APPEND}"
}

# guest_answers says whether the guest's services are there: they do not all start in one moment. It leaves /counter to the load, which counts.
guest_answers() {
	local limit=$((10 * ${HOSTS_PATIENCE:-1}))
	client timeout "$limit" curl -sf -o /dev/null http://192.0.2.10/static/1 && client timeout "$limit" bash -c '</dev/tcp/192.0.2.10/7'
}

# load_start begins, with the program $binary, connections that stay open until load_stop: those of $loads, which deploy/lab/workload/client
# explains. The first two are one that is echoed and one that counts.
loads='[{"kind": "echo", "host": "192.0.2.10", "rate": 4000}, {"kind": "counter", "host": "192.0.2.10", "rate": 4}]'
load_start() {
	rm -f "$HOSTS_DIR/load.in"
	mkfifo "$HOSTS_DIR/load.in"
	: >"$HOSTS_DIR/load.out"
	# shellcheck disable=SC2154 # set by the test
	client "$binary" lab client <"$HOSTS_DIR/load.in" >"$HOSTS_DIR/load.out" 2>"$HOSTS_DIR/load.err" &
	load_pid=$!
	exec {load_fd}>"$HOSTS_DIR/load.in"
	echo "$loads" >&"$load_fd"
	load_last='0 0'
	load_check "its beginning"
}

# load_check WHAT fails if a byte was lost, repeated or changed, or a connection broke, and
# waits until both have gone on since the last check.
load_check() {
	local end=$((SECONDS + 120 * ${HOSTS_PATIENCE:-1})) now
	while :; do
		now=$(load_ask report) || { echo "the load did not survive $1:" >&2; tail -1 "$HOSTS_DIR/load.out" >&2; return 1; }
		read -r load_echo load_count _ <<<"$now"
		read -r last_echo last_count _ <<<"$load_last"
		((load_echo > last_echo && load_count > last_count)) && break
		((SECONDS < end)) || { echo "the load did not go on after $1: $now" >&2; return 1; }
		sleep 1
	done
	load_last=$now
	echo "   $1: no byte lost, repeated or changed; $load_echo rounds echoed, counted to $load_count"
}

# load_ask sends a request and prints the rounds of both, if all is well.
load_ask() {
	load_say "$1" || return 1
	tail -1 "$HOSTS_DIR/load.out" | python3 -c '
import json, sys
all = json.load(sys.stdin)
for r in all:
    if r.get("error") or r["lost"] or r["repeated"] or r["corrupt"]:
        sys.exit(1)
print(*[r["rounds"] or r["bytes"] for r in all])'
}

# load_say sends a request; the answer is the last line of load.out.
load_say() {
	local lines end=$((SECONDS + 60))
	lines=$(wc -l <"$HOSTS_DIR/load.out")
	echo "$1" >&"$load_fd" || return 1
	until (($(wc -l <"$HOSTS_DIR/load.out") > lines)); do
		((SECONDS < end)) && kill -0 "$load_pid" 2>/dev/null || return 1
		sleep 0.1
	done
}

# load_wait prints how long a client waited at most since the last "load_ask mark", in ms.
load_wait() {
	tail -1 "$HOSTS_DIR/load.out" | python3 -c 'import json, sys; print(round(max(r["pause_ms"] for r in json.load(sys.stdin))))'
}

# load_stop ends the connections in order, and checks them for the last time.
load_stop() {
	load_check "$1"
	echo stop >&"$load_fd"
	exec {load_fd}>&-
	wait "$load_pid" || { echo "the load failed at its end" >&2; return 1; }
	tail -1 "$HOSTS_DIR/load.out" | python3 -c '
import json, sys
bad = [r for r in json.load(sys.stdin) if not r["done"] or r.get("error") or r["lost"] or r["repeated"] or r["corrupt"]]
sys.exit(bool(bad) and str(bad))'
}
