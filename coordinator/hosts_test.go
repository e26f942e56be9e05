package coordinator

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/client/evacuation"
	"colod/coordinator/config"
	"colod/coordinator/host/platform"
	"colod/coordinator/host/platformtest"
	"colod/coordinator/pair"
	"colod/coordinator/site"
	"colod/coordinator/witness/etcd"
	"colod/coordinator/witness/registry"
	"colod/internal/certs"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// newSetUpSite is a site as colod setup makes it: each host is a spare, and no file has a VM.
func newSetUpSite(t *testing.T, hosts ...string) *testPair {
	need.QEMU(t)
	p := newTestPair(t)
	p.bare, p.HostNames = true, []string{"nobody"}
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
			must.Come(p.T, "the link from "+name+" to "+other, func() bool { return name == other || p.hosts[name].daemon.peers.Peer(other) != nil })
		}
	}
}

// describeVM returns the entry of a VM for a and b, as a mapping. n makes its devices differ from
// others.
func (p *testPair) describeVM(name string, n, cards int) string {
	var list []string
	for i := range cards {
		list = append(list, fmt.Sprintf(`{bridge: brnew, tap: vm%d%d, mac: "52:54:00:00:%02d:%02d"}`, n, i, n, i))
	}
	network := "network: " + list[0]
	if cards > 1 {
		network = "networks: [" + strings.Join(list, ", ") + "]"
	}
	return fmt.Sprintf("name: %s\nnodes: [{name: a, address: %q}, {name: b, address: %q}]\n%s\nvm: {memory: 64M, grace: 10s}\n", name, p.Addr["a"], p.Addr["b"], network)
}

// create adds a VM on a as colod create does, and waits for its protection.
func (p *testPair) create(name, entry string) {
	p.T.Helper()
	for _, q := range []api.SiteChange{{Check: true, Here: true}, {}, {Here: true}} {
		q.Pair, q.Entry = name, entry
		answer, err := p.hosts["a"].client.ChangeSite(p.T.Context(), q)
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
		p.awaitVM(host, name, "protection of "+primary+" by "+secondary, func(now api.PairStatus) bool {
			st = now
			return now.Protected() && now.Speaker == primary && now.Standby == secondary
		})
	}
	return st
}

// switchOff ends all hosts with their VMs. What they have under run_dir goes too.
func (p *testPair) switchOff(hosts ...string) {
	for _, name := range hosts {
		p.hosts[name].crashed.Store(true)
		must.OK(p.T, p.hosts[name].daemon.arb.Close())
	}
	for _, name := range hosts {
		n := p.hosts[name]
		vms := n.daemon.roster.VMNames()
		n.stop(p.T)
		for _, vm := range vms {
			if v := p.Hosts.QEMU(platform.VMDir(n.cfg.RunDir, vm)); v != nil {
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
		_, err := p.hosts[host].client.Site(p.T.Context())
		must.OK(p.T, err)
		cfg, err := site.LayOver(p.hosts[host].cfg)
		if must.OK(p.T, err); !slices.ContainsFunc(cfg.Pairs, func(o config.Pair) bool { return o.Name == name }) {
			p.T.Fatalf("the programs beside the daemon of %s do not see %s", host, name)
		}
	}
}

// TestVMInNoFile: a VM that only the site's description has outlasts a power cut of all hosts, and
// the loss of each host's state_dir. config save writes it into the file.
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
		must.OK(t, os.RemoveAll(p.hosts[lost].cfg.StateDir))
		p.start(lost)
		now := p.awaitCopies("h", other, lost)
		if now.Identity.ID != st.Identity.ID {
			t.Errorf("after the loss on %s, the VM is %+v, and it was %+v", lost, now.Identity, st.Identity)
		}
	}
	text, saved, err := site.FormatFile(p.hosts["a"].cfg.File)
	if err != nil || !slices.Equal(saved, []string{"h"}) || !strings.Contains(string(text), "52:54:00:00:01:01") {
		t.Errorf("config save: %q, %v\n%s", saved, err, text)
	}
}

