package driver

import (
	"fmt"
	"slices"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/api/verdict"
	"colod/coordinator/config"
	"colod/coordinator/driver/cards"
	"colod/coordinator/health"
	"colod/coordinator/health/tally"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/coordinator/pair/restart"
	"colod/coordinator/witness"
	"colod/proxy"
)

// This file answers questions about the VM, above all for its status. The answers come from a view,
// which is a copy of the loop's state. So the status is available even if the loop hangs.
//
// Terms and names from other files:
//   - The loop is the one goroutine that runs the pair machine, which makes all decisions for the
//     VM (loop.go).
//   - A probe asks a part of the driver, and waits for at most viewLimit. Without an answer, it
//     returns the last value and since when the part is silent (probe.go).
//   - A session is the time in which one primary and one secondary belong together (sessions.go).
//     The partner is the host of the VM's other copy, and the VM's entry is its part of the
//     configuration.
//   - In the ownership record, Ended says that the VM was shut down, deleted or released to run
//     without colod.
//   - A wish is a stored request to restart the VM (wish.go). A cancelled wish can also stand for a
//     shutdown that the witness has not recorded.

// view is a copy of what the loop knows of the VM. It is not changed once it has been made.
type view struct {
	state  pair.State
	role   pair.Role
	reason string
	cause  pair.Cause // of reason
	since  time.Time  // when the VM entered this state
	record witness.Record
	peer   api.Peer   // the other host of the session or the record, or else the first peer
	peers  []api.Peer // all other hosts of the VM
	paused bool
	// halted is why the VM does nothing although nobody has paused it, or "".
	halted string
	// killed is why colod had to kill the stopped VM, or "".
	killed  string
	hasQEMU bool
	// loses is what would be lost if the VM were started from the disks here, or "".
	loses string

	// parted warns that two hosts' disks each have writes that the other lacks. oneCopy warns that
	// only one host has the disks of a stopped VM. Each is "" otherwise.
	parted, oneCopy string

	// changes says that a change of roles is under way, and copies that a copy of the VM is.
	changes, copies bool

	strangers []string // connected hosts that use another witness
}

// viewLimit is how long a reader of the VM's status waits for the loop or the data paths.
const viewLimit = 2 * time.Second

// views holds the probes that answer readers of the status, even while a part of the driver hangs.
type views struct {
	vm      probe[view]    // the loop
	traffic probe[traffic] // the data paths
	settled time.Time      // when a view last found no change of roles; loop only
}

// traffic is what the data paths of the VM's network cards have counted.
type traffic struct {
	proxy.Stats               // of all cards
	cards       []proxy.Stats // of each card; nil if there is only one
}

func countTraffic(of *cards.Cards) traffic {
	networks := of.Each()
	if len(networks) == 1 {
		return traffic{Stats: of.Data().Stats()}
	}
	each := make([]proxy.Stats, len(networks))
	for i, card := range networks {
		each[i] = card.Stats()
	}
	return traffic{cards.Sum(each), each}
}

// openViews is called before the loop begins.
func (d *Driver) openViews() {
	d.views.vm = probe[view]{limit: viewLimit, gone: d.loop.ended, last: d.look(), put: func(answer func(view)) {
		d.loop.box.post(func() { answer(d.look()) })
	}}
	d.views.traffic = probe[traffic]{limit: viewLimit, gone: d.loop.ended, last: traffic{Stats: proxy.Stats{Role: "idle"}}, put: func(answer func(traffic)) {
		go func() { answer(countTraffic(d.cards)) }()
	}}
}

// look makes a view. It is called on the loop.
func (d *Driver) look() view {
	m := d.loop.machine
	v := view{
		state: m.State(), role: m.Role(), reason: m.Reason(), cause: m.Cause(), since: d.loop.since, record: m.Record(),
		paused: m.Paused() && m.Halted() == "", halted: m.Halted(), hasQEMU: m.HasQEMU(),
		strangers: m.Strangers(), loses: m.Loses(), killed: findKill(m),
		parted: d.history.ExplainParted(), oneCopy: d.explainOneCopy(),
	}
	// A change of roles no longer counts as under way when it has lasted for changeLimit, and the
	// state has not changed for that long either.
	if v.changes, v.copies = m.FindWork(); !v.changes {
		d.views.settled = time.Now()
	} else {
		v.changes = min(time.Since(d.views.settled), time.Since(v.since)) < changeLimit
	}
	partner := m.Partner()
	for i, name := range m.Peers() {
		p := api.Peer{Node: name, Up: m.PeerUp(name)}
		if status := m.PeerStatus(name); status != nil {
			p.State, p.Ready = status.State.String(), status.Ready
		}
		v.peers = append(v.peers, p)
		if name == partner || i == 0 && partner == "" {
			v.peer = p
		}
	}
	if v.peer.Node == "" {
		v.peer.Node = partner
	}
	// If the pair machine misses the primary, its own reason stays, because it says how to start
	// the VM here.
	if why := v.explainLostPrimary(); why != "" && !m.MissesPrimary() {
		v.reason, v.cause = why, pair.CauseOther
	}
	if d.history.IsReplaced() && !v.hasQEMU {
		v.reason, v.cause = d.history.ExplainReplaced(), pair.CauseOther
	}
	return v
}

