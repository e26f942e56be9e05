package storage

import (
	"context"
	"errors"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/qmp/disk"
)

// Without the witness the VM could not be started again. The witness may fail while the snapshot is
// copied.
func TestNoShutdownForARollbackWithoutTheWitness(t *testing.T) {
	away := errors.New("the witness does not answer")
	r := &Requests{Disks: savedHost(t, "a")}
	r.StateDir = t.TempDir()
	r.Where = func() (pair.State, pair.Role, string) { return pair.Unprotected, pair.Primary, "" }
	r.Witness = func(context.Context) error { return away }
	r.AskIf = func(_ context.Context, a pair.Ask, _ func(*pair.Machine) error) error {
		return errors.New("the VM was asked to " + string(a.Op))
	}
	if _, err := r.setBack(t.Context(), &disk.Rollback{}, func(api.SnapshotProgress) {}); !errors.Is(err, away) {
		t.Error(err)
	}
}
