package backup

import (
	"context"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/host/statedir"
	"colod/internal/vmid"
)

// TestOverdue: backups that are missing are noticed without any report, also across restarts. The
// backups of a deleted namesake do not count.
func TestOverdue(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		id, nightly := &vmid.VMIdentity{ID: "first"}, true
		// after starts colod, lets it run for some hours, and expects the alert or its absence.
		after := func(what string, hours time.Duration, overdue bool) *Backups {
			t.Helper()
			ctx, stop := context.WithTimeout(t.Context(), hours*time.Hour)
			defer stop()
			k := &Backups{OutcomePath: filepath.Join(dir, "outcome"), Identity: func() *vmid.VMIdentity { return id }}
			k.Age = &statedir.BackupWatch{Path: filepath.Join(dir, "age"), Identity: k.Identity, IsDue: func() bool { return nightly }, Outcome: k.Outcome}
			k.LoadOutcome()
			k.Age.Load()
			if k.Age.Run(ctx); (k.Age.ExplainOverdue() != "") != overdue {
				t.Errorf("%s: %q", what, k.Age.ExplainOverdue())
			}
			return k
		}
		nightly = false
		after("no nightly backups", 100, false)
		nightly = true
		after("they were just turned on", 30, false)
		after("the timer is off", 30, true).NoteOutcome(api.BackupOutcome{Time: time.Now()})
		after("one night is missing", 49, false).NoteOutcome(api.BackupOutcome{Time: time.Now(), Error: "full"})
		after("two nights are missing", 5, true).NoteOutcome(api.BackupOutcome{Time: time.Now()})
		id = &vmid.VMIdentity{ID: "second"}
		if o := after("a new VM", 53, false).Outcome(); o != nil {
			t.Errorf("a new VM has the last backup %+v", o)
		}
		after("the new VM has none", 1, true)
	})
}
