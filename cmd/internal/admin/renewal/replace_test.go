package renewal

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"colod/cmd/internal/admin/setup"
	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/witness/registry"
	lab "colod/deploy/lab/etcd"
	"colod/internal/certs"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// testSite has the files of hosts that colod setup has made, and a real etcd. A test plays the
// hosts' daemons and services, one pass at a time.
type testSite struct {
	*testing.T
	hosts   map[string]*Host
	listed  []string // the hosts that the daemons list
	off     string   // a host that is not connected
	old     string   // a host of a release that cannot replace authorities
	foreign string   // a host of another group, with the same prefix in etcd
	etcd    *lab.Cluster
	witness certs.Paths
}

func newTestSite(t *testing.T, validity time.Duration, names ...string) *testSite {
	need.Turn(t)
	hosts, errHosts := certs.NewAuthority(setup.HostsAuthority, validity)
	members, errMembers := certs.NewAuthority(setup.EtcdAuthority, validity)
	must.OK(t, errors.Join(errHosts, errMembers))
	dir, local := filepath.Join(t.TempDir(), "etcd"), lab.Local("", 1)
	cluster, err := lab.Start(t.Context(), lab.Config{Dir: dir, Members: local, Authority: members})
	must.OK(t, err)
	t.Cleanup(func() { cluster.Close() })
	s := &testSite{T: t, hosts: map[string]*Host{}, listed: names, etcd: cluster, witness: certs.Paths{
		CA: filepath.Join(dir, "ca.pem"), Cert: filepath.Join(dir, local[0].Name, "cert.pem"), Key: filepath.Join(dir, local[0].Name, "key.pem"),
	}}
	for _, name := range names {
		dir := t.TempDir()
		at := func(name string) string { return filepath.Join(dir, name) }
		for folder, a := range (authoritySet{hostsFolder: hosts, etcdFolder: members}) {
			n, errIssue := a.Issue(name, 0)
			files, errEncode := a.Encode()
			must.OK(t, errors.Join(errIssue, errEncode))
			must.OK(t, errors.Join(a.Save(at("ca/"+folder+"/ca.pem"), at("ca/"+folder+"/ca.key")),
				n.Save(at(folder+".pem"), at(folder+".key")), os.WriteFile(at(folder+"-ca.pem"), files.CertPEM, 0o600)))
		}
		h := &Host{CADir: at("ca"), Config: &config.Config{Node: name, StateDir: dir, TLS: config.TLS{CA: at("nodes-ca.pem"), Cert: at("nodes.pem"), Key: at("nodes.key")}}}
		h.Config.Arbiter.Etcd = &config.EtcdArbiter{Endpoints: cluster.Endpoints(), CA: at("etcd-ca.pem"), Cert: at("etcd.pem"), Key: at("etcd.key")}
		h.FetchCluster = func(context.Context) (*api.Cluster, error) { return s.describe(name), nil }
		s.hosts[name] = h
	}
	return s
}

// describe is the answer of a host's daemon. A removed host has not learned of its removal.
func (s *testSite) describe(self string) *api.Cluster {
	c := &api.Cluster{Source: "registry", SiteHosts: s.listed}
	if !slices.Contains(s.listed, self) {
		c.SiteHosts = append(slices.Clone(s.listed), self)
	}
	for _, name := range c.SiteHosts {
		n := api.ClusterNode{Node: registry.Node{Name: name, Boot: 1, Answers: registry.Features()}, Linked: true, Up: name != s.off}
		if name == s.old {
			n.Answers = nil
		}
		c.Nodes = append(c.Nodes, n)
	}
	if s.foreign != "" {
		c.Nodes = append(c.Nodes, api.ClusterNode{Node: registry.Node{Name: s.foreign}})
	}
	return c
}

// follow runs the service beside Debian's etcd, and waits until that has announced itself.
func (s *testSite) follow() {
	var follower sync.WaitGroup
	s.Cleanup(follower.Wait)
	follower.Go(func() {
		for {
			restart, err := Follow(s.Context(), s.etcd.Endpoints()[0], s.witness, s.Logf)
			if restart {
				err = errors.Join(s.etcd.Kill(0), s.etcd.Restart(0))
			}
			if err != nil {
				s.Error(err)
			}
			if !restart {
				return
			}
		}
	})
	inside := s.connect("a")
	s.repeat("the witness follows", func() bool {
		why, err := inside.explainEtcdKept(s.Context())
		return err == nil && why == ""
	})
}

