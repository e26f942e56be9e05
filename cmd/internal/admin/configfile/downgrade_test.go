package configfile

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

func TestDropNewerKeys(t *testing.T) {
	text := `node: a
copy_rate: 50M
listen: 198.51.100.1:7420
tls: {ca: ca.pem, cert: a.pem, key: a.key}
arbiter: {etcd: {endpoints: ["https://198.51.100.11:2379"]}}
pairs:
`
	for n, last := range []string{"keep_slow_secondary: true", "start: {order: 2} # stays", "keep_slow_secondary: false"} {
		text += fmt.Sprintf(`  - name: guest%d
    nodes: [{name: a, address: "198.51.100.1:7420"}, {name: b, address: "198.51.100.2:7420"}]
    network: {bridge: br0, tap: vm%[1]d, mac: "52:54:00:12:34:%02[1]d"}
    vm: {memory: 256M, accel: tcg}
    %s
`, n, last)
	}
	file := filepath.Join(t.TempDir(), "colod.yaml")
	must.OK(t, os.WriteFile(file, []byte(text), 0o600))
	_, changed, err := DropNewerKeys(file)
	must.OK(t, err)
	now, err := os.ReadFile(file)
	if must.OK(t, err); !slices.Equal(changed, []string{"guest0", "guest2", "this host"}) || strings.Contains(string(now), "copy_rate") || strings.Contains(string(now), "keep_slow") || !strings.Contains(string(now), "# stays") {
		t.Errorf("%v were changed:\n%s", changed, now)
	}
}

// TestPackageGoesBackOneRelease has apt replace a package with colod's scripts, in a directory of
// its own.
func TestPackageGoesBackOneRelease(t *testing.T) {
	need.Root(t)
	need.Programs(t, "apt-get")
	read := func(name string) string {
		text, err := os.ReadFile("../../../../deploy/deb/" + name)
		must.OK(t, err)
		return string(text)
	}
	for version, want := range map[string]string{
		"1:0.4.0": "installed", "1:0.3.0~pre2221.656376cf": "installed", "1:0~20270103.1200+2edf0223": "installed",
		"1:0.3.0~pre2216.bbf56c3f": "saved", "1:0~20270102.0827+bbf56c3f": "saved", "1:0.3.0~pre1972.0011e8a6": "refused",
	} {
		dir := t.TempDir()
		root := filepath.Join(dir, "root")
		write := func(name, text string) {
			must.OK(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
			must.OK(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o755))
		}
		write("bin/colod", "#!/bin/sh\necho \"colod got $*\"\n")
		write("bin/deb-systemd-invoke", "#!/bin/sh\n")
		for _, name := range []string{"etc/colod/colod.yaml", "var/lib/dpkg/status", "var/log/apt/x", "var/cache/apt/archives/partial/x"} {
			write("root/"+name, "")
		}
		write("apt.conf", strings.ReplaceAll(read("apt.conf"), "/usr/lib/colod", root+"/usr/lib/colod")+fmt.Sprintf(`Dir %q; DPkg::Path "%s/bin:/usr/sbin:/usr/bin:/sbin:/bin";
			DPkg::Options { "--root=%[1]s"; "--log=/dev/null"; "--force-script-chrootless,unsafe-io"; }; APT::Sandbox::User root;`, root, dir))
		install := func(version string) (string, error) {
			write("deb/DEBIAN/control", "Package: colod\nVersion: "+version+"\nArchitecture: all\nMaintainer: nobody\nDescription: test\n")
			write("deb/DEBIAN/prerm", read("prerm"))
			write("deb/usr/lib/colod/check-downgrade", read("check-downgrade"))
			cmd := exec.Command("sh", "-c", "dpkg-deb -Znone -b deb colod.deb && apt-get -y --allow-downgrades install ./colod.deb")
			cmd.Dir, cmd.Env = dir, append(os.Environ(), "APT_CONFIG="+dir+"/apt.conf", "DPKG_ROOT="+root, "DPKG_ADMINDIR="+root+"/var/lib/dpkg")
			said, err := cmd.CombinedOutput()
			return string(said), err
		}
		if said, err := install("1:0.3.0"); err != nil {
			t.Fatalf("%v: %s", err, said)
		}
		said, err := install(version)
		status, _ := os.ReadFile(filepath.Join(root, "var/lib/dpkg/status"))
		got := "installed"
		if err != nil && strings.Contains(said, "1. Install 1:0.3.0~pre2216.bbf56c3f") && strings.Contains(string(status), "Version: 1:0.3.0\n") {
			got = "refused"
		} else if err != nil {
			got = "failed"
		} else if strings.Contains(said, "colod got config save --downgrade") {
			got = "saved"
		}
		if got != want {
			t.Errorf("%s is %s, and not %s: %s", version, got, want, said)
		}
	}
}
