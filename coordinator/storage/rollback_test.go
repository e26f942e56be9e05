package storage

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/arbiter"
	"colod/coordinator/config"
	"colod/coordinator/internal/drainfile"
	"colod/coordinator/pair"
	"colod/coordinator/platform"
	"colod/internal/test/must"
	"colod/internal/util/drain"
)

// TestStartAgain: a guest that was ended for a rollback is started however long the arbiter was away, unless somebody decides otherwise.
func TestStartAgain(t *testing.T) {
	for _, released := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			back, events := time.Now().Add(time.Hour), 0
			r := &Requests{Disks: &Disks{Options: Options{Ctx: t.Context(), Say: func(string) { events++ }}}}
			r.Released = func() error {
				if released && time.Now().After(back.Add(-time.Minute)) {
					return errors.New("a VM runs without colod")
				}
				return nil
			}
			r.AskIf = func(_ context.Context, a pair.Ask, _ func(*pair.Machine) error) error {
				if a.Op != pair.OpStart || time.Now().Before(back) {
					return errors.New("the ownership record could not be written")
				}
				return nil
			}
			if err := r.startAgain(false, func(api.SnapshotProgress) {}); (err != nil) != released || events != 1 {
				t.Errorf("released %v: %v, %d events", released, err, events)
			}
		})
	}
}

// TestRestartOnOtherNode: a host fails while the guest shuts down for a rollback, and the other node takes a guest over that goes on with that.
// It is started again. A guest that ends there later stays off.
func TestRestartOnOtherNode(t *testing.T) {
	b := savedNode(t, "b")
	b.Pair.VM.Grace = config.Duration(time.Minute)
	starts := 0
	r := &Requests{Disks: b}
	r.AskIf = func(_ context.Context, a pair.Ask, _ func(*pair.Machine) error) error {
		if a.Op == pair.OpStart {
			starts++
		}
		return nil
	}
	if _, err := askNode(t, savedNode(t, "a"), b, savedRequest{Op: "restart"}); err != nil {
		t.Fatal(err)
	}
	m := pair.New(pair.Config{Pair: "g", Self: "b"})
	for _, a := range m.Step(pair.Start{}) {
		if a, ok := a.(pair.ReadRecord); ok {
			m.Step(pair.RecordRead{Op: a.Op, Record: arbiter.Record{Pair: "g", Generation: 2, Speaker: "b", Ended: true}})
		}
	}
	for range 2 {
		r.Moved(m, pair.Stopped)
	}
	if starts != 1 {
		t.Errorf("started %d times", starts)
	}
}

// TestNoRollbackOnADrainedHost: the host would not start the guest again.
func TestNoRollbackOnADrainedHost(t *testing.T) {
	r := &Requests{Disks: &Disks{Options: Options{Node: "a", StateDir: t.TempDir()}}}
	r.Where = func() (pair.State, pair.Role, string) { return pair.Solo, pair.Speaker, "" }
	must.OK(t, drainfile.Write(r.StateDir, drain.State{Drained: true}))
	if _, err := r.replaceDisks(t.Context(), nil, nil); err == nil || !strings.Contains(err.Error(), "keeps its disks: host a is drained") {
		t.Error(err)
	}
}

// TestNoRollbackWithoutTheKernel: the running guest needs the file no more, but its next start does.
func TestNoRollbackWithoutTheKernel(t *testing.T) {
	p := &config.Pair{VM: config.VM{Kernel: filepath.Join(t.TempDir(), "deleted")}}
	r := &Requests{Disks: &Disks{Options: Options{Pair: p, StateDir: t.TempDir(), VM: func() *platform.Running { return &platform.Running{} }}}}
	r.Where = func() (pair.State, pair.Role, string) { return pair.Solo, pair.Speaker, "" }
	if _, err := r.replaceDisks(t.Context(), nil, nil); err == nil || !strings.Contains(err.Error(), "keeps its disks: it would not start again: vm.kernel") {
		t.Error(err)
	}
}
