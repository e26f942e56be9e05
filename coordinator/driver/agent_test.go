package driver

import (
	"encoding/json"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/qmp"
	"colod/qmp/agent/agenttest"
)

// TestPausedClock: for a VM that is paused on purpose, the status says neither that its agent is
// missing nor that its clock is right.
func TestPausedClock(t *testing.T) {
	p := newTestPair(t)
	p.change = func(c *config.Pair) { c.VM.Agent = "true" }
	a := p.start("a")
	a.awaitState("solo", "speaker")
	var paused atomic.Bool
	port := filepath.Join(platform.VMDir(filepath.Join(p.Dir, "a", "run"), "g"), qmp.FileAgent)
	if err := os.Symlink(agenttest.Serve(t, func(string, json.RawMessage) (any, error) {
		if paused.Load() {
			return agenttest.Silent{}, nil
		}
		return time.Now().UnixNano(), nil
	}), port); err != nil {
		t.Fatal(err)
	}
	known := func(st api.PairStatus) bool { return st.Clock != nil && st.Clock.LagMS != nil }
	a.await("a known clock", known)
	paused.Store(true)
	if err := a.Ask(t.Context(), pair.Ask{Op: pair.OpPause}); err != nil {
		t.Fatal(err)
	}
	a.await("no word of the clock", func(st api.PairStatus) bool { return st.Clock == nil })
	paused.Store(false)
	if err := a.Ask(t.Context(), pair.Ask{Op: pair.OpCont}); err != nil {
		t.Fatal(err)
	}
	a.await("a known clock again", known)
}

// TestBrokenDevice: a secondary is replaced if its QEMU has given up a device that still works in
// the primary. It is kept if the device is broken in both copies.
func TestBrokenDevice(t *testing.T) {
	p := newTestPair(t)
	a, _ := p.protected()
	old := p.QEMU("b")
	a.await("a look at a sound secondary", func(api.PairStatus) bool { return old.Looks() > 0 })
	old.Break("agent-bus (virtio-serial)")
	a.await("another secondary", func(st api.PairStatus) bool {
		return st.State == "protected" && p.QEMU("b") != old && p.QEMU("b").Lives()
	})
}

// TestShutdownOfWindows: a Windows that ignores its power button is shut down by its agent, long
// before its QEMU would be killed.
func TestShutdownOfWindows(t *testing.T) {
	p := newTestPair(t)
	p.change = func(c *config.Pair) { c.VM.Agent = "true" }
	a := p.start("a")
	a.awaitState("solo", "speaker")
	qemu := p.QEMU("a")
	qemu.Lock()
	guest := &agenttest.Windows{Off: qemu.PowerOff}
	port := filepath.Join(platform.VMDir(filepath.Join(p.Dir, "a", "run"), "g"), qmp.FileAgent)
	if err := os.Symlink(agenttest.Serve(t, guest.Answer), port); err != nil {
		t.Fatal(err)
	}
	a.await("a known clock", func(st api.PairStatus) bool { return st.Clock != nil && st.Clock.LagMS != nil })
	began := time.Now()
	if err := a.Ask(t.Context(), pair.Ask{Op: pair.OpStop, Grace: time.Hour}); err != nil {
		t.Fatal(err)
	}
	a.await("the end of the guest", func(api.PairStatus) bool { return !qemu.Lives() })
	t.Logf("shut down after %v", time.Since(began))
}

// TestAgentWithoutASetting: a VM without an agent has no fault, and an agent that starts is used.
func TestAgentWithoutASetting(t *testing.T) {
	p := newTestPair(t)
	a := p.start("a")
	a.awaitState("solo", "speaker")
	if err := a.checkGuest(t.Context()); err != nil || a.Agent() == nil || !a.Agent().IsAbsent() {
		t.Fatalf("without an agent: %v, client %v", err, a.Agent())
	}
	port := filepath.Join(platform.VMDir(filepath.Join(p.Dir, "a", "run"), "g"), qmp.FileAgent)
	if err := os.Symlink(agenttest.Serve(t, func(string, json.RawMessage) (any, error) { return time.Now().UnixNano(), nil }), port); err != nil {
		t.Fatal(err)
	}
	a.await("a known clock", func(st api.PairStatus) bool { return st.Clock != nil && st.Clock.LagMS != nil })
}
