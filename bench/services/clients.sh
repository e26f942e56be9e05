#!/bin/bash
# clients.sh LOAD SECONDS ADDRESS CLIENTS: runs Debian's own clients against the guest, in the files of its disk.
# Each operation prints a line: "ok MILLISECONDS", or "bad WHY" if it failed or its data were wrong.
# "setup MILLISECONDS" says how much of the time went into logins before the first operation.
set -u
load=$1 seconds=$2 guest=$3 clients=$4
export LC_ALL=C PGHOST=$guest PGUSER=postgres PGSSLMODE=require
work=$(mktemp -d) && cd "$work" || exit 1
trap 'jobs -p | xargs -r kill 2>/dev/null; rm -rf "$work"' EXIT
name=${work##*.}

# repeat COMMAND runs it again and again, and times it.
repeat() {
	local end=$((${EPOCHREALTIME/./} + seconds * 1000000)) began n=0
	while began=${EPOCHREALTIME/./} && ((began < end)); do
		if "$@" $((++n)); then echo "ok $((${EPOCHREALTIME/./} - began))e-3"; else echo "bad $*"; fi
	done
}

# side_by_side FUNCTION runs it once for each client, in a folder and with file names of its own.
side_by_side() {
	local i
	for ((i = 0; i < clients; i++)); do
		mkdir "$i"
		(cd "$i" && name=$name-$i "$1") &
	done
	wait
}

https_new() {
	timeout "$seconds" curl --parallel --parallel-immediate --parallel-max "$clients" --no-progress-meter --no-sessionid --cacert /etc/ssl/certs/web1.pem \
		--header 'Connection: close' --write-out '%{stderr}%{http_code} %{size_download} %{time_total}\n' "https://$guest/page?[1-100000]" 2>&1 >/dev/null |
		awk '{ print ($1 == 200 && $2 == 1092) ? "ok " $3 * 1000 : "bad " $0 }'
}

https_kept() {
	h2load --h1 --clients "$clients" --duration "$seconds" --log-file log "https://$guest/page" >out
	grep -q ' 0 failed, 0 errored' out || echo "bad $(grep ^requests: out)"
	awk '{ print $2 == 200 ? "ok " $3 / 1000 : "bad " $0 }' log
}

# run_pgbench OPTIONS: each transaction that was confirmed has left one row.
run_pgbench() {
	local count='SELECT count(*) FROM pgbench_history' before
	before=$(psql -Atc "$count")
	pgbench --no-vacuum --client "$clients" --time "$seconds" --log "$@" >out 2>&1 || echo "bad $(tail -n 1 out)"
	awk '/^initial connection time/ { print "setup " $5 }' out
	awk '{ print "ok " $3 / 1000 }' pgbench_log.*
	(($(psql -Atc "$count") - before == $(cat pgbench_log.* | wc -l))) || echo "bad rows are missing"
}

postgresql() { run_pgbench; }
postgresql_apart() { run_pgbench --skip-some-updates; }

mariadb() {
	sysbench --mysql-host="$guest" --mysql-user=bench --mysql-password=bench --table-size=2000 --threads="$clients" --time="$seconds" --histogram \
		oltp_read_write run >out 2>&1 || echo "bad $(grep -m 1 FATAL out)"
	awk '$2 ~ /^\|/ { for (i = 0; i < $NF; i++) print "ok " $1 }' out
}

# Four publishers send ten messages per second each, to one subscriber. Each must arrive exactly once.
mqtt() {
	local each=$((10 * seconds)) to=(-h "$guest" -q 2 -t "$name") subscriber p i
	stdbuf -oL mosquitto_sub "${to[@]}" -d -C $((4 * each)) -W $((seconds + 60)) -F 'got %U %p' >got &
	subscriber=$!
	until grep -q '^Subscribed' got || ! kill -0 $subscriber; do sleep 0.05; done
	for p in 1 2 3 4; do
		for ((i = 0; i < each; i++)); do
			sleep "0.$(printf %03d $((50 + RANDOM % 100)))"
			echo "$EPOCHREALTIME $p-$i"
		done | mosquitto_pub "${to[@]}" -l &
	done
	wait
	awk -v sent=$((4 * each)) '$1 == "got" { print seen[$4]++ ? "bad twice" : "ok " ($2 - $3) * 1000; sent-- }
		END { while (sent-- > 0) print "bad lost" }' got
}

# ask_smb COMMAND waits for the end of a transfer.
ask_smb() {
	local line
	echo "$1" >&"${share[1]}"
	while read -r line <&"${share[0]}"; do
		case $line in
		*NT_STATUS*) return 1 ;;
		*'ting file'*) return 0 ;;
		esac
	done
	return 1
}