// findKill returns why colod had to kill the stopped VM, or "". It also consults the status of the
// primary's host. That status arrives before the host's answer to a forwarded request, whereas the
// ownership record may be read only later.
func findKill(m *pair.Machine) string {
	record := m.Record()
	primary := m.PeerStatus(record.Primary)
	switch {
	case record.Ended:
		return pair.FindKill(record.Reason)
	// Another host may read the ownership record before the host that wrote it has the witness's
	// answer.
	case m.State() == pair.Stopped && primary == nil:
		return pair.FindKill(m.Reason())
	case primary != nil && primary.State == pair.Stopped:
		return pair.FindKill(primary.Reason)
	}
	return ""
}

// QEMU returns the VM's QEMU on this host, or nil if there is none. It does not wait for the loop.
func (d *Driver) QEMU() *platform.Running { return d.qemu.Load().running() }

// Maintained reports whether the VM is in maintenance. It does not wait for the loop.
func (d *Driver) Maintained() bool { return d.notes.Maintenance() != nil }

// LastRecord returns the ownership record as the pair machine last saw it.
func (d *Driver) LastRecord() witness.Record {
	v, _ := d.views.vm.ask()
	return v.record
}

// changeLimit is the time after which a change of roles counts as stuck.
const changeLimit = 30 * time.Second

// FindWork reports whether work is under way on this host that will end by itself: a change of
// roles, or a copy of the VM.
func (d *Driver) FindWork() (changes, copies bool) {
	v, silent := d.views.vm.ask()
	return silent.IsZero() && v.changes, silent.IsZero() && v.copies
}

// HasPart reports whether another host has a part in the VM. That is so if the VM's entry lists the
// host, or if the host has a copy of the VM or is getting one.
func (d *Driver) HasPart(host string) bool {
	v, _ := d.views.vm.ask()
	return host == v.record.Primary || host == v.record.Secondary || host == v.peer.Node ||
		slices.ContainsFunc(d.Config().Nodes, func(n config.PairNode) bool { return n.Name == host })
}

// Strangers returns the VM's connected hosts that use another witness than this host does.
func (d *Driver) Strangers() []string {
	v, _ := d.views.vm.ask()
	return v.strangers
}

// Checkpoints returns the records of the VM's newest checkpoints from number after on, and the
// number of the next checkpoint.
func (d *Driver) Checkpoints(after int) (list []api.CheckpointRecord, next int) {
	return d.stats.CheckpointsAfter(after)
}

// where returns the VM's present state and role on this host, and the reason for them.
func (d *Driver) where() (pair.State, pair.Role, string) {
	v, _ := d.views.vm.ask()
	return v.state, v.role, v.reason
}

// Role returns this host's present role. It returns NoRole after the driver has ended, and while
// the loop does not answer.
func (d *Driver) Role() pair.Role {
	v, silent := d.views.vm.ask()
	if !silent.IsZero() || d.loop.hasEnded() {
		return pair.NoRole
	}
	return v.role
}

// recentCheckpoints is how many of the newest checkpoints decide whether the status shows the VM as
// slowed.
const recentCheckpoints = 8