func (s *testSite) connect(host string) *site {
	inside, err := s.hosts[host].connect(s.Context())
	must.OK(s, err)
	s.Cleanup(func() { inside.Close() })
	return inside
}

func (s *testSite) repeat(what string, done func() bool) {
	s.Helper()
	for limit := time.Now().Add(3 * time.Minute); !done(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(limit) {
			s.Fatalf("timeout: %s", what)
		}
	}
}

// accepts reports whether a machine with the files of server admits one with those of client.
func accepts(server, client certs.Paths) bool {
	leaf, err := client.ReadLeaf()
	if err != nil || len(leaf.DNSNames) == 0 {
		return false
	}
	_, err = certs.Load(server.CA, client.Cert, client.Key, leaf.DNSNames[0])
	return err == nil
}

// loadFiles is the daemon's reading of its certificates. It returns those that the daemon uses.
func (s *testSite) loadFiles(host string) *certs.Identity {
	h := s.hosts[host]
	id, err := certs.LoadKept(h.Config.TLS.CA, h.Config.TLS.Cert, h.Config.TLS.Key, h.Config.KeptCertificate("node"), host)
	must.OK(s, err)
	return id
}

// pass lets each of the hosts take one step. After each, all machines of the site must still accept
// each other. It returns the outcome, if one of the hosts has seen it.
func (s *testSite) pass(hosts ...string) (outcome *Replacement) {
	s.Helper()
	for _, host := range hosts {
		if b, _ := s.hosts[host].advance(s.Context()); b != nil && b.outcome != nil {
			outcome = b.outcome
		}
		s.loadFiles(host)
		for _, one := range s.listed {
			towardsEtcd := s.hosts[one].findIdentity(etcdFolder)
			if !accepts(s.witness, towardsEtcd) || !accepts(towardsEtcd, s.witness) {
				s.Fatalf("after a step of host %s, host %s is cut off from the witness", host, one)
			}
			for _, other := range s.listed {
				if !accepts(s.hosts[one].findIdentity(hostsFolder), s.hosts[other].findIdentity(hostsFolder)) {
					s.Fatalf("after a step of host %s, host %s refuses host %s", host, one, other)
				}
			}
		}
	}
	return outcome
}

func (s *testSite) finish(hosts ...string) Replacement {
	s.Helper()
	var outcome *Replacement
	s.repeat("the replacement ends", func() bool { outcome = s.pass(hosts...); return outcome != nil })
	return *outcome
}

func (s *testSite) readAuthority(host string) []byte {
	text, err := os.ReadFile(filepath.Join(s.hosts[host].CADir, hostsFolder, "ca.pem"))
	must.OK(s, err)
	return text
}

// checkShutOut fails if the host's certificates, or new ones from its authorities, open anything.
func (s *testSite) checkShutOut(host string) {
	s.Helper()
	h := s.hosts[host]
	for _, other := range s.listed {
		for _, folder := range []string{hostsFolder, etcdFolder} {
			if accepts(s.hosts[other].findIdentity(folder), h.findIdentity(folder)) {
				s.Errorf("host %s trusts the authority %s of the removed host %s", other, folder, host)
			}
		}
	}
	conf, err := loadTLS(h.findIdentity(etcdFolder))
	must.OK(s, err)
	conf.RootCAs = s.connect("a").tls.RootCAs
	conn, err := tls.Dial("tcp", strings.TrimPrefix(s.etcd.Endpoints()[0], "https://"), conf)
	must.OK(s, err)
	defer conn.Close()
	must.OK(s, conn.SetDeadline(time.Now().Add(20*time.Second)))
	if _, err := conn.Read(make([]byte, 1)); err == nil || !strings.Contains(err.Error(), "remote error: tls") {
		s.Errorf("etcd answers the removed host %s with %v", host, err)
	}
	if !h.IsShutOut(s.Context()) {
		s.Errorf("host %s does not see that it is shut out", host)
	}
}

