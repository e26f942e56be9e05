package coordinator

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/pair"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/qmp/qemutest"
)

// refusedValue fails the launches of VMs with a value that the trial has let through.
type refusedValue struct{ key, value string }

func (r refusedValue) Error() string              { return "QEMU reported: not with " + r.value }
func (r refusedValue) Spares(p *config.Pair) bool { return p.ListValues()[r.key] != r.value }

func (p *testPair) do(host string, op pair.Op) (*api.PairStatus, error) {
	return p.hosts[host].client.Do(p.T.Context(), "g", op, api.OpRequest{})
}

// awaitUndone waits until g is protected with a value, and both hosts say what was undone.
func (p *testPair) awaitUndone(key, value, undone string) {
	p.T.Helper()
	for _, host := range []string{"a", "b"} {
		p.awaitValue(host, "g", key, value)
		p.awaitVM(host, "g", "the note "+undone, func(s api.PairStatus) bool { return strings.Contains(s.Undone, undone) && s.State == "protected" })
	}
}

// TestTypoKeepsTheVM: QEMU is asked while the VM runs, also for a key of one host's own file.
func TestTypoKeepsTheVM(t *testing.T) {
	need.QEMU(t)
	t.Parallel()
	p := newProtectedPair(t)
	qemu := p.QEMU("a")
	if _, err := p.set("b", "g", "cpu", "westmere"); err == nil || !strings.Contains(err.Error(), "nothing was changed: host b: vm.cpu: QEMU refuses") {
		t.Errorf("set: %v", err)
	}
	if _, err := p.set("b", "g", "cpus", "2"); err == nil || !strings.Contains(err.Error(), "did you mean smp?") {
		t.Errorf("set: %v", err)
	}
	p.VMYAML = ", args: [-device, e2000]"
	p.Config("a")
	if _, err := p.hosts["a"].client.Reload(t.Context()); err == nil || !strings.Contains(err.Error(), "host a: vm.args: QEMU refuses") {
		t.Errorf("reload: %v", err)
	}
	if _, err := p.set("a", "", "backup.to", filepath.Join(p.Dir, "typo")); err == nil || !strings.Contains(err.Error(), "there is no directory") {
		t.Errorf("backup.to: %v", err)
	}
	if s := p.hosts["b"].daemon.roster.Site(t.Context()); len(s.Settings) > 0 || p.QEMU("a") != qemu || !qemu.Lives() {
		t.Errorf("settings: %+v", s.Settings)
	}
}

// TestFailedRestartIsUndone, with a disk that the VM has never had. The next change clears the
// note.
func TestFailedRestartIsUndone(t *testing.T) {
	need.Programs(t, "qemu-img")
	t.Parallel()
	p := newProtectedPair(t)
	a := p.hosts["a"]
	p.mustSet("a", "g", "cpu", "Nehalem")
	_, err := a.client.Restart(t.Context(), "g")
	must.OK(t, err)
	a.plat.FailLaunches(refusedValue{"vm.cpu", "Westmere"})
	p.mustSet("b", "g", "cpu", "Westmere", "memory", "128M")
	_, err = a.client.ChangeSite(t.Context(), api.SiteChange{Pair: "g", AddDisk: "1M"})
	must.OK(t, err)
	st, err := a.client.Restart(t.Context(), "g")
	const undone = "did not start with vm.cpu=Westmere, vm.memory=128M, the new disk 0, so it has its last working settings again: QEMU reported: not with Westmere"
	if must.OK(t, err); !strings.Contains(st.Undone, undone) || st.VM == nil || st.VM.Memory != 64<<20 {
		t.Errorf("the answer: %+v", st)
	}
	p.awaitUndone("vm.cpu", "Nehalem", undone)
	p.mustSet("b", "g", "memory", "128M")
	if st, err = a.client.Restart(t.Context(), "g"); err != nil || st.Undone != "" || st.VM.Memory != 128<<20 {
		t.Errorf("the correction: %+v, %v", st, err)
	}
}

