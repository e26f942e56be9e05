package e2e

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/config/policy"
	"colod/deploy/lab"
	"colod/internal/test/must"
	"colod/qmp/qemutest"
)

// listNewValues returns what TestEveryKey types for each key: its value, and then other settings
// that it needs. dir has the files.
func listNewValues(dir, kernel string) map[string][]string {
	secret := filepath.Join(dir, "secret")
	mail := []string{"mail.to=a@example.org,b@example.org", "mail.server=127.0.0.1:465", "mail.user=a@example.org", "password_file=" + secret,
		"oauth_url=https://127.0.0.1:1/token", "oauth_client_id=colod"}
	with := func(value string, others ...string) []string { return append([]string{value}, others...) }
	return map[string][]string{
		"mode": {"Epoch"}, "epoch.interval": {"200 ms", "mode=epoch"}, "epoch.latency_bound": {"2 s"},
		"hold.min": {"300 ms"}, "hold.max": {"2sec"}, "tolerances": {"{name: date, port: 80, header: Date}"}, "auto_protect": {"Off"},
		"checkpoint.idle_interval": {"5 s"}, "checkpoint.dirty_limit": {"32MB"}, "checkpoint.max_pause": {"0"},
		"checkpoint.max_slowdown_percent": {"25%"}, "checkpoint.timeout": {"1min"}, "checkpoint.retrigger": {"3s"}, "checkpoint.sync_timeout": {"1h30m"},
		"verify.every": {"7d"}, "verify.rate": {"+8M"}, "vm.grace": {"40s"}, "keep_slow_secondary": {"yes"}, "start.order": {"2"}, "start.delay": {"1min"},
		"description":     {"The shop: new, and <not> #1"},
		"state.transport": {"copy"}, "state.differences": {"32 MiB"}, "state.encryption": {"TLS"}, "disks[0].size": {"+16M"},

		"vm.accel": {"auto"}, "vm.machine": {"q35"}, "vm.cpu": {"Nehalem,-rdrand"}, "vm.smp": {"3"}, "vm.memory": {"0.375G"}, "vm.firmware": {"UEFI"},
		"vm.boot_cd": {"yes", "vm.kernel=", "vm.initrd=", "vm.append="},
		"vm.initrd":  {filepath.Join(dir, "a.iso"), "vm.kernel=" + kernel},
		"vm.kernel":  {kernel}, "vm.append": {"quiet"}, "vm.args": {"[-device, virtio-rng-pci]"},
		"vm.allocator": {"system"}, "vm.screen": {"yes"}, "vm.agent": {"On"}, "vm.disk_bus": {"SCSI"}, "vm.on_crash": {"reboot"},
		"cdroms":         {filepath.Join(dir, "a.iso") + "," + filepath.Join(dir, "b.iso")},
		"network.bridge": {"other0"}, "network.vlan": {"10,20", "network.bridge=other0"}, "network.mac": {"52:54:00:99:99:99"}, "network.pci": {"09.0"},
		"network.model": {"e1000e"}, "network.mtu": {"1400"}, "network.isolated": {"TRUE"},
		"disks[0].serial": {"data"}, "disks[0].wwn": {"0x5000c50015ea71ac", "vm.disk_bus=scsi"}, "disks[0].zeros": {"free"},

		"backup.to": {dir}, "backup.keep": {"14"}, "backup.compress": {"on"}, "api.listen": {"127.0.0.1:7443"}, "copy_rate": {"200 MiB"},
		"api.tokens.test": {"read " + strings.Repeat("0", 64)},
		"notify.after":    {"10min"}, "notify.ignore": {"ColodPeerLost, ColodManyCheckpoints"}, "notify.ca": {filepath.Join(dir, "ca.pem")},
		"notify.mail.from": with("c@example.org", mail...), "notify.mail.helo": {"a.example.org"}, "notify.mail.oauth_client_id": {"other"},
		"notify.mail.oauth_scope": {"mail"}, "notify.mail.oauth_url": {"https://127.0.0.1:2/token"}, "notify.mail.password_file": {filepath.Join(dir, "header")},
		"notify.mail.server": {"127.0.0.2:465"}, "notify.mail.tls": {"STARTTLS"}, "notify.mail.to": {"d@example.org"}, "notify.mail.user": {"e@example.org"},
		"notify.webhook.header_file": {filepath.Join(dir, "header"), "webhook.url=http://127.0.0.1:1/a"}, "notify.webhook.service": {"ntfy"},
		"notify.webhook.url": {"http://127.0.0.1:1/b"},
	}
}

