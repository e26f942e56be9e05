package coordinator

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/coordinator/witness"
	"colod/internal/test/must"
)

// describeSecondVM returns the entry of a VM h, with more keys.
func (p *testPair) describeSecondVM(bridge, more string) string {
	return fmt.Sprintf(`
  - name: h
    nodes: [{name: a, address: %q}, {name: b, address: %q}]
    network: {bridge: %s, tap: vm1, mac: "52:54:00:12:34:57"}
    vm: {memory: 64M, grace: 10s}
    tolerances: [{name: date, port: 80, header: Date}, {name: id, port: 80, pattern: "id=([0-9]{8})"}]
%s`, p.Addr["a"], p.Addr["b"], bridge, more)
}

// reload writes a host's file, with more behind the entry of g, and has the file applied.
func (p *testPair) reload(host, more string) []api.ConfigChange {
	p.T.Helper()
	p.EntryYAML = more
	p.Config(host)
	answer, err := p.hosts[host].client.Reload(p.T.Context())
	must.OK(p.T, err)
	return answer.Changes
}

// expectReload fails unless the reload has exactly one change, whose reason contains that of want.
func (p *testPair) expectReload(host, more string, want api.ConfigChange) {
	p.T.Helper()
	got := p.reload(host, more)
	if len(got) == 1 && strings.Contains(got[0].Reason, want.Reason) {
		want.Reason = got[0].Reason
	}
	if !reflect.DeepEqual(got, []api.ConfigChange{want}) {
		p.T.Fatalf("reload on %s: %+v, want %+v\n%s", host, got, want, p.hosts[host].log)
	}
}

// awaitVM is await for a host with several VMs.
func (p *testPair) awaitVM(host, name, what string, cond func(api.PairStatus) bool) api.PairStatus {
	p.T.Helper()
	var st api.PairStatus
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		var known bool
		if st, known = p.hosts[host].daemon.VMStatus(name); known && cond(st) {
			return st
		}
	}
	p.T.Fatalf("node %s: %s of %s did not come: %+v\n%s\n%s", host, what, name, st, p.hosts["a"].log, p.hosts["b"].log)
	return st
}

// awaitProtection waits until both hosts protect a VM in a generation after the given one.
func (p *testPair) awaitProtection(name string, after uint64) api.PairStatus {
	p.T.Helper()
	isProtected := func(s api.PairStatus) bool { return s.State == "protected" && s.Generation > after }
	p.awaitVM("b", name, "protection", isProtected)
	return p.awaitVM("a", name, "protection", isProtected)
}

// TestReloadTouchesOnlyWhatItNames follows a second VM from its first entry to its removal. The
// first VM keeps its generation and both of its QEMUs.
func TestReloadTouchesOnlyWhatItNames(t *testing.T) {
	t.Parallel()
	for _, order := range [][]string{{"a", "b"}, {"b", "a"}} {
		t.Run(order[0]+" first", func(t *testing.T) {
			p := newProtectedPair(t)
			g, primary, secondary := p.awaitProtection("g", 0), p.QEMU("a"), p.QEMU("b")
			h := p.describeSecondVM("br0", "")
			for _, host := range order {
				p.expectReload(host, h, api.ConfigChange{Pair: "h", Kind: api.ConfigAdded, Applied: true})
			}
			st := p.awaitProtection("h", 0)
			if changes := p.reload("a", "\n# a comment moves the lines\n"+h); len(changes) > 0 {
				t.Errorf("the same keys: %+v", changes)
			}

			h = p.describeSecondVM("br0", "    mode: epoch\n")
			p.expectReload(order[0], h, api.ConfigChange{Pair: "h", Kind: api.ConfigChanged, Keys: []string{"mode"}, Applied: true})
			generation := st.Generation
			st = p.awaitProtection("h", 0)
			if changes := p.reload(order[1], h); len(changes) > 0 || p.hosts[order[1]].daemon.roster.Driver("h").Config().Mode != "epoch" {
				t.Errorf("the same edit on the other node: %+v", changes)
			}
			if st.Mode != "epoch" || st.Speaker != "a" || st.Generation != generation {
				t.Errorf("after the change: %+v", st)
			}

			p.expectReload("a", "", api.ConfigChange{Pair: "h", Kind: api.ConfigRemoved, Reason: "colod delete h"})
			_, err := p.hosts["a"].client.Do(t.Context(), "h", pair.OpDelete, api.OpRequest{})
			must.OK(t, err)
			for _, host := range order {
				changes := p.reload(host, "") // a may have caught up with its file already
				if left := p.hosts[host].daemon.Status().Pairs; len(left) != 1 {
					t.Errorf("node %s has %+v after %+v", host, left, changes)
				}
			}
			if now := p.awaitProtection("g", 0); now.Generation != g.Generation || p.QEMU("a") != primary || p.QEMU("b") != secondary {
				t.Errorf("g was touched: generation %d, then %d", g.Generation, now.Generation)
			}
		})
	}
}

