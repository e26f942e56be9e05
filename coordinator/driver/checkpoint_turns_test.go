package driver

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/driver/session"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/internal/test/must"
)

// triggeredQEMU counts the triggers of checkpoints, which never end.
type triggeredQEMU struct {
	platform.QEMU
	primed   bool
	refusal  error
	triggers atomic.Int32
}

func (v *triggeredQEMU) FireCheckpoint(done func(error)) bool {
	if v.primed {
		done(v.TriggerCheckpoint(context.Background()))
	}
	return v.primed
}

func (v *triggeredQEMU) TriggerCheckpoint(context.Context) error {
	v.triggers.Add(1)
	return v.refusal
}

// TestTurnAwaitsCheckpoint: a turn waits for the checkpoint under way, however long that takes, and
// the trigger can be repeated meanwhile.
func TestTurnAwaitsCheckpoint(t *testing.T) {
	for name, end := range map[string]func(d *Driver, qemu *triggeredQEMU, endSession func()){
		"the guest resumes": func(d *Driver, _ *triggeredQEMU, _ func()) {
			d.barrier.open()
			d.trigger(pair.Trigger{N: 2}) // must not overtake the turn
		},
		"the session ends": func(_ *Driver, _ *triggeredQEMU, endSession func()) { endSession() },
		"QEMU refuses the trigger": func(d *Driver, qemu *triggeredQEMU, _ func()) {
			qemu.refusal = errors.New("no")
			d.trigger(pair.Trigger{N: 1})
		},
	} {
		for how, primed := range map[string]bool{"primed": true, "unprimed": false} {
			t.Run(name+"/"+how, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					ctx, endSession := context.WithCancel(t.Context())
					defer endSession()
					qemu := &triggeredQEMU{primed: primed}
					d := &Driver{loop: newLoop(), cfg: &config.Pair{}}
					d.workers.qemu = newWorker()
					defer d.workers.qemu.close()
					d.Sessions.present = &protection{Session: &session.Session{Ctx: ctx}}
					d.qemu.Store(&qemuHandle{QEMU: qemu})

					d.trigger(pair.Trigger{N: 1})
					var turns atomic.Int32
					result := make(chan error, 1)
					go func() { result <- d.giveTurn(time.Second, func(platform.Turn) { turns.Add(1) }) }()
					time.Sleep(time.Minute)
					d.trigger(pair.Trigger{N: 1})
					synctest.Wait()
					if turns.Load() != 0 || len(result) != 0 || qemu.triggers.Load() != 2 {
						t.Fatalf("in the checkpoint: %d turns, %d results, %d triggers", turns.Load(), len(result), qemu.triggers.Load())
					}
					end(d, qemu, endSession)
					synctest.Wait()
					if turns.Load() != 1 {
						t.Fatalf("after the checkpoint: %d turns", turns.Load())
					}
					must.OK(t, <-result)
				})
			})
		}
	}
}

// TestNoTurnInCheckpoint: in a protected VM, turns and checkpoints alternate.
func TestNoTurnInCheckpoint(t *testing.T) {
	a, _ := newTestPair(t).protected()
	var checkpoints sync.WaitGroup
	var over atomic.Bool
	checkpoints.Go(func() {
		defer over.Store(true)
		for range 50 {
			if err := a.Ask(t.Context(), pair.Ask{Op: pair.OpCheckpoint}); err != nil {
				t.Error(err)
				return
			}
		}
	})
	overlaps := 0
	for !over.Load() {
		must.OK(t, a.giveTurn(0, func(turn platform.Turn) {
			events, stop := turn.QEMU.Events()
			defer stop()
			select {
			case <-events:
				overlaps++
			case <-time.After(2 * time.Millisecond): // the turn's work
			}
		}))
	}
	checkpoints.Wait()
	if overlaps > 0 {
		t.Errorf("%d turns overlapped a checkpoint", overlaps)
	}
}
