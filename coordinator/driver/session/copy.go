package session

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/coordinator/host/machine"
	"colod/coordinator/host/platform"
	"colod/qmp"
	"colod/qmp/disk"
)

// Memory runs the first copy of a VM's memory to the secondary, and keeps its progress for the
// status. QEMU makes that copy as a live migration, while the VM runs.
type Memory struct {
	from   atomic.Pointer[platform.Running] // the QEMU that is being copied; nil if none is
	copied atomic.Pointer[api.MemoryCopied]
}

// Copy copies the VM to the other host through sock, and returns when both copies run. sock is the
// unix socket at which colod takes QEMU's migration stream (Session.Sock in session.go).
func (m *Memory) Copy(ctx context.Context, qemu *platform.Running, sock string, log zerolog.Logger) (resumed time.Time, err error) {
	if err := qemu.MakeCopyable(ctx, qemu.Aside); err != nil {
		return time.Time{}, err
	}
	began := time.Now()
	m.from.Store(qemu)
	defer m.from.Store(nil)
	var work sync.WaitGroup
	defer work.Wait()
	done := make(chan struct{})
	defer close(done)
	work.Go(func() {
		tick := time.NewTicker(machine.ProgressEvery)
		defer tick.Stop()
		for {
			select {
			case <-done:
				return
			case <-tick.C:
			}
			if c := qemu.FirstCopy(); c != nil {
				log.Info().Int64("total", c.Total).Int64("left", c.Left).Int64("per_second", c.Rate).Int64("changes_per_second", c.Changes).
					Int("slowed_percent", c.Throttled).Msg("the VM's memory is being copied")
			}
		}
	})
	resumed, err = qemu.StartColo(ctx, sock)
	if c := qemu.FirstCopy(); c != nil && err == nil {
		m.copied.Store(&api.MemoryCopied{Bytes: uint64(c.Sent), Took: time.Since(began).Milliseconds(), Lost: c.Lost.Milliseconds()})
	}
	return resumed, err
}

// now returns the progress of the current copy; nil if there is none.
func (m *Memory) now() *qmp.FirstCopy {
	if qemu := m.from.Load(); qemu != nil {
		return qemu.FirstCopy()
	}
	return nil
}

// Status returns the progress of the current copy and the result of the last one; nil if there is
// neither. It may be called on any goroutine.
func (m *Memory) Status() *api.MemoryStatus {
	st := api.MemoryStatus{Copied: m.copied.Load()}
	if c := m.now(); c != nil && c.Total != 0 {
		st.Copying = &api.MemoryCopy{
			Done: c.Total - c.Left, Total: c.Total, Rate: c.Rate, Left: int64(c.Rest().Round(time.Second) / time.Second),
			Changes: c.Changes, Slowed: c.Throttled,
		}
	}
	if st == (api.MemoryStatus{}) {
		return nil
	}
	return &st
}

// Watch calls further whenever the copy of the VM has made progress, until ctx ends. It checks at
// least once in each interval of length every. disks returns the progress of a disk's copy, or nil
// if no disk is being copied.
func (m *Memory) Watch(ctx context.Context, every time.Duration, disks func() *disk.Progress, further func()) {
	t := time.NewTicker(min(machine.ProgressEvery, every))
	defer t.Stop()
	var r reached
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		if r.further(disks(), m.now()) {
			further()
		}
	}
}

// reached is the progress of a copy at the last check.
type reached struct {
	disk   disk.Progress
	memory int64 // the most bytes of memory that the other host has had
}

// further reports whether the other host has more of a disk than before, or more of the memory than
// ever. If the VM changes memory as fast as it is sent, that is no progress.
func (r *reached) further(p *disk.Progress, c *qmp.FirstCopy) bool {
	was := *r
	if p != nil {
		r.disk = *p
		r.disk.Total = 0 // grows while the VM writes
	}
	if c != nil {
		r.memory = max(r.memory, c.Total-c.Left)
	}
	return *r != was
}