// TestReloadKeepsTheVM: an entry that needs a new secondary costs the VM neither its primary's
// QEMU nor a later takeover, also if both hosts reload at once.
func TestReloadKeepsTheVM(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	st, qemu := p.awaitProtection("g", 0), p.QEMU("a")
	for i := range 5 {
		p.EntryYAML = fmt.Sprintf("    state: {encryption: %s}\n", []string{"plain", "tls"}[i%2])
		done := make(chan error, len(p.hosts))
		for name, n := range p.hosts {
			p.Config(name)
			go func() {
				_, err := n.client.Reload(t.Context())
				done <- err
			}()
		}
		for range p.hosts {
			must.OK(t, <-done)
		}
		if st = p.awaitProtection("g", st.Generation); st.Speaker != "a" || p.QEMU("a") != qemu || !qemu.Lives() {
			t.Fatalf("the guest was moved or started anew: %+v\n%s", st, p.hosts["a"].log)
		}
	}
	copied := p.QEMU("b")
	qemu.Die("lost")
	p.protected("b", "a")
	if p.QEMU("b") != copied {
		t.Error("the guest was started anew")
	}
}

// TestReloadRefuses: a change that cannot be applied is named, and does not harm the VM.
func TestReloadRefuses(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	a, before := p.hosts["a"], p.awaitProtection("g", 0)

	p.expectReload("a", "log: {level: debug}\n", api.ConfigChange{Kind: api.ConfigChanged, Keys: []string{"log"}, Reason: "systemctl restart colod"})
	p.expectReload("a", "fencing: {command: [/bin/true]}\n", api.ConfigChange{Kind: api.ConfigChanged, Keys: []string{"fencing"}, Reason: "systemctl restart colod"})
	p.expectReload("a", "    disks: [{path: \"{dir}/new.qcow2\", size: 1M}]\n",
		api.ConfigChange{Pair: "g", Kind: api.ConfigChanged, Keys: []string{"disks"}, Reason: "colod shutdown g"})
	a.plat.FailPaths("br1", syscall.ENODEV)
	p.expectReload("a", p.describeSecondVM("br1", ""), api.ConfigChange{Pair: "h", Kind: api.ConfigAdded, Reason: syscall.ENODEV.Error()})

	text, err := os.ReadFile(a.cfg.File)
	must.OK(t, err)
	must.OK(t, os.WriteFile(a.cfg.File, append(text, "    mode: none\n"...), 0o600))
	if _, err := a.client.Reload(t.Context()); err == nil || !strings.Contains(err.Error(), "pairs[1].mode") {
		t.Errorf("a file with a mistake: %v", err)
	}
	first, _, _ := strings.Cut(string(text), "\n  - name: h")
	must.OK(t, os.WriteFile(a.cfg.File, []byte(strings.Replace(first, "name: g", "name: k", 1)), 0o600))
	answer, err := a.client.Reload(t.Context())
	must.OK(t, err)
	if c := answer.Changes; len(c) != 2 || c[0].Applied || c[1].Applied || !strings.Contains(c[1].Reason, "g still uses the tap vm0") {
		t.Errorf("a running guest gets another name: %+v", c)
	}
	if changes := p.reload("a", ""); len(changes) > 0 {
		t.Errorf("the first file again: %+v", changes)
	}
	if now := a.daemon.Status().Pairs; len(now) != 1 || now[0].Generation != before.Generation || !now[0].Protected() {
		t.Errorf("afterwards: %+v", now)
	}

	must.OK(t, a.daemon.HandOver(t.Context(), time.Minute))
	if _, err := a.client.Reload(t.Context()); err == nil || !strings.Contains(err.Error(), "stopping") {
		t.Errorf("on a host that is being shut down: %v", err)
	}
}

