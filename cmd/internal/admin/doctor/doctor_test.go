package doctor

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/nftables"

	"colod/coordinator/config"
	"colod/coordinator/host/machine"
	"colod/coordinator/host/preflight"
	"colod/internal/certs"
	"colod/internal/sys/kvmprobe"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/internal/util/statefile"
	"colod/proxy/netnstest"
)

func TestMain(m *testing.M) { netnstest.Main(m) }

// find returns the findings of a check.
func find(fs []Finding, check string) (out []Finding) {
	for _, f := range fs {
		if f.Check == check {
			out = append(out, f)
		}
	}
	return out
}

func parse(t *testing.T, dir, change, to string) *config.Config {
	t.Helper()
	text := fmt.Sprintf(`node: a
listen: 198.51.100.1:7420
tls: {ca: ca.pem, cert: a.pem, key: a.key}
state_dir: %[1]s/state
run_dir: %[1]s/run
arbiter: {file: {path: %[1]s/arbiter}}
pairs:
  - name: g
    nodes: [{name: a, address: "198.51.100.1:7420"}, {name: b, address: "198.51.100.2:7420"}]
    network: {bridge: nobridge0, tap: vm0, mac: "52:54:00:12:34:56"}
    vm: {memory: 64M}
`, dir)
	if change != "" && !strings.Contains(text, change) {
		t.Fatalf("%q is not in the configuration", change)
	}
	cfg, err := config.Parse(filepath.Join(dir, "colod.yaml"), []byte(strings.Replace(text, change, to, 1)))
	must.OK(t, err)
	return cfg
}

// TestWhatIsMissing: each thing that a configuration asks for and the host
// does not have is named, with a cure.
func TestWhatIsMissing(t *testing.T) {
	dir := t.TempDir()
	must.OK(t, os.WriteFile(filepath.Join(dir, "file"), nil, 0o600))
	for _, c := range []struct{ check, change, to, want string }{
		{"bridge", "", "", "bridge nobridge0: does not exist"},
		{"configuration", "", "", "arbiter.file: the hosts of g are different machines"},
		{"listen", "", "", "does not have the address 198.51.100.1"},
		{"listen", "listen: 198.51.100.1", "listen: localhost", "here (see /etc/hosts), which other hosts cannot reach"},
		{"certificate", "", "", "read authority certificate"},
		{"qemu", "memory: 64M", "memory: 64M, qemu: qemu-nowhere", "qemu-nowhere"},
		{"memory", "memory: 64M", "memory: 60T", "VM g"},
		{"boot file", "memory: 64M", "memory: 64M, kernel: /nonexistent/vmlinuz", "/nonexistent/vmlinuz"},
		{"directory", "run_dir: " + dir, "run_dir: " + dir + "/file", "not a directory"},
	} {
		fs := Run(context.Background(), Options{Config: parse(t, dir, c.change, c.to)})
		if Healthy(fs) {
			t.Errorf("%s: healthy", c.check)
		}
		said := false
		for _, f := range find(fs, c.check) {
			if f.Level == Bad && f.Cure == "" {
				t.Errorf("%s: no cure: %+v", c.check, f)
			}
			said = said || f.Level == Bad && strings.Contains(f.What, c.want)
		}
		if !said {
			t.Errorf("%s: %+v, want %q", c.check, find(fs, c.check), c.want)
		}
	}
}

// TestPrograms: a host without KVM protects no VM, and one without qemu-img has no disks. Both
// are said before anything is set up.
func TestPrograms(t *testing.T) {
	var fs []Finding
	add := func(check string, level Level, cure, format string, a ...any) {
		fs = append(fs, Finding{check, level, fmt.Sprintf(format, a...), cure})
	}
	t.Setenv("PATH", t.TempDir())
	reportKVM(add, kvmprobe.ErrInterprets, "")
	qemuImg(add, nil)
	qemuImg(add, &config.Config{Pairs: []config.Pair{{Disks: []config.Disk{{Path: "/d"}}}}})
	if len(fs) != 3 || !strings.Contains(fs[0].What, "not protected") || fs[0].Cure == "" ||
		fs[1].Level != Note || fs[2].Level != Bad || !strings.Contains(fs[2].Cure, "qemu-utils") {
		t.Errorf("%+v", fs)
	}
}

