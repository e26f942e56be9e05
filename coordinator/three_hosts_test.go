package coordinator

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/coordinator/peer"
	"colod/coordinator/witness"
	"colod/coordinator/witness/registry"
	"colod/internal/sys/procstat"
	"colod/internal/test/must"
)

// hangUpSelf sends SIGHUP to this process, so that all its daemons read their files again.
func hangUpSelf(t *testing.T) {
	t.Helper()
	must.OK(t, syscall.Kill(os.Getpid(), syscall.SIGHUP))
}

// TestThreeHosts: two of three hosts run the VM, and the third replaces whichever is lost.
func TestThreeHosts(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.bare = true
	p.HostNames = []string{"a", "b", "c"}
	for _, n := range p.HostNames {
		p.start(n)
	}
	st := p.await("a", "protection", func(s api.PairStatus) bool { return s.State == "protected" })
	if len(st.Peers) != 2 || st.Peer.Node != st.Standby {
		t.Errorf("peers %+v, peer %+v", st.Peers, st.Peer)
	}
	second := st.Standby
	third := map[string]string{"b": "c", "c": "b"}[second]
	p.awaitState(third, "standby", "none")
	qemu := p.QEMU("a")
	p.hosts[second].stop(t)
	p.await("a", "protection by the third node", func(s api.PairStatus) bool { return s.State == "protected" && s.Standby == third })
	p.awaitState(third, "protected", "secondary")
	if p.QEMU("a") != qemu {
		t.Error("the guest was started anew")
	}
	copied := p.QEMU(third)
	p.crash("a")
	p.await(third, "service alone", func(s api.PairStatus) bool { return s.State == "solo" && s.Speaker == third })
	p.start(second)
	p.await(third, "protection by the second node", func(s api.PairStatus) bool { return s.State == "protected" && s.Standby == second })
	if p.QEMU(third) != copied {
		t.Error("the guest was started anew")
	}
	p.start("a")
	p.awaitState("a", "standby", "none")
	cl, err := p.hosts["a"].client.Cluster(t.Context())
	must.OK(t, err)
	if cl.Source != "links" || len(cl.Nodes) != 3 || len(cl.Pairs) != 1 || cl.Pairs[0].Record.Primary != third {
		t.Errorf("cluster: %+v", cl)
	}
}

// TestReadyHostNamesThePrimary: a host without a copy says where the VM runs, also after that has
// changed.
func TestReadyHostNamesThePrimary(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.HostNames = []string{"a", "b", "c"}
	a := p.start("a")
	p.start("b")
	p.protected("a", "b")
	p.start("c")
	runsOn := func(host string) {
		t.Helper()
		p.await("c", "the primary's name", func(s api.PairStatus) bool { return s.State == "standby" && s.Reason == "the VM runs on host "+host })
	}
	runsOn("a")
	for _, ask := range []struct {
		op  pair.Op
		req api.OpRequest
	}{{pair.OpMaintenance, api.OpRequest{On: true}}, {pair.OpSwitchover, api.OpRequest{}}} { // nobody gets a new copy in maintenance
		if _, err := a.client.Do(t.Context(), "g", ask.op, ask.req); err != nil {
			t.Fatal(err)
		}
	}
	runsOn("b")
}

// TestSpare: a host that the VM does not list protects the VM when no listed host can. The spare
// then gets the primary, is restarted with it, and is released.
func TestSpare(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.bare = true
	p.startEtcd()
	c := p.start("c")
	p.start("a")
	p.await("a", "protection by the spare node", func(s api.PairStatus) bool { return s.State == "protected" && s.Standby == "c" })
	p.awaitState("c", "protected", "secondary")
	copied := p.QEMU("c")
	p.crash("a")
	p.await("c", "service by the spare node", func(s api.PairStatus) bool { return s.State == "solo" && s.Speaker == "c" })

	// The restarted spare adopts the VM.
	c.stop(t)
	c = p.start("c")
	p.await("c", "service by the spare node", func(s api.PairStatus) bool { return s.State == "solo" && s.Speaker == "c" })
	if p.QEMU("c") != copied || !copied.Lives() {
		t.Error("the guest was started anew")
	}

	// A listed host protects the VM, although the primary is on the spare.
	p.start("b")
	p.await("c", "protection by b", func(s api.PairStatus) bool { return s.State == "protected" && s.Standby == "b" })
	p.awaitState("b", "protected", "secondary")
	cl, err := p.hosts["b"].client.Cluster(t.Context())
	must.OK(t, err)
	if cl.Source != "registry" || len(cl.Nodes) != 3 || len(cl.Pairs) != 1 || cl.Pairs[0].Record.Primary != "c" {
		t.Errorf("cluster: %+v", cl)
	}
	for _, n := range cl.Nodes {
		if n.Up != (n.Name != "a") || n.Spare != (n.Name == "c") {
			t.Errorf("node %+v", n)
		}
	}
	// A host that is gone for good is forgotten, but a running host is not.
	if _, err := p.hosts["b"].client.ForgetNode(t.Context(), "c"); err == nil || !strings.Contains(err.Error(), "stop colod there first") {
		t.Errorf("forget a running node: %v", err)
	}
	cl, err = p.hosts["b"].client.ForgetNode(t.Context(), "a")
	if err != nil || len(cl.Nodes) != 2 {
		t.Errorf("forget: %+v, %v", cl, err)
	}

	// A file that is torn is told of and keeps nothing else from starting.
	c.stop(t)
	file := filepath.Join(p.Dir, "c", "state", "guests", "g")
	text, err := os.ReadFile(file)
	must.OK(t, err)
	must.OK(t, os.WriteFile(file, text[:len(text)/2], 0o600))
	c = p.start("c")
	must.Come(t, "a word about the torn file", func() bool { return strings.Contains(c.log.String(), "is truncated") })
}