put_smb() { ask_smb "put file $name-$(($1 % 16))"; }

smb() { side_by_side write_smb; }
write_smb() {
	head -c 65536 /dev/urandom >file
	coproc share { exec stdbuf -oL smbclient "//$guest/files" --user bench%bench 2>&1; }
	# The first run makes the files. A new one costs two checkpoints, so their share would depend on the machine's speed.
	name=smb-${name##*-}
	ask_smb "get $name-15 back" || for i in {0..15}; do put_smb "$i" || echo "bad login"; done
	repeat put_smb
	{ ask_smb "get $name-1 back" && cmp -s file back; } || echo "bad content"
}

copy_nfs() {
	local url="nfs://$guest/srv/files/$name-$1?version=3"
	nfs-cp file "$url" >/dev/null && nfs-cat "$url" | cmp -s file -
}

nfs() { side_by_side write_nfs; }
write_nfs() {
	head -c 65536 /dev/urandom >file
	repeat copy_nfs
}

sip() {
	sipp -sn uac -nostdin -i "${guest%.*}.1" -p 5061 -r 10 -m $((10 * seconds)) -d 500 -timeout $((seconds + 45)) \
		-trace_rtt -rtt_freq 1 -trace_err -error_file errors -trace_stat -stf calls "$guest" >/dev/null 2>&1
	awk -F ';' 'NR > 1 { print "ok " $2 }' ./*_rtt.csv
	awk -F ';' -v calls=$((10 * seconds)) -v why="$(grep -s -m 1 -o 'Aborting call.*' errors | tr -d '\r')" 'NR == 1 { for (i = 1; i <= NF; i++) if ($i == "SuccessfulCall(C)") column = i }
		END { for (i = $column; i < calls; i++) print "bad call: " why }' calls
}

modbus() { side_by_side write_register; }
write_register() {
	python3 -u - "$guest" "$seconds" "${name##*-}" <<-'E'
		import sys, time
		from pymodbus.client import ModbusTcpClient
		device, end, value = ModbusTcpClient(sys.argv[1], timeout=30), time.monotonic() + int(sys.argv[2]), 0
		register = 1 + int(sys.argv[3])
		while (began := time.monotonic()) < end:
		    value = (value + 1) % 65536
		    device.write_register(register, value)
		    read = getattr(device.read_holding_registers(register), "registers", None)
		    sys.stdout.write(f"ok {(time.monotonic() - began) * 1000}\n" if read == [value] else f"bad {read}\n")
	E
}

# The tunnel ends with the lab.
wireguard() {
	if ! ip link show tunnel >/dev/null 2>&1; then
		mount -t tmpfs tmpfs /run || exit 1 # the clients of all labs share their files, and each tunnel needs its own socket
		setsid --fork wireguard-go --foreground tunnel >/dev/null 2>&1 </dev/null # its own way to the background needs /proc
		timeout 10 bash -c 'until wg setconf tunnel /etc/wireguard/client.conf 2>/dev/null; do sleep 0.1; done' || exit 1
		ip address add 203.0.113.1/24 dev tunnel
		ip link set tunnel up
		ping -c 1 -w 20 203.0.113.10 >/dev/null
	fi
	ping -i 0.1 -c $((10 * seconds)) -W 5 203.0.113.10 |
		awk -F 'time=' -v sent=$((10 * seconds)) 'NF == 2 { print "ok " $2 + 0; sent-- } END { while (sent-- > 0) print "bad lost" }'
}

"${load//-/_}"