// Host d is removed, and its service runs on. Host c is off at first, later gets the new keys, and
// is then removed too.
func TestReplacementShutsOutRemovedHosts(t *testing.T) {
	if !runsInNamespace(t) {
		return
	}
	s := newTestSite(t, 0, "a", "b", "c", "d")
	s.follow()
	first, oldKey := s.readAuthority("a"), s.loadFiles("a").Now().Cert.Leaf.RawSubjectPublicKeyInfo
	s.listed, s.off = []string{"a", "b", "c"}, "c"
	s.hosts["a"].Wait = time.Minute
	if r := s.hosts["a"].Replace(t.Context(), true); !r.Pending || !strings.Contains(r.Reason, "host c is not connected") {
		t.Fatalf("while c is off: %+v", r)
	}
	for range 5 {
		s.pass("a", "b", "d")
	}

	// Now that all have reported, the removed host is the first to write a plan.
	s.off = ""
	s.pass("c", "d", "a", "b", "c")
	s.repeat("c has new keys", func() bool { s.pass("c", "a"); s.pass("b"); return !bytes.Equal(s.readAuthority("c"), first) })
	s.listed = []string{"a", "b"}
	must.OK(t, s.connect("a").requestReplacement(t.Context(), true))
	if r := s.finish("a", "b"); !r.Hosts || !r.Etcd {
		t.Fatalf("outcome: %+v", r)
	}
	s.checkShutOut("c")
	s.checkShutOut("d")
	if bytes.Equal(s.loadFiles("a").Now().Cert.Leaf.RawSubjectPublicKeyInfo, oldKey) {
		t.Error("host a has kept its key")
	}

	// Renewal and colod host add work with the new authorities.
	for _, name := range s.listed {
		h := s.hosts[name]
		a, err := h.openAuthority(hostsFolder)
		must.OK(t, err)
		setEnd(t, a, h.findIdentity(hostsFolder), time.Now().Add(10*day))
		if results := h.RenewDue(t.Context()); !Complete(results) || daysLeft(t, h) != 730 || h.IsShutOut(t.Context()) {
			t.Errorf("renewal on host %s: %+v", name, results)
		}
		_, err = setup.OpenTrusted(filepath.Join(h.CADir, etcdFolder), h.Config.Arbiter.Etcd.CA)
		must.OK(t, err)
		if _, err := os.Stat(h.planKeyFile()); err == nil {
			t.Errorf("host %s keeps the key that opens the plan", name)
		}
	}
}

// The removed host c is only cut off. Neither an open request nor a later removal shuts it out.
func TestReplacementWaitsForLostHost(t *testing.T) {
	if !runsInNamespace(t) {
		return
	}
	s := newTestSite(t, 0, "a", "b", "c")
	a, first, inside := s.hosts["a"], s.readAuthority("a"), s.connect("a")
	s.listed = []string{"a", "b"}
	must.OK(t, inside.put(t.Context(), certs.LostHostKey(inside.prefix, "c"), ""))
	if r := a.Replace(t.Context(), true); r.Pending || r.LostHost != "c" || !strings.Contains(r.Reason, "Switch it off") {
		t.Errorf("colod host remove: %+v", r)
	}
	if results := a.RenewDue(t.Context()); len(results) != 1 || results[0].State != Waiting {
		t.Errorf("the timer: %+v", results)
	}
	for range 15 {
		s.pass("a", "b")
	}
	if !bytes.Equal(s.readAuthority("a"), first) {
		t.Fatal("the authority was replaced while host c may run VMs")
	}
	if r := a.Replace(t.Context(), false, "b"); r.Pending || r.LostHost != "c" {
		t.Fatalf("nobody has said that host c is off: %+v", r)
	}
	if r := a.Replace(t.Context(), false, "c"); !r.Pending {
		t.Fatalf("colod cert replace: %+v", r)
	}
	if r := s.finish("a", "b"); !r.Hosts {
		t.Errorf("outcome: %+v", r)
	}
}

