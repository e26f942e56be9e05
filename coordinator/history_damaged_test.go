package coordinator

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"colod/coordinator/api"
	"colod/internal/test/must"
)

// TestDamagedHistory: a host runs its VMs even if it cannot store events and records of
// checkpoints.
func TestDamagedHistory(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	n := p.prepare("a")
	for _, dir := range []string{"events", "checkpoints"} {
		must.OK(t, os.MkdirAll(n.cfg.StateDir, 0o700))
		// a file in place of the directory
		if err := os.WriteFile(filepath.Join(n.cfg.StateDir, dir), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	p.launch(n)
	p.awaitState("a", "solo", "speaker")
	events := 0
	if err := n.client.Select(context.Background(), api.EventQuery{All: true, NoFollow: true}, func(api.Event) error { events++; return nil }); err != nil || events == 0 {
		t.Errorf("%d events, %v", events, err)
	}
	must.OK(t, n.client.Checkpoints(context.Background(), "g", "all", func(api.CheckpointRecord) error { return nil }))
}
