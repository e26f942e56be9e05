package lab

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"colod/coordinator/config"
	"colod/internal/certs"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

func TestNames(t *testing.T) {
	for _, name := range []string{"lab", "a", "my-lab-2", strings.Repeat("x", 15)} {
		if _, err := newLab(name, nil); err != nil {
			t.Errorf("%q: %v", name, err)
		}
	}
	for _, name := range []string{"-a", "a-", "A", "a b", "../x", strings.Repeat("x", 16)} {
		if _, err := newLab(name, nil); err == nil {
			t.Errorf("%q: no error", name)
		}
	}
}

func TestOpenOfNoLab(t *testing.T) {
	if _, err := Open("no-such-lab"); !errors.Is(err, ErrNoLab) {
		t.Errorf("got %v", err)
	}
}

// The configuration that the lab writes is one that the daemon takes.
func TestHostConfiguration(t *testing.T) {
	dir, err := os.MkdirTemp("/tmp", "lab")
	must.OK(t, err)
	defer os.RemoveAll(dir)
	l := &Lab{Name: "t", dir: dir, state: state{
		Options: Options{Mode: "lockstep", SMP: 2, Memory: "256M", Accel: "tcg", LogLevel: "info", Encryption: "plain", Timeout: defaultTimeout},
		Kernel:  "/k", Initrd: "/i", Append: `console=ttyS0 x="y z"`, Shim: "/shim.so",
	}}
	ca, err := certs.NewAuthority("test", 1e15)
	must.OK(t, err)
	must.OK(t, ca.Save(filepath.Join(l.dir, "ca.pem"), filepath.Join(l.dir, "ca.key")))
	for _, host := range Hosts {
		must.OK(t, l.writeHost(host, ca))
		c, err := config.Check(l.configFile(host), nil)
		must.OK(t, err)
		p := c.Pairs[0]
		if c.Node != host || c.API.Socket != l.Socket(host) || p.VM.Append != l.state.Append || p.VM.Env["LD_PRELOAD"] != "/shim.so" ||
			p.VM.SMP != 2 || p.Nodes[0].Name != HostA || c.Listen != address(replNet, host)+":7420" {
			t.Errorf("node %s: %+v", host, c)
		}
		for _, f := range []string{c.TLS.CA, c.TLS.Cert, c.TLS.Key} {
			if _, err := os.Stat(f); err != nil {
				t.Error(err)
			}
		}
	}
}

func TestLeaksSeesADirectory(t *testing.T) {
	need.Root(t)
	const name = "leak-test"
	if left := Leaks(name); len(left) != 0 {
		t.Fatalf("before anything was made: %q", left)
	}
	dir := filepath.Join(baseDir, name, "a")
	must.OK(t, os.MkdirAll(dir, 0o755))
	if left := Leaks(name); len(left) == 0 {
		t.Error("a directory is not seen")
	}
	if err := Down(t.Context(), name); err != nil {
		t.Error(err)
	}
	if left := Leaks(name); len(left) != 0 {
		t.Errorf("after down: %q", left)
	}
}

func TestCountsInOneLine(t *testing.T) {
	if got := counts(map[string]uint64{"payload": 2, "timer": 7, "lost": 0, "ack": 2}); got != "timer 7, ack 2, payload 2" {
		t.Errorf("got %q", got)
	}
	if got := counts(nil); got != "none" {
		t.Errorf("got %q", got)
	}
}

func TestFaultsAreRefusedWithASentence(t *testing.T) {
	l := &Lab{Name: "none", dir: "/nonexistent", state: state{Options: Options{Native: true}}}
	for _, c := range []struct{ kind, host, want string }{
		{"explode", "", "want one of kill-vm"},
		{KillQEMU, "c", "unknown host"},
		{KillColod, "", "unprotected"},
		{KillQEMU, HostB, "unprotected"},
	} {
		if _, err := l.Fault(t.Context(), c.kind, c.host); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s %s: %v, want %q", c.kind, c.host, err, c.want)
		}
	}
}

// TestImagesInUse: the images of labs that are up are known, so that no other lab's build removes
// them.
func TestImagesInUse(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"up": `{"initrd":"/c/initrd-1.img"}`, "native": `{"initrd":"/c/initrd-2.img"}`, "broken": `{`} {
		must.OK(t, os.Mkdir(filepath.Join(dir, name), 0o755))
		must.OK(t, os.WriteFile(filepath.Join(dir, name, "lab.json"), []byte(text), 0o644))
	}
	used := imagesInUse(dir)
	slices.Sort(used)
	if want := []string{"/c/initrd-1.img", "/c/initrd-2.img"}; !slices.Equal(used, want) {
		t.Fatalf("in use are %q, want %q", used, want)
	}
}

