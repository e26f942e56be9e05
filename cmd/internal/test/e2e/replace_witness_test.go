package e2e

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"colod/deploy/lab"
)

// TestReplaceWitness gives a VM a new, empty witness under load. Nothing is restarted, the
// generation stays, and the copy from before takes over afterwards.
func TestReplaceWitness(t *testing.T) {
	beside(t)
	l := up(t, "newwitness", lab.Options{Witness: "etcd", Members: 1})
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(l.Logs(60))
		}
	})
	watch(t, l)
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	awaitRoles(t, l, lab.HostA, lab.HostB)
	s := begin(t, l, working, ordinary()...)
	before := status(t, l)

	fault(t, l, lab.StopWitness, "")
	if err := os.RemoveAll(filepath.Join(l.Dir(), "etcd", l.Members()[0], "data")); err != nil {
		t.Fatal(err)
	}
	fault(t, l, lab.StartWitness, "")
	awaitWitness(ctx, t, l, before.Standby, "failed", "colod witness accept")
	if err := l.Operate(ctx, before.Standby, "witness", "accept"); err != nil {
		t.Fatal(err)
	}
	for _, n := range l.Hosts() {
		awaitWitness(ctx, t, l, n, "ok", "")
	}
	if now := status(t, l); now.Generation != before.Generation || !replicating(now) {
		t.Fatalf("generation %d -> %d, %s: %s", before.Generation, now.Generation, now.State, now.Reason)
	}

	fault(t, l, lab.KillHost, before.Speaker)
	after, took := awaitPrimary(t, l, before)
	t.Logf("generation %d -> %d, on %s after %v", before.Generation, after.Generation, after.Speaker, took.Round(time.Millisecond))
	if after.Speaker != before.Standby {
		t.Errorf("%s is the primary, not the copy on %s", after.Speaker, before.Standby)
	}
	finished(t, s)
}