// TestLostStateDirWithImages: a host that has lost its state_dir still has its images. They do not
// make it take the VM for a new one that would overwrite them.
func TestLostStateDirWithImages(t *testing.T) {
	t.Parallel()
	p := newSetUpSite(t, "a", "b")
	image := filepath.Join(p.Dir, "h.raw")
	entry := p.describeVM("h", 1, 1) + "disks: [{path: " + image + ", format: raw, size: 1M}]\n"
	_, err := p.hosts["a"].client.ChangeSite(t.Context(), api.SiteChange{Pair: "h", Entry: entry})
	must.OK(t, err)
	p.awaitServed("h", "b")
	p.switchOff("b")
	must.OK(t, os.WriteFile(image, []byte(strings.Repeat("its data", 1<<17)), 0o600))
	must.OK(t, os.RemoveAll(p.hosts["b"].cfg.StateDir))
	p.start("b")
	p.awaitValue("b", "h", "disks[0].path", image)
}

// TestOwnEntryIsGuarded: any host can write the description, so a command on this host gets no
// other rules. An entry that has got no driver can be taken back.
func TestOwnEntryIsGuarded(t *testing.T) {
	t.Parallel()
	p := newSetUpSite(t, "a", "b")
	a, entry := p.hosts["a"], p.describeVM("h", 1, 1)
	for _, isCheck := range []bool{true, false} {
		q := api.SiteChange{Pair: "h", Entry: strings.Replace(entry, "grace: 10s", "kernel: /etc/passwd", 1), Here: true, Check: isCheck}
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
	if must.OK(t, err); a.daemon.roster.Driver("h") != nil || p.hosts["b"].daemon.roster.Driver("h") != nil {
		t.Error("a host has kept the deleted VM")
	}
}

// TestDeviceInNoFile: after a card was removed, another one can take its place without config save.
func TestDeviceInNoFile(t *testing.T) {
	t.Parallel()
	p := newSetUpSite(t, "a", "b")
	p.create("h", p.describeVM("h", 1, 2))
	a := p.hosts["a"].client
	_, err := a.ChangeSite(t.Context(), api.SiteChange{Pair: "h", RemoveCard: new(1)})
	must.OK(t, err)
	_, err = a.Restart(t.Context(), "h")
	must.OK(t, err)
	p.awaitCopies("h", "a", "b")
	p.awaitServed("h", "a", "b")
	_, err = a.ChangeSite(t.Context(), api.SiteChange{Pair: "h", AddCard: map[string]string{}})
	must.OK(t, err)
}

// TestFailedStartIsTakenBack: colod protect then starts the old VM again, so colod must give up for
// good.
func TestFailedStartIsTakenBack(t *testing.T) {
	t.Parallel()
	p := newSetUpSite(t, "a", "b", "c")
	p.addHost("a", "c")
	a := p.hosts["a"]
	a.plat.FailLaunches(errors.New("no luck"))
	for _, q := range []api.SiteChange{{}, {Here: true}} {
		q.Pair, q.Entry = "h", p.describeVM("h", 1, 1)
		_, err := a.client.ChangeSite(t.Context(), q)
		must.OK(t, err)
	}
	p.awaitVM("a", "h", "a failed start", func(st api.PairStatus) bool { return strings.Contains(st.Reason, "no luck") })
	p.addHost("a", "c") // the member tries to join now, and not in some seconds
	_, err := a.client.ChangeSite(t.Context(), api.SiteChange{Pair: "h", Remove: true})
	must.OK(t, err)
	for name, n := range p.hosts {
		if st := n.daemon.Status(); len(st.Pairs)+len(st.Warnings) > 0 {
			t.Errorf("host %s has %+v", name, st)
		}
	}
}

// addHost returns what the new host cannot carry.
func (p *testPair) addHost(on, name string) (open []api.ConfigChange) {
	p.T.Helper()
	answer, err := p.hosts[on].client.ChangeSite(p.T.Context(), api.SiteChange{AddHost: name})
	must.OK(p.T, err)
	for _, host := range answer.Hosts {
		if host.Node == name {
			open = host.Open
		}
	}
	return open
}

// awaitHosts waits until each of these hosts lists exactly them for a VM.
func (p *testPair) awaitHosts(name string, hosts ...string) {
	p.T.Helper()
	for _, host := range hosts {
		p.awaitVM(host, name, fmt.Sprint("the hosts ", hosts), func(api.PairStatus) bool {
			d := p.hosts[host].daemon.roster.Driver(name)
			return d != nil && slices.Equal(d.Config().Peers(""), hosts)
		})
	}
}

// TestAddedHostCarriesEveryVM: also one with two cards, and one that is made later. The VMs keep
// their secondaries meanwhile.
func TestAddedHostCarriesEveryVM(t *testing.T) {
	t.Parallel()
	p := newSetUpSite(t, "a", "b")
	p.create("h", p.describeVM("h", 1, 2))
	before := p.awaitCopies("h", "a", "b")
	if _, err := p.hosts["a"].client.ChangeSite(t.Context(), api.SiteChange{AddHost: "c"}); err == nil {
		t.Error("a host is added that is not there")
	}
	p.start("c")
	p.awaitLinks("a", "b", "c")
	if open := p.addHost("b", "c"); len(open) > 0 {
		t.Fatalf("%+v", open)
	}
	p.awaitHosts("h", "a", "b", "c")
	if now := p.awaitCopies("h", "a", "b"); now.Generation != before.Generation {
		t.Errorf("the VM has had a new secondary: %+v", now)
	}
	p.create("i", p.describeVM("i", 2, 2))
	p.awaitHosts("i", "a", "b", "c")
	p.switchOff("a")
	p.awaitCopies("h", "b", "c")
	p.awaitCopies("i", "b", "c")

	p.switchOff("b", "c")
	p.start("b")
	p.start("c")
	p.awaitCopies("h", "b", "c")
	_, err := p.hosts["c"].client.Do(t.Context(), "i", pair.OpDelete, api.OpRequest{})
	must.OK(t, err)
	_, err = p.hosts["c"].client.ChangeSite(t.Context(), api.SiteChange{Pair: "i", Remove: true})
	must.OK(t, err)
	p.start("a")
	p.awaitHosts("h", "a", "b", "c")
	must.Come(t, "the end of the deleted VM on a", func() bool { return p.hosts["a"].daemon.roster.Driver("i") == nil })
	p.awaitServed("h", "a", "b", "c")
	if shared, err := p.hosts["c"].client.Site(t.Context()); err != nil || !slices.Equal(shared.Pairs, []string{"h"}) {
		t.Errorf("%+v, %v", shared, err)
	}
}

// TestSpareKeepsItsCopyWhenAdded: the VM is in the files of a and b, and c runs its primary as a
// spare.
func TestSpareKeepsItsCopyWhenAdded(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.bare, p.NetworkYAML = true, `network: {bridge: brnew, tap: vm0, mac: "52:54:00:12:34:56"}`
	p.startEtcd()
	p.start("a")
	p.start("b")
	p.protected("a", "b")
	c := p.prepare("c")
	c.cfg.Spare.Bridge = "brnew"
	p.launch(c)
	p.awaitLinks("a", "b", "c")
	_, err := p.hosts["a"].client.Do(t.Context(), "g", pair.OpMigrate, api.OpRequest{Target: "c", Role: "speaker"})
	must.OK(t, err)
	before := p.awaitCopies("g", "c", "a")
	if open := p.addHost("a", "c"); len(open) > 0 {
		t.Fatalf("%+v", open)
	}
	p.awaitHosts("g", "a", "b", "c")
	if now := p.awaitCopies("g", "c", "a"); now.Generation != before.Generation || len(c.daemon.Status().Warnings) > 0 {
		t.Errorf("%+v, %+v", now, c.daemon.Status().Warnings)
	}
	if _, err := os.Stat(filepath.Join(c.cfg.StateDir, "guests", "g")); !os.IsNotExist(err) {
		t.Errorf("c is still a spare of the VM: %v", err)
	}
}

// TestAddedHostRefusesAsASpareDoes: the files of a and b may name what c accepts from nobody, and a
// file of c is not overwritten. c says so, and joins when the obstacle is gone.
func TestAddedHostRefusesAsASpareDoes(t *testing.T) {
	t.Parallel()
	need.QEMU(t)
	p := newTestPair(t)
	p.VMYAML, p.NetworkYAML = ", reach: [everything]", `network: {bridge: brnew, tap: vm0, mac: "52:54:00:12:34:56"}`
	p.EntryYAML = p.describeSecondVM("brnew", "") + "    auto_protect: false\n    disks: [{path: {dir}/h.raw, format: raw, size: 1M}]\n"
	p.startEtcd()
	for _, name := range []string{"a", "b", "c"} {
		p.start(name)
	}
	p.awaitLinks("a", "b", "c")
	p.awaitCopies("g", "a", "b")
	p.awaitVM("a", "h", "its record", func(st api.PairStatus) bool { return st.Generation > 0 })
	image := filepath.Join(p.Dir, "a", "h.raw")
	must.OK(t, os.WriteFile(image, []byte("all that is left of a VM"), 0o600))
	open := p.addHost("a", "c")
	if len(open) != 2 || !strings.Contains(open[0].Reason, "would widen") || !strings.Contains(open[1].Reason, "is not empty on this host") {
		t.Fatalf("%+v", open)
	}
	if st := p.hosts["c"].daemon.Status(); len(st.Pairs) > 0 || len(st.Warnings) != 2 {
		t.Errorf("%+v", st)
	}
	must.OK(t, os.Remove(image))
	p.awaitHosts("h", "a", "b", "c")
}

// TestMovedCopyStays: after a restart of the VM, the host that had its copy gets the next one.
func TestMovedCopyStays(t *testing.T) {
	t.Parallel()
	for name, hosts := range map[string][]string{"listed": {"a", "b", "c"}, "spare": {"a", "b"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newTestPair(t)
			p.HostNames = hosts
			p.startEtcd()
			a := p.start("a").client
			p.start("b")
			p.protected("a", "b")
			p.start("c")
			p.awaitLinks("a", "c")
			_, err := a.Do(t.Context(), "g", pair.OpMigrate, api.OpRequest{Target: "c"})
			must.OK(t, err)
			for _, memory := range []string{"", "96M", ""} { // another size replaces the drivers
				before := p.awaitCopies("g", "a", "c")
				if memory != "" {
					p.mustSet("a", "g", "memory", memory)
				} else {
					p.QEMU("c").DelayKill(time.Second)
				}
				_, err = a.Restart(t.Context(), "g")
				must.OK(t, err)
				st := p.awaitVM("a", "g", "protection", func(st api.PairStatus) bool { return st.Protected() && st.Generation > before.Generation })
				if st.Standby != "c" {
					t.Fatalf("with the memory %q, the copy is on host %s; logs of a and c:\n%s\n%s", memory, st.Standby, p.hosts["a"].log, p.hosts["c"].log)
				}
			}
		})
	}
}

