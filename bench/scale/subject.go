package scale

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/vishvananda/netlink"

	"colod/bench/qemucolo"
	"colod/bench/rig"
	"colod/bench/vmlab"
	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/pair"
	"colod/deploy/lab"
	"colod/deploy/lab/workload/guest"
	"colod/internal/util/bounded"
	"colod/qmp"
)

// This file boots the VM of a benchmark, and records its checkpoints. A system is what runs the VM:
// colod, QEMU's own COLO (qemu and careful), or nothing but QEMU (native). A session describes one
// boot (scale.go). The wire is the network between the hosts.

// subject is a VM that runs under one of the systems.
type subject struct {
	system system
	lab    *lab.Lab
	chain  *qemucolo.Chain // of the systems with QEMU's own COLO
	// firstCopyWait is a client's longest wait during the chain's first copy, in ms.
	firstCopyWait float64
	firstCopyTook time.Duration
	files         uint64 // the highest number that a file of the VM has had
	filesRead     uint64
	isSpent       bool // the next round needs a new boot
}

const (
	gigabit   = "1gbit"
	bootLimit = 5 * time.Minute
)

// boot starts a session's VM, and returns when it is protected. The wire is limited
// only then: the first copy of a large disk is not what is measured.
func (r *runner) boot(t *rig.TB, s session) *subject {
	began := time.Now()
	if s.prepare != nil {
		s.prepare(t, &s, r.dir)
	}
	opt := s.lab
	opt.Program, opt.Defaults = r.programs.current, s.system.isColod()
	opt.Bare, opt.Native = s.system.isQEMU(), s.system == native
	if s.system == base {
		opt.Releases = map[string]string{lab.HostA: r.programs.base, lab.HostB: r.programs.base}
	}
	l, err := vmlab.Up(t, opt)
	t.Must(err)
	sub := &subject{system: s.system, lab: l, files: lab.DiskFile.Number + uint64(opt.DiskFiles)}
	_, err = l.SlowWire(t.Context(), gigabit) // the limit ends with the lab
	t.Must(err)
	ctx, cancel := context.WithTimeout(t.Context(), bootLimit)
	defer cancel()
	if s.system.isQEMU() {
		sub.startChain(ctx, t, opt, s.used)
	}
	r.Log("%s: a guest with %d vCPU and %s is ready after %.0f s", s.system, opt.SMP, opt.Memory, time.Since(began).Seconds())
	if s.warmUp != nil {
		s.warmUp(t, sub)
	}
	return sub
}

func (s *subject) startChain(ctx context.Context, t *rig.TB, opt lab.Options, used int64) {
	memory, err := config.ParseSize(opt.Memory)
	t.Must(err)
	o := qemucolo.Options{Memory: int64(memory), SMP: opt.SMP, OverTCP: true}
	if opt.Disk != "" {
		o.Disk = s.lab.DiskImage(lab.HostA)
	}
	var p *rig.Probe
	var began time.Time
	o.BeforeCopy = func() {
		if used > 0 {
			t.Must(s.lab.Files().Write(ctx, s.newFile(guest.InMemory), used, 0))
		}
		p, began = rig.StartProbe(t, s.lab), time.Now()
	}
	t.Cleanup(func() {
		if s.chain != nil {
			t.Must(s.chain.Close())
		}
	})
	s.chain, err = qemucolo.Start(ctx, s.lab, o)
	t.Must(err)
	s.firstCopyTook = s.chain.ProtectedAt.Sub(began)
	s.firstCopyWait = rig.LongestWait(p.Stop(t))
}

// wireBytes is what has crossed the wire between the hosts, in both directions. The kernel counts
// it, so the figure does not depend on what a system says of itself.
func (s *subject) wireBytes(t *rig.TB) (n uint64) {
	t.Must(s.lab.In(lab.HostA, func() error {
		link, err := netlink.LinkByName("repl0")
		if err == nil {
			n = link.Attrs().Statistics.TxBytes + link.Attrs().Statistics.RxBytes
		}
		return err
	}))
	return n
}

// awaitProtected returns the status as soon as the VM is protected in a generation after the
// given one.
func (s *subject) awaitProtected(t *rig.TB, after uint64) (st *lab.Status) {
	t.Must(bounded.Poll(t.Context(), 50*time.Millisecond, func() (bool, error) {
		var err error
		st, err = s.lab.Status(t.Context())
		return err == nil && st.Generation > after && st.Protected(), nil
	}))
	return st
}

// window is a stretch of time whose checkpoints are collected.
type window struct {
	// checkpoint takes one, and returns when it is done.
	checkpoint func()
	// close returns the pause of each checkpoint, in ms. It fails if the protection was
	// interrupted.
	close func() []float64
}

// timeCheckpoint takes the checkpoint that closes a rate's time, and returns how long it took.
func (w window) timeCheckpoint() time.Duration {
	began := time.Now()
	w.checkpoint()
	return time.Since(began)
}