func TestReplacementRefusesSharedPrefix(t *testing.T) {
	if !runsInNamespace(t) {
		return
	}
	s := newTestSite(t, 0, "a", "b")
	s.foreign = "x"
	inside := s.connect("a")
	r := s.hosts["a"].Replace(t.Context(), true)
	b, err := inside.readBoard(t.Context())
	if must.OK(t, err); r.Pending || !strings.Contains(r.Reason, "another group") || b.revision != 0 {
		t.Fatalf("%+v, and etcd has %+v", r, b)
	}
	// A request that is open already ends.
	must.OK(t, inside.requestReplacement(t.Context(), true))
	if r := s.finish("a", "b"); r.Hosts || !strings.Contains(r.Reason, "another group") {
		t.Errorf("outcome: %+v", r)
	}
}

// The witness is a plain etcd, and the hosts' authority is about to expire.
func TestReplacementWithPlainEtcd(t *testing.T) {
	if !runsInNamespace(t) {
		return
	}
	s := newTestSite(t, 100*day, "a", "b")
	a, first := s.hosts["a"], s.readAuthority("a")
	s.old = "b"
	if results := a.RenewDue(t.Context()); results[len(results)-1].State != Waiting {
		t.Fatalf("the timer does not replace an authority that is due: %+v", results)
	}
	if _, err := a.advance(t.Context()); err == nil || !strings.Contains(err.Error(), "upgrade it") {
		t.Errorf("with an old host: %v", err)
	}
	s.old = ""

	// Another client of etcd can neither report for a host, nor bring a plan.
	inside := s.connect("a")
	stranger, err := certs.NewAuthority(setup.HostsAuthority, 0)
	must.OK(t, err)
	key, err := kem.GenerateKey()
	must.OK(t, err)
	forge := func(at, purpose string, v any) {
		signed, err := stranger.Sign(purpose, v)
		must.OK(t, err)
		must.OK(t, inside.put(t.Context(), at, string(signed)))
	}
	read := func() *board {
		b, err := inside.readBoard(t.Context())
		must.OK(t, err)
		return b
	}
	forge(inside.reportKey("b"), reportPurpose, report{Host: "b", Boot: 1, Key: key.PublicKey().Bytes()})
	if s.pass("a", "a"); read().plan != nil {
		t.Fatal("a plan was made for a forged report")
	}
	s.pass("b")
	forged, err := makePlan(read().request, authoritySet{hostsFolder: stranger}, read().reports)
	must.OK(t, err)
	forge(inside.planKey(), planPurpose, forged)
	before := read().plan
	if s.pass("a"); bytes.Equal(read().plan, before) {
		t.Fatal("a forged plan stays")
	}

	// A host reports no step that its daemon has not loaded, and takes none during colod setup.
	for range 2 {
		_, _ = a.advance(t.Context())
	}
	if step := read().reports["a"].Step; step != 0 {
		t.Errorf("step %d is reported before the daemon has read the files", step)
	}
	s.loadFiles("a")
	unlock, err := setup.LockDir(a.CADir, true)
	must.OK(t, err)
	if s.pass("a"); read().reports["a"].Step != 0 {
		t.Error("a step is taken during colod setup")
	}
	unlock()
	if s.pass("a", "a", "a"); !bytes.Equal(s.readAuthority("a"), first) {
		t.Fatal("host a has not waited for host b")
	}

	if err := a.ConfirmReplaced(t.Context()); err == nil || read().request == 0 {
		t.Errorf("a replacement that is under way was confirmed: %v", err)
	}
	// The timer takes the last step, and reports that etcd's authority has stayed.
	s.repeat("the last step", func() bool {
		return slices.ContainsFunc(s.listed, func(host string) bool {
			s.pass(host)
			return read().reports["a"].Step == trustsNew && read().reports["b"].Step == trustsNew
		})
	})
	a.Wait = time.Minute
	if results := a.RenewDue(t.Context()); !strings.Contains(results[len(results)-1].Reason, "colod setup --witness") || results[len(results)-1].State != Failed {
		t.Errorf("the timer: %+v", results)
	}
	if r := s.finish("a", "b"); !r.Hosts || r.Etcd || !strings.Contains(r.Reason, "colod setup --witness") {
		t.Errorf("outcome: %+v", r)
	}
	if must.OK(t, a.ConfirmReplaced(t.Context())); read().outcome.Reason != "" {
		t.Errorf("after the confirmation: %+v", read().outcome)
	}
	if daysLeft(t, a) != 730 || certs.Trusts(a.Config.TLS.CA, first) {
		t.Errorf("the certificate is valid for %d days, or the former authority is still trusted", daysLeft(t, a))
	}
}