// removeHost runs the job of colod host remove on a host.
func (p *testPair) removeHost(on, name string, force bool) ([]api.SiteHost, error) {
	socket := func(host string) client.Socket { return client.Socket(p.hosts[host].cfg.API.Socket) }
	show := func(step string) { p.T.Log(step) }
	removal := evacuation.Removal{Job: evacuation.NewJob(socket(on), name, show), Force: force, Drain: func(ctx context.Context) error {
		return evacuation.NewJob(socket(name), name, show).Drain(ctx)
	}}
	return removal.Run(p.T.Context())
}

// checkGone fails if one of these hosts still asks for a removed one.
func (p *testPair) checkGone(name string, hosts ...string) {
	p.T.Helper()
	for _, host := range hosts {
		n := p.hosts[host]
		var seen string
		isGone := func() bool {
			overview, err := client.Socket(n.cfg.API.Socket).FetchOverview(p.T.Context())
			must.OK(p.T, err)
			report, err := n.daemon.AnswerWitness(p.T.Context(), nil)
			must.OK(p.T, err)
			text, err := json.Marshal([]any{overview, n.daemon.Status(), n.daemon.Cluster(p.T.Context()).Nodes, report.Peers})
			must.OK(p.T, err)
			seen = regexp.MustCompile(`.{0,200}("` + name + `"|node/` + name + `\b|host ` + name + ` does).{0,100}`).FindString(string(text))
			return seen == ""
		}
		// Shorter than the age of a cached answer, and than a primary's pause between two attempts.
		for end := time.Now().Add(2 * time.Second); !isGone(); time.Sleep(100 * time.Millisecond) {
			if time.Now().After(end) {
				p.T.Fatalf("host %s still names %s: %s", host, name, seen)
			}
		}
	}
}

