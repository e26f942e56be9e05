#!/bin/bash
# Shows that a restarted colod can inspect its QEMUs under kernel.yama.ptrace_scope=1. This machine's kernel may have no Yama, and root is
# exempt from it. So TestInspectable runs in a VM with the kernel of the lab's guest, as an ordinary user.
#
#   deploy/test/yama.sh BINARY
#
# Needs Go, QEMU, and what "colod trial image" needs.
set -euo pipefail
binary=$(realpath "${1:?usage: yama.sh BINARY}")
cd "$(dirname "$0")/../.."
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
"$binary" trial image "$tmp/guest" >/dev/null
mkdir -m 755 "$tmp/root"
CGO_ENABLED=0 go test -c -o "$tmp/root/tests" ./internal/sys/sandbox
cat >"$tmp/root/yama" <<'INIT'
#!/bin/busybox sh
busybox mkdir -p /proc /dev
busybox mount -t proc proc /proc
busybox mount -t devtmpfs dev /dev
exec >/dev/console 2>&1
echo 1 >/proc/sys/kernel/yama/ptrace_scope
echo 'tester:x:1000:1000::/:/bin/sh' >>/etc/passwd
busybox su tester -c '/tests -test.run TestInspectable -test.v'
busybox poweroff -f
INIT
chmod 755 "$tmp/root/yama" "$tmp/root/tests"

# The kernel unpacks archives that follow each other, each from a multiple of four bytes on.
cp "$tmp"/guest/initrd* "$tmp/initrd"
truncate -s %4 "$tmp/initrd"
for name in yama tests; do
	printf '070701%08x%08x%024x%08x%08x%032x%08x%08x%s\0' 0 $((0100755)) 1 0 "$(stat -c %s "$tmp/root/$name")" 0 $((${#name} + 1)) 0 "$name" >>"$tmp/initrd"
	truncate -s %4 "$tmp/initrd"
	cat "$tmp/root/$name" >>"$tmp/initrd"
	truncate -s %4 "$tmp/initrd"
done
timeout 300 qemu-system-x86_64 -accel tcg -m 512M -nodefaults -display none -no-reboot -serial "file:$tmp/console" \
	-kernel "$tmp"/guest/vmlinuz* -initrd "$tmp/initrd" -append 'console=ttyS0 quiet panic=-1 cryptomgr.notests rdinit=/yama'
cat "$tmp/console"
# The last case shows that Yama was in force.
grep -q -- '--- PASS: TestInspectable' "$tmp/console"
grep -q 'ptrace_scope 1, user 1000, inspectable false, in a cell true: a sibling gets pagemap' "$tmp/console"
