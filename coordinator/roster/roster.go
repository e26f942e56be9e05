// Package roster decides which VMs this host serves, and with which settings. It owns their
// drivers, the configuration that is applied, and this host's copy of the site's description (see
// package site). A driver (package driver) runs one VM on this host. An entry (config.Pair) is
// the configuration of one VM.
//
// A VM's entry comes from the host's file (colod.yaml), from the site's description, or from a
// primary that needs this host as a spare. site.go exchanges and changes the description. reload.go
// makes the drivers follow it, and spare.go serves the VMs of other hosts.
package roster

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/driver"
	"colod/coordinator/driver/supervise"
	"colod/coordinator/host/carry"
	"colod/coordinator/host/platform"
	"colod/coordinator/host/preflight"
	"colod/coordinator/peer"
	"colod/coordinator/site/placement"
	"colod/coordinator/witness"
	"colod/coordinator/witness/registry"
)

// Daemon has what concerns the whole host, and so needs several of its parts. The roster calls
// neither the Daemon nor the peer.Set with Roster.mu held.
type Daemon interface {
	// NewDriver makes the driver of the VM with the entry p. For boot, see MakeBoot.
	NewDriver(p *config.Pair, boot uint64) (*driver.Driver, error)
	VMStatus(name string) (api.PairStatus, bool)
	// Own returns what this host can offer to VMs, such as its free memory.
	Own() placement.Facts
	// Departs reports whether this host is being shut down.
	Departs() bool
	// Cluster returns all hosts and VMs of the site.
	Cluster(context.Context) api.Cluster
	// WakeRegistry makes the daemon write its entries to the registry soon.
	WakeRegistry()
	// RestartNotify makes the daemon send its notifications by the applied configuration.
	RestartNotify()
}

// Witness holds the VMs' ownership records and the site's description.
type Witness interface {
	witness.Witness
	witness.SiteKeeper
}

// Roster holds the VMs of one host. It is safe for use by many goroutines.
type Roster struct {
	daemon Daemon
	log    zerolog.Logger
	ctx    context.Context // ends with the daemon
	work   sync.WaitGroup

	// Set by OpenVMs.
	platform platform.Platform
	arb      Witness
	registry registry.Registry // nil if the witness keeps none
	sup      *supervise.Supervisor
	peers    *peer.Set
	boot     uint64

	onListen func(address string) // see WatchListen

	cfg     *config.Config                // the file and the site's settings, at colod's start
	applied atomic.Pointer[config.Config] // cfg, with what was changed since
	site    siteCopy

	changing sync.Mutex // held while VMs get or lose their drivers; taken before mu
	resting  bool       // colod is stopping; guarded by changing
	// patience is how long the present change waits for a busy VM. It is guarded by changing.
	patience time.Duration

	// starting has a mutex for each VM, which is taken before changing. See lockStart.
	starting sync.Map
	// prepared has, for each VM, the generation of the ownership record and the revision of the
	// description at its last start with settings for one start only. See PrepareStart.
	prepared sync.Map
	// trying is held while a trial QEMU runs. See check.go.
	trying sync.Mutex

	joining  sync.Mutex                         // held by joinVMs; taken before changing
	unjoined atomic.Pointer[[]api.ConfigChange] // see listUnjoined

	cds        carry.CDSeeker
	uncarried  atomic.Pointer[map[string]string] // see ListUncarried
	startOrder startOrder
	confirmed  sync.Map // the VMs whose entries were compared with the witness's description

	mu      sync.RWMutex
	drivers map[string]*driver.Driver // by VM name
	order   []string                  // the names in drivers; configured VMs come first
	idle    []*idleVM                 // configured VMs without a driver
	making  map[string]bool           // VMs that this host is joining or leaving as a spare
	closed  bool                      // Close was called, so no VM is joined any more
}

// Open reads this host's stored description of the site, and lays it over the host's file. No VM
// gets a driver before OpenVMs.
func Open(ctx context.Context, file *config.Config, daemon Daemon, log zerolog.Logger) *Roster {
	r := &Roster{daemon: daemon, log: log, ctx: ctx, onListen: func(string) {}, drivers: map[string]*driver.Driver{}, making: map[string]bool{}}
	r.cfg = r.openSite(file)
	r.applied.Store(r.cfg)
	return r
}

// Parts are the parts of the host that a roster uses once it has drivers. They are made after Open,
// because they need the configuration with the site's settings.
type Parts struct {
	Platform    platform.Platform
	Witness     Witness
	Registry    registry.Registry // nil if the witness keeps none
	Supervision *supervise.Supervisor
	Peers       *peer.Set
	Boot        uint64 // the number of this run of colod
}