// records are the checkpoints that the present primary remembers, oldest first.
func (s *subject) records(t *rig.TB) (all []api.CheckpointRecord) {
	st, err := s.lab.Status(t.Context())
	t.Must(err)
	t.Must(api.NewClient(s.lab.Socket(st.Speaker)).Checkpoints(t.Context(), st.Pair, "", func(c api.CheckpointRecord) error {
		all = append(all, c)
		return nil
	}))
	return all
}

// computeHold returns for how many ms a checkpoint has held output.
func computeHold(c api.CheckpointRecord) float64 {
	return c.RequestMS + c.TransferMS + c.LoadMS + c.ReleaseMS
}

// pausedDuring logs the checkpoints that an exchange has met, and returns for how many ms of it
// they paused the VM, and how many MiB they sent.
func (s *subject) pausedDuring(t *rig.TB, e rig.Exchange) (paused, sent float64) {
	length := milliseconds(e.Answered.Sub(e.Sent))
	for _, c := range s.records(t) {
		stop := milliseconds(c.Time.Sub(e.Sent)) + c.RequestMS
		if stop < length && stop+c.TransferMS+c.LoadMS > 0 { // output is held for longer than the VM is paused
			overlap := max(min(stop+c.StopMS, length)-max(stop, 0), 0)
			paused, sent = paused+overlap, sent+float64(cmp.Or(c.WireBytes, c.Bytes))/mib
			t.Logf("  a checkpoint %v in the longest wait, %.1f ms after its start: buffer %.1f, request %.1f, transfer %.1f, load %.1f ms; %d KiB of state, %d on the wire",
				c.Reasons, stop-c.RequestMS, c.BufferMS, c.RequestMS, c.TransferMS, c.LoadMS, c.Bytes>>10, cmp.Or(c.WireBytes, c.Bytes)>>10)
		}
	}
	return paused, sent
}

// openWindow takes a checkpoint, so that nothing changed earlier counts, and begins to collect.
func (s *subject) openWindow(t *rig.TB) window {
	switch s.system {
	case native:
		return window{func() {}, func() []float64 { return nil }}
	case qemu, careful:
		return s.openChainWindow(t)
	}
	before := s.awaitProtected(t, 0)
	daemon := api.NewClient(s.lab.Socket(before.Speaker))
	checkpoint := func() {
		_, err := daemon.Do(t.Context(), before.Pair, pair.OpCheckpoint, api.OpRequest{})
		t.Must(err)
	}
	checkpoint()
	opened := time.Now()
	return window{checkpoint, func() []float64 {
		st, err := s.lab.Status(t.Context())
		t.Must(err)
		if st.Generation != before.Generation || !st.Protected() {
			t.Fatalf("the protection was interrupted: %s, %s", st.State, st.Reason)
		}
		return s.pausesSince(t, opened)
	}}
}

// pausesSince are those of the checkpoints that the present primary has begun since a time, in ms.
func (s *subject) pausesSince(t *rig.TB, since time.Time) (pauses []float64) {
	older := false
	for _, c := range s.records(t) {
		if c.Time.Before(since) || c.N <= 1 {
			older = true
		}
		if !c.Time.Before(since) {
			pauses = append(pauses, c.StopMS)
		}
	}
	if !older && len(pauses) > 0 {
		t.Fatalf("more checkpoints than the %d that the daemon remembers", len(pauses))
	}
	return pauses
}

func (s *subject) openChainWindow(t *rig.TB) window {
	interval := rig.DefaultPeriod
	if s.system == careful {
		interval = rig.CarefulPeriod
	}
	checkpoint := func() { t.Must(rig.TakeCheckpoint(t.Context(), s.chain.Primary, interval)) }
	checkpoint()
	events := s.chain.Primary.Subscribe(1 << 12)
	t.Cleanup(events.Close)
	var pauses []float64
	var reading sync.WaitGroup
	reading.Go(func() {
		var stopped time.Time
		for e := range events.C {
			switch {
			case e.Name == qmp.EventStop:
				stopped = e.Time
			case e.Name == qmp.EventResume && !stopped.IsZero():
				pauses = append(pauses, milliseconds(e.Time.Sub(stopped)))
			}
		}
	})
	return window{checkpoint, func() []float64 {
		colo, err := s.chain.Primary.QueryColo(t.Context())
		t.Must(err)
		if colo.Mode != "primary" {
			t.Fatalf("the protection was interrupted")
		}
		events.Close()
		reading.Wait()
		return pauses
	}}
}

func milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// sizeText is a size as the lab's options take it.
func sizeText(bytes int64) string { return fmt.Sprintf("%dM", bytes/mib) }

// sizeWords is a size for people.
func sizeWords(bytes int64) string {
	if bytes%gib == 0 {
		return fmt.Sprintf("%d GiB", bytes/gib)
	}
	return fmt.Sprintf("%d MiB", bytes/mib)
}
