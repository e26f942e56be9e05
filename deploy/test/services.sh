# shellcheck shell=bash
# What "disk.sh services" adds to the disk: Debian's servers of the benchmark "services", and their
# clients. Settings are Debian's, except what a server needs to be reached.

# shellcheck disable=SC2034 # disk.sh uses it
service_packages=(ssl-cert mariadb-server mosquitto samba nfs-kernel-server wireguard-tools sip-tester
	python3-pymodbus python3-serial python3-serial-asyncio
	curl nghttp2-client sysbench mosquitto-clients smbclient libnfs-utils wireguard-go iputils-ping)

# add_unit ROOT NAME COMMAND makes a service that starts at boot.
add_unit() {
	printf '[Service]\nExecStart=%s\nStandardOutput=null\nRestart=always\nRestartSec=2\n[Install]\nWantedBy=multi-user.target\n' "$3" \
		>"$1/etc/systemd/system/$2.service"
	chroot "$1" systemctl -q enable "$2"
}

# set_up_tunnel ROOT ADDRESS writes both ends of a WireGuard tunnel.
set_up_tunnel() {
	local root=$1 guest client
	guest=$(chroot "$root" wg genkey) client=$(chroot "$root" wg genkey)
	cat >"$root/etc/wireguard/wg0.conf" <<-E
		[Interface]
		Address = 203.0.113.10/24
		ListenPort = 51820
		PrivateKey = $guest
		[Peer]
		PublicKey = $(chroot "$root" wg pubkey <<<"$client")
		AllowedIPs = 203.0.113.1/32
	E
	cat >"$root/etc/wireguard/client.conf" <<-E
		[Interface]
		PrivateKey = $client
		[Peer]
		PublicKey = $(chroot "$root" wg pubkey <<<"$guest")
		Endpoint = $2:51820
		AllowedIPs = 203.0.113.10/32
	E
	chroot "$root" systemctl -q enable wg-quick@wg0
	mkdir -p "$root/dev/net"
	[[ -e $root/dev/net/tun ]] || mknod "$root/dev/net/tun" c 10 200
}

# fill_databases ROOT makes tables and accounts. The servers run in namespaces of their own.
fill_databases() {
	LC_ALL=C unshare --mount --net --pid --fork --kill-child chroot "$1" bash -e <<-'E'
		mount -t proc proc /proc
		mount -t tmpfs tmpfs /run
		mount -t tmpfs tmpfs /dev/shm
		ip link set lo up
		install -d -o postgres /run/postgresql
		install -d -o mysql /run/mysqld
		mkdir /run/samba
		pg_ctlcluster --skip-systemctl-redirect 15 main start
		runuser -u postgres -- pgbench --initialize --quiet --scale 4 </dev/null
		pg_ctlcluster --skip-systemctl-redirect 15 main stop
		mariadbd --user=mysql </dev/null &
		until mariadb-admin --silent ping; do kill -0 $!; sleep 0.2; done
		mariadb -e "CREATE DATABASE sbtest; CREATE USER bench IDENTIFIED BY 'bench'; GRANT ALL ON sbtest.* TO bench"
		sysbench --mysql-user=root --table-size=2000 oltp_read_write prepare </dev/null
		mariadb-admin shutdown
		wait
		useradd --no-create-home bench
		printf 'bench\nbench\n' | smbpasswd -s -a bench
	E
}

# set_up_services ROOT ADDRESS
set_up_services() {
	local root=$1 lan=${2%.*}.0/24
	# These keep the costs of emulation out of the figures. Without KVM, the kernel's protection from its own programs makes each
	# system call many times slower. A pause can also shift the TSC against the HPET, and Linux then reads all times from the slow HPET.
	mkdir -p "$root/etc/default/grub.d"
	echo 'GRUB_CMDLINE_LINUX_DEFAULT="quiet mitigations=off no_timer_check tsc=reliable"' >"$root/etc/default/grub.d/benchmark.cfg"
	seq 300 >"$root/var/www/html/page"
	echo "jit = off" >"$root/etc/postgresql/15/main/conf.d/bench.conf" # its compiler is not on the disk
	printf '[mysqld]\nbind-address = *\nskip-name-resolve\ninnodb_log_file_size = 16M\n' >"$root/etc/mysql/mariadb.conf.d/90-bench.cnf"
	printf 'listener 1883\nallow_anonymous true\n' >"$root/etc/mosquitto/conf.d/bench.conf"
	install -d -m 777 "$root/srv/files"
	printf '[files]\npath = /srv/files\nwritable = yes\n' >>"$root/etc/samba/smb.conf"
	echo "/srv/files $lan(rw,insecure,no_subtree_check)" >"$root/etc/exports"
	cat >"$root/usr/local/lib/registers.py" <<-E
		from pymodbus import datastore, server
		device = datastore.ModbusSlaveContext(hr=datastore.ModbusSequentialDataBlock(0, [0] * 100))
		server.StartTcpServer(context=datastore.ModbusServerContext(device), address=("0.0.0.0", 502))
	E
	add_unit "$root" modbus "/usr/bin/python3 /usr/local/lib/registers.py"
	add_unit "$root" sip "/usr/bin/sipp -sn uas -nostdin -i $2 -p 5060"
	set_up_tunnel "$root" "$2"
	fill_databases "$root"
	chroot "$root" systemctl -q disable nmbd samba-ad-dc nfs-blkmap
}
