package coordinator

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/host/carry"
	"colod/coordinator/pair"
	"colod/coordinator/witness/registry"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/internal/util/statefile"
)

func isProtectedBy(host string) func(api.PairStatus) bool {
	return func(s api.PairStatus) bool { return s.State == "protected" && s.Standby == host }
}

// TestSpareFetchesCD: the hosts of this test share their files. So the spare begins with a stored
// description of the VM, in which the CD has a path of its own.
func TestSpareFetchesCD(t *testing.T) {
	need.Time(t)
	p := newTestPair(t)
	p.startEtcd()
	content := bytes.Repeat([]byte("seed"), 100_000)
	there, missing := filepath.Join(t.TempDir(), "seed.iso"), filepath.Join(p.Dir, "c", "state", "images", "g-own-cd0.iso")
	must.OK(t, os.WriteFile(there, content, 0o600))
	p.EntryYAML = "    cdroms: [" + there + "]\n"
	p.start("a")
	text, err := config.EncodePair(&p.hosts["a"].cfg.Pairs[0])
	must.OK(t, err)
	spec := registry.Spec{VM: "g", Host: "a", Config: bytes.Replace(text, []byte(there), []byte(missing), 1)}
	taken := map[string]any{"spec": spec, "tap": p.Config("c").Spare.Tap + "00", "own_cds": []string{missing}}
	stored := filepath.Join(p.Dir, "c", "state", "guests", "g")
	must.OK(t, os.MkdirAll(filepath.Dir(stored), 0o700))
	must.OK(t, statefile.Write(stored, "colod-guest-1", taken))
	p.start("c")
	p.await("a", "protection by the spare", isProtectedBy("c"))
	if got, err := os.ReadFile(missing); err != nil || !bytes.Equal(got, content) {
		t.Errorf("the CD on c has %d of %d bytes: %v", len(got), len(content), err)
	}

	fetched, err := os.Stat(missing)
	must.OK(t, err)
	must.OK(t, os.Chtimes(missing, time.Time{}, time.Unix(1, 0)))
	if carry.IsFetched(there) || carry.IsFetched(missing) {
		t.Error("the original, or a file that was overwritten, counts as a fetched copy")
	}
	must.OK(t, os.Chtimes(missing, time.Time{}, fetched.ModTime()))

	// A later VM of that name must not get this one's CD.
	p.start("b")
	p.awaitLinks("a", "b")
	p.awaitState("b", "standby", "none")
	_, err = p.hosts["a"].client.Do(t.Context(), "g", pair.OpMigrate, api.OpRequest{Target: "b"})
	must.OK(t, err)
	spare := p.hosts["c"].daemon
	must.Come(t, "the end of the spare's part", spare.roster.Driver("g").Needless)
	spare.roster.Retire(spare.roster.Driver("g"))
	if _, err := os.Stat(missing); err == nil {
		t.Error("the former spare has kept the VM's own CD")
	}
	_, err = os.Stat(there)
	must.OK(t, err)
}

func (p *testPair) listCards(host string) (cards []string) {
	for _, card := range p.hosts[host].daemon.roster.Driver("g").Config().Cards() {
		cards = append(cards, card.Tap+" on "+card.Bridge)
	}
	return cards
}

// TestSpareCarriesCards: it takes a VM with two cards, keeps it over a restart, and follows a
// change of them.
func TestSpareCarriesCards(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.startEtcd()
	p.NetworkYAML = `networks: [{bridge: br0, tap: vm0, mac: "52:54:00:12:34:56"}, {bridge: br1, tap: vm1, mac: "52:54:00:12:34:57"}]`
	a := p.start("a")
	p.start("c")
	expect := func(cards ...string) {
		t.Helper()
		p.await("a", "protection by the spare", isProtectedBy("c"))
		p.awaitState("c", "protected", "secondary")
		if got := p.listCards("c"); !slices.Equal(got, cards) {
			t.Fatalf("the spare has the cards %q, want %q", got, cards)
		}
	}
	expect("colod00 on br0", "colod00b on br1")
	p.hosts["c"].stop(t)
	p.awaitState("a", "solo", "speaker")
	p.start("c")
	expect("colod00 on br0", "colod00b on br1")

	_, err := a.client.ChangeSite(t.Context(), api.SiteChange{Pair: "g", AddCard: map[string]string{"bridge": "br2"}})
	must.OK(t, err)
	_, err = a.client.Do(t.Context(), "g", "restart", api.OpRequest{})
	must.OK(t, err)
	expect("colod00 on br0", "colod00b on br1", "colod00c on br2")
}