// TestOverviewRecallsNoRemovedHost: the other hosts have just asked the witness, and keep its
// answer.
func TestOverviewRecallsNoRemovedHost(t *testing.T) {
	t.Parallel()
	p := newSetUpSite(t, "a", "b", "c")
	for _, host := range []string{"b", "c"} {
		_, err := client.Socket(p.hosts[host].cfg.API.Socket).FetchOverview(t.Context())
		must.OK(t, err)
	}
	_, err := p.hosts["b"].client.ChangeSite(t.Context(), api.SiteChange{RemoveHost: "a"})
	must.OK(t, err)
	p.checkGone("a", "b", "c")
}

// TestHostsOfNewAuthorities: a host that is off counts, and a removed one does not. A removed host
// lists nobody, because it would otherwise replace the authorities by itself.
func TestHostsOfNewAuthorities(t *testing.T) {
	t.Parallel()
	p := newSetUpSite(t, "a", "b", "c")
	p.switchOff("c")
	_, err := p.hosts["b"].client.ChangeSite(t.Context(), api.SiteChange{RemoveHost: "a"})
	must.OK(t, err)
	p.checkIdle("a")
	must.OK(t, p.hosts["b"].daemon.registry.RegisterHost(t.Context(), registry.Node{Name: "of-another-group"}))
	must.Come(t, "the list of b and c", func() bool {
		return strings.Join(p.hosts["b"].daemon.Cluster(t.Context()).SiteHosts, " ") == "b c"
	})
	if hosts := p.hosts["a"].daemon.Cluster(t.Context()).SiteHosts; len(hosts) > 0 {
		t.Errorf("the removed host lists %v", hosts)
	}
}

