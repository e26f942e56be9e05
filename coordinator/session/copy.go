package session

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/coordinator/guest"
	"colod/coordinator/platform"
	"colod/qmp"
	"colod/qmp/disk"
)

// Memory is the first copy of a guest's memory, as people see it.
type Memory struct {
	from   atomic.Pointer[platform.Running] // the VM that is being copied; nil if none is
	copied atomic.Pointer[api.MemoryCopied]
}

// Copy copies the guest to the session's other node by its socket, and returns when both VMs run.
func (m *Memory) Copy(ctx context.Context, vm *platform.Running, sock string, log zerolog.Logger) (resumed time.Time, err error) {
	if err := vm.MakeCopyable(ctx, vm.Aside); err != nil {
		return time.Time{}, err
	}
	began := time.Now()
	m.from.Store(vm)
	defer m.from.Store(nil)
	var work sync.WaitGroup
	defer work.Wait()
	done := make(chan struct{})
	defer close(done)
	work.Go(func() {
		tick := time.NewTicker(guest.ProgressEvery)
		defer tick.Stop()
		for {
			select {
			case <-done:
				return
			case <-tick.C:
			}
			if c := vm.FirstCopy(); c != nil {
				log.Info().Int64("total", c.Total).Int64("left", c.Left).Int64("per_second", c.Rate).Int64("changes_per_second", c.Changes).
					Int("slowed_percent", c.Throttled).Msg("the VM's memory is being copied")
			}
		}
	})
	resumed, err = vm.StartColo(ctx, sock)
	if c := vm.FirstCopy(); c != nil && err == nil {
		m.copied.Store(&api.MemoryCopied{Bytes: uint64(c.Sent), Took: time.Since(began).Milliseconds(), Lost: c.Lost.Milliseconds()})
	}
	return resumed, err
}

// now is how far the copy is; nil if there is none.
func (m *Memory) now() *qmp.FirstCopy {
	if vm := m.from.Load(); vm != nil {
		return vm.FirstCopy()
	}
	return nil
}

// Status is called on any goroutine.
func (m *Memory) Status() *api.MemoryStatus {
	st := api.MemoryStatus{Copied: m.copied.Load()}
	if c := m.now(); c != nil && c.Total != 0 {
		st.Copying = &api.MemoryCopy{
			Done: c.Total - c.Left, Total: c.Total, Pace: api.Pace{Rate: c.Rate, Left: int64(c.Rest().Round(time.Second) / time.Second)},
			Changes: c.Changes, Slowed: c.Throttled,
		}
	}
	if st == (api.MemoryStatus{}) {
		return nil
	}
	return &st
}

// Watch calls further whenever the copy of the guest has come further, until ctx ends. It looks at least every so often; disks is how far the
// copy of a disk is, nil if there is none.
func (m *Memory) Watch(ctx context.Context, every time.Duration, disks func() *disk.Progress, further func()) {
	t := time.NewTicker(min(guest.ProgressEvery, every))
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

// reached is how far a copy was.
type reached struct {
	disk   disk.Progress
	memory int64 // the most that the other node had, bytes
}

// further reports whether the other node has more of a disk than before, or more of the memory than ever. If the guest changes memory as
// fast as it is sent, that does not count.
func (r *reached) further(p *disk.Progress, c *qmp.FirstCopy) bool {
	was := *r
	if p != nil {
		r.disk = *p
		r.disk.Total = 0 // grows while the guest writes
	}
	if c != nil {
		r.memory = max(r.memory, c.Total-c.Left)
	}
	return *r != was
}
