package driver

import (
	"os"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/pair"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

const configuredID = "43dc0cf8-809b-4adb-9bea-a9abb5f3d90e"

func withGenerationID(c *config.Pair) {
	c.VM.Args = []string{"-device", "vmgenid,guid=" + configuredID}
}

// restartForID shuts the VM down, starts it on the given host, and returns its generation ID.
func restartForID(t *testing.T, on *testSide) string {
	t.Helper()
	must.OK(t, on.Ask(t.Context(), pair.Ask{Op: pair.OpStop}))
	on.await("the end of the VM", func(api.PairStatus) bool { return on.LastRecord().Ended })
	must.OK(t, on.Ask(t.Context(), pair.Ask{Op: pair.OpStart}))
	return on.QEMU().Traits().GenerationID
}

func TestRollbackRenewsTheGenerationID(t *testing.T) {
	need.Programs(t, "qemu-img")
	a, _ := rollable(t, withGenerationID)
	if id := restartForID(t, a); id != configuredID {
		t.Fatalf("before any rollback the ID is %q", id)
	}
	seen := map[string]bool{"": true, configuredID: true}
	for range 2 {
		_, err := a.Disks().Rollback(t.Context(), "old", api.RollbackRequest{}, func(api.SnapshotProgress) {})
		must.OK(t, err)
		id := a.QEMU().Traits().GenerationID
		if seen[id] {
			t.Fatalf("after a rollback the ID is %q again", id)
		}
		seen[id] = true
		if later := restartForID(t, a); later != id {
			t.Errorf("a restart has changed the ID from %q to %q", id, later)
		}
	}
	must.OK(t, os.WriteFile(a.generationIDPath(), []byte("torn"), 0o600))
	if id := restartForID(t, a); seen[id] {
		t.Errorf("with a damaged file the ID is %q again", id)
	}
}

func TestGenerationIDFollowsTheVM(t *testing.T) {
	p := newTestPair(t)
	p.change = withGenerationID
	a, b := p.protected()
	must.OK(t, a.renewGenerationID())
	id := restartForID(t, a)
	a.awaitState("protected", "speaker")
	b.awaitState("protected", "secondary")
	if got := b.QEMU().Traits().GenerationID; got != id || id == configuredID {
		t.Fatalf("the primary has the ID %q, and the secondary %q", id, got)
	}
	if got := restartForID(t, b); got != id {
		t.Errorf("after a start on the other host the ID is %q, want %q", got, id)
	}
}
