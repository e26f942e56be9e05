package coordinator

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/config/policy"
	"colod/coordinator/host/statedir"
	"colod/coordinator/pair"
	"colod/coordinator/site/hostapi"
	"colod/internal/test/must"
)

// liveValues has a value other than the default for each key of colod set that keeps the protection
// and is not pending.
var liveValues = map[string]string{
	"mode": "epoch", "epoch.interval": "40ms", "epoch.latency_bound": "300ms", "hold.min": "7ms", "hold.max": "300ms",
	"tolerances": `[{"header":"Date","name":"date","port":80}]`, "auto_protect": "false", "vm.grace": "40s",
	"checkpoint.idle_interval": "9s", "checkpoint.dirty_limit": "8M", "checkpoint.max_pause": "0s", "checkpoint.max_slowdown_percent": "20",
	"checkpoint.timeout": "50s", "checkpoint.retrigger": "2s", "checkpoint.sync_timeout": "11m",
	"verify.every": "168h", "verify.rate": "16M", "state.transport": "copy", "state.differences": "32M",
	"keep_slow_secondary": "true", "start.order": "2", "start.delay": "5s", "description": "The shop\nof Büro 7",
}

// TestSettingsKeepTheProtection sets all those keys from both hosts at once, while checkpoints are
// taken and the status is read. The secondary stays, and takes over afterwards.
func TestSettingsKeepTheProtection(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	before, primary, secondary := p.awaitProtection("g", 0), p.QEMU("a"), p.QEMU("b")
	for key := range p.hosts["a"].daemon.roster.Driver("g").Config().ListValues() {
		when := policy.FindEffect(key).When
		if isLive := (when == policy.AtOnce || when == policy.NextCopy) && policy.Allows(policy.Setting, key); isLive != (liveValues[key] != "") {
			t.Errorf("%s has the class %s: correct liveValues", key, when)
		}
	}
	keys := slices.Sorted(maps.Keys(liveValues))
	var wg sync.WaitGroup
	for host, keys := range map[string][]string{"a": keys[:len(keys)/2], "b": keys[len(keys)/2:]} {
		wg.Go(func() {
			for _, key := range keys {
				answer, err := p.set(host, "g", key, liveValues[key])
				if err != nil || answer.NewSecondary != "" || answer.Changed[0].Effect != string(policy.FindEffect(key).When) {
					t.Errorf("%s on %s: %+v, %v", key, host, answer, err)
				}
				p.hosts["a"].daemon.Status()
			}
		})
	}
	wg.Wait()
	for key, value := range liveValues {
		p.awaitValue("a", "g", key, value)
		p.awaitValue("b", "g", key, value)
	}
	st := p.awaitProtection("g", 0)
	if st.Generation != before.Generation || p.QEMU("a") != primary || p.QEMU("b") != secondary || st.Mode != "epoch" || st.GraceMS != 40_000 {
		t.Fatalf("generation %d, and then %+v\n%s", before.Generation, st, p.hosts["a"].log)
	}
	primary.Die("lost")
	if st := p.awaitState("b", "solo", "speaker"); p.QEMU("b") != secondary || st.Mode != "epoch" {
		t.Errorf("after the takeover: %+v", st)
	}
	p.mustSet("a", "g", "auto_protect", "on")
	p.protected("b", "a")
}

// TestPausedVMTakesSettings: only a change that needs a new secondary would resume it.
func TestPausedVMTakesSettings(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	_, err := p.hosts["a"].client.Do(t.Context(), "g", pair.OpPause, api.OpRequest{})
	must.OK(t, err)
	p.mustSet("b", "g", "mode", "epoch")
	if st, _ := p.hosts["a"].daemon.VMStatus("g"); !st.Paused || !strings.HasPrefix(st.Mode, "epoch") {
		t.Errorf("afterwards: %+v", st)
	}
	if _, err := p.set("b", "g", "encryption", "plain"); err == nil || !strings.Contains(err.Error(), "paused") {
		t.Errorf("a change that needs a new secondary: %v", err)
	}
}

// TestNewSecondaryIsAnnounced: colod set and colod reload say that a change costs the protection,
// and no host says that colod is being stopped.
func TestNewSecondaryIsAnnounced(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	st := p.awaitProtection("g", 0)
	answer, err := p.set("b", "g", "encryption", "plain")
	if must.OK(t, err); !strings.HasPrefix(answer.NewSecondary, "state.encryption has changed") || answer.Changed[0].Effect != "new-secondary" {
		t.Errorf("colod set: %+v", answer)
	}
	st = p.awaitProtection("g", st.Generation)
	changes := p.reload("a", "    state: {encryption: plain}\n")
	if changes = append(changes, p.reload("b", "    state: {encryption: plain}\n")...); len(changes) > 0 {
		t.Errorf("the files get the same value: %+v", changes)
	}
	if changes = p.reload("a", ""); len(changes) != 1 || !strings.HasPrefix(changes[0].NewSecondary, "state.encryption has changed") {
		t.Errorf("colod reload: %+v", changes)
	}
	p.awaitProtection("g", st.Generation)
	for name, n := range p.hosts {
		if log := fmt.Sprint(n.log); strings.Contains(log, "colod is being stopped") {
			t.Errorf("the log of %s:\n%s", name, log)
		}
	}
}

// TestThirdHostAnnouncesNewSecondary: the command may run on a host that has no part in the VM.
func TestThirdHostAnnouncesNewSecondary(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.bare = true
	p.startEtcd()
	p.start("a")
	p.start("b")
	p.protected("a", "b")
	p.mustSet("a", "g", "mode", "epoch")
	c := p.start("c").daemon
	must.Come(t, "c is connected", func() bool { return c.peers.Peer("a") != nil && c.peers.Connected("b") })
	answer, err := p.set("c", "g", "encryption", "plain")
	if must.OK(t, err); !strings.HasPrefix(answer.NewSecondary, "state.encryption has changed") {
		t.Errorf("colod set: %+v", answer)
	}
}

// TestDrainedHostKeepsItsVMRunning: it would not start the VM again. A takeover can bring one
// there.
func TestDrainedHostKeepsItsVMRunning(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	a, qemu := p.hosts["a"], p.QEMU("a")
	must.OK(t, statedir.WriteDrain(a.cfg.StateDir, hostapi.DrainState{Drained: true}))
	if _, err := a.client.Restart(t.Context(), "g"); err == nil || !strings.Contains(err.Error(), "keeps running, because it would not be started again: host a is drained") {
		t.Errorf("a restart: %v", err)
	}
	if p.protected("a", "b"); p.QEMU("a") != qemu {
		t.Error("the VM was shut down")
	}
}
