package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// warned is what Check says of a file with which a daemon runs all the same.
func warned(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "x.yaml")
	must.OK(t, os.WriteFile(path, []byte(text), 0o600))
	c, err := Load(path)
	if err != nil {
		t.Fatalf("a daemon does not run with it: %v", err)
	}
	_, err = Check(path, nil)
	if (err != nil) != (len(c.Warnings) > 0) || err != nil && err.Error() != c.Warnings.Error() {
		t.Errorf("check says %v, the daemon %v", err, c.Warnings)
	}
	if err == nil {
		return ""
	}
	return strings.ReplaceAll(err.Error(), path, "x.yaml")
}

// change replaces parts of a text, each of which must be there.
func change(t *testing.T, text string, vms ...string) string {
	t.Helper()
	for i := 0; i < len(vms); i += 2 {
		if !strings.Contains(text, vms[i]) {
			t.Fatalf("%q does not stand in the configuration", vms[i])
		}
		text = strings.ReplaceAll(text, vms[i], vms[i+1])
	}
	return text
}

// TestFileWitnessOfSeveralHosts: with a directory on each host both could become primary; somebody
// has to say that it is one.
func TestFileWitnessOfSeveralHosts(t *testing.T) {
	const says = `x.yaml:5:11: arbiter.file: the hosts of guest1 are different machines, 198.51.100.1 and 198.51.100.2; ` +
		`if each host has its own /var/lib/colod/arbiter, both hosts could become primary; use etcd`
	for _, c := range []struct {
		name, want string
		edits      []string
	}{
		{"two addresses", says, nil},
		{"shared", "", []string{"path: /var/lib/colod/arbiter", "path: /var/lib/colod/arbiter, shared: true"}},
		{"not shared", says, []string{"path: /var/lib/colod/arbiter", "path: /var/lib/colod/arbiter, shared: false"}},
		{"two names", "machines, host1 and host2;", []string{`"198.51.100.1:7420"`, "host1:7420", `"198.51.100.2:7420"`, "host2:7420"}},
		{"one host", "", []string{"198.51.100.1:7420", "127.0.0.1:7420", "198.51.100.2:7420", "127.0.0.2:7421"}},
		{"one address", "", []string{"198.51.100.2:7420", "198.51.100.1:7421"}},
		{"etcd", "", []string{"{file: {path: /var/lib/colod/arbiter}}", `{etcd: {endpoints: ["https://h:2379"]}}`}},
	} {
		got := warned(t, change(t, good, c.edits...))
		if (c.want == "") != (got == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

// TestKeysTogether: each of these keys is right alone, and wrong with another one.
func TestKeysTogether(t *testing.T) {
	shared := change(t, good, "path: /var/lib/colod/arbiter", "path: /var/lib/colod/arbiter, shared: true")
	second := strings.NewReplacer("guest1", "guest2", "vm0", "vm1", "34:56", "34:57").Replace(shared[strings.Index(shared, "  - name"):])
	const a, b = `"198.51.100.1:7420"`, `"198.51.100.2:7420"`
	for _, c := range []struct {
		name, want string
		edits      []string
	}{
		{"all is well", "", nil},
		{"one address for both", `x.yaml:8:64: pairs[0].nodes[1].address: "198.51.100.1:7420" is also the address of host "a" (pairs[0].nodes[0].address); write the address of host "b"`, []string{b, a}},
		{"a path is the other's address", `pairs[0].nodes[1].address: "198.51.100.2:7420" is also the address of host "a" (pairs[0].nodes[0].paths[0])`, []string{a + "}", a + ", paths: [" + b + "]}"}},
		{"one host, two ports", "", []string{b, `"198.51.100.1:7421"`}},
		{"listen on Debian's own name", `x.yaml:2:1: listen: other hosts cannot reach "127.0.1.1:7420"; write this host's IP address on the network between the hosts`, []string{"listen: 198.51.100.1", "listen: 127.0.1.1"}},
		{"listen elsewhere", `listen: "198.51.100.7:7420" is not the address at which other hosts reach this one: "198.51.100.1:7420" (pairs[0]); write the same`, []string{"listen: 198.51.100.1", "listen: 198.51.100.7"}},
		{"listen on another port", `listen: "198.51.100.1:7421" is not the address`, []string{"listen: 198.51.100.1:7420", "listen: 198.51.100.1:7421"}},
		{"listen everywhere", "", []string{"listen: 198.51.100.1", "listen: 0.0.0.0"}},
		{"listen everywhere, by a colon", "", []string{"listen: 198.51.100.1:7420", `listen: ":7420"`}},
		{"a node named as an address", `pairs[0].nodes[1].name: "198.51.100.2" is an address, and colod cert host makes certificates for names only; use a name such as a or host1.example.org`, []string{"name: b", `name: "198.51.100.2"`}},
		{"names", "", []string{a, "host1:7420", b, "host2:7420"}},
		{"IPv6 in two spellings", "", []string{"listen: 198.51.100.1:7420", `listen: "[2001:db8:0::1]:7420"`, a, `"[2001:db8::1]:7420"`, b, `"[2001:db8::2]:7420"`}},
		{"a loopback address for one", `pairs[0].nodes[1].address: "127.0.0.1:7420" leads every host to itself; write the IP address at which other hosts reach host "b"`, []string{b, `"127.0.0.1:7420"`}},
		{"all on this host", "", []string{"198.51.100.1:7420", "127.0.0.1:7420", "198.51.100.2:7420", "127.0.0.1:7421"}},
		{"no address", `pairs[0].nodes[1].address: "0.0.0.0:7420" stands for every address of a host`, []string{b, `"0.0.0.0:7420"`}},
		{"a group", `"224.0.0.1:7420" is the address of a group`, []string{b, `"224.0.0.1:7420"`}},
		{"heartbeats too often", "heartbeat.interval: 2ms is not used: the shortest interval is 5ms; write 5ms or more", []string{"interval: 50ms", "interval: 2ms"}},
		{"a tap that is a bridge", `pairs[0].network.tap: "br0" is also a bridge (pairs[0].network.bridge)`, []string{"tap: vm0", "tap: br0"}},
	} {
		got := warned(t, change(t, shared, c.edits...))
		if (c.want == "") != (got == "") || !strings.Contains(got, c.want) || strings.Count(got, "\n") > 0 {
			t.Errorf("%s:\n%s\nwant\n%s", c.name, got, c.want)
		}
	}
	if got := warned(t, shared+second); got != "" {
		t.Errorf("two pairs: %s", got)
	}
	for _, c := range []struct{ name, want, from, to string }{
		{"a tap twice", `device "vm0" is also used by pairs[0].network.tap`, "tap: vm1", "tap: vm0"},
		{"an image twice", "pairs[1].disks[0].path: /d is also the image of disk 0 of VM guest1", "", ""},
		{"an MTU that no device has", "pairs[1].network.mtu: 65536 is out of range", "tap: vm1", "tap: vm1, mtu: 65536"},
	} {
		text := shared + strings.Replace(second, c.from, c.to, 1)
		if c.from == "" {
			text = strings.NewReplacer("name: guest1", "name: guest1\n    disks: [{path: /d, size: 1G}]", "name: guest2", "name: guest2\n    disks: [{path: /x/../d, size: 1G}]").Replace(text)
		}
		if _, err := Parse("x.yaml", []byte(text)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %s", c.name, err, c.want)
		}
	}
}

// TestTooLargeMTU: a daemon runs with an MTU that no tap device has: one VM's mistake must not cost
// the others their protection.
func TestTooLargeMTU(t *testing.T) {
	const says = "pairs[0].network.mtu: 65535 is more than a tap device has: 65521 is used"
	if said := warned(t, change(t, good, "mac: 52:54:00:12:34:56", "mac: 52:54:00:12:34:56, mtu: 65535")); !strings.Contains(said, says) {
		t.Errorf("check says %q", said)
	}
}
