package coordinator

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/pair"
	"colod/coordinator/platform"
	"colod/coordinator/platform/platformtest"
	"colod/coordinator/siteconfig"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// newSetUpSite is a site as colod setup makes it: each host is a spare, and no file has a VM.
func newSetUpSite(t *testing.T, hosts ...string) *testPair {
	need.QEMU(t)
	p := newTestPair(t)
	p.bare, p.Nodes = true, []string{"nobody"}
	p.Addr["d"] = platformtest.FreeAddr(t)
	p.WriteCerts("d", "d", p.CA)
	p.startEtcd()
	for _, name := range hosts {
		p.start(name)
	}
	p.awaitLinks(hosts...)
	return p
}

// awaitLinks waits until these hosts have described themselves to each other.
func (p *testPair) awaitLinks(hosts ...string) {
	p.T.Helper()
	for _, name := range hosts {
		for _, other := range hosts {
			must.Come(p.T, "the link from "+name+" to "+other, func() bool { return name == other || p.nodes[name].node.Peer(other) != nil })
		}
	}
}

// describeVM returns the entry of a VM for a and b, as a mapping. n makes its devices differ from others.
func (p *testPair) describeVM(name string, n, cards int) string {
	var list []string
	for i := range cards {
		list = append(list, fmt.Sprintf(`{bridge: brnew, tap: vm%d%d, mac: "52:54:00:00:%02d:%02d"}`, n, i, n, i))
	}
	network := "network: " + list[0]
	if cards > 1 {
		network = "networks: [" + strings.Join(list, ", ") + "]"
	}
	return fmt.Sprintf("name: %s\nnodes: [{name: a, address: %q}, {name: b, address: %q}]\n%s\nvm: {memory: 64M, grace: 1s}\n", name, p.Addr["a"], p.Addr["b"], network)
}

// create adds a VM on a as colod create does, and waits for its protection.
func (p *testPair) create(name, entry string) {
	p.T.Helper()
	for _, q := range []api.SiteChange{{Check: true, Here: true}, {}, {Here: true}} {
		q.Pair, q.Entry = name, entry
		answer, err := p.nodes["a"].client.ChangeSite(p.T.Context(), q)
		if err != nil || len(answer.Hosts[0].Open) > 0 {
			p.T.Fatalf("%+v: %+v, %v", q, answer, err)
		}
	}
	p.awaitCopies(name, "a", "b")
}

// awaitCopies waits until a VM is protected on these hosts.
func (p *testPair) awaitCopies(name, primary, secondary string) (st api.PairStatus) {
	p.T.Helper()
	for _, host := range []string{secondary, primary} {
		p.awaitPair(host, name, "protection of "+primary+" by "+secondary, func(now api.PairStatus) bool {
			st = now
			return now.Protected() && now.Speaker == primary && now.Standby == secondary
		})
	}
	return st
}

// switchOff ends all hosts with their VMs. What they have under run_dir goes too.
func (p *testPair) switchOff(hosts ...string) {
	for _, name := range hosts {
		p.nodes[name].crashed.Store(true)
		must.OK(p.T, p.nodes[name].node.arb.Close())
	}
	for _, name := range hosts {
		n := p.nodes[name]
		vms := n.node.PairNames()
		n.stop(p.T)
		for _, vm := range vms {
			if v := p.Hosts.VM(platform.VMDir(n.cfg.RunDir, vm)); v != nil {
				v.Die("host lost")
			}
		}
		must.OK(p.T, os.RemoveAll(n.cfg.RunDir))
	}
}

// awaitServed waits until the witness knows that these hosts serve a VM from the description.
func (p *testPair) awaitServed(name string, hosts ...string) {
	p.T.Helper()
	for _, host := range hosts {
		_, err := p.nodes[host].client.Site(p.T.Context())
		must.OK(p.T, err)
		cfg, err := siteconfig.LayOver(p.nodes[host].cfg)
		if must.OK(p.T, err); !slices.ContainsFunc(cfg.Pairs, func(o config.Pair) bool { return o.Name == name }) {
			p.T.Fatalf("the programs beside the daemon of %s do not see %s", host, name)
		}
	}
}

// TestVMInNoFile: a VM that only the site's description has outlasts a power cut of all hosts, and the
// loss of each host's state_dir. config save writes it into the file.
func TestVMInNoFile(t *testing.T) {
	t.Parallel()
	p := newSetUpSite(t, "a", "b")
	p.create("h", p.describeVM("h", 1, 2))
	p.awaitServed("h", "a", "b")
	p.switchOff("a", "b")
	p.start("a")
	p.start("b")
	st := p.awaitCopies("h", "a", "b")

	for _, hosts := range [][2]string{{"a", "b"}, {"b", "a"}} {
		lost, other := hosts[0], hosts[1]
		p.switchOff(lost)
		must.OK(t, os.RemoveAll(p.nodes[lost].cfg.StateDir))
		p.start(lost)
		now := p.awaitCopies("h", other, lost)
		if now.Identity.ID != st.Identity.ID {
			t.Errorf("after the loss on %s, the VM is %+v, and it was %+v", lost, now.Identity, st.Identity)
		}
	}
	text, saved, err := siteconfig.FormatFile(p.nodes["a"].cfg.File)
	if err != nil || !slices.Equal(saved, []string{"h"}) || !strings.Contains(string(text), "52:54:00:00:01:01") {
		t.Errorf("config save: %q, %v\n%s", saved, err, text)
	}
}

