package coordinator

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/pair"
	"colod/coordinator/site"
	"colod/internal/test/must"
)

// set changes keys of a VM through a host's API. words are keys and values in turn.
func (p *testPair) set(host, name string, words ...string) (*api.SiteAnswer, error) {
	q := api.SiteChange{Pair: name, Set: map[string]string{}}
	for both := range slices.Chunk(words, 2) {
		q.Set[both[0]] = both[1]
	}
	return p.hosts[host].client.ChangeSite(p.T.Context(), q)
}

// mustSet is set for a change that every connected host applies.
func (p *testPair) mustSet(host, name string, words ...string) {
	p.T.Helper()
	answer, err := p.set(host, name, words...)
	must.OK(p.T, err)
	for _, h := range answer.Hosts {
		if len(h.Open) > 0 {
			p.T.Fatalf("set %v on %s: %+v", words, host, h)
		}
	}
}

// awaitValue waits until a host runs a VM with this value.
func (p *testPair) awaitValue(host, name, key, want string) {
	p.T.Helper()
	p.awaitVM(host, name, key+"="+want, func(api.PairStatus) bool {
		d := p.hosts[host].daemon.roster.Driver(name)
		return d != nil && d.Config().ListValues()[key] == want
	})
}

// TestSetTouchesOnlyWhatItNames changes a second VM from both hosts, and removes it. The first
// VM keeps its generation, and the second VM keeps its QEMU until it is restarted.
func TestSetTouchesOnlyWhatItNames(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.EntryYAML = p.describeSecondVM("br0", "")
	p.start("a")
	b := p.start("b")
	g, h := p.awaitProtection("g", 0), p.awaitProtection("h", 0)

	p.mustSet("b", "h", "mode", "epoch")
	live := p.awaitProtection("h", 0)
	if live.Mode != "epoch" || live.Generation != h.Generation || live.VM.PID != h.VM.PID {
		t.Errorf("after a change of the mode: %+v", live)
	}
	p.mustSet("a", "h", "memory", "128M")
	for _, host := range []string{"a", "b"} {
		st, _ := p.hosts[host].daemon.VMStatus("h")
		if st.Generation != live.Generation || !slices.Equal(st.Pending, []string{"vm.memory=128M"}) {
			t.Errorf("a pending setting on %s: %+v", host, st)
		}
	}
	_, err := b.client.Restart(t.Context(), "h")
	must.OK(t, err)
	if st := p.awaitProtection("h", live.Generation); len(st.Pending) > 0 || st.Speaker != "a" {
		t.Errorf("after the restart: %+v", st)
	}
	p.awaitValue("b", "h", "vm.memory", "128M")

	remove := api.SiteChange{Pair: "h", Remove: true}
	if _, err := b.client.ChangeSite(t.Context(), remove); err == nil || !strings.Contains(err.Error(), "not deleted") {
		t.Errorf("removal of a running guest: %v", err)
	}
	_, err = b.client.Do(t.Context(), "h", pair.OpDelete, api.OpRequest{})
	must.OK(t, err)
	_, err = b.client.ChangeSite(t.Context(), remove)
	must.OK(t, err)
	for name, n := range p.hosts {
		if st := n.daemon.Status(); len(st.Pairs) != 1 || st.Pairs[0].Generation != g.Generation || len(st.Warnings) > 0 {
			t.Errorf("node %s has %+v, and g had generation %d", name, st, g.Generation)
		}
	}
}

