package netfilter_test

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/nftables"

	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/netfilter"
)

var update = flag.Bool("update", false, "write the table of bridge settings in the docs")

// setting is something that an administrator has set on the host of a VM's bridge.
type setting struct {
	name string
	set  func(t testing.TB, s *site) // skips the test if this kernel lacks the feature
	// holds reports whether the setting holds for the VM, whose port on the bridge is dev.
	holds func(t testing.TB, s *site, dev string) bool
	// configure says the same in colod's configuration, under key. Nil: nothing has to be said, or
	// can be.
	configure func(*netfilter.Config)
	key       string
	yes, no   string // in the table, instead of "kept" and "lost"
	cutOff    bool   // no packet passes
}

const stpDelay = 2 * time.Second // the least that the kernel takes

var settings = []setting{
	{
		name: "VLAN-aware, the VM in one VLAN", key: "network.vlan",
		set: func(t testing.TB, s *site) {
			s.enableVLANs(t)
			if s.host.Exists("vm0") {
				s.ip(t, "bridge", "vlan", "del", "dev", "vm0", "vid", "1")
				s.ip(t, "bridge", "vlan", "add", "dev", "vm0", "vid", "100", "pvid", "untagged")
			}
		},
		holds: func(t testing.TB, s *site, dev string) bool {
			return vlansOf(t, s, dev) == "port vlan-id "+dev+" 100 PVID Egress Untagged"
		},
		configure: func(c *netfilter.Config) {
			c.VLANs = []netfilter.VLAN{{First: 100, Last: 100, Untagged: true}}
		},
	},
	{
		name: "VLAN-aware, the VM's port a trunk", key: "network.vlan",
		set: func(t testing.TB, s *site) {
			s.enableVLANs(t)
			if s.host.Exists("vm0") {
				s.ip(t, "bridge", "vlan", "del", "dev", "vm0", "vid", "1")
				s.ip(t, "bridge", "vlan", "add", "dev", "vm0", "vid", "100", "pvid", "untagged")
				s.ip(t, "bridge", "vlan", "add", "dev", "vm0", "vid", "200-201")
			}
		},
		holds: func(t testing.TB, s *site, dev string) bool {
			return vlansOf(t, s, dev) == "port vlan-id "+dev+" 100 PVID Egress Untagged 200 201"
		},
		configure: func(c *netfilter.Config) {
			c.VLANs = []netfilter.VLAN{{First: 100, Last: 100, Untagged: true}, {First: 200, Last: 201}}
		},
	},
	{
		name: "port isolation", key: "network.isolated",
		set: func(t testing.TB, s *site) {
			if s.host.Exists("vm0") {
				s.ip(t, "bridge", "link", "set", "dev", "vm0", "isolated", "on")
			}
		},
		holds: func(t testing.TB, s *site, dev string) bool {
			return strings.Contains(portOf(t, s, dev), "isolated on")
		},
		configure: func(c *netfilter.Config) { c.Isolated = true },
	},
	{
		name: "STP",
		set: func(t testing.TB, s *site) {
			s.ip(t, "ip", "link", "set", "br0", "type", "bridge", "forward_delay", "200", "stp_state", "1")
			s.forwards(t, "port0")
			if s.host.Exists("vm0") {
				s.forwards(t, "vm0")
			}
		},
		holds: func(t testing.TB, s *site, dev string) bool {
			s.forwards(t, dev)
			return strings.Contains(s.run(t, "ip", "-d", "link", "show", "dev", "br0"), "stp_state 1")
		},
	},
	{
		name: "MTU 9000",
		set: func(t testing.TB, s *site) {
			s.host.MTU("port0", 9000)
			if s.host.Exists("vm0") {
				s.host.MTU("vm0", 9000)
			}
		},
		holds: func(t testing.TB, s *site, dev string) bool {
			return slices.Equal(mtus(s, "br0", dev), []int{9000, 9000})
		},
	},
	{
		name: "a fixed address of the bridge",
		set: func(t testing.TB, s *site) {
			s.host.MAC("br0", "02:00:00:00:00:77")
		},
		holds: func(t testing.TB, s *site, dev string) bool {
			return s.host.Device("br0").Attrs().HardwareAddr.String() == "02:00:00:00:00:77"
		},
	},
	{
		name: "a static entry for the VM's address", no: "learned instead",
		set: func(t testing.TB, s *site) {
			if s.host.Exists("vm0") {
				s.ip(t, "bridge", "fdb", "replace", vmMAC, "dev", "vm0", "master", "static")
			}
		},
		holds: func(t testing.TB, s *site, dev string) bool {
			return strings.Contains(s.run(t, "bridge", "fdb", "show", "br", "br0"), fmt.Sprintf("%s dev %s master br0 static", vmMAC, dev))
		},
	},
	{
		name: "a bond as the bridge's port",
		set: func(t testing.TB, s *site) {
			if out, err := s.host.Run("ip", "link", "add", "bond0", "type", "bond", "mode", "active-backup", "miimon", "100"); err != nil {
				t.Skipf("needs a kernel with CONFIG_BONDING: %s", out)
			}
			s.ip(t, "ip", "link", "set", "port0", "nomaster")
			s.ip(t, "ip", "link", "set", "port0", "down")
			s.ip(t, "ip", "link", "set", "port0", "master", "bond0")
			s.ip(t, "ip", "link", "set", "bond0", "master", "br0", "up")
			s.host.Up("port0")
			s.forwards(t, "bond0")
		},
		holds: func(t testing.TB, s *site, dev string) bool {
			return s.host.Device("bond0").Attrs().MasterIndex == s.host.Device("br0").Attrs().Index
		},
	},
	{
		name: "a firewall that drops bridged packets", yes: "reported", no: "not reported", cutOff: true,
		set: func(t testing.TB, s *site) {
			err := s.host.Do(func() error { return os.WriteFile("/proc/sys/net/bridge/bridge-nf-call-iptables", []byte("1"), 0) })
			if errors.Is(err, os.ErrNotExist) {
				t.Skip("needs the kernel module br_netfilter")
			}
			s.host.Must(func() error {
				nf, e := nftables.New()
				if err = errors.Join(err, e); err != nil {
					return err
				}
				drop := nftables.ChainPolicyDrop
				table := nf.AddTable(&nftables.Table{Family: nftables.TableFamilyIPv4, Name: "filter"})
				nf.AddChain(&nftables.Chain{Name: "FORWARD", Table: table, Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookForward,
					Priority: nftables.ChainPriorityFilter, Policy: &drop})
				return nf.Flush()
			})
		},
		holds: func(t testing.TB, s *site, dev string) bool {
			ok := false
			s.host.Must(func() error {
				found, err := netfilter.Firewall("br0")
				ok = len(found) > 0 && found[0].Certain && found[0].Cure != ""
				return err
			})
			return ok
		},
	},
	{
		name: "networkd or NetworkManager that configures new devices", yes: "left alone", no: "configured",
		set: func(testing.TB, *site) {},
		holds: func(t testing.TB, s *site, dev string) bool {
			for _, name := range s.host.Links() { // TestNewDevicesAreMarked has each instant
				// The port was made with the mark, and takes the tap's address afterwards where the
				// bridge has that one.
				addr, bridge := s.host.Device(name).Attrs().HardwareAddr.String(), s.host.Device("br0").Attrs().HardwareAddr.String()
				if !slices.Contains([]string{"br0", "port0", "vm0"}, name) && (name != "vm0upbr" || addr != bridge) && !strings.HasPrefix(addr, "fe:c0:1d:") {
					return false
				}
			}
			return true
		},
	},
}

