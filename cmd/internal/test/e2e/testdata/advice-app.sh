#!/bin/sh
# The web application of TestAdvice, a CGI program in the lab's guest. The query names what it does.
outside=192.0.2.1

draw() { cat /proc/sys/kernel/random/uuid; }
sign() { echo "secret $HTTP_X_REQUEST_ID" | sha256sum | cut -c 1-32; }
reseed() { wget -q -O /dev/null --post-data= http://127.0.0.1/reseed; }
ask() { reseed && echo question; }

# The name stands for the guest itself, so that only its lookup reaches the network.
use_name() { wget -q -O - http://service.example/static/0 && echo used; }

repeat() { for _ in 1 2 3 4 5 6 7 8; do "$@" || return; done; }
ask_in_new_connection() { ask | nc $outside 7; }

# flood sends more datagrams than colod holds of one flow, from port 9 to port 9 outside. No program of busybox is fast enough.
flood() {
	[ -e /run/flood ] || tcc -w -nostdlib -o /run/flood - /lib64/ld-linux-x86-64.so.2 /lib/x86_64-linux-gnu/libc.so.6 <<-'END'
		unsigned char from[16] = {2, 0, 0, 9}, to[16] = {2, 0, 0, 9, 192, 0, 2, 1};
		void _start() {
			int s = socket(2, 2, 0), failed = bind(s, from, 16);
			for (int i = 0; i < 1200; i++) failed |= sendto(s, &i, 4L, 0, to, 16) < 0;
			_exit(failed != 0);
		}
	END
	/run/flood
}

set -e
cookie=none body=none
case $QUERY_STRING in
drawn-cookie) cookie=$(draw) ;;
signed-cookie) cookie=$(sign) ;;
drawn-token) body=token=$(draw) ;;
signed-token) body=token=$(sign) ;;
timed-page) body="rendered in 0.$(draw | tr a-f 0-5 | cut -c 1-6) s" ;;
page) body=rendered ;;
new-connections) body=$(repeat ask_in_new_connection) ;;
one-connection) body=$(repeat ask | nc $outside 7) ;;
use-name) body=$(repeat use_name) ;;
flood) flood ;;
*) exit 1 ;;
esac
printf 'Content-Type: text/plain\r\nSet-Cookie: sid=%s\r\n\r\n%s\ndone\n' "$cookie" "$body"