func TestPlanFits(t *testing.T) {
	reports := map[string]report{"a": {Key: []byte("a")}, "b": {Key: []byte("b")}}
	for name, c := range map[string]struct {
		request int64
		change  func(map[string]hostCopy)
		want    bool
	}{
		"the same hosts":     {1, func(map[string]hostCopy) {}, true},
		"an earlier request": {0, func(map[string]hostCopy) {}, false},
		"a removed host":     {1, func(m map[string]hostCopy) { m["c"] = hostCopy{} }, false},
		"a missing host":     {1, func(m map[string]hostCopy) { delete(m, "b") }, false},
		"a replaced machine": {1, func(m map[string]hostCopy) { m["b"] = hostCopy{Key: []byte("former")} }, false},
	} {
		p := plan{Request: c.request, Copies: map[string]hostCopy{"a": {Key: []byte("a")}, "b": {Key: []byte("b")}}}
		if c.change(p.Copies); p.fits(1, reports) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
}

// The power fails after each of the files that only work together.
func TestInterruptedStepIsCompleted(t *testing.T) {
	for written := range 4 {
		h := newHost(t, 0, 0)
		old, err := h.openAuthority(hostsFolder)
		must.OK(t, err)
		next, err := old.NewSuccessor()
		must.OK(t, err)
		leaf, err := h.findIdentity(hostsFolder).ReadLeaf()
		must.OK(t, err)
		own, errOwn := next.Rekey(leaf)
		authority, errAuthority := next.Encode()
		must.OK(t, errors.Join(errOwn, errAuthority))
		files := map[string][]byte{
			h.Config.TLS.Cert: own.CertPEM, h.Config.TLS.Key: own.KeyPEM,
			h.Config.TLS.CA: authority.CertPEM, filepath.Join(h.CADir, hostsFolder, "ca.key"): authority.KeyPEM,
		}
		journal, err := json.Marshal(files)
		must.OK(t, err)
		must.OK(t, os.WriteFile(h.journalFile(), journal, 0o600))
		for _, path := range slices.Sorted(maps.Keys(files))[:written] {
			must.OK(t, os.WriteFile(path, files[path], 0o600))
		}
		results := h.RenewDue(t.Context())
		if now, err := h.openAuthority(hostsFolder); !Complete(results) || err != nil || !now.Cert.Equal(next.Cert) {
			t.Errorf("after %d files: %+v, %v", written, results, err)
		}
	}
}

// A second group appears when only host a has the new keys. The replacement ends after some
// minutes, cuts no machine off, and can be repeated once that group is gone. A host that is being
// added is unknown for a shorter time, and ends nothing.
func TestReplacementEndsAtSecondGroup(t *testing.T) {
	if !runsInNamespace(t) {
		return
	}
	s := newTestSite(t, 0, "a", "b")
	s.follow()
	first, inside := s.readAuthority("a"), s.connect("a")
	must.OK(t, inside.requestReplacement(t.Context(), true))
	s.repeat("a has new keys", func() bool { s.pass("b", "a"); return !bytes.Equal(s.readAuthority("a"), first) })
	passWith := func(foreign string) {
		t.Helper()
		if s.foreign = foreign; s.pass("a", "b", "a") != nil {
			t.Fatalf("the replacement has ended at once, with the unknown host %q", foreign)
		}
	}
	age := func() {
		then := time.Now().Add(-unknownHostPatience)
		must.OK(t, os.Chtimes(s.hosts["a"].unknownHostFile(), then, then))
	}
	passWith("x")
	age()
	passWith("") // the host has connected, so its time starts again
	passWith("x")
	age()
	passWith("y") // each host has its own time
	age()
	r := s.pass("a", "b")
	if r == nil || r.Hosts || r.Pending || !strings.Contains(r.Reason, "half way") || !strings.Contains(r.Reason, "another group") {
		t.Fatalf("outcome: %+v", r)
	}
	s.foreign = ""
	must.OK(t, s.connect("a").requestReplacement(t.Context(), false))
	if r := s.finish("a", "b"); !r.Hosts || !r.Etcd {
		t.Errorf("the second attempt: %+v", r)
	}
}
