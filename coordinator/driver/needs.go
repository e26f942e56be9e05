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
	"colod/coordinator/host/machine"
	"colod/coordinator/host/platform"
	"colod/coordinator/host/preflight"
	"colod/coordinator/pair"
	"colod/coordinator/site/placement"
	"colod/internal/sys/procstat"
)

// This file works out what a VM needs of the host of its secondary. On that host, it reserves
// memory and disk space while the secondary is being made.
//
// Terms and names from other files:
//   - The domain is the host's failure domain, such as its rack. The VM's entry is its part of the
//     configuration.
//   - pair.Moved reports a change of the VM's state on this host. In Syncing, the secondary is
//     being made.
//   - A session's Lead lets its primary run ahead: it resumes before the secondary has loaded the
//     checkpoint (checkpoint_lead.go). The Lead's Buffer holds the checkpoint meanwhile.
//   - The loop is the one goroutine that runs the pair machine, which makes all decisions for the
//     VM (loop.go).

// needs returns what a VM of the given size needs of its secondary's host. h is the QEMU on this
// host, or nil if there is none.
func needs(cfg *config.Pair, domain string, h *qemuHandle, size machine.Size) placement.Needs {
	vm := &cfg.VM
	n := placement.Needs{
		VM: cfg.Name, Memory: uint64(size.Memory), SMP: size.SMP, Machine: vm.Machine, CPU: vm.CPU,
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
		n.AgentPort = h.Traits().AgentPort
	}
	// With KVM, the models host and max give the VM the features of this host's processor, so the
	// secondary's host needs them too.
	if model, _, _ := strings.Cut(vm.CPU, ","); slices.Contains([]string{"host", "max"}, model) && n.Accel != "tcg" {
		info, _ := os.ReadFile("/proc/cpuinfo")
		_, n.CPUFeatures = platform.CPUInfo(info)
	}
	return n
}

// ReadNeeds returns what the VM would need of the host of a new secondary. It does not wait for the
// loop.
func (d *Driver) ReadNeeds() placement.Needs {
	h := d.qemu.Load()
	return needs(d.Config(), d.domain, h, h.sizeOr(d.sizes))
}

// reservation is the memory, in bytes, that a host keeps for a secondary that is being made. The
// host's free memory shrinks only as the VM's state arrives. Without a reservation, every other VM
// that asks meanwhile would be promised the same memory, and after the loss of a host many VMs ask
// at once.
type reservation struct {
	bytes atomic.Uint64
	vm    uint64      // the VM's memory in the newest request for a secondary; loop only
	copy  atomic.Bool // this host has the secondary
}

func (r *reservation) make() { r.bytes.Store(placement.SecondaryMemory(r.vm)) }

func (r *reservation) drop() {
	r.bytes.Store(0)
	hostRoom.Release(r)
}

// renewRoom reserves the disk space again, after the images have been prepared. An image that was
// set aside keeps its space, so the copy cannot use that space.
func (r *reservation) renewRoom(p *config.Pair, data []int64) error {
	err := hostRoom.Reserve(r, p, data)
	if r.bytes.Load() == 0 { // the reservation was dropped meanwhile
		hostRoom.Release(r)
	}
	return err
}

// Free space and memory belong to the host, so all drivers of the process share these.
var (
	hostRoom   preflight.Room
	hostMemory sync.Mutex // held from the check to the reservation
)

// reserveMemory returns the reasons why this host cannot run a secondary. If there are none, it
// reserves the secondary's memory.
func (d *Driver) reserveMemory(needs placement.Needs) (refusals []string) {
	hostMemory.Lock()
	defer hostMemory.Unlock()
	own := d.network.Own()
	own.MemFree += d.reserved.bytes.Load() // an earlier request has reserved this for the same VM
	if refusals = placement.Check(needs, own); len(refusals) == 0 {
		d.reserved.make()
	}
	return refusals
}

// moved follows the pair machine's state. The full reservation holds while the secondary is being
// made. After that, kept counts only the memory that the secondary has not taken yet.
func (r *reservation) moved(a pair.Moved) {
	r.copy.Store(a.To == pair.Protected && a.Role == pair.Secondary)
	switch {
	case a.To == pair.Syncing && a.Role == pair.Secondary:
		r.make()
	case a.From == pair.Syncing:
		r.drop()
	}
}

// kept returns how many bytes of the host's free memory belong to the VM's secondary. A running
// secondary still grows, because QEMU takes each page only when the guest first uses it.
func (r *reservation) kept(h *qemuHandle) uint64 {
	if n := r.bytes.Load(); n > 0 || h == nil || !r.copy.Load() {
		return n
	}
	has, err := procstat.Memory(h.PID())
	if err != nil {
		return 0 // QEMU has ended
	}
	need := placement.SecondaryMemory(uint64(h.size().Memory))
	return need - min(need, has)
}

// Unreserved returns what is left of a host's free memory, in bytes. It subtracts what the
// secondaries of these VMs will still take, and the buffers for the checkpoints of their primaries.
func Unreserved(free uint64, vms []*Driver) uint64 {
	for _, d := range vms {
		free -= min(free, d.reserved.kept(d.qemu.Load()))
		if s := d.Sessions.shared.Load(); s.findLead() != nil && s.Ctx.Err() == nil {
			free -= min(free, uint64(s.findLead().Buffer))
		}
	}
	return free
}

// noteWorking saves the entry with which QEMU has started, so that a later change that does not
// work can be undone.
func (d *Driver) noteWorking(note func(stateDir string, p *config.Pair) error) {
	if err := note(d.stateDir, d.cfg); err != nil {
		d.log.Warn().Err(err).Msg("the VM cannot go back to its present settings if it does not start with new ones")
	}
}