// prepareEveryKey gives both hosts the files and the bridge that the values name.
func prepareEveryKey(t *testing.T, l *lab.Lab, own *config.Config) (dir, kernel string, hasVLANs bool) {
	dir = t.TempDir()
	kernel = filepath.Join(dir, "vmlinuz")
	for to, from := range map[string]string{kernel: own.Pairs[0].VM.Kernel, filepath.Join(dir, "ca.pem"): own.TLS.CA} {
		content, err := os.ReadFile(from)
		must.OK(t, err)
		must.OK(t, os.WriteFile(to, content, 0o644))
	}
	for name, content := range map[string]string{"a.iso": string(qemutest.MakeCD("a")), "b.iso": string(qemutest.MakeCD("b")), "secret": "sesame", "header": "X-Key: sesame"} {
		must.OK(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644))
	}
	for _, host := range l.Hosts() {
		must.OK(t, reloadWith(t, l, host, func(text string) string { return text + fmt.Sprintf("accept: {files: [%q]}\n", dir) }))
		if out, err := l.Command(t.Context(), host, "ip", "link", "add", "other0", "up", "type", "bridge").CombinedOutput(); err != nil {
			t.Fatalf("another bridge: %s, %v", out, err)
		}
		hasVLANs = l.Command(t.Context(), host, "ip", "link", "set", "other0", "type", "bridge", "vlan_filtering", "1").Run() == nil
	}
	return dir, kernel, hasVLANs
}

// TestEveryKey sets each key of colod set on a protected VM, on the two hosts in turn, while
// clients check their connections. The generation changes exactly if the key's class says so, and
// the command then warns. At the end the secondary takes over.
func TestEveryKey(t *testing.T) {
	beside(t)
	l := up(t, "keys", lab.Options{Disk: "32M"})
	own, err := config.Load(filepath.Join(l.Dir(), lab.HostA, "colod.yaml"))
	must.OK(t, err)
	name, ofVM := own.Pairs[0].Name, own.Pairs[0].ListValues()
	dir, kernel, hasVLANs := prepareEveryKey(t, l, own)
	values := listNewValues(dir, kernel)
	keys := slices.Concat(slices.Collect(maps.Keys(ofVM)), slices.Collect(maps.Keys(own.ListValues())), []string{"api.tokens.test"})
	keys = slices.DeleteFunc(slices.Sorted(slices.Values(keys)), func(key string) bool { return !policy.Allows(policy.Setting, key) })
	// The last secondary lives through all other changes, and then has to take over.
	costs := func(key string) bool { return policy.FindEffect(key).When == policy.NewSecondary }
	keys = append(slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !costs(key) }), slices.DeleteFunc(keys, costs)...)

	s := begin(t, l, working, ordinary()...)
	now := awaitVMProtected(t, l, lab.HostA, name, 0)
	for i, key := range keys {
		if values[key] == nil {
			t.Errorf("%s has no value in listNewValues", key)
			continue
		}
		host, class, before := l.Hosts()[i%2], policy.FindEffect(key).When, now
		settings, set := append([]string{key + "=" + values[key][0]}, values[key][1:]...), []string{"set"}
		if _, is := ofVM[key]; is {
			set = append(set, name)
		}
		out, err := l.Command(t.Context(), host, slices.Concat([]string{program}, set, settings, []string{"--socket", l.Socket(host)})...).CombinedOutput()
		if key == "network.vlan" && !hasVLANs && strings.Contains(string(out), "VLAN") && err != nil {
			t.Logf("%-32s %-13s refused, because this kernel's bridges have no VLANs", key, class)
			continue
		} else if err != nil {
			t.Errorf("%s: %s, %v", key, out, err)
			continue
		}
		after := uint64(0)
		if costs(key) {
			after = before.Generation
		}
		now = awaitVMProtected(t, l, lab.HostA, name, after)
		if len(set) > 1 && (class == policy.AtOnce || class == policy.NextCopy) {
			now = awaitCheckpoint(t, l, name, before)
		}
		t.Logf("%-32s %-13s generation %d -> %d", key, class, before.Generation, now.Generation)
		isPending := slices.ContainsFunc(now.Pending, func(s string) bool { return strings.HasPrefix(s, key+"=") })
		if (now.Generation != before.Generation) != costs(key) || strings.Contains(string(out), "new secondary") != costs(key) ||
			isPending != (class == policy.NextStart) || now.VM.PID != before.VM.PID || strings.Contains(string(out), "NOT ") {
			t.Errorf("%s is %s: pending %v, %s: %s", key, class, now.Pending, now.Reason, out)
		}
		if key == "mode" && now.Mode != "epoch" {
			t.Errorf("the mode is %s", now.Mode)
		}
		if len(set) > 1 && !costs(key) {
			for _, setting := range settings {
				key, _, _ := strings.Cut(setting, "=")
				set = append(set, "--unset", key)
			}
			must.OK(t, l.Operate(t.Context(), host, set...))
		}
	}
	fault(t, l, lab.KillQEMU, lab.HostA)
	awaitVMProtected(t, l, lab.HostB, name, now.Generation)
	t.Logf("%d keys; clients waited %.0f ms at most", len(keys), silence(finished(t, s)))
}

// awaitCheckpoint waits until the primary has taken a checkpoint since a status, or has another
// secondary.
func awaitCheckpoint(t *testing.T, l *lab.Lab, name string, since api.PairStatus) (now api.PairStatus) {
	t.Helper()
	must.Come(t, "a checkpoint", func() bool {
		now = awaitVMProtected(t, l, lab.HostA, name, 0)
		return now.Checkpoints.Count > since.Checkpoints.Count || now.Generation != since.Generation
	})
	return now
}
