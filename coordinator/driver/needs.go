package driver

import (
	"cmp"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"colod/coordinator/config"
	"colod/coordinator/guest"
	"colod/coordinator/pair"
	"colod/coordinator/placement"
	"colod/coordinator/platform"
	"colod/internal/site/preflight"
	"colod/internal/sys/procstat"
)

// needs are what a pair's guest, which has this size, asks of the node of its secondary. h is the VM here; nil: none.
func needs(cfg *config.Pair, domain string, h *vmHandle, size guest.Size) placement.Needs {
	vm := &cfg.VM
	n := placement.Needs{
		Pair: cfg.Name, Memory: uint64(size.Memory), SMP: size.SMP, Machine: vm.Machine, CPU: vm.CPU,
		Domain: domain, Env: slices.Sorted(maps.Keys(vm.Env)),
	}
	if vm.Accel != "auto" {
		n.Accel = vm.Accel
	}
	for _, l := range cfg.Nodes {
		n.Listed = append(n.Listed, l.Name)
	}
	if h != nil {
		n.QEMU, n.Machine, n.Accel = h.Version().String(), cmp.Or(h.machine, n.Machine), cmp.Or(h.processor.Accel, n.Accel)
	}
	if model, _, _ := strings.Cut(vm.CPU, ","); slices.Contains([]string{"host", "max"}, model) && n.Accel != "tcg" {
		info, _ := os.ReadFile("/proc/cpuinfo")
		_, n.CPUFeatures = platform.CPUInfo(info)
	}
	return n
}

// ReadNeeds returns what the VM would ask of the host of a new secondary. It does not wait for the pair's loop.
func ReadNeeds(d *Driver) placement.Needs {
	h := d.vm.Load()
	return needs(d.Config(), d.domain, h, h.sizeOr(d.sizes))
}

// reservation is the memory (bytes) that a node keeps for a secondary that is being made. The host's free memory shows
// the secondary only as the guest's state arrives; until then every other pair that asks would be given it, too, and
// after the loss of a node many ask at once.
type reservation struct {
	bytes atomic.Uint64
	guest uint64      // memory of the one that was asked for last; loop only
	copy  atomic.Bool // the node has the secondary
}

func (r *reservation) make() { r.bytes.Store(placement.SecondaryMemory(r.guest)) }

func (r *reservation) drop() {
	r.bytes.Store(0)
	hostRoom.Release(r)
}

// renewRoom follows the images' preparation, because one that was set aside gives the copy none of its room.
func (r *reservation) renewRoom(p *config.Pair, data []int64) error {
	err := hostRoom.Reserve(r, p, data)
	if r.bytes.Load() == 0 { // it was dropped meanwhile
		hostRoom.Release(r)
	}
	return err
}

// Free space and memory belong to the host, so all drivers of the process share these.
var (
	hostRoom   preflight.Room
	hostMemory sync.Mutex // held from the check to the reservation
)

// reserveMemory returns why this host cannot run a secondary. Otherwise its memory is reserved.
func (d *Driver) reserveMemory(needs placement.Needs) (refusals []string) {
	hostMemory.Lock()
	defer hostMemory.Unlock()
	own := d.network.Own()
	own.MemFree += d.reserved.bytes.Load() // to this pair, by an earlier request
	if refusals = placement.Check(needs, own); len(refusals) == 0 {
		d.reserved.make()
	}
	return refusals
}

// moved keeps the reservation while the secondary is being made. Then it is kept for what the secondary has not taken yet.
func (r *reservation) moved(a pair.Moved) {
	r.copy.Store(a.To == pair.Protected && a.Role == pair.Secondary)
	switch {
	case a.To == pair.Syncing && a.Role == pair.Secondary:
		r.make()
	case a.From == pair.Syncing:
		r.drop()
	}
}

// kept is the memory (bytes) that is free and belongs to the pair's secondary. One that is there takes the memory that its guest has not
// used before as the guest uses it.
func (r *reservation) kept(h *vmHandle) uint64 {
	if n := r.bytes.Load(); n > 0 || h == nil || !r.copy.Load() {
		return n
	}
	has, err := procstat.Memory(h.PID())
	if err != nil {
		return 0 // it has ended
	}
	need := placement.SecondaryMemory(uint64(h.size().Memory))
	return need - min(need, has)
}

// Unreserved is what is left of a node's free memory (bytes) without what secondaries of these pairs will still take, and
// without the buffers for their primaries' checkpoints.
func Unreserved(free uint64, pairs []*Driver) uint64 {
	for _, d := range pairs {
		free -= min(free, d.reserved.kept(d.vm.Load()))
		if s := d.Sessions.shared.Load(); s.findLead() != nil && s.Ctx.Err() == nil {
			free -= min(free, uint64(s.findLead().Buffer))
		}
	}
	return free
}

// noteWorking keeps the entry with which QEMU has started, for the undo of a later change.
func (d *Driver) noteWorking(note func(stateDir string, p *config.Pair) error) {
	if err := note(d.stateDir, d.cfg); err != nil {
		d.log.Warn().Err(err).Msg("the VM cannot go back to its present settings if it does not start with new ones")
	}
}