// TestNoPart: a host reaches nothing of a VM in which it has no part, although it may become a
// spare of that VM.
func TestNoPart(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.bare = true
	p.startEtcd()
	a := p.start("a")
	p.start("b")
	p.protected("a", "b")
	p.start("c")
	must.Come(t, "a connection with the spare node", func() bool { return a.daemon.peers.Connected("c") })
	ask := func(from, path string) int {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://colod"+path, strings.NewReader("{}"))
		must.OK(t, err)
		resp, err := p.hosts[from].daemon.peers.API("a").RoundTrip(r)
		must.OK(t, err)
		resp.Body.Close()
		return resp.StatusCode
	}
	for _, path := range []string{"/v1/pairs/g/backup/x/read", "/v1/pairs/g/disks/resize", "/v1/hosts/a/pairs/g/backup", "/v1/hosts/a/pairs/nobody/backup", "/v1/hosts/a/resume",
		"/v1/relay/v1/pairs/g/checkpoint", "/v1/relay/v1/pairs/g/backup/x/read"} {
		if got := ask("c", path); got != http.StatusForbidden {
			t.Errorf("%s is answered to a node without a part: %d", path, got)
		}
		if got := ask("b", path); got == http.StatusForbidden {
			t.Errorf("%s is refused to the other node of the pair", path)
		}
	}
	for _, path := range []string{"/v1/relay/v1/stop", "/v1/relay/v1/site", "/v1/relay/v1/pairs/g/%2e%2e/%2e%2e/stop"} {
		if got := ask("b", path); got != http.StatusNotFound {
			t.Errorf("%s is about no VM, and is answered: %d", path, got)
		}
	}
}

// TestNoRoom: a host that cannot run a VM refuses it with the reason, even if it has connected
// before it has examined its QEMU.
func TestNoRoom(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.start("a")
	p.awaitState("a", "solo", "speaker")
	n := p.prepare("b")
	n.plat.SetFacts(registry.Node{Machines: []string{"q35"}, Accel: []string{"tcg"}}, 500*time.Millisecond)
	p.launch(n)
	p.await("a", "the reason", func(s api.PairStatus) bool {
		return s.State == "solo" && strings.Contains(s.Reason, `QEMU there has no machine type "pc-i440fx-7.2"`)
	})
}

// TestMaintenance holds takeovers, and is kept over a restart of colod; a torn
// file counts as maintenance.
func TestMaintenance(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	if _, err := p.hosts["b"].client.Maintenance(t.Context(), true, "new switch"); err != nil {
		t.Fatal(err)
	}
	held := func(s api.PairStatus) bool { return s.Maintenance != nil && s.Maintenance.Why == "new switch" }
	p.await("a", "maintenance", held)
	p.hosts["b"].stop(t)
	p.awaitState("a", "solo", "speaker")
	p.start("b")
	p.await("b", "maintenance after a restart", held)
	p.awaitState("b", "standby", "none")
	time.Sleep(100 * time.Millisecond)
	p.awaitState("a", "solo", "speaker") // not protected by itself
	if _, err := p.hosts["a"].client.Do(t.Context(), "g", pair.OpMaintenance, api.OpRequest{}); err != nil {
		t.Fatal(err)
	}
	p.protected("a", "b")
	p.await("b", "the end of the maintenance", func(s api.PairStatus) bool { return s.Maintenance == nil })

	p.hosts["b"].stop(t)
	file := filepath.Join(p.Dir, "b", "state", "pairs", "g", "maintenance")
	must.OK(t, os.WriteFile(file, []byte("colod-maintenance-1\n{\"on\":fal"), 0o600))
	b := p.start("b") // until a tells it that the maintenance is over
	must.Come(t, "a word about the torn file", func() bool { return strings.Contains(b.log.String(), "the VM counts as in maintenance") })
	p.protected("a", "b")
}