// Status returns the VM's present status. For a part that does not answer, it has the last known
// values. The second result is false if the driver has ended.
func (d *Driver) Status() (api.PairStatus, bool) {
	v, loopSilentSince := d.views.vm.ask()
	if d.loop.hasEnded() {
		return api.PairStatus{Pair: d.cfg.Name, Node: d.host}, false
	}
	st := api.PairStatus{
		Pair: d.cfg.Name, Node: d.host, Mode: d.cadence.Mode(), Peer: v.peer, Peers: append([]api.Peer{}, slices.Clone(v.peers)...),
		State: v.state.String(), Role: v.role.String(), Reason: v.reason, Since: api.Moment(v.since), Paused: v.paused, Halted: v.halted, Screen: d.cfg.VM.Screen,
		Generation: v.record.Generation, Speaker: v.record.Primary, Standby: v.record.Secondary, Unreachable: d.clients.Problem(),
		GraceMS: d.Config().VM.Grace.D().Milliseconds(), Killed: v.killed, Cause: string(v.cause),
	}
	if v.record.Ended {
		st.Speaker = ""
	}
	if v.loses != "" {
		st.Loses = v.loses + d.disks.Written() // adds when the images were last written
	}
	if m := d.notes.Maintenance(); m != nil {
		st.Maintenance = &api.MaintenanceInfo{Why: m.Why, Since: api.Moment(m.Since)}
	}
	if h := d.qemu.Load(); h != nil {
		st.VM = &api.VMStatus{
			PID: h.PID(), QEMU: h.Version().String(), Accel: h.Accel(), Memory: uint64(h.size().Memory), SMP: h.size().SMP,
			LateTimers: h.processor.Counter, Confined: h.confined, ConfinedWhy: h.confinedWhy,
		}
	}
	st.Size, st.Crashes = d.sizes.Compare(), d.Crashes.Kept()
	st.Clock, st.Fallbacks = d.clock.Status(), d.fallbacks.List()
	st.Memory, st.Queue = d.memory.Status(), d.place.describe()
	if st.Queue != nil && v.state == pair.Unprotected && v.cause != pair.CauseMustKeepImage {
		st.Reason = "its copy waits for those of other VMs"
	}
	d.disks.NoteBackup(d.backups.Outcome())
	st.Disks, st.Reason = v.withHistory(d.disks.Status()), d.disks.Why(st.Reason)
	st.Backup, st.LastBackup = d.backups.Status(), d.backups.Outcome()
	progress := d.ReadWish()
	switch r, w := v.record, progress.Wish; {
	case !r.Ended && isStoredShutdown(w, r) && !v.hasQEMU:
		// The stored shutdown stands in for the ownership record while the witness is unreachable.
		st.Ended = verdict.Stopped
	case !r.Ended:
	case pair.IsDeleted(r):
		st.Ended = verdict.Deleted
	case pair.IsReleased(r):
		st.Ended = verdict.Released
	default:
		st.Ended, st.StoppedOn = verdict.Stopped, r.Primary
	}
	// The VM is off for a restart and is to run again, or that is not known yet.
	if p := progress; p.Phase == restart.Off || p.Phase == restart.Due || p.Phase == restart.Unknown {
		if st.StartsAfter = p.Why; p.Failure != "" {
			st.Reason += "; its start has failed: " + p.Failure
		}
	}
	if st.Speaker == d.host || st.StoppedOn == d.host {
		st.BackupOverdue = d.backups.Age.ExplainOverdue()
	}
	d.stats.Fill(&st)
	st.Checkpoints.MaxPauseMS = tally.MS(d.Config().Checkpoint.MaxPause.D())
	if v.role == pair.Primary && (v.state == pair.Protected || v.state == pair.Checkpointing) {
		records, _ := d.stats.CheckpointsAfter(0)
		if slices.ContainsFunc(records[max(len(records)-recentCheckpoints, 0):], health.IsSlowed) {
			st.Checkpoints.SlowedPercent = d.cadence.SlowedPercent()
		}
		fillMisses(&st.Checkpoints, records, time.Now())
	}
	p, pathSilentSince := d.views.traffic.ask()
	st.Released = released(&p.Stats)
	st.HoldUS = api.Quantiles{P50: tally.US(p.HoldP50), P99: tally.US(p.HoldP99)}
	st.Path = pathInfo(&p.Stats)
	for i := range p.cards {
		c, n := &p.cards[i], &d.cfg.Cards()[i]
		st.Cards = append(st.Cards, api.CardStatus{
			MAC: n.HardwareAddr().String(), Tap: n.Tap, Bridge: n.Bridge, Released: released(c), Divergences: c.Divergences, Path: pathInfo(c),
		})
	}
	switch {
	case !loopSilentSince.IsZero():
		st.Problem = unanswered("loop", loopSilentSince)
	case !pathSilentSince.IsZero():
		st.Problem = unanswered("data path", pathSilentSince)
	}
	return st, true
}

// isStoredShutdown reports whether w says that the VM was shut down under the ownership record r.
func isStoredShutdown(w restart.Wish, r witness.Record) bool {
	return w.Stage == restart.Cancelled && w.Why == restart.Shutdown && w.Generation == r.Generation
}

func released(p *proxy.Stats) api.Released {
	return api.Released{Frames: p.ReleasedFrames, Bytes: p.ReleasedBytes, Agreed: p.Agreed, Covered: p.Covered, Alone: p.Alone}
}

func pathInfo(p *proxy.Stats) api.PathInfo {
	return api.PathInfo{
		Role: p.Role, Mode: p.Mode, Held: p.Held, BudgetMS: tally.MS(p.Budget), Mirrored: p.Mirrored,
		Rewritten: p.Rewritten, LinkIn: p.LinkIn, LinkOut: p.LinkOut,
	}
}

// unanswered returns the status's text for a part of the driver that hangs.
func unanswered(part string, since time.Time) string {
	return fmt.Sprintf("the VM's %s has not answered for %s; the values shown are older", part, time.Since(since).Round(time.Second))
}
