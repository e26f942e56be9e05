package coordinator

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/qmp/qemutest"
)

// newSpareSite is a and b with the VM g. b takes entries that its file lacks.
func newSpareSite(t *testing.T) *testPair {
	p := newTestPair(t)
	p.startEtcd()
	p.start("a")
	p.EntryYAML = "spare: {bridge: brnew}\n"
	p.start("b")
	p.awaitProtection("g", 0)
	return p
}

func (p *testPair) give(from, entry string, isCheck bool) (api.SiteHost, error) {
	answer, err := p.hosts[from].client.ChangeSite(p.T.Context(), api.SiteChange{Pair: "h", Entry: strings.Replace(entry, "  - ", "    ", 1), Check: isCheck})
	if err != nil {
		return api.SiteHost{}, err
	}
	return answer.Hosts[0], nil
}

// TestEntryInOneFile: a VM that only a's file has is changed and removed like any other. b has its
// entry as a gift, or takes it when it is asked for a secondary.
func TestEntryInOneFile(t *testing.T) {
	t.Parallel()
	need.QEMU(t)
	for _, isGiven := range []bool{true, false} {
		t.Run(fmt.Sprint("given=", isGiven), func(t *testing.T) {
			t.Parallel()
			p := newSpareSite(t)
			entry := p.describeSecondVM("brnew", "")
			if isGiven {
				_, err := p.give("a", entry, false)
				must.OK(t, err)
			}
			p.reload("a", entry)
			first := p.awaitProtection("h", 0)
			p.mustSet("a", "h", "screen", "true")
			b := p.hosts["b"]
			_, err := b.client.Restart(t.Context(), "h")
			must.OK(t, err)
			p.awaitValue("b", "h", "vm.screen", "true")
			p.awaitProtection("h", first.Generation)

			_, err = b.client.Do(t.Context(), "h", pair.OpDelete, api.OpRequest{})
			must.OK(t, err)
			_, err = b.client.ChangeSite(t.Context(), api.SiteChange{Pair: "h", Remove: true, Images: true})
			must.OK(t, err)
			for name, n := range p.hosts {
				if st := n.daemon.Status(); len(st.Pairs) != 1 || len(st.Warnings) > 0 {
					t.Errorf("node %s has %+v", name, st)
				}
			}
		})
	}
}

// TestGivenEntryHasNewerKeys: the other host gets the keys that are stored apart from the entry.
// Without vm.boot_cd, the VM would boot from its disk there, and from its CD here.
func TestGivenEntryHasNewerKeys(t *testing.T) {
	t.Parallel()
	need.QEMU(t)
	p := newSpareSite(t)
	entry := strings.Replace(p.describeSecondVM("brnew", ""), "grace: 10s", "boot_cd: true", 1) + "    start: {order: 3}\n"
	_, err := p.give("a", entry, false)
	must.OK(t, err)
	p.awaitValue("b", "h", "start.order", "3")
	if !p.hosts["b"].daemon.roster.Driver("h").Config().VM.BootCD {
		t.Error("host b's entry lacks vm.boot_cd")
	}
}

// TestEntryWithoutSpare: a site whose files were written by hand gets a VM like those that it has.
func TestEntryWithoutSpare(t *testing.T) {
	t.Parallel()
	need.QEMU(t)
	p := newSpareSite(t)
	entry := p.describeSecondVM("brnew", "")
	like := strings.NewReplacer("name: h", "name: i", "vm1", "vm2", "34:57", "34:58").Replace(entry)
	p.reload("b", like+p.EntryYAML)
	p.reload("a", like)
	if _, err := p.give("b", strings.Replace(entry, p.Addr["b"], "192.0.2.77:7420", 1), false); err == nil {
		t.Error("a takes a VM whose other host is a stranger")
	}
	_, err := p.give("b", entry, false)
	must.OK(t, err)
	p.reload("b", like+entry+"spare: {bridge: brnew}\n")
	p.awaitProtection("h", 0)
}

// TestNewEntryIsRefused: the other host says why, and gets nothing.
func TestNewEntryIsRefused(t *testing.T) {
	p := newSpareSite(t)
	qemutest.UseBuild(t, qemutest.SecondaryDies)
	entry, image := p.describeSecondVM("brnew", ""), filepath.Join(p.Dir, "h.raw")
	for want, edit := range map[string][2]string{
		"there is no bridge nosuch":    {"bridge: brnew", "bridge: nosuch"},
		"VM g has the MAC address":     {"34:57", "34:56"},
		"is not for VMs on this host":  {"grace: 10s", "kernel: /etc/passwd"},
		"would widen":                  {"grace: 10s", "reach: [everything]"},
		"its QEMU cannot protect a VM": {"", ""},
	} {
		if b, err := p.give("a", strings.Replace(entry, edit[0], edit[1], 1), true); err != nil || len(b.Open) != 1 || !strings.Contains(b.Open[0].Reason, want) {
			t.Errorf("%+v, %v; want %q", b, err, want)
		}
	}
	if _, err := p.give("b", entry, false); err == nil || !strings.Contains(err.Error(), "spare: {bridge: brnew}") {
		t.Errorf("to a host that is no spare: %v", err)
	}
	must.OK(t, os.WriteFile(image, []byte("all that is left of a VM"), 0o600))
	if _, err := p.give("a", entry+"    disks: [{path: "+image+", format: raw, size: 1M}]\n", false); err == nil || !strings.Contains(err.Error(), "exists on host b") {
		t.Errorf("over a file: %v", err)
	}
	for name, n := range p.hosts {
		if len(n.daemon.Status().Pairs) != 1 {
			t.Errorf("%s has got the VM", name)
		}
	}
}

// TestAbandonedEntry: what an interrupted command has given can be replaced and taken back, until
// the VM has run.
func TestAbandonedEntry(t *testing.T) {
	t.Parallel()
	need.QEMU(t)
	p := newSpareSite(t)
	entry, takeBack := p.describeSecondVM("brnew", ""), api.SiteChange{Pair: "h", Remove: true}
	for _, memory := range []string{"128M", "96M"} {
		_, err := p.give("a", strings.NewReplacer("64M", memory, "vm1", "vm0").Replace(entry), false)
		must.OK(t, err)
		p.awaitValue("b", "h", "vm.memory", memory)
		p.awaitValue("b", "h", "network.tap", "vm1")
	}
	_, err := p.hosts["a"].client.ChangeSite(t.Context(), takeBack)
	if must.OK(t, err); p.hosts["b"].daemon.roster.Driver("h") != nil {
		t.Error("b has kept the VM")
	}

	_, err = p.give("a", entry, false)
	must.OK(t, err)
	p.reload("a", entry)
	p.awaitProtection("h", 0)
	_, err = p.hosts["a"].client.Do(t.Context(), "h", pair.OpSwitchover, api.OpRequest{})
	must.OK(t, err)
	p.awaitVM("a", "h", "the secondary", func(st api.PairStatus) bool { return st.Protected() && st.Speaker == "b" })
	p.reload("a", "")
	if _, err := p.give("a", entry, false); err == nil || !strings.Contains(err.Error(), "host b already has a VM h") {
		t.Errorf("another entry for a VM that runs: %v", err)
	}
	if _, err := p.hosts["a"].client.ChangeSite(t.Context(), takeBack); err == nil {
		t.Error("a VM that runs is taken back")
	}
}