// TestForce: without the witness no host becomes the primary, until an operator forces it. That
// decision is recorded.
func TestForce(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.bare = true
	file, err := witness.OpenFile(filepath.Join(p.Dir, "arbiter"))
	must.OK(t, err)
	arb := &awayWitness{File: file}
	p.witness = arb
	p.start("a")
	p.start("b")
	p.protected("a", "b")
	if _, err := p.hosts["b"].client.Do(t.Context(), "g", pair.OpForce, api.OpRequest{}); err == nil {
		t.Error("a protected pair is forced")
	}
	arb.away.Store(true)
	p.crash("a")
	p.awaitState("b", "claiming", "secondary")
	must.Come(t, "force", func() bool {
		_, err := p.hosts["b"].client.Do(t.Context(), "g", pair.OpForce, api.OpRequest{})
		return err == nil
	})
	p.awaitState("b", "solo", "speaker")
	if role := p.hosts["b"].role(); role != "solo" {
		t.Errorf("data path of b is %s", role)
	}
	all, err := p.hosts["b"].client.Audit(t.Context(), 100, "g")
	if err != nil || len(all) < 3 {
		t.Fatalf("audit: %+v, %v", all, err)
	}
	begun, done := all[len(all)-2], all[len(all)-1]
	if begun.What != "force" || begun.Outcome != "begun" || done.What != "force" || done.Outcome != "done" ||
		done.Who.UID == nil || *done.Who.UID != uint32(os.Getuid()) || done.Who.PID != int32(os.Getpid()) || done.Node != "b" {
		t.Errorf("audit: %+v", all)
	}
	arb.away.Store(false)
	p.await("b", "the record", func(s api.PairStatus) bool { return s.Speaker == "b" })
}

// TestFencing: the fencing command runs before the VM's output is released. With required, a
// failure of the command keeps the output blocked.
func TestFencing(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.bare = true
	ran, ok := filepath.Join(p.Dir, "ran"), filepath.Join(p.Dir, "ok")
	p.EntryYAML = "    fencing: {command: [/bin/sh, -c, 'echo {node} {pair} >> " + ran + "; echo no answer from {node} with -p hunter2; test -e " + ok + "'], required: true}\n"
	p.start("a")
	p.start("b")
	p.protected("a", "b")
	if text, err := os.ReadFile(ran); err == nil {
		t.Fatalf("fenced too early: %s", text)
	}
	p.crash("a")
	p.await("b", "the wait for fencing", func(s api.PairStatus) bool { return s.State == "claiming" })
	must.Come(t, "the command", func() bool { _, err := os.Stat(ran); return err == nil })
	must.Come(t, "the failure in the audit log", func() bool {
		all, err := p.hosts["b"].client.Audit(t.Context(), 10, "g")
		return err == nil && len(all) > 0 && all[0].What == "fence" && all[0].Outcome == "failed" && strings.Contains(all[0].Error, "no answer from a")
	})
	if role := p.hosts["b"].role(); role != "secondary" {
		t.Errorf("data path of b is %s before the fencing has worked", role)
	}
	kept, err := os.ReadFile(filepath.Join(p.Dir, "b", "state", "audit.log"))
	must.OK(t, err)
	for what, text := range map[string]string{"the log": p.hosts["b"].log.String(), "the audit log": string(kept), "the notes for systemd": p.hosts["b"].notes.String()} {
		if strings.Contains(text, "hunter2") {
			t.Errorf("%s has the password of the fencing command", what)
		}
	}
	must.OK(t, os.WriteFile(ok, nil, 0o600))
	p.awaitState("b", "solo", "speaker")
	text, err := os.ReadFile(ran)
	if err != nil || !strings.HasPrefix(string(text), "a g\n") {
		t.Errorf("command: %q, %v", text, err)
	}
}