// TestUndoAfterPowerCut: both files were edited, and nobody waits for the start. The corrected file
// is no conflict.
func TestUndoAfterPowerCut(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ key, good, bad, better string }{
		{"vm.cpu", "Nehalem", "Westmere", "Penryn"}, // common to the hosts
		{"vm.allocator", "auto", "system", "auto"},  // each host's own
	} {
		t.Run(c.key, func(t *testing.T) {
			p := newTestPair(t)
			edit := func(value string) { p.VMYAML = ", " + strings.TrimPrefix(c.key, "vm.") + ": " + value }
			p.bare = true
			edit(c.good)
			p.start("a")
			p.start("b")
			p.protected("a", "b")
			p.crash("b")
			p.awaitState("a", "solo", "speaker")
			edit(c.bad)
			for range 2 {
				p.crash("a")
				a := p.prepare("a")
				a.plat.FailLaunches(refusedValue{c.key, c.bad})
				p.launch(a)
				p.await("a", "the VM", func(s api.PairStatus) bool { return s.State == "solo" && strings.Contains(s.Undone, c.key+"="+c.bad) })
			}
			p.start("b")
			p.awaitProtection("g", 0)
			edit(c.better)
			for _, host := range []string{"a", "b"} {
				for _, change := range p.reload(host, "") {
					if !change.Applied {
						t.Errorf("the correction on %s: %+v", host, change)
					}
				}
			}
			if st := p.awaitProtection("g", 0); st.Undone != "" {
				t.Errorf("after the correction: %s", st.Undone)
			}
			_, err := p.hosts["a"].client.Restart(t.Context(), "g")
			must.OK(t, err)
			p.awaitValue("a", "g", c.key, c.better)
			if st := p.hosts["a"].daemon.Status(); len(st.Warnings) > 0 || st.Pairs[0].Undone != "" {
				t.Errorf("afterwards: %+v", st)
			}
		})
	}
}

// TestCorrectionOfAFailingStart: a VM that has never run has nothing to go back to.
func TestCorrectionOfAFailingStart(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"start", "restart"} {
		p := newTestPair(t)
		p.VMYAML = ", cpu: Westmere"
		a := p.prepare("a")
		a.plat.FailLaunches(refusedValue{"vm.cpu", "Westmere"})
		p.launch(a)
		p.start("b")
		p.await("a", "the failure", func(s api.PairStatus) bool { return strings.Contains(s.Reason, "not with Westmere") && s.Peer.Up })
		p.mustSet("a", "g", "cpu", "Nehalem", "mode", "epoch")
		var err error
		if how == "start" {
			_, err = p.do("a", pair.OpStart)
		} else {
			_, err = a.client.Restart(t.Context(), "g")
		}
		must.OK(t, err)
		p.protected("a", "b")
	}
}

// TestStartWithoutTheNewBridge: the VM starts on its old one, and not before the settings say so.
func TestStartWithoutTheNewBridge(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	p.mustSet("a", "g", "bridge", "br1")
	p.hosts["a"].plat.FailPaths("br1", syscall.ENODEV)
	_, err := p.hosts["a"].client.Restart(t.Context(), "g")
	must.OK(t, err)
	p.awaitUndone("network.bridge", "br0", "network.bridge=br1")
}

// TestWrongBridgeInTheFile starts colod with a wrong bridge in its file. The VM gets a driver with
// its old bridge.
func TestWrongBridgeInTheFile(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	p.hosts["b"].stop(t)
	p.NetworkYAML = `network: {bridge: br9, tap: vm0, mac: "52:54:00:12:34:56"}`
	b := p.prepare("b")
	b.plat.FailPaths("br9", syscall.ENODEV)
	p.launch(b)
	p.awaitValue("b", "g", "network.bridge", "br0")
	p.protected("a", "b")
	must.Come(t, "the warning", func() bool {
		return strings.Contains(fmt.Sprint(b.daemon.Status().Warnings), "correct the file, and run colod reload")
	})
	p.NetworkYAML = ""
	if changes := p.reload("b", ""); len(changes) > 0 || len(b.daemon.Status().Warnings) > 0 {
		t.Errorf("the correction: %+v", changes)
	}
}