// TestLostStateDirWithImages: a host that has lost its state_dir still has its images. They do not make
// it take the VM for a new one that would overwrite them.
func TestLostStateDirWithImages(t *testing.T) {
	t.Parallel()
	p := newSetUpSite(t, "a", "b")
	image := filepath.Join(p.Dir, "h.raw")
	entry := p.describeVM("h", 1, 1) + "disks: [{path: " + image + ", format: raw, size: 1M}]\n"
	_, err := p.nodes["a"].client.ChangeSite(t.Context(), api.SiteChange{Pair: "h", Entry: entry})
	must.OK(t, err)
	p.awaitServed("h", "b")
	p.switchOff("b")
	must.OK(t, os.WriteFile(image, []byte(strings.Repeat("its data", 1<<17)), 0o600))
	must.OK(t, os.RemoveAll(p.nodes["b"].cfg.StateDir))
	p.start("b")
	p.awaitValue("b", "h", "disks[0].path", image)
}

// TestOwnEntryIsGuarded: any host can write the description, so a command on this host gets no
// other rules. An entry that has got no driver can be taken back.
func TestOwnEntryIsGuarded(t *testing.T) {
	t.Parallel()
	p := newSetUpSite(t, "a", "b")
	a, entry := p.nodes["a"], p.describeVM("h", 1, 1)
	for _, isCheck := range []bool{true, false} {
		q := api.SiteChange{Pair: "h", Entry: strings.Replace(entry, "grace: 1s", "kernel: /etc/passwd", 1), Here: true, Check: isCheck}
		if _, err := a.client.ChangeSite(t.Context(), q); err == nil || !strings.Contains(err.Error(), "is not for VMs on this host") {
			t.Errorf("check %v: %v", isCheck, err)
		}
	}
	p.create("h", entry)
	if _, err := a.client.ChangeSite(t.Context(), api.SiteChange{Pair: "h", Entry: p.describeVM("h", 2, 1), Here: true}); err == nil {
		t.Error("a second VM replaces the entry of the first")
	}
	if _, err := a.client.ChangeSite(t.Context(), api.SiteChange{Pair: "h", Remove: true}); err == nil {
		t.Error("a VM that runs is taken back")
	}
	_, err := a.client.Do(t.Context(), "h", pair.OpDelete, api.OpRequest{})
	must.OK(t, err)
	_, err = a.client.ChangeSite(t.Context(), api.SiteChange{Pair: "h", Remove: true})
	if must.OK(t, err); a.node.Driver("h") != nil || p.nodes["b"].node.Driver("h") != nil {
		t.Error("a host has kept the deleted VM")
	}
}

// TestDeviceInNoFile: after a card was removed, another one can take its place without config save.
func TestDeviceInNoFile(t *testing.T) {
	t.Parallel()
	p := newSetUpSite(t, "a", "b")
	p.create("h", p.describeVM("h", 1, 2))
	a := p.nodes["a"].client
	_, err := a.ChangeSite(t.Context(), api.SiteChange{Pair: "h", RemoveCard: new(1)})
	must.OK(t, err)
	_, err = a.Restart(t.Context(), "h")
	must.OK(t, err)
	p.awaitCopies("h", "a", "b")
	p.awaitServed("h", "a", "b")
	_, err = a.ChangeSite(t.Context(), api.SiteChange{Pair: "h", AddCard: map[string]string{}})
	must.OK(t, err)
}

// TestFailedStartIsTakenBack: colod protect then starts the old VM again, so colod must give up for good.
func TestFailedStartIsTakenBack(t *testing.T) {
	t.Parallel()
	p := newSetUpSite(t, "a", "b")
	a := p.nodes["a"]
	a.plat.FailLaunches(errors.New("no luck"))
	for _, q := range []api.SiteChange{{}, {Here: true}} {
		q.Pair, q.Entry = "h", p.describeVM("h", 1, 1)
		_, err := a.client.ChangeSite(t.Context(), q)
		must.OK(t, err)
	}
	p.awaitPair("a", "h", "a failed start", func(st api.PairStatus) bool { return strings.Contains(st.Reason, "no luck") })
	_, err := a.client.ChangeSite(t.Context(), api.SiteChange{Pair: "h", Remove: true})
	must.OK(t, err)
	for name, n := range p.nodes {
		if st := n.node.Status(); len(st.Pairs)+len(st.Warnings) > 0 {
			t.Errorf("host %s has %+v", name, st)
		}
	}
}
