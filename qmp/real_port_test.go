package qmp

import (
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