// TestRestartNeedsItsFiles: the CD is gone since the VM has started, or since the change was tried.
func TestRestartNeedsItsFiles(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	cd, qemu := filepath.Join(p.Dir, "iso", "tools.iso"), p.QEMU("a")
	must.OK(t, os.Mkdir(filepath.Dir(cd), 0o700))
	must.OK(t, os.WriteFile(cd, qemutest.MakeCD("CD"), 0o600))
	p.mustSet("a", "g", "cdroms", cd)
	must.OK(t, os.Remove(cd))
	if _, err := p.hosts["a"].client.Restart(t.Context(), "g"); err == nil || !strings.Contains(err.Error(), "the VM keeps running") || !qemu.Lives() {
		t.Errorf("restart: %v", err)
	}
	must.OK(t, os.WriteFile(cd, []byte("CD"), 0o600))
	_, err := p.hosts["a"].client.Restart(t.Context(), "g")
	must.OK(t, err)
}

// TestSizeIsAWishUntilAnImageHasIt: each way back works, and each host's image counts.
func TestSizeIsAWishUntilAnImageHasIt(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	_, err := p.do("a", pair.OpStop)
	must.OK(t, err)
	p.awaitState("b", "stopped", "none")
	entry := func(size string) string {
		return `    disks: [{path: "{dir}/g.raw", format: raw, size: ` + size + "}]\n"
	}
	for _, host := range []string{"a", "b"} {
		must.OK(t, os.WriteFile(filepath.Join(p.Dir, host, "g.raw"), make([]byte, 1<<20), 0o600))
		p.reload(host, entry("1M"))
	}
	change := func(q api.SiteChange) (*api.SiteAnswer, error) {
		q.Pair = "g"
		return p.hosts["a"].client.ChangeSite(t.Context(), q)
	}
	expect := func(size string) {
		t.Helper()
		p.awaitValue("a", "g", "disks[0].size", size)
		p.awaitValue("b", "g", "disks[0].size", size)
	}
	var fs syscall.Statfs_t
	must.OK(t, syscall.Statfs(p.Dir, &fs))
	large := config.Size((fs.Blocks*uint64(fs.Bsize)>>30 + 1) << 30).String()
	_, err = p.set("a", "g", "size", large)
	advice := regexp.MustCompile(`colod disk resize g (\w+) --disk 0 --thin`).FindStringSubmatch(fmt.Sprint(err))
	if advice == nil {
		t.Fatalf("more than the free space: %v", err)
	}
	answer, err := change(api.SiteChange{Set: map[string]string{"disks[0].size": advice[1]}, Thin: true})
	if must.OK(t, err); len(answer.Hosts[0].Warnings) != 1 || len(answer.Hosts[1].Warnings) != 1 {
		t.Errorf("a thin disk: %+v", answer.Hosts)
	}
	p.mustSet("a", "g", "size", "9M")
	expect("9M")
	_, err = change(api.SiteChange{Unset: []string{"disks[0].size"}})
	must.OK(t, err)
	expect("1M")
	for _, size := range []string{"8M", "2M"} {
		p.reload("a", entry(size))
		expect(size)
	}
	must.OK(t, os.Truncate(filepath.Join(p.Dir, "b", "g.raw"), 2<<20))
	if _, err := p.set("a", "g", "size", "1M"); err == nil || !strings.Contains(err.Error(), "host b: ") || !strings.Contains(err.Error(), "cannot be made smaller") {
		t.Errorf("less than an image has: %v", err)
	}
}

// TestHostThatIsOffHasNotTried: the change is made, and the answer says so.
func TestHostThatIsOffHasNotTried(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	p.hosts["b"].stop(t)
	p.awaitState("a", "solo", "speaker")
	answer, err := p.set("a", "g", "smp", "2")
	if must.OK(t, err); !strings.Contains(fmt.Sprint(answer.Hosts[1].Warnings), "has not tried the change") {
		t.Errorf("%+v", answer.Hosts)
	}
}