// connectEtcd returns a client of the site's etcd, and the prefix of the site's keys.
func (p *testPair) connectEtcd() (*clientv3.Client, string) {
	e := p.hosts["a"].cfg.Arbiter.Etcd
	files, err := certs.Open(e.CA, e.Cert, e.Key)
	must.OK(p.T, err)
	conf := &tls.Config{RootCAs: files.Now().Pool, Certificates: []tls.Certificate{files.Now().Cert}}
	etcdClient, err := clientv3.New(clientv3.Config{Endpoints: e.Endpoints, TLS: conf, Logger: zap.NewNop()})
	must.OK(p.T, err)
	p.T.Cleanup(func() { etcdClient.Close() })
	return etcdClient, cmp.Or(strings.TrimSuffix(e.Prefix, "/"), etcd.DefaultPrefix)
}

// awaitCertificateWarning waits until host a's warning has these words. With "", it waits until
// there is no warning.
func (p *testPair) awaitCertificateWarning(words string) {
	p.T.Helper()
	must.Come(p.T, "the warning "+words, func() bool {
		err := p.hosts["a"].daemon.checkCertificate(p.T.Context())
		return err == nil && words == "" || err != nil && words != "" && strings.Contains(err.Error(), words)
	})
}

// TestLostHostKeepsTheAuthorities: only the removal of a host that does not answer holds up a
// replacement, also if the other removal is repeated.
func TestLostHostKeepsTheAuthorities(t *testing.T) {
	t.Parallel()
	p := newSetUpSite(t, "a", "b", "c")
	etcdClient, prefix := p.connectEtcd()
	a := p.hosts["a"]
	p.switchOff("b")
	for _, host := range []string{"b", "c", "c"} {
		must.Come(t, "the end of the link", func() bool { return !a.daemon.peers.IsCutOff(host) && host == "c" || !a.daemon.peers.Connected(host) })
		_, err := a.client.ChangeSite(t.Context(), api.SiteChange{RemoveHost: host})
		must.OK(t, err)
	}
	res, err := etcdClient.Get(t.Context(), certs.LostHostKey(prefix, ""), clientv3.WithPrefix())
	must.OK(t, err)
	if len(res.Kvs) != 1 || string(res.Kvs[0].Key) != certs.LostHostKey(prefix, "b") {
		t.Fatalf("lost hosts: %v", res.Kvs)
	}
	_, err = etcdClient.Put(t.Context(), certs.ReplacementKey(prefix), certs.RenewalAsked)
	must.OK(t, err)
	p.awaitCertificateWarning("the removed host b may still run VMs")
}