// TestReloadGoesBack: a VM whose new entry cannot be served keeps its old entry.
func TestReloadGoesBack(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	a := p.hosts["a"]
	_, err := a.client.Do(t.Context(), "g", pair.OpStop, api.OpRequest{})
	must.OK(t, err)
	a.plat.FailPaths("br1", syscall.ENODEV)
	p.NetworkYAML = `network: {bridge: br1, tap: vm0, mac: "52:54:00:12:34:56"}`
	change := api.ConfigChange{Pair: "g", Kind: api.ConfigChanged, Keys: []string{"network"}, Reason: syscall.ENODEV.Error()}
	p.expectReload("a", "", change)
	if got := a.daemon.roster.Driver("g").Config().Network.Bridge; got != "br0" {
		t.Errorf("the bridge is %s", got)
	}
	a.plat.FailPaths("br1", nil)
	change.Reason, change.Applied = "", true
	p.expectReload("a", "", change)
	p.awaitVM("a", "g", "the memory of the stop", func(s api.PairStatus) bool { return s.State == "stopped" })
	_, err = a.client.Do(t.Context(), "g", pair.OpStart, api.OpRequest{})
	must.OK(t, err)
	p.protected("a", "b")
}

// TestReloadNotify: receivers of messages come and go without a restart.
func TestReloadNotify(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) }))
	defer server.Close()
	p := newProtectedPair(t)
	a, before := p.hosts["a"], p.awaitProtection("g", 0)
	change := api.ConfigChange{Kind: api.ConfigChanged, Keys: []string{"notify"}, Applied: true}
	p.expectReload("a", fmt.Sprintf("notify: {webhook: {url: %q}}\n", server.URL), change)
	if answer, err := a.client.TestNotify(t.Context()); err != nil || len(answer.Tried) != 1 || !answer.Tried[0].OK {
		t.Errorf("with a receiver: %+v, %v", answer, err)
	}
	p.expectReload("a", "", change)
	if _, err := a.client.TestNotify(t.Context()); err == nil {
		t.Error("a message was sent without a receiver")
	}
	st := a.daemon.Status()
	for _, part := range st.Supervision {
		if strings.HasPrefix(part.Part, "notify") {
			t.Errorf("%s is still supervised", part.Part)
		}
	}
	if st.Pairs[0].Generation != before.Generation {
		t.Errorf("generation %d, then %d", before.Generation, st.Pairs[0].Generation)
	}
}

// TestReloadOnASpare: a host that runs the secondary from another host's entry gets an entry of its
// own.
func TestReloadOnASpare(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.startEtcd()
	p.start("c")
	p.start("a")
	p.protected("a", "c")
	before, qemu := p.awaitState("a", "protected", "speaker"), p.QEMU("a")
	p.HostNames = []string{"a", "b", "c"}
	if changes := p.reload("c", ""); len(changes) == 0 || changes[0].Kind != api.ConfigAdded || !changes[0].Applied {
		t.Fatalf("%+v", changes)
	}
	p.await("a", "protection by the new entry", func(s api.PairStatus) bool { return s.State == "protected" && s.Generation > before.Generation })
	if tap := p.hosts["c"].daemon.roster.Driver("g").Config().Network.Tap; tap != "vm0" || p.QEMU("a") != qemu {
		t.Errorf("the tap is %s, or the guest was started anew", tap)
	}
	if _, err := os.Stat(filepath.Join(p.hosts["c"].cfg.StateDir, "guests", "g")); !os.IsNotExist(err) {
		t.Errorf("the other node's description: %v", err)
	}
}