// TestOwnVM: the configuration for a VM of the user's is one that the daemon takes.
func TestOwnVM(t *testing.T) {
	dir, err := os.MkdirTemp("/tmp", "lab")
	must.OK(t, err)
	defer os.RemoveAll(dir)
	own := &Own{Image: "web1.qcow2", Address: "10.0.0.1", Size: 2 << 30, UEFI: true}
	must.OK(t, own.complete())
	l := &Lab{Name: "t", dir: dir, state: state{Shim: "/shim.so", Options: Options{
		Mode: "lockstep", SMP: 1, Memory: "512M", Accel: "tcg", LogLevel: "info", Encryption: "plain", Timeout: defaultTimeout, Own: own}}}
	must.OK(t, os.Mkdir(l.hostDir(HostB), 0o755))
	must.OK(t, l.writeConfig(HostB))
	cfg, err := config.Check(l.configFile(HostB), nil)
	must.OK(t, err)
	p := cfg.Pairs[0]
	if p.Disks[0].Path != "/var/tmp/colod-lab/t/b/disk.qcow2" || p.Disks[0].Size != 2<<30 || p.VM.Memory != 512<<20 || p.VM.Accel != "tcg" ||
		p.VM.Env["LD_PRELOAD"] != "/shim.so" || p.State.Encryption != "plain" || p.VM.Kernel != "" || !p.VM.UEFI() {
		t.Errorf("%+v", p)
	}
}

// TestSpareHasItsOwnQEMU: a spare host takes no program and no environment from other hosts, so the
// lab's spare has what QEMU needs there.
func TestSpareHasItsOwnQEMU(t *testing.T) {
	dir, err := os.MkdirTemp("/tmp", "lab")
	must.OK(t, err)
	defer os.RemoveAll(dir)
	l := &Lab{Name: "t", dir: dir, state: state{Shim: "/shim.so", Options: Options{Hosts: 3, Members: 1, Registered: true, LogLevel: "info", Timeout: defaultTimeout, QEMU: "/opt/qemu"}}}
	must.OK(t, os.Mkdir(l.hostDir(HostC), 0o755))
	must.OK(t, l.writeConfig(HostC))
	cfg, err := config.Check(l.configFile(HostC), nil)
	must.OK(t, err)
	if cfg.OwnQEMU() != "/opt/qemu" || cfg.OwnEnv()["LD_PRELOAD"] != "/shim.so" {
		t.Errorf("%+v", cfg.Spare)
	}
}

// TestOwnSettings: network settings as people write them are read right, or refused.
func TestOwnSettings(t *testing.T) {
	for _, c := range []struct{ mac, address, router string }{
		{"", "", "192.0.2.1"}, {"52-54-00-AA-BB-CC", "10.0.0.1/16", "10.0.0.2"}, {"", "10.1.2.3", "10.1.2.1"},
		{"52:54", "", ""}, {"01:00:5e:00:00:01", "", ""}, {"", "fe80::1/64", ""}, {"", "10.0.0.5/33", ""},
		{"", "10.0.0.0/24", ""}, {"", "10.0.0.255/24", ""},
	} {
		o := &Own{Image: "x", MAC: c.mac, Address: c.address}
		err := o.complete()
		if (err == nil) != (c.router != "") {
			t.Errorf("%+v: %v", c, err)
		}
		if err != nil {
			continue
		}
		if p, err := netip.ParsePrefix(o.Address); err != nil || routerOf(p).String() != c.router {
			t.Errorf("%+v: %s, %v", c, o.Address, err)
		}
	}
}

// TestSilent: who tries a VM that says nothing is told what may help, and sees the end of its
// console.
func TestSilent(t *testing.T) {
	l := &Lab{Name: "t", dir: t.TempDir(), state: state{Options: Options{Own: &Own{}}}}
	if err := explainSilence(time.Minute, l.quoteConsole()).Error(); !strings.Contains(err, "nothing on its network for 60 s") || !strings.Contains(err, "--uefi") {
		t.Error(err)
	}
	dir := filepath.Join(l.runDir(HostA), "vm", vmName)
	must.OK(t, os.MkdirAll(dir, 0o755))
	must.OK(t, os.WriteFile(filepath.Join(dir, "console.log"), []byte("Loading\r\n\x1b[2JALERT! /dev/sda1 does not exist.\r\n(initramfs) "), 0o600))
	if err := explainSilence(time.Minute, l.quoteConsole()).Error(); !strings.Contains(err, "add --scsi\n") || !strings.HasSuffix(err, "\nLoading\n\\x1b[2JALERT! /dev/sda1 does not exist.\n(initramfs)") {
		t.Errorf("%q", err)
	}
}

// TestStartIn: a program that was started is there for who looks for the lab's processes.
func TestStartIn(t *testing.T) {
	need.Root(t)
	need.Programs(t, "ip")
	ns := fmt.Sprintf("colod-start-%d", os.Getpid())
	if out, err := exec.Command("ip", "netns", "add", ns).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	defer exec.Command("ip", "netns", "del", ns).Run()
	pid, err := startIn(ns, []string{"sleep", "60"}, filepath.Join(t.TempDir(), "log"))
	must.OK(t, err)
	defer syscall.Kill(pid, syscall.SIGKILL)
	if pids := pidsIn(netnsInode(ns)); !slices.Contains(pids, pid) {
		t.Errorf("in the namespace are %d, not %d", pids, pid)
	}
	if _, err := startIn(ns, []string{"false"}, filepath.Join(t.TempDir(), "log")); err != nil { // its end is seen by who waits for what it does
		t.Error(err)
	}
}