func TestWarnsOfAuthorityThatStayed(t *testing.T) {
	t.Parallel()
	p := newSetUpSite(t, "a")
	etcdClient, prefix := p.connectEtcd()
	for _, c := range []struct{ outcome, warning string }{
		{`{"hosts":true,"etcd":false,"reason":"update the witness"}`, "update the witness"},
		{`{"hosts":true,"etcd":true}`, ""},
	} {
		_, err := etcdClient.Put(t.Context(), certs.ReplacementKey(prefix), c.outcome)
		must.OK(t, err)
		p.awaitCertificateWarning(c.warning)
	}
}

// checkIdle waits until a removed host has no VM and no link, and says why.
func (p *testPair) checkIdle(name string) {
	p.T.Helper()
	n := p.hosts[name]
	must.Come(p.T, "the end of all VMs and links of "+name, func() bool {
		st, err := n.client.Status(p.T.Context())
		return err == nil && len(st.Pairs)+len(n.daemon.peers.Names()) == 0 && len(st.Warnings) == 1 && strings.Contains(st.Warnings[0].What, "was removed")
	})
}

// TestSiteGetsOtherHosts: a and b become c and d, each removed from another side. The VMs are never
// started anew, and need no --force after a power cut.
func TestSiteGetsOtherHosts(t *testing.T) {
	t.Parallel()
	p := newSetUpSite(t, "a", "b")
	p.create("h", p.describeVM("h", 1, 2))
	p.create("i", p.describeVM("i", 2, 1))
	if _, err := p.removeHost("b", "a", false); err == nil || !strings.Contains(err.Error(), "would be unprotected") {
		t.Fatalf("without a third host: %v", err)
	}
	p.start("c")
	p.awaitLinks("a", "b", "c")
	if _, err := p.removeHost("a", "a", true); err == nil {
		t.Fatal("a host that answers is removed by force")
	}
	_, err := p.removeHost("a", "a", false) // c is only a spare
	must.OK(t, err)
	p.awaitHosts("h", "b", "c")
	p.checkGone("a", "b", "c")
	p.checkIdle("a")

	p.start("d")
	p.awaitLinks("b", "c", "d")
	p.addHost("c", "d")
	_, err = p.removeHost("d", "b", false)
	must.OK(t, err)
	for _, vm := range []string{"h", "i"} {
		p.awaitHosts(vm, "c", "d")
		p.awaitCopies(vm, "c", "d")
	}
	p.checkGone("a", "c", "d")
	p.checkGone("b", "c", "d")
	for _, host := range []string{"b", "c", "d"} {
		if log := p.hosts[host].log.String(); strings.Contains(log, `"incoming":false`) {
			t.Errorf("host %s has started a VM anew:\n%s", host, log)
		}
	}

	p.switchOff("a", "b", "c", "d")
	for _, host := range []string{"a", "b", "c", "d"} {
		p.start(host)
	}
	p.awaitCopies("h", "c", "d")
	p.checkIdle("a")
	p.checkIdle("b")
	p.checkGone("a", "c", "d")
}

