package coordinator

import (
	"context"
	"errors"
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/internal/test/must"
)

// TestPassedOn: a request that only the primary's host can answer goes to that host, whichever host
// is asked, and under the caller's name. This VM has no disks to back up, so the refusal shows
// which host has answered.
func TestPassedOn(t *testing.T) {
	t.Parallel()
	p := newProtectedPair(t)
	for _, asked := range []string{"a", "b"} {
		err := p.hosts[asked].client.Backup(t.Context(), "g", api.BackupRequest{}, func(context.Context, *api.BackupSnapshot) error { return errors.New("taken") })
		if err == nil || !strings.Contains(err.Error(), "colod manages no disks") || api.CodeOf(err) != api.CodeNoDisks {
			t.Errorf("asked on node %s: %v", asked, err)
		}
	}
	entries, err := p.hosts["a"].client.Audit(t.Context(), 10, "g")
	must.OK(t, err)
	who := ""
	for _, e := range entries {
		if e.What == "backup" {
			who += e.Who.Name + ";"
		}
	}
	if !strings.Contains(who, "through host b;") {
		t.Errorf("asked for by %q", who)
	}
	p.hosts["a"].stop(t)
	err = p.hosts["b"].client.Backup(t.Context(), "g", api.BackupRequest{}, nil)
	if err == nil || !strings.Contains(err.Error(), "runs on host a, which ") {
		t.Errorf("without the primary's node: %v", err)
	}
}