// TestPlannedOperations at the API: each with its outcome, none a failover.
func TestPlannedOperations(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	qemu := p.QEMU("a")
	do := func(host string, op pair.Op, req api.OpRequest) *api.PairStatus {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		st, err := p.hosts[host].client.Do(ctx, "g", op, req)
		if err != nil {
			t.Fatalf("%s at %s: %v\nlog of a:\n%s", op, host, err, p.hosts["a"].log)
		}
		return st
	}
	if st := do("a", pair.OpPause, api.OpRequest{}); !st.Paused {
		t.Errorf("paused: %+v", st)
	}
	time.Sleep(50 * time.Millisecond)
	do("a", pair.OpCont, api.OpRequest{})
	p.await("a", "the guest going on", func(s api.PairStatus) bool { return !s.Paused && s.State == "protected" })
	do("a", pair.OpReboot, api.OpRequest{})
	p.protected("a", "b")
	if p.QEMU("a") != qemu {
		t.Error("the guest was started anew")
	}
	for req, want := range map[api.OpRequest]string{
		{Target: "z z"}:                               "is not the name of a host",
		{Target: "b", Role: "none"}:                   `is neither "speaker" nor "secondary"`,
		{Target: "b", Grace: "soon"}:                  "is not a duration",
		{Target: "b", Why: strings.Repeat("x", 1000)}: "at most 500",
	} {
		if _, err := p.hosts["a"].client.Do(t.Context(), "g", pair.OpMigrate, req); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v", req, err)
		}
	}
	do("a", pair.OpDelete, api.OpRequest{Grace: "0s"})
	p.awaitState("a", "stopped", "none")
	p.awaitState("b", "stopped", "none")
	must.Come(t, "the removal of the VM's directory", func() bool {
		_, err := os.Stat(platform.VMDir(p.hosts["a"].cfg.RunDir, "g"))
		return os.IsNotExist(err)
	})
	if _, err := p.hosts["a"].client.Do(t.Context(), "g", pair.OpStart, api.OpRequest{}); err == nil || !strings.Contains(err.Error(), "create") {
		t.Errorf("start of a deleted guest: %v", err)
	}
	do("a", pair.OpStart, api.OpRequest{On: true})
	p.protected("a", "b")
}

// TestSwitchover: the old primary's QEMU lives until the other host is the primary.
func TestSwitchover(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	copied := p.QEMU("b")
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if _, err := p.hosts["a"].client.Do(ctx, "g", pair.OpSwitchover, api.OpRequest{}); err != nil {
		t.Fatalf("switchover: %v\n%s\n%s", err, p.hosts["a"].log, p.hosts["b"].log)
	}
	p.protected("b", "a")
	if p.QEMU("b") != copied {
		t.Error("the guest was started anew")
	}
}

// TestCertificatesRenewed: new files are used for new connections, those that
// exist go on; what cannot be used changes nothing.
func TestCertificatesRenewed(t *testing.T) {
	p := newTestPair(t)
	a := p.start("a")
	p.start("b")
	p.protected("a", "b")
	p.WriteCerts("a", "z", p.CA) // another host's certificate
	hangUpSelf(t)
	must.Come(t, "a word about the wrong certificate", func() bool {
		return strings.Contains(a.log.String(), "the new certificates cannot be used") && strings.Contains(a.log.String(), `not for host \"a\"`)
	})
	p.WriteCerts("a", "a", p.CA)
	hangUpSelf(t)
	must.Come(t, "a word about the new certificate", func() bool { return strings.Contains(a.log.String(), "new certificates are in use") })
	p.protected("a", "b")
	if st := p.await("a", "status", func(api.PairStatus) bool { return true }); st.Generation != 2 {
		t.Errorf("generation %d: the renewal broke something", st.Generation)
	}
	p.hosts["b"].stop(t)
	p.awaitState("a", "solo", "speaker")
	p.start("b") // over connections with the new certificate
	p.protected("a", "b")
}

// TestFacts: what a daemon knows of its host is passed on to the choice of a host.
func TestFacts(t *testing.T) {
	t.Parallel()
	if total, free, err := procstat.HostMemory(); err != nil || total == 0 || free == 0 || free > total {
		t.Error(total, free, err)
	}
	f := peer.FactsOf(&registry.Node{Name: "n", CPUs: 3, Models: []string{"m"}, Running: 2, Spare: true})
	if f.Name != "n" || f.CPUs != 3 || f.Models[0] != "m" || f.Running != 2 || !f.Spare {
		t.Errorf("%+v", f)
	}
}

// TestPeerUpDoesNotWaitForVMs: a VM whose driver's loop is blocked delays neither the report that
// another host is up, nor the later report of that host's loss.
func TestPeerUpDoesNotWaitForVMs(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	stuck, goOn := p.hosts["a"].stick("g")
	defer goOn()
	p.QEMU("b").Die("signal: killed")
	<-stuck
	told := make(chan struct{})
	go func() { p.hosts["a"].daemon.HandleUp("b"); close(told) }()
	select {
	case <-told:
	case <-time.After(patience):
		t.Error("it waits for the pair")
	}
	goOn()
	<-told
}
