package docs

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"colod/internal/test/need"
)

// strangersMachine runs in namespaces of its own. It has a small checkout of another user with the
// real Makefile, Go where README puts it, and an old Go in PATH. apt-get and systemctl only print
// their arguments. "typed" runs a command as after su.
const strangersMachine = `
goroot=$(go env GOROOT) cache=$(go env GOCACHE)
mkdir -p $T/{bin,go,src/cmd/{colod,colod-capture},deb/{DEBIAN,usr/bin}}
cp -r ../Makefile ../tools $T/src
install -D -t $T/src/coordinator/server/web/test ../coordinator/server/web/test/package.json
head -n 3 ../go.mod >$T/src/go.mod
cp -sn /usr/bin/* /usr/sbin/* $T/bin 2>/dev/null || true
cd $T/src
mount --rbind "$goroot" $T/go
for dir in /usr/local /var/cache /run; do mount -t tmpfs none $dir; done
mkdir -p /usr/local/go /run/systemd/system deploy/{test,libvirt,ocf}
mount --rbind $T/go /usr/local/go
echo 'package main; var version string; func main() { println(version) }' | tee cmd/colod{,-capture}/main.go >/dev/null
git init -q && git add -A && git -c user.name=test -c user.email=test@example.org commit -qm first
chown -R 1000 .
pretend() { rm -f $T/bin/$1; printf '#!/bin/sh\n%s\n' "$2" >$T/bin/$1; chmod +x $T/bin/$1; }
pretend go 'echo go1.19; [ "$1" != list ]'
pretend systemctl 'echo systemctl "$@"'
pretend apt-get "echo apt-get \"\$@\"; [ \$1 != download ] || dpkg-deb -b $T/deb ."
printf 'Package: server\nVersion: 1\nArchitecture: all\nMaintainer: none\nDescription: none\n' >$T/deb/DEBIAN/control
install /bin/echo $T/deb/usr/bin/promtool
typed() { env -i HOME=$T GOCACHE="$cache" PATH=$T/bin "$@" || echo "status $?"; }
`

// TestFirstCommands types make as people do who are not its authors.
func TestFirstCommands(t *testing.T) {
	need.Root(t)
	need.Programs(t, "make", "git", "dpkg-deb", "setpriv")
	need.File(t, "/dev/fuse")
	const nothingDone = "apt-get|go build"
	for name, c := range map[string]struct{ script, says, never string }{
		"another owner and sudo's PATH": {`typed make setup-demo build; bin/colod; stat -c 'owner %u' bin`, "-pre1.|owner 1000", "status"},
		"no root, no Go and no QEMU": {
			`chmod 755 $T/.. $T; rm -f $T/bin/qemu-system-x86_64; typed setpriv --reuid 1000 make -j2 demo GO=nowhere`,
			"qemu-system-x86|'sudo make demo'|go.dev/dl|status 2", nothingDone,
		},
		"an ordinary container": {
			`mount -t tmpfs none /dev/net; rm -f $T/bin/ssh; typed setpriv --bounding-set -sys_admin --inh-caps -all make demo`,
			"/dev/net/tun|make namespaces and mounts: start the container with --privileged|status 2", nothingDone,
		},
		"Debian's own Node.js": {
			`pretend node 'echo v18.20.4'; rm -f $T/bin/chromium; typed make setup-web`,
			"Node.js 26 or newer (found: v18.20.4)|nodejs.org|status 2", nothingDone,
		},
		"no apt": {`rm $T/bin/apt-get; typed make test`, "sudo deploy/test/root.sh make test|status 2", nothingDone},
		"servers of the user's own": {
			`rm -f $T/bin/{etcd,promtool,iperf3}; typed make setup-test | grep -vE 'setup:|download'; PATH=$(typed tools/path.sh) promtool is unpacked`,
			"is unpacked", "systemctl|prometheus|etcd|iperf3|status",
		},
	} {
		t.Run(name, func(t *testing.T) {
			cmd := exec.Command("unshare", "--mount", "--net", "bash", "-ec", "umask 022"+strangersMachine+c.script)
			cmd.Env = append(os.Environ(), "T="+t.TempDir())
			out, err := cmd.CombinedOutput()
			for text := range strings.SplitSeq(c.says, "|") {
				if err != nil || !strings.Contains(string(out), text) {
					t.Fatalf("%v, want %q in:\n%s", err, text, out)
				}
			}
			for text := range strings.SplitSeq(c.never, "|") {
				if strings.Contains(string(out), text) {
					t.Errorf("%q is in:\n%s", text, out)
				}
			}
		})
	}
}