// TestChangesAtOnce: both hosts change one VM at the same time, with a real etcd.
func TestChangesAtOnce(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.startEtcd()
	p.start("a")
	p.start("b")
	before, qemu := p.awaitProtection("g", 0), p.QEMU("a")
	var wg sync.WaitGroup
	for host, rule := range map[string]string{"a": "{name: a, port: 1, header: Date}", "b": "{name: b, port: 2, header: Date}"} {
		wg.Go(func() {
			if _, err := p.hosts[host].client.ChangeSite(t.Context(), api.SiteChange{Pair: "g", Append: map[string]string{"tolerances": rule}}); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	for name, n := range p.hosts {
		p.awaitVM(name, "g", "both tolerances", func(api.PairStatus) bool {
			d := n.daemon.roster.Driver("g")
			return d != nil && len(d.Config().Tolerances) == 2
		})
	}
	if st := p.awaitProtection("g", 0); st.Generation != before.Generation || p.QEMU("a") != qemu {
		t.Error("the guest was copied or started anew")
	}
}

// TestHostCatchesUp: a change survives the loss of the host that has made it, even if the other
// host has not received it yet.
func TestHostCatchesUp(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	must.Come(t, "one description", func() bool { return p.hosts["a"].daemon.roster.Digest() == p.hosts["b"].daemon.roster.Digest() })
	p.hosts["b"].stop(t)
	p.awaitState("a", "solo", "speaker")
	answer, err := p.set("a", "g", "mode", "epoch")
	if must.OK(t, err); answer.Hosts[1].Unreached == "" {
		t.Errorf("the node that is off: %+v", answer.Hosts)
	}
	p.hosts["a"].stop(t)
	p.start("b")
	p.awaitValue("b", "g", "mode", "epoch")
}

// TestChangeNeedsTheWitness: without it nothing is confirmed, and a restart keeps what was.
func TestChangeNeedsTheWitness(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	etcd := p.startEtcd()
	p.start("a")
	p.start("b")
	p.protected("a", "b")
	p.mustSet("a", "g", "mode", "epoch")
	etcd.Close()
	if _, err := p.set("a", "g", "mode", "lockstep"); err == nil || !strings.Contains(err.Error(), "nothing was changed") {
		t.Errorf("without the witness: %v", err)
	}
	p.hosts["b"].stop(t)
	p.start("b")
	p.awaitValue("b", "g", "mode", "epoch")
}

// TestSlipIsRefusedByEitherHost: what a host could not run changes nothing.
func TestSlipIsRefusedByEitherHost(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	for want, words := range map[string][]string{
		"does not exist on this host": {"cdroms", filepath.Join(p.Dir, "iso", "none.iso")},
		"not for VMs":                 {"cdroms", filepath.Join(p.hosts["a"].cfg.StateDir, "site")},
		"more than the host has":      {"memory", "60T"},
		"there is no bridge":          {"bridge", "none0"},
	} {
		if _, err := p.set("a", "g", words...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v, want %q", words, err, want)
		}
	}
	if s := p.hosts["b"].daemon.roster.Site(t.Context()); len(s.Settings) > 0 {
		t.Errorf("settings: %+v", s.Settings)
	}
}

// TestConflictIsNamed: an edit against a setting is not used, and colod config save refuses to
// decide.
func TestConflictIsNamed(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	const key = "checkpoint.max_slowdown_percent"
	p.mustSet("b", "g", key, "30")
	p.expectReload("a", "    checkpoint: {max_slowdown_percent: 20}\n", api.ConfigChange{Pair: "g", Kind: api.ConfigConflict, Keys: []string{key}, Reason: "set it to 30 on host b"})
	a := p.hosts["a"]
	if st := a.daemon.Status(); len(st.Warnings) != 1 || a.daemon.roster.Driver("g").Config().ListValues()[key] != "30" {
		t.Errorf("with the conflict: %+v", st)
	}
	if _, saved, err := site.FormatFile(a.cfg.File); err == nil || len(saved) > 0 {
		t.Error("the settings are saved over the edit")
	}
	_, err := a.client.ChangeSite(t.Context(), api.SiteChange{Pair: "g", Unset: []string{key}})
	must.OK(t, err)
	p.awaitValue("b", "g", key, "20")
	if w := a.daemon.Status().Warnings; len(w) > 0 {
		t.Errorf("afterwards: %+v", w)
	}
}

// TestSavedSettingsAreTheFiles: with the saved files, the site needs no settings, and no VM is
// affected.
func TestSavedSettingsAreTheFiles(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	st := p.awaitProtection("g", 0)
	p.mustSet("a", "g", "mode", "epoch", "tolerances", `{name: id, port: 80, pattern: "id=([0-9]{8})"}`)
	p.mustSet("b", "", "webhook.url", "http://127.0.0.1:1/token", "header_file", "Authorization: sesame", "ignore", "ColodPeerLost")
	for name, n := range p.hosts {
		text, saved, err := site.FormatFile(n.cfg.File)
		if must.OK(t, err); !slices.Equal(saved, []string{"g", "notify"}) {
			t.Errorf("saved on %s: %v", name, saved)
		}
		must.OK(t, os.WriteFile(n.cfg.File, text, 0o600))
		if answer, err := n.client.Reload(t.Context()); err != nil || len(answer.Changes) > 0 {
			t.Errorf("reload on %s: %+v, %v\n%s", name, answer, err, text)
		}
	}
	if s := p.hosts["a"].daemon.roster.Site(t.Context()); len(s.Settings)+len(s.Differences) > 0 || p.awaitProtection("g", 0).Generation != st.Generation {
		t.Errorf("afterwards: %+v", s)
	}
	for name, n := range p.hosts {
		n.daemon.roster.Apply(0)
		if got, err := os.ReadFile(n.daemon.roster.Applied().Notify.Webhook.HeaderFile); string(got) != "Authorization: sesame" {
			t.Errorf("the saved secret on %s: %q, %v", name, got, err)
		}
	}
}

// TestReloadIsCheckedLikeSet: a mistake in one host's file must not reach the other host.
func TestReloadIsCheckedLikeSet(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	file := p.hosts["a"].cfg.File
	text, err := os.ReadFile(file)
	must.OK(t, err)
	must.OK(t, os.WriteFile(file, []byte(strings.Replace(string(text), "64M", "60T", 1)), 0o600))
	if _, err := p.hosts["a"].client.Reload(t.Context()); err == nil || !strings.Contains(err.Error(), "host b: vm.memory") {
		t.Errorf("too much memory: %v", err)
	}
}

// TestPausedVMIsNotDisturbed: a new driver would resume it. A pending setting needs none.
func TestPausedVMIsNotDisturbed(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	_, err := p.hosts["a"].client.Do(t.Context(), "g", pair.OpPause, api.OpRequest{})
	must.OK(t, err)
	if _, err := p.set("b", "g", "state.encryption", "plain"); err == nil || !strings.Contains(err.Error(), "colod resume g") {
		t.Errorf("a change that needs a new secondary of a paused VM: %v", err)
	}
	p.mustSet("b", "g", "mode", "epoch")
	p.mustSet("b", "g", "memory", "128M")
}

// TestSpareGetsSettings: a host that runs the VM without an entry of its own follows the site's
// settings too.
func TestSpareGetsSettings(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.bare = true
	p.startEtcd()
	p.start("c")
	p.start("a")
	p.protected("a", "c")
	p.mustSet("a", "g", "mode", "epoch")
	p.awaitValue("c", "g", "mode", "epoch")
	p.protected("a", "c")
	p.crash("a")
	p.awaitState("c", "solo", "speaker")
	p.mustSet("c", "g", "mode", "lockstep")
	p.awaitValue("c", "g", "mode", "lockstep")
}

// TestImagesGoWithTheVM: each host deletes its own images, and only once. So does a host that
// was off.
func TestImagesGoWithTheVM(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	a := p.hosts["a"]
	_, err := a.client.Do(t.Context(), "g", pair.OpDelete, api.OpRequest{})
	must.OK(t, err)
	image := func(host, name string) string { return filepath.Join(p.Dir, host, name) }
	for _, host := range []string{"a", "b"} {
		p.reload(host, `    disks: [{path: "{dir}/own.qcow2", size: 1M}, {path: "{dir}/shared.qcow2", size: 1M, kind: shared}]`+"\n")
		must.OK(t, errors.Join(os.WriteFile(image(host, "own.qcow2"), nil, 0o600), os.WriteFile(image(host, "shared.qcow2"), nil, 0o600), os.Mkdir(image(host, "own.qcow2.snapshots"), 0o700)))
	}
	p.hosts["b"].stop(t)
	answer, err := a.client.ChangeSite(t.Context(), api.SiteChange{Pair: "g", Remove: true, Images: true})
	if must.OK(t, err); !slices.Equal(answer.Hosts[0].Deleted, []string{image("a", "own.qcow2.snapshots"), image("a", "own.qcow2")}) {
		t.Errorf("deleted: %+v", answer.Hosts)
	}
	b := p.start("b")
	must.Come(t, "the deletion on b", func() bool {
		_, err := os.Stat(image("b", "own.qcow2"))
		return errors.Is(err, fs.ErrNotExist)
	})
	must.OK(t, os.WriteFile(image("a", "own.qcow2"), nil, 0o600))
	a.stop(t)
	a = p.start("a")
	must.Come(t, "the API", func() bool { _, err := a.client.Reload(t.Context()); return err == nil })
	for _, path := range []string{image("a", "own.qcow2"), image("a", "shared.qcow2"), image("b", "shared.qcow2")} {
		if _, err := os.Stat(path); err != nil {
			t.Error(err)
		}
	}
	if left := slices.Concat(a.daemon.roster.VMNames(), b.daemon.roster.VMNames()); len(left) > 0 {
		t.Errorf("pairs: %v", left)
	}
	_, err = a.client.ChangeSite(t.Context(), api.SiteChange{Pair: "g", Keep: true})
	must.OK(t, err)
	p.reload("a", p.EntryYAML)
	p.awaitState("a", "stopped", "none")
}

// colod config save writes each setting that is in force into the file.
func TestSaveWritesAllKeys(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	p.mustSet("a", "g", "start.order", "3", "keep_slow_secondary", "true")
	file := p.hosts["a"].cfg.File
	text, _, err := site.FormatFile(file)
	must.OK(t, err)
	saved, err := config.Parse(file, text)
	if must.OK(t, err); saved.Pairs[0].Start.Order != 3 || !saved.Pairs[0].KeepSlow {
		t.Errorf("the saved file:\n%s", text)
	}
}

// With boot_cd in the file, a rescue CD for one start would be booted again once the setting is gone.
func TestSaveLeavesOutBootFromCDForOneStart(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	a := p.hosts["a"]
	_, err := a.client.ChangeSite(t.Context(), api.SiteChange{Pair: "g", Once: true, Set: map[string]string{"vm.boot_cd": "true"}})
	must.OK(t, err)
	for _, op := range []pair.Op{pair.OpStop, pair.OpStart} {
		_, err := a.client.Do(t.Context(), "g", op, api.OpRequest{})
		must.OK(t, err)
	}
	p.awaitValue("a", "g", "vm.boot_cd", "true")
	text, _, err := site.FormatFile(a.cfg.File)
	must.OK(t, err)
	saved, err := config.Parse(a.cfg.File, text)
	if must.OK(t, err); saved.Pairs[0].VM.BootCD {
		t.Errorf("the saved file:\n%s", text)
	}
}
