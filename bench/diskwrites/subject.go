package diskwrites

import (
	"context"
	"math"
	"time"

	"colod/bench/qemucolo"
	"colod/bench/rig"
	"colod/bench/vmlab"
	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/deploy/lab"
	"colod/internal/util/bounded"
	"colod/qmp"
)

const (
	memory = 256 << 20 // the lab's default
	// heartbeatTimeout lets a host that shares two busy processors with the other one count as
	// alive.
	heartbeatTimeout = 3 * time.Second
	// stepLimit bounds one boot, one load or one wait for protection.
	stepLimit = 2 * time.Minute
)

// subject is a VM that runs under one of the systems that the benchmark compares: current or base,
// which are this colod and an earlier release; qemu or careful, which are QEMU's own COLO at two
// checkpoint intervals; or native, which is unprotected.
type subject struct {
	system string
	lab    *lab.Lab
	chain  *qemucolo.Chain // of the systems with QEMU's own COLO
	status *lab.Status     // colod's status of the VM, when it last became protected
}

// boot returns when the VM serves and, unless it is native, is protected.
func (r *runner) boot(t *rig.TB, system string, template string, sizes ...string) *subject {
	began := time.Now()
	opt := lab.Options{
		Program: r.program, Defaults: isColod(system), Bare: system == qemu || system == careful, Native: system == native,
		FileSystems: []string{fileSystem}, Timeout: heartbeatTimeout,
	}
	for _, size := range sizes {
		opt.MoreDisks = append(opt.MoreDisks, lab.Disk{Size: size, Kind: "replicated", Unformatted: true, From: template})
	}
	if system == base {
		opt.Releases = map[string]string{lab.HostA: r.baseProgram, lab.HostB: r.baseProgram}
	}
	l, err := vmlab.Up(t, opt)
	t.Must(err)
	s := &subject{system: system, lab: l}
	switch system {
	case native: // it is ready
	case qemu, careful:
		runStep(t, func(ctx context.Context) (err error) {
			s.chain, err = qemucolo.Start(ctx, l, qemucolo.Options{Memory: memory})
			t.Cleanup(func() { t.Must(s.chain.Close()) })
			return err
		})
		s.checkpoint(t) // sets the interval
	default:
		s.awaitProtected(t, 0)
	}
	r.Log("%s: a VM with disks of %v is ready after %.0f s", system, sizes, time.Since(began).Seconds())
	return s
}

// runStep returns how long a step has taken. It ends the lab if the step fails.
func runStep(t *rig.TB, step func(context.Context) error) time.Duration {
	ctx, cancel := context.WithTimeout(t.Context(), stepLimit)
	defer cancel()
	began := time.Now()
	t.Must(step(ctx))
	return time.Since(began)
}

// awaitProtected returns when colod protects the VM in a generation after the given one.
func (s *subject) awaitProtected(t *rig.TB, after uint64) {
	runStep(t, func(ctx context.Context) error {
		return bounded.Poll(ctx, 50*time.Millisecond, func() (bool, error) {
			st, err := s.lab.Status(ctx)
			isProtected := err == nil && st.Generation > after && st.Protected()
			if isProtected {
				s.status = st
			}
			return isProtected, nil
		})
	})
}

func (s *subject) daemon() *api.Client { return api.NewClient(s.lab.Socket(s.status.Speaker)) }

// checkpoint takes a checkpoint, and returns how long it took. It fails if the protection was
// interrupted: the figures would be those of an unprotected VM.
func (s *subject) checkpoint(t *rig.TB) (took time.Duration) {
	switch s.system {
	case native:
	case qemu:
		took = runStep(t, func(ctx context.Context) error {
			return rig.TakeCheckpoint(ctx, s.chain.Primary, rig.DefaultPeriod)
		})
	case careful:
		took = runStep(t, func(ctx context.Context) error {
			return rig.TakeCheckpoint(ctx, s.chain.Primary, rig.CarefulPeriod)
		})
	default:
		took = runStep(t, func(ctx context.Context) error {
			_, err := s.daemon().Do(ctx, s.status.Pair, pair.OpCheckpoint, api.OpRequest{})
			return err
		})
		s.checkProtected(t)
	}
	return took
}

// checkProtected fails if colod's protection of the VM was interrupted.
func (s *subject) checkProtected(t *rig.TB) {
	st, err := s.lab.Status(t.Context())
	t.Must(err)
	if st.Generation != s.status.Generation || !st.Protected() {
		t.Fatalf("the protection was interrupted: %s, %s%s", st.State, st.Reason, s.lab.Logs(15))
	}
}

// measureLeastPause takes n checkpoints, and returns the shortest pause in ms.
func (s *subject) measureLeastPause(t *rig.TB, n int64) float64 {
	least, began := math.Inf(1), time.Now()
	take := func() {
		for range n {
			time.Sleep(50 * time.Millisecond)
			s.checkpoint(t)
		}
	}
	if s.system == qemu {
		events := s.chain.Primary.Subscribe(1 << 12)
		defer events.Close()
		take()
		for stopped := (time.Time{}); len(events.C) > 0; {
			if e := <-events.C; e.Name == qmp.EventStop {
				stopped = e.Time
			} else if e.Name == qmp.EventResume && !stopped.IsZero() {
				least = min(least, milliseconds(e.Time.Sub(stopped)))
			}
		}
	} else {
		take()
		t.Must(s.daemon().Checkpoints(t.Context(), s.status.Pair, "", func(c api.CheckpointRecord) error {
			if c.Time.After(began) {
				least = min(least, c.StopMS)
			}
			return nil
		}))
	}
	if math.IsInf(least, 1) {
		t.Fatalf("none of %d checkpoints was recorded", n)
	}
	return least
}

// listProcesses returns the QEMUs and the daemons of both hosts.
func (s *subject) listProcesses(t *rig.TB) (all []process) {
	for _, host := range s.lab.Hosts() {
		if s.system == native && host != lab.HostA {
			continue
		}
		pid, err := s.lab.FindQEMU(host)
		t.Must(err)
		all = append(all, process{"QEMU on " + host, pid, true})
		if s.status != nil {
			pid, err = s.lab.Daemon(host)
			t.Must(err)
			all = append(all, process{"colod on " + host, pid, false})
		}
	}
	return all
}

func milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