// WatchListen makes the roster call watch with the value of api.listen whenever it applies the
// configuration. watch must not block. It must be set before OpenVMs.
func (r *Roster) WatchListen(watch func(address string)) { r.onListen = watch }

// OpenVMs makes the drivers of the configured VMs, and of the VMs that this host served as a
// spare when colod ended. It runs before the links to the other hosts are started.
func (r *Roster) OpenVMs(p Parts) {
	r.platform, r.arb, r.registry, r.sup, r.peers, r.boot = p.Platform, p.Witness, p.Registry, p.Supervision, p.Peers, p.Boot
	if err := preflight.EndTrial(r.ctx, r.trialDir()); err != nil {
		r.log.Warn().Err(err).Msg("a QEMU with which an earlier colod has tried a machine does not end")
	}
	r.recoverSite()
	r.openConfigured()
	r.resumeTaken()
}

// Start starts the background jobs, which follow the site's description and retry what has failed.
// They run until the context of Open ends.
func (r *Roster) Start() {
	for _, job := range []func(){r.keepSite, r.retryIdleVMs, r.retireTaken, r.watchStarts, r.watchCarrying} {
		r.work.Go(job)
	}
}

// EndChanges waits for a change that is under way, and refuses later ones.
func (r *Roster) EndChanges() {
	r.changing.Lock()
	defer r.changing.Unlock()
	r.resting = true
}

// Close waits for the roster's goroutines, after the context of Open has ended. The caller then
// closes the drivers.
func (r *Roster) Close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.work.Wait()
}

// Applied returns the configuration with which the host runs now. Callers do not change it.
func (r *Roster) Applied() *config.Config { return r.applied.Load() }

// Digest is equal on two hosts that have the same description of the site.
func (r *Roster) Digest() string { return r.site.Digest() }

// ListPending returns the settings that wait for a VM's next start, as KEY=VALUE.
func (r *Roster) ListPending(name string) []string { return r.site.outcome.Load().pending[name] }

// DescribeUndone says which settings of a VM were taken back because the VM did not start, or
// returns "".
func (r *Roster) DescribeUndone(name string) string { return r.site.outcome.Load().undone[name] }

// Self returns this host's name and addresses, as the VMs' lists of hosts have them.
func (r *Roster) Self() config.PairNode {
	// r.cfg is searched too, so that the host keeps its network paths after its last VM is removed.
	for _, vms := range [][]config.Pair{r.applied.Load().Pairs, r.cfg.Pairs} {
		for i := range vms {
			if own := vms[i].NodeOf(r.cfg.Node); own.Name != "" {
				return own
			}
		}
	}
	return config.PairNode{Name: r.cfg.Node, Address: r.cfg.Listen}
}

// Drivers returns the drivers in the order of the configuration. The drivers of VMs that do not
// list this host come last.
func (r *Roster) Drivers() []*driver.Driver {
	r.mu.RLock()
	defer r.mu.RUnlock()
	ds := make([]*driver.Driver, 0, len(r.order))
	for _, name := range r.order {
		ds = append(ds, r.drivers[name])
	}
	return ds
}

// AwaitDrivers waits for the change that is under way, and then returns Drivers.
func (r *Roster) AwaitDrivers() []*driver.Driver {
	r.changing.Lock()
	defer r.changing.Unlock()
	return r.Drivers()
}

// Driver returns the VM's driver, or nil.
func (r *Roster) Driver(name string) *driver.Driver {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.drivers[name]
}

// VMNames returns the names of the VMs that have a driver.
func (r *Roster) VMNames() []string {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return slices.Clone(r.order)
}

// Add makes the driver of a VM, with the boot number of the daemon. It leaves the applied
// configuration as it is.
func (r *Roster) Add(p *config.Pair) error {
	d, err := r.daemon.NewDriver(p, r.boot)
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.insert(d)
	return nil
}

// Discard ends a VM's driver and its QEMU on this host, and removes all that is stored for both.
func (r *Roster) Discard(name string) error {
	r.mu.Lock()
	d := r.takeOut(name)
	r.mu.Unlock()
	if d == nil {
		return nil
	}
	return d.Discard()
}

// insert adds a driver to the roster. The caller holds r.mu.
func (r *Roster) insert(d *driver.Driver) {
	r.drivers[d.Name()] = d
	r.order = append(r.order, d.Name())
}

// takeOut removes a VM's driver from the roster and returns it, or nil. The caller holds r.mu.
func (r *Roster) takeOut(name string) *driver.Driver {
	d := r.drivers[name]
	delete(r.drivers, name)
	r.order = slices.DeleteFunc(r.order, func(other string) bool { return other == name })
	return d
}

// MakeBoot returns a new number for a run of colod, or of one driver. It has 48 bits, because it is
// part of the sessions' names.
func MakeBoot() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return binary.BigEndian.Uint64(b[:])>>16 | 1
}