// TestSpareKeepsTheNetwork: only a card on the other host's spare.bridge gets onto the spare's.
func TestSpareKeepsTheNetwork(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ theirs, bridge, want string }{{"br0", "br0", "br7"}, {"br0", "br1", "br1"}, {"", "br1", "br7"}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			p := newTestPair(t)
			p.startEtcd()
			p.NetworkYAML = `network: {bridge: ` + c.bridge + `, tap: vm0, mac: "52:54:00:12:34:56"}`
			for host, bridge := range map[string]string{"a": c.theirs, "c": "br7"} {
				n := p.prepare(host)
				n.cfg.Spare.Bridge = bridge
				p.launch(n)
			}
			p.await("a", "protection by the spare", isProtectedBy("c"))
			p.hosts["c"].daemon.roster.Apply(0)
			if got := p.listCards("c"); !slices.Equal(got, []string{"colod00 on " + c.want}) {
				t.Errorf("the spare has the cards %q, want one on %s", got, c.want)
			}
		})
	}
}

// findObstacle returns what the status of host a says about a copy on host c.
func (p *testPair) findObstacle() string {
	st, err := p.hosts["a"].client.Status(p.T.Context())
	must.OK(p.T, err)
	for _, issue := range st.Pairs[0].Verdict.Issues {
		if issue.Code == "cannot_carry" && issue.Host == "c" {
			return issue.Why
		}
	}
	return ""
}

// TestStatusNamesWhatAHostCannotCarry: while the VM is protected by two others, and until the cause
// is gone.
func TestStatusNamesWhatAHostCannotCarry(t *testing.T) {
	t.Parallel()
	t.Run("a spare's rules", func(t *testing.T) {
		t.Parallel()
		p := newTestPair(t)
		p.startEtcd()
		p.VMYAML = ", env: {SOME: thing}"
		p.start("a")
		p.start("b")
		p.protected("a", "b")
		p.start("c")
		must.Come(t, "the obstacle", func() bool {
			return strings.Contains(p.findObstacle(), "Host c cannot run a copy of it: vm.env has SOME")
		})
		_, err := p.hosts["a"].client.Do(t.Context(), "g", pair.OpMigrate, api.OpRequest{Target: "c"})
		if err == nil || !strings.Contains(err.Error(), "vm.env has SOME") {
			t.Errorf("a move there: %v", err)
		}
	})
	t.Run("the QEMU and the files of a listed host", func(t *testing.T) {
		t.Parallel()
		p := newTestPair(t)
		p.HostNames, p.EntryYAML = []string{"a", "b", "c"}, "    cdroms: [\"{dir}/seed.iso\"]\n"
		for host, size := range map[string]int{"a": 4096, "b": 4096, "c": 2048} {
			must.OK(t, os.WriteFile(filepath.Join(p.Dir, host, "seed.iso"), make([]byte, size), 0o600))
		}
		p.start("a")
		p.start("b")
		p.protected("a", "b")
		n := p.prepare("c")
		n.plat.SetFacts(registry.Node{Machines: []string{"q35"}, Accel: []string{"tcg"}}, 0)
		p.launch(n)
		must.Come(t, "both obstacles", func() bool {
			why := p.findObstacle()
			return strings.Contains(why, "no machine type") && strings.Contains(why, "has 2048 bytes here, and 4096")
		})
		n.stop(t)
		p.start("c")
		must.Come(t, "the CD alone", func() bool {
			why := p.findObstacle()
			return strings.Contains(why, "2048 bytes") && !strings.Contains(why, "machine type")
		})
		must.OK(t, os.Remove(filepath.Join(p.Dir, "c", "seed.iso"))) // it can be fetched
		must.Come(t, "the end of the obstacles", func() bool { return p.findObstacle() == "" })
		p.hosts["b"].stop(t)
		p.await("a", "protection by c", isProtectedBy("c"))
	})
}

// TestHeldTakeoverFromThirdHost: the primary's host is lost in maintenance, so only the secondary's
// can act.
func TestHeldTakeoverFromThirdHost(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.startEtcd()
	p.HostNames = []string{"a", "b", "c"}
	p.start("a")
	p.start("b")
	p.protected("a", "b")
	c := p.start("c")
	p.awaitLinks("a", "b", "c")
	p.await("c", "the record", func(s api.PairStatus) bool { return s.Standby == "b" })
	_, err := p.hosts["a"].client.Do(t.Context(), "g", pair.OpMaintenance, api.OpRequest{On: true})
	must.OK(t, err)
	p.await("b", "maintenance", func(s api.PairStatus) bool { return s.Maintenance != nil })
	p.QEMU("a").Die("host lost") // first, because a colod of these tests ends in order
	p.await("b", "the held takeover", func(s api.PairStatus) bool { return s.Peer.State == "idle" })
	p.crash("a")
	must.Come(t, "the loss of host a", func() bool { return !c.daemon.peers.Connected("a") && !p.hosts["b"].daemon.peers.Connected("a") })
	_, err = p.do("c", pair.OpFailover)
	must.OK(t, err)
	p.await("b", "the takeover", func(s api.PairStatus) bool { return s.Speaker == "b" })
}