// TestLostHostIsRemoved: the VM is in both files. The host starts nothing when it is switched on
// again, also with --force, and a machine of its name can be added later.
func TestLostHostIsRemoved(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.bare = true
	p.startEtcd()
	p.start("a")
	b := p.start("b")
	p.protected("a", "b")
	if _, err := p.removeHost("b", "nosuch", false); !errors.Is(err, evacuation.ErrUnknownHost) {
		t.Errorf("an unknown host: %v", err)
	}
	p.switchOff("a")
	must.Come(t, "the loss of a", func() bool { return !b.daemon.peers.Connected("a") })
	p.awaitVM("b", "g", "an attempt to protect it", func(st api.PairStatus) bool { return strings.Contains(st.Reason, "host a does not answer") })
	for range 2 {
		answers, err := p.removeHost("b", "a", false)
		if must.OK(t, err); !strings.Contains(fmt.Sprint(answers), "still lists host a for g") {
			t.Errorf("%+v", answers)
		}
	}
	p.awaitHosts("g", "b")
	p.checkGone("a", "b")
	if _, saved, err := site.FormatFile(b.cfg.File); err != nil {
		t.Errorf("config save with one host: %q, %v", saved, err)
	}
	_, err := b.client.Do(t.Context(), "g", pair.OpStop, api.OpRequest{})
	must.OK(t, err)

	a := p.start("a")
	must.Come(t, "the API of a", func() bool { _, err := a.client.Status(t.Context()); return err == nil })
	if _, err := a.client.Do(t.Context(), "g", pair.OpStart, api.OpRequest{Force: true}); err == nil {
		t.Error("the removed host starts the VM")
	}
	p.checkIdle("a")
	p.checkGone("a", "b")
	if strings.Contains(a.log.String(), "VM launched") {
		t.Errorf("the removed host has launched a VM:\n%s", a.log)
	}

	if _, err := b.client.ChangeSite(t.Context(), api.SiteChange{AddHost: "a", HostAddress: "192.0.2.9"}); err == nil {
		t.Error("the name is given to another address, although the file of b has the old one")
	}
	_, err = b.client.ChangeSite(t.Context(), api.SiteChange{AddHost: "a", HostAddress: "127.0.0.1"})
	must.OK(t, err)
	_, err = b.client.Do(t.Context(), "g", pair.OpStart, api.OpRequest{})
	must.OK(t, err)
	p.awaitCopies("g", "b", "a")
}

// TestHostWithTheOnlyCopyStays: the daemon refuses, whoever asks. With --force the host does not
// start the VM, although the record names it.
func TestHostWithTheOnlyCopyStays(t *testing.T) {
	t.Parallel()
	p := newSetUpSite(t, "a", "b")
	p.create("h", p.describeVM("h", 1, 1))
	b := p.hosts["b"].client
	refuses := func(why string) {
		t.Helper()
		answer, err := b.ChangeSite(t.Context(), api.SiteChange{RemoveHost: "a"})
		if err != nil || answer.Revision != 0 || !strings.Contains(fmt.Sprint(answer.Hosts), why) || p.hosts["b"].daemon.roster.IsRemoved("a") {
			t.Fatalf("want %q: %+v, %v", why, answer, err)
		}
	}
	refuses("its primary is on host a")
	_, err := b.Do(t.Context(), "h", pair.OpStop, api.OpRequest{})
	must.OK(t, err)
	refuses("ran last on host a")
	if _, err := p.removeHost("b", "a", false); err == nil || strings.Contains(err.Error(), "drained") {
		t.Errorf("the command: %v", err)
	}
	p.hosts["b"].stop(t)
	_, err = p.hosts["a"].client.Do(t.Context(), "h", pair.OpStart, api.OpRequest{})
	must.OK(t, err)
	p.switchOff("a")
	b = p.start("b").client
	p.awaitVM("b", "h", "the record", func(st api.PairStatus) bool { return st.Speaker == "a" })
	refuses("its primary is on host a")

	// As if a had only lost its link to b.
	reporting, stop := context.WithCancel(t.Context())
	var reports sync.WaitGroup
	reports.Go(func() {
		for ; reporting.Err() == nil; time.Sleep(200 * time.Millisecond) {
			_ = p.hosts["b"].daemon.registry.RegisterHost(t.Context(), registry.Node{Name: "a", Address: p.Addr["a"]})
		}
	})
	_, err = p.removeHost("b", "a", true)
	stop()
	if reports.Wait(); err == nil || !strings.Contains(err.Error(), "still reports") {
		t.Fatalf("a host that lives is removed by force: %v", err)
	}

	_, err = p.removeHost("b", "a", true)
	must.OK(t, err)
	a := p.start("a")
	p.checkIdle("a")
	if strings.Contains(a.log.String(), "VM launched") {
		t.Errorf("the removed host has launched the VM:\n%s", a.log)
	}
	_, err = b.Do(t.Context(), "h", pair.OpStart, api.OpRequest{Force: true})
	must.OK(t, err)
}