// forwards waits until the bridge carries frames by a port.
func (s *site) forwards(t testing.TB, dev string) {
	t.Helper()
	for end := time.Now().Add(patience); !strings.Contains(s.run(t, "bridge", "link", "show", "dev", dev), "state forwarding"); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal(s.run(t, "bridge", "link", "show"))
		}
	}
}

// say is what the table says of a setting after a step.
func (c *setting) say(held bool) string {
	switch {
	case held && c.yes != "":
		return c.yes
	case held:
		return "kept"
	case c.no != "":
		return c.no
	}
	return "lost"
}

// started returns what becomes of the setting for a VM that colod starts or takes over, and when
// colod is removed.
func (c *setting) started(t testing.TB) (takeover, removed string) {
	s := newSite(t)
	c.set(t, s)
	before := snapshot(t, s)
	p := s.open(t)
	held := c.holds(t, s, "vm0upbr")
	if takeover = c.say(held); !held && c.configure != nil {
		must.OK(t, p.Remove())
		c.configure(&s.config)
		p = s.open(t)
		if c.holds(t, s, "vm0upbr") {
			takeover = "set `" + c.key + "`"
		}
	}
	if !c.cutOff {
		s.vm(t)
		setMode(t, p, netfilter.Pass)
		exchange(t, s.client, s.vmNS, "192.0.2.2", 1<<16)
	}
	must.OK(t, p.Remove())
	return takeover, c.say(snapshot(t, s) == before)
}

