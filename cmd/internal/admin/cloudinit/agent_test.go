package cloudinit

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// fakeProgram logs its call without the options. As a package manager, it installs the agent if
// there is a mirror.
const fakeProgram = `#!/bin/sh
words=${0##*/}
for word; do case $word in -*|*=*) ;; *) words="$words $word" ;; esac; done
echo "$words" >>"$DIR/calls"
case "$words $*" in
timeout*) shift; exec "$@" ;;
*update*) [ "$MIRROR" = whole ] || [ "$words" = "rc-update add qemu-guest-agent" ] ;;
*--download*|*--simulate*) [ "$MIRROR" != none ] ;;
*install*|apk*) /bin/cp "$0" "$DIR/qemu-ga" ;;
esac
`

// TestAgentIsInstalled runs the vendor-data on systems that have only the named programs.
func TestAgentIsInstalled(t *testing.T) {
	const (
		aptInstall = "apt-get install qemu-guest-agent;"
		aptFetch   = "timeout 180 apt-get update;apt-get update;timeout 120 " + aptInstall + aptInstall
		dnfInstall = "dnf install qemu-guest-agent;"
		dnfFetch   = "timeout 300 " + dnfInstall + dnfInstall
		apkAdd     = "apk add qemu-guest-agent;"
		apkFetch   = "timeout 30 apk update;apk update;" + apkAdd
		systemd    = "systemctl start qemu-guest-agent;"
		openrc     = "rc-update add qemu-guest-agent;rc-service qemu-guest-agent start;"
	)
	for _, c := range []struct{ programs, mirror, calls string }{
		{"apt-get systemctl", "whole", aptFetch + aptInstall + systemd},
		{"apt-get systemctl", "partial", aptFetch + aptInstall + systemd},
		{"apt-get systemctl", "none", aptFetch},
		{"apt-get systemctl qemu-ga", "none", systemd},
		{"dnf systemctl", "whole", dnfFetch + dnfInstall + systemd},
		{"dnf systemctl", "none", dnfFetch},
		{"apk rc-update rc-service", "whole", apkFetch + "timeout 300 " + apkAdd + apkAdd + openrc},
		{"apk rc-update rc-service", "none", apkFetch},
		{"systemctl", "whole", ""},
	} {
		dir := t.TempDir()
		for name := range strings.FieldsSeq("timeout " + c.programs) {
			must.OK(t, os.WriteFile(filepath.Join(dir, name), []byte(fakeProgram), 0o700))
		}
		// The script must find no program of this machine.
		cmd := exec.Command("/bin/sh", "-c", strings.Replace(string(vendorData), "\nPATH=", "\nIGNORED=", 1))
		cmd.Env = []string{"PATH=" + dir, "DIR=" + dir, "MIRROR=" + c.mirror}
		out, err := cmd.CombinedOutput()
		calls, _ := os.ReadFile(filepath.Join(dir, "calls")) // it is missing if there were none
		got := strings.ReplaceAll(string(calls), "\n", ";")
		if err != nil || got != c.calls || strings.Contains(got, "start") == strings.Contains(string(out), "could not be installed") {
			t.Errorf("%s, mirror %s: %v, %q\n got %s\nwant %s", c.programs, c.mirror, err, out, got, c.calls)
		}
	}
}
