package qmp

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"colod/internal/test/must"
)

// TestRealPortHasPackedQueues: see [AgentArgs] for what happens without them.
// TestAgentAfterReboot in cmd/internal/test/e2e provokes that fault.
func TestRealPortHasPackedQueues(t *testing.T) {
	cfg := testConfig(t, "port")
	cfg.Agent = true
	v := launch(t, cfg, false)
	var packed bool
	must.OK(t, v.mon.Run(testContext(t, 30*time.Second), "qom-get", map[string]string{"path": "/machine/peripheral/" + agentBackend + "-bus", "property": "packed"}, &packed))
	if !packed {
		t.Error("the agent's port has ordinary queues")
	}
}

// TestRealDefaultPortAddsLittleState: each checkpoint pauses the VM while QEMU writes this state.
func TestRealDefaultPortAddsLittleState(t *testing.T) {
	measure := func(hasPort bool) int64 {
		cfg, file := testConfig(t, "port"), filepath.Join(t.TempDir(), "state")
		cfg.Traits.AgentPort, cfg.Reach = hasPort, []string{ReachEverything}
		v := launch(t, cfg, false)
		must.OK(t, v.mon.Run(testContext(t, 30*time.Second), "xen-save-devices-state", map[string]any{"filename": file, "live": false}, nil))
		st, err := os.Stat(file)
		must.OK(t, err)
		return st.Size()
	}
	if added := measure(true) - measure(false); added <= 0 || added > 2<<10 {
		t.Errorf("the port adds %d bytes to the state of the devices", added)
	}
}