// adopted returns what becomes of the setting for a VM that runs on the bridge already, with the
// longest time without a response in both changes.
func (c *setting) adopted(t testing.TB) (protect, adopt, release string, silence [2]time.Duration) {
	s := onBridge(t)
	c.set(t, s)
	if !c.holds(t, s, "vm0") {
		t.Fatal("it does not hold before")
	}
	watched := func(i int, f func()) {
		if c.cutOff {
			f()
			return
		}
		end := talk(t, connected(t, s.client, s.vmNS, "192.0.2.2"))
		f()
		if silence[i] = end(); silence[i] > stpDelay {
			t.Errorf("the guest was cut off for %v", silence[i])
		}
	}
	var p *netfilter.Path
	watched(0, func() { p = s.adopt(t) })
	adopt = c.say(c.holds(t, s, "vm0upbr"))
	setMode(t, p, netfilter.Steal)
	protect = c.say(c.holds(t, s, "vm0upbr"))
	setMode(t, p, netfilter.Pass)
	watched(1, func() {
		for end := time.Now().Add(patience); ; time.Sleep(time.Millisecond) {
			ready, err := p.Join()
			if err != nil || time.Now().After(end) {
				t.Fatalf("the tap does not come to forward: %v", err)
			}
			if ready {
				break
			}
		}
		must.OK(t, p.HandOver())
	})
	return protect, adopt, c.say(c.holds(t, s, "vm0")), silence
}

const (
	settingsBegin = "<!-- bridge settings: go test ./netfilter -run TestSettingsOfHosts -update -->\n"
	settingsEnd   = "<!-- end of bridge settings -->\n"
)

// TestSettingsOfHosts: what becomes of each setting is what the docs say. Settings that this kernel
// does not have are skipped, and their rows taken as they are.
func TestSettingsOfHosts(t *testing.T) {
	need.Root(t)
	need.Programs(t, "ip")
	page, text := "", ""
	pages, err := filepath.Glob("../docs/dev/*.md")
	must.OK(t, err)
	for _, f := range pages {
		b, err := os.ReadFile(f)
		must.OK(t, err)
		if strings.Contains(string(b), settingsBegin) {
			page, text = f, string(b)
		}
	}
	head, rest, _ := strings.Cut(text, settingsBegin)
	was, tail, ok := strings.Cut(rest, settingsEnd)
	if !ok {
		t.Fatalf("no page has %q and %q", settingsBegin, settingsEnd)
	}
	rows := make([]string, len(settings))
	var mu sync.Mutex
	var silences [2][]time.Duration
	t.Run("each", func(t *testing.T) {
		for i := range settings {
			c := &settings[i]
			t.Run(c.name, func(t *testing.T) {
				t.Parallel() // STP waits for seconds
				takeover, removed := c.started(t)
				protect, adopt, release, silence := c.adopted(t)
				rows[i] = fmt.Sprintf("| %s | %s | %s | %s | %s | %s |\n", c.name, protect, takeover, adopt, release, removed)
				mu.Lock()
				defer mu.Unlock()
				for j, d := range silence {
					if !c.cutOff {
						silences[j] = append(silences[j], d)
					}
				}
			})
		}
	})
	if t.Failed() {
		return
	}
	now := "| on the host | protect | start, take over | adopt | release | uninstall |\n|---|---|---|---|---|---|\n"
	for i, row := range rows {
		if row == "" { // as it was written with another kernel
			_, old, _ := strings.Cut(was, "\n| "+settings[i].name+" |")
			old, _, _ = strings.Cut(old, "\n")
			row = "| " + settings[i].name + " |" + old + "\n"
		}
		now += row
	}
	median := func(d []time.Duration) string {
		slices.Sort(d)
		return fmt.Sprintf("%d ms", d[len(d)/2].Milliseconds())
	}
	t.Logf("\n%slongest time without an answer, median: %s in an adoption, %s in a release", now, median(silences[0]), median(silences[1]))
	switch {
	case *update:
		must.OK(t, os.WriteFile(page, []byte(head+settingsBegin+now+settingsEnd+tail), 0o644))
	case now != was:
		t.Errorf("%s says\n%s\nwhat happens is\n%s", page, was, now)
	}
}
