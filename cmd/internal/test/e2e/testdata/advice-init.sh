#!/bin/bash
# The init program of TestAdvice's Debian. It starts only the servers that the test needs: with systemd and all
# servers, an emulated guest boots for minutes.
(($$ == 1)) || { echo "$0 runs only as a guest's init" >&2 && exit 2; }
set -ex
export PATH=/usr/sbin:/usr/bin
mount -o remount,rw /
mkdir -p /dev/shm /run/samba
mount -t tmpfs tmpfs /dev/shm
install -d -o postgres /run/postgresql
hostname web1

modprobe -a virtio_net vxlan wireguard
card=$(basename /sys/class/net/e*)
sysctl -q net.ipv6.conf.all.disable_ipv6=1 net.ipv6.conf.default.disable_ipv6=1
ip -batch - <<-END
	link set lo up
	address add 192.0.2.10/24 dev $card
	link set $card up
	link add vxlan0 up type vxlan id 1 remote 192.0.2.1 dstport 4789 srcport 4789 4790
	address add 198.18.0.10/24 dev vxlan0
	link add wg0 up type wireguard
	address add 203.0.113.10/24 dev wg0
END
sed -i /^Address/d /etc/wireguard/wg0.conf
wg setconf wg0 /etc/wireguard/wg0.conf

cat >/etc/nginx/conf.d/advice.conf <<-'END'
	server {
		listen 80;
		listen 8080 http2;
		root /var/www/html;
		location /stamped {
			alias /var/www/html/page;
			add_header X-Time $msec;
		}
	}
END
cat >>/etc/samba/smb.conf <<-END
	[without-aio]
	copy = files
	aio read size = 0
	aio write size = 0
	[global]
	smb2 max write = 65536
	load printers = no
END
sed -i '1i host all app 192.0.2.0/24 scram-sha-256' /etc/postgresql/15/main/pg_hba.conf

echo 'server { listen 8000; location / { proxy_pass http://127.0.0.1:8001; } }' >/etc/nginx/conf.d/site.conf
if [[ -e /usr/sbin/shop.py ]]; then
	python3 -B /usr/sbin/shop.py &
elif [[ -e /usr/sbin/site.tar ]]; then
	tar -xmf /usr/sbin/site.tar -C /opt
	python3 -B /opt/advice_site.py 2>&1 | grep -v ' 200 ' &
fi

pg_ctlcluster --skip-systemctl-redirect 15 main start
smbd --daemon
nginx

# After a checkpoint both copies draw the same random numbers, until the kernel reseeds its generator. It does so once a
# minute, and here ten times a second (RNDRESEEDCRNG).
exec perl -e '$SIG{CHLD} = "IGNORE"; open my $f, "<", "/dev/urandom"; select undef, undef, undef, 0.1 while ioctl $f, 0x5207, 0'