// TestBridge: a firewall that drops VMs' packets and a bridge that makes them wait are named,
// with the cure.
func TestBridge(t *testing.T) {
	host := netnstest.New(t, "host")
	host.Bridge("br0")
	look := func(bridged string) (fs []Finding) {
		host.Must(func() error {
			if err := os.WriteFile("/proc/sys/net/bridge/bridge-nf-call-iptables", []byte(bridged), 0); err != nil {
				return err
			}
			bridge(func(check string, level Level, cure, format string, a ...any) {
				fs = append(fs, Finding{Check: check, Level: level, What: fmt.Sprintf(format, a...), Cure: cure})
			}, "g", "br0")
			return nil
		})
		return fs
	}
	if fs := look("1"); len(fs) != 1 || fs[0].Level != OK {
		t.Errorf("without rules and STP: %+v", fs)
	}
	host.Must(func() error {
		nf, err := nftables.New()
		if err != nil {
			return err
		}
		drop := nftables.ChainPolicyDrop
		nf.AddChain(&nftables.Chain{Name: "FORWARD", Table: nf.AddTable(&nftables.Table{Name: "filter", Family: nftables.TableFamilyIPv4}),
			Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookForward, Priority: nftables.ChainPriorityFilter, Policy: &drop})
		return nf.Flush()
	})
	if _, err := host.Run("ip", "link", "set", "br0", "type", "bridge", "stp_state", "1"); err != nil {
		t.Fatal(err)
	}
	fs := look("1")
	if len(fs) != 2 || fs[0].Level != Bad || !strings.Contains(fs[0].What, "drops the VM's packets") || !strings.Contains(fs[0].Cure, "iptables -I FORWARD -i br0 -o br0 -j ACCEPT") {
		t.Errorf("with Docker's policy: %+v", fs)
	}
	if last := fs[len(fs)-1]; last.Level != Note || !strings.Contains(last.What, "br0 runs STP") || !strings.Contains(last.What, "30s") || !strings.Contains(last.Cure, "stp: false") {
		t.Errorf("with STP: %+v", last)
	}
	if fs := look("0"); fs[0].Level != OK {
		t.Errorf("with a firewall that sees no bridged frames: %+v", fs)
	}
}

// TestCardFault: a VLAN on a bridge without VLANs is found before the VM is to start there, a
// bridge of later is no fault.
func TestCardFault(t *testing.T) {
	host := netnstest.New(t, "host")
	host.Bridge("br0")
	tagged := config.Network{Bridge: "br0", VLAN: config.VLANs{{First: 7, Last: 7}}}
	for _, c := range []struct {
		card      config.Network
		key, what string
	}{
		{config.Network{Bridge: "br0"}, "", ""},
		{tagged, "vlan", "br0: the bridge is not VLAN-aware"},
		{config.Network{Bridge: "lo"}, "bridge", "lo: "},
		{config.Network{Bridge: "later", VLAN: tagged.VLAN}, "", ""},
	} {
		host.Must(func() error {
			key, what, cure := preflight.CheckCard(c.card)
			if key != c.key || !strings.HasPrefix(what, c.what) || (cure != "") != (what != "") {
				t.Errorf("%+v: %q, %q, %q", c, key, what, cure)
			}
			return nil
		})
	}
}

func TestWhatIsThere(t *testing.T) {
	need.Root(t)
	need.QEMU(t)
	dir := t.TempDir()
	a, err := certs.NewAuthority("test", 10*24*time.Hour)
	must.OK(t, err)
	id, err := a.Issue("a", time.Hour)
	must.OK(t, err)
	at := func(s string) string { return filepath.Join(dir, s) }
	must.OK(t, a.Save(at("ca.pem"), at("ca.key")))
	must.OK(t, id.Save(at("a.pem"), at("a.key")))
	last := machine.Last{Size: machine.Size{Memory: 96 << 20, SMP: 1}, Config: machine.Size{Memory: 64 << 20, SMP: 1}}
	must.OK(t, statefile.Write(at("state/pairs/g/"+machine.LastFile), machine.LastKind, last))
	fs := Run(context.Background(), Options{Config: parse(t, dir, "", "")})
	if got := find(fs, "guest"); len(got) != 1 || got[0].Level != Note || !strings.Contains(got[0].What, "the VM has 96M of memory, and keeps this when host a starts it") {
		t.Errorf("the guest has more memory than configured: %+v", got)
	}
	for check, want := range map[string]Level{"qemu": OK, "memory": OK, "directory": OK, "certificate": Note} {
		got := find(fs, check)
		if len(got) == 0 {
			t.Errorf("%s was not checked", check)
		}
		for _, f := range got {
			if f.Level != want {
				t.Errorf("%s: %+v, want %s", check, f, want)
			}
		}
	}
}