// TestReloadKeepsTheLastCopy: maintenance delays the takeover, so the secondary is all that is left
// of the VM.
func TestReloadKeepsTheLastCopy(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.bare = true
	p.start("a")
	b := p.start("b")
	p.protected("a", "b")
	_, err := b.client.Maintenance(t.Context(), true, "a new switch")
	must.OK(t, err)
	last := p.QEMU("b")
	p.crash("a")
	p.await("b", "the loss of a", func(s api.PairStatus) bool { return !s.Peer.Up })
	p.expectReload("b", "    state: {encryption: plain}\n", api.ConfigChange{Pair: "g", Kind: api.ConfigChanged, Keys: []string{"state"}, Reason: "last copy"})
	_, err = b.client.Maintenance(t.Context(), false, "")
	must.OK(t, err)
	if p.awaitState("b", "solo", "speaker"); p.QEMU("b") != last || !last.Lives() {
		t.Error("the last copy was ended")
	}
}

// TestReloadNeedsTheWitness: without the ownership record, a new driver would cut a running VM off
// from its clients.
func TestReloadNeedsTheWitness(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	file, err := witness.OpenFile(filepath.Join(p.Dir, "arbiter"))
	must.OK(t, err)
	away := &awayWitness{File: file}
	p.witness = away
	p.start("a")
	p.awaitState("a", "solo", "speaker")
	away.away.Store(true)
	p.expectReload("a", "    state: {encryption: plain}\n", api.ConfigChange{Pair: "g", Kind: api.ConfigChanged, Keys: []string{"state"}, Reason: "while the witness answers"})
	away.away.Store(false)
}

// TestReloadKnowsTheSpare: the new driver learns of a host that the VM does not list, although that
// host sends nothing new.
func TestReloadKnowsTheSpare(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.bare = true
	p.startEtcd()
	p.start("c")
	p.start("a")
	p.protected("a", "c")
	p.crash("a")
	p.start("b")
	p.protected("c", "b")
	p.start("a")
	seesSpare := func(s api.PairStatus) bool {
		return s.State == "standby" && slices.ContainsFunc(s.Peers, func(peer api.Peer) bool { return peer.Node == "c" && peer.Up })
	}
	p.await("a", "the spare", seesSpare)
	// The key is for this host alone. A key of the site would make the other two hosts copy the VM
	// again, perhaps to this host.
	p.expectReload("a", "    state: {differences: 32M}\n", api.ConfigChange{Pair: "g", Kind: api.ConfigChanged, Keys: []string{"state"}, Applied: true})
	p.await("a", "the spare after the reload", seesSpare)
}

// TestRemovedVMIsRefused: the primary's host still counts the other host as ready, and gets an
// answer.
func TestRemovedVMIsRefused(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.EntryYAML = p.describeSecondVM("br0", "    auto_protect: false\n")
	a := p.start("a")
	p.start("b")
	p.awaitVM("a", "h", "service", func(s api.PairStatus) bool { return s.State == "solo" && s.Peer.State == "standby" })
	p.expectReload("b", "", api.ConfigChange{Pair: "h", Kind: api.ConfigRemoved, Applied: true})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if _, err := a.client.Do(ctx, "h", pair.OpProtect, api.OpRequest{}); err == nil || ctx.Err() != nil {
		t.Errorf("protection by a node without the pair: %v", err)
	}
}
