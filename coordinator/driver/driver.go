// Package driver carries out what the pair machine of one VM decides. The pair machine (package
// pair) does no I/O: it takes events and returns actions. The [Driver] performs these actions on
// QEMU, the data path, the disks and the witness, and reports the results as new events. Each host
// has one driver per VM.
//
// One goroutine, the loop (loop.go), owns the pair machine. Whatever may block runs on a worker
// (worker.go), and its result returns through the loop's mailbox. "Loop only" marks what no other
// goroutine may use. A session is the time in which one primary and one secondary belong together
// (sessions.go).
//
// Begin with step and act in driver.go. From there:
//
//   - qemu.go launches, adopts and ends QEMU, and handle.go watches the running process.
//   - path.go steers the data path, which holds and releases the VM's output.
//   - witness.go reads and changes the ownership record at the witness.
//   - checkpoint_*.go time the checkpoints. checkpoint_early.go says how these files relate.
//   - hosts.go chooses the host of a new secondary.
//   - ask.go takes requests, view.go reports the status, and rest.go ends the driver.
package driver

import (
	"cmp"
	"context"
	"net"
	"path/filepath"
	"reflect"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"colod/compare"
	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/driver/backup"
	"colod/coordinator/driver/cadence"
	"colod/coordinator/driver/cards"
	"colod/coordinator/driver/clock"
	"colod/coordinator/driver/console"
	"colod/coordinator/driver/crash"
	"colod/coordinator/driver/custody"
	"colod/coordinator/driver/qemucheck"
	"colod/coordinator/driver/session"
	"colod/coordinator/driver/storage"
	"colod/coordinator/driver/supervise"
	"colod/coordinator/health/audit"
	"colod/coordinator/health/tally"
	"colod/coordinator/host/carry"
	"colod/coordinator/host/machine"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/coordinator/peer"
	"colod/coordinator/site"
	"colod/coordinator/witness"
	"colod/internal/certs"
	"colod/internal/fallback"
	"colod/internal/util/termsafe"
	"colod/internal/vmid"
	"colod/proxy"
	"colod/qmp"
)

// Terms and names from other files:
//   - A session (type protection) is the time in which one primary and one secondary belong
//     together (sessions.go).
//   - The VM's entry is its part of the configuration (config.Pair).
//   - Overlays are the temporary layers that hold a secondary's own disk writes.
//   - A divergence is a difference between the outputs of the two copies. An epoch is the time
//     between two checkpoints. In epoch mode, output is not compared, and waits for the next
//     checkpoint.
//   - d.sizes has the VM's size, d.notes stores what the pair machine needs after a restart of
//     colod, and d.teller writes the VM's timeline.

// Driver carries out what one VM's pair machine decides. One goroutine, the loop, owns the pair
// machine. Long operations run on four workers: for QEMU, the data path, the witness and the host's
// disk. Each worker runs one job at a time. All events reach the loop through its mailbox.
type Driver struct {
	// cfg is the VM's entry at the time when the driver was made. Config returns the present entry,
	// with the keys that change while the driver runs.
	cfg      *config.Pair
	entry    site.LiveEntry
	host     string // the name of this host
	domain   string // the host's failure domain
	dir      string // the VM's directory for files of its running QEMU
	state    string // the VM's directory for files that must survive a reboot
	stateDir string // the host's state directory
	platform platform.Platform
	network  Network
	log      zerolog.Logger
	publish  func(e api.Event, routine bool)
	audit    *audit.Log

	witness      witness.Witness
	witnessLimit time.Duration // the timeout of one request to the witness

	ctx      context.Context // ends with the driver
	cancel   context.CancelFunc
	watchers crew // goroutines that watch QEMU, or do other work for the VM
	workers  workers

	barrier turnBarrier // keeps turns at QEMU out of checkpoints

	loop     loop
	requests requests
	cadence  *cadence.Cadence
	outside  bool // see Options.Outside

	identifyVM func() *vmid.VMIdentity // see Options.VMIdentity
	isNightly  func() bool             // see Options.IsNightly

	qemu atomic.Pointer[qemuHandle]
	// unadopted is the pair machine's number for a QEMU that runs but has not answered since colod
	// started, or 0 if there is none. For QEMU's worker only.
	unadopted uint64
	// isUnchecked is set while the adopted QEMU has not answered checkIntact yet. For QEMU's worker
	// only.
	isUnchecked bool
	clock       clock.Guest // keeps the guest's clock right in spite of pauses
	clients     cards.Watch // checks that clients could reach the VM on this host

	speaking atomic.Bool   // this host has the primary
	revived  atomic.Uint64 // crashed secondaries that a checkpoint has overwritten

	disks  storage.Requests
	memory session.Memory // the first copy of the memory to a secondary
	sizes  *machine.Sizes // the VM's memory and number of processors, now and at its next start
	cards  *cards.Cards
	data   platform.VMDataPath // the data paths of all network cards, as one

	backups  backup.Backups
	notes    *notes
	history  history // which host wrote the disks in which period
	cds      carry.CDFetcher
	place    copyPlace   // in the host's queue of copies
	reserved reservation // for the secondary that is being made here

	stats       tally.Tally
	views       views
	fallbacks   *fallback.Set // attached to the contexts of the driver and of its sessions
	supervision *supervise.VM
	supervisor  *supervise.Supervisor  // of the host; may be nil
	waits       waits                  // how long the VM has waited for the other host
	stall       diskStall              // how long the disk here has completed no write
	versions    qemucheck.VersionJudge // loop only
	partner     string                 // see partnerKind; loop only
	teller      teller                 // writes the timeline
	wisher      wisher                 // carries out a stored request to restart the VM

	// Parts that the host's daemon uses as well. They are set before New returns.
	Peers    Peers
	Sessions Sessions
	Custody  *custody.Custody
	Console  *console.VM
	Crashes  *crash.Crashes
	Reports  Reports
}

// Limits of single operations.
const (
	pathTimeout    = 10 * time.Second
	killTimeout    = 10 * time.Second
	triggerTimeout = 2 * time.Second // QEMU answers at once, unless it hangs
	freeTimeout    = 10 * time.Second
	toldTimeout    = 10 * time.Second // for an event of QEMU that was read already to be posted
	launchTimeout  = 90 * time.Second // the first launch includes the test of KVM
	dialTimeout    = 5 * time.Second
	// machineTimeout limits the questions to a new QEMU about its emulated machine.
	machineTimeout = 5 * time.Second
)

// Options are the arguments of New.
type Options struct {
	VMConfig   *config.Pair
	HostConfig *config.Config
	Platform   platform.Platform
	Witness    witness.Witness
	Identity   *certs.Identity
	Network    Network
	Boot       uint64 // number of this run of colod
	Log        zerolog.Logger
	Publish    func(e api.Event, routine bool)
	Audit      *audit.Log
	// Supervision watches the VM and its driver. If it is nil, nothing does.
	Supervision *supervise.Supervisor
	// Outside says that hosts which the VM's entry does not list, such as spares, can be found.
	Outside bool
	// VMIdentity returns the VM's identity, or nil while that is not known. It never waits.
	VMIdentity func() *vmid.VMIdentity
	// IsNightly reports whether the site makes nightly backups now.
	IsNightly func() bool
	// StartVM starts the VM after a restart, with its pending settings.
	StartVM func(context.Context) error
}

// New opens the VM's network devices and starts the driver. The pair machine gets its first event.
func New(o Options) (*Driver, error) {
	cfg, self, plat := o.VMConfig, o.HostConfig, o.Platform
	d := &Driver{
		cfg: cfg, host: self.Node, dir: platform.VMDir(self.RunDir, cfg.Name), domain: self.Domain,
		state:    filepath.Join(self.StateDir, "pairs", cfg.Name),
		stateDir: self.StateDir,
		platform: plat, witness: o.Witness, witnessLimit: self.Arbiter.Limit(), network: o.Network, audit: o.Audit,
		log: o.Log.With().Str("pair", cfg.Name).Logger(), publish: o.Publish,
		loop: newLoop(), requests: newRequests(), outside: o.Outside, identifyVM: o.VMIdentity, isNightly: o.IsNightly,
	}
	d.entry.Store(cfg)
	d.partner = d.readPartner()
	d.fallbacks = fallback.NewSet(d.log)
	d.ctx, d.cancel = context.WithCancel(d.entry.Attach(d.fallbacks.Attach(context.Background())))
	context.AfterFunc(d.ctx, d.reserved.drop)
	d.teller.open(d)
	d.stats.Init()
	d.cards = cards.NewCards(plat, cfg, d.log, d.onProxy)
	d.data = d.cards.Data()
	d.Peers = Peers{post: d.post, ifUp: o.Network.IfUp, announce: d.data.Announce, names: cfg.Peers(d.host)}
	saved := readHistory(d.historyPath(), d.log)
	d.openDisks(saved)
	start := d.openParts(o)
	if err := d.Custody.OpenNetwork(); err != nil {
		d.cancel()
		return nil, err
	}
	d.Reports.open(reportsOptions{HostConfig: self, VMConfig: cfg, Cards: d.cards, Log: d.log, Present: d.Config})
	d.loop.machine = pair.New(fillSettings(pair.Config{
		VM: cfg.Name, Self: d.host, Peers: cfg.Peers(d.host), First: cfg.First(d.host), Outside: o.Outside,
		Fingerprint: d.sizes.Fingerprint(), Cards: len(cfg.Cards()), Identity: d.openHistory(saved),
		RebootCrashed: cfg.VM.RebootCrashed(), IdleInterval: cfg.Checkpoint.IdleInterval.D(),
	}, cfg))
	d.workers = newWorkers()
	d.clients = cards.Watch{Cards: d.cards, HasQEMU: func() bool { return d.QEMU() != nil }, Alone: d.workers.qemu.do, Tell: func(now pair.Network) { d.post(now) }, Log: d.log}
	d.clients.Check = func(card int) error { return d.checkMTU(card) }
	d.cadence = cadence.New(cfg, d.data)
	d.stats.IsRelaxed = d.cadence.Relaxed.Load
	d.loop.machine.SetIntervals(d.cadence.Begin())
	d.post(start)
	d.disks.Restore()
	d.notes.Restore()
	d.wisher.open(d, o.StartVM)
	d.restoreDrain()
	d.openViews()
	go d.loop.run(d.step)
	d.supervision.Begin()
	d.watchers.Go(func() { d.clients.Run(d.ctx) })
	d.disks.Start()
	d.watchers.Go(d.wisher.run) // after Start, which finds an unfinished rollback
	d.watchers.Go(func() { d.backups.Age.Run(d.ctx) })
	d.watchers.Go(func() { d.clock.Keep(d.ctx, d.Agent, func() bool { return d.explainPause() != "" }) })
	return d, nil
}

// Name returns the VM's name.
func (d *Driver) Name() string { return d.cfg.Name }

// Config returns the VM's present configuration. Callers must not change it.
func (d *Driver) Config() *config.Pair { return d.entry.Load(d.cfg) }

// post queues an event for the pair machine. Any goroutine may call it, and it never blocks.
func (d *Driver) post(ev pair.Event) { d.loop.box.post(ev) }

// step gives the pair machine an event, and carries out the actions that it returns. The driver's
// own parts see the other host's messages first. It is called on the loop.
func (d *Driver) step(ev pair.Event) {
	if r, ok := ev.(pair.Received); ok {
		switch msg := r.Msg.(type) {
		case pair.Prepare:
			// Agree accepts a VM that differs from the entry here only in its sizes. It returns the
			// sizes of the disks if they are not those configured here.
			diskSizes := d.sizes.Agree(&msg)
			if !d.offer(r.From, msg, diskSizes) {
				return
			}
			ev = pair.Received{From: r.From, Msg: msg}
		case pair.Prepared:
			d.disks.NoteAnswer(r.From, "")
		case pair.Refused:
			d.disks.NoteRefusal(r.From, msg)
		case pair.HandOver:
			// A switchover moves the VM here, and the primary is paused, so its disks change no
			// more.
			if s := d.Sessions.named(msg.Session); s != nil && msg.Paused {
				s.disks.Given.Store(true)
			}
		case pair.Status:
			// The primary's status has the VM's size, and says whether the images here are damaged.
			d.sizes.Heard(d.loop.machine, msg)
			d.disks.Heard(d.loop.machine, msg)
		}
	}
	if _, ok := ev.(pair.Tick); ok {
		d.wisher.age()
	}
	d.judgeVersions(ev)
	actions := d.loop.machine.Step(ev)
	d.Peers.setStake(d.loop.machine.Stake())
	d.saveHistory()
	// If another host has given the VM back, the disks here no longer count as outdated (yield.go).
	d.takeYield()
	// Leave the host's queue of copies if the VM's copy is over (queue.go).
	d.tendPlace(ev)
	// No secondary is expected here any more, so give up the memory and disk space that were
	// reserved for it.
	if d.reserved.bytes.Load() > 0 && !d.loop.machine.ExpectsCopy() {
		defer d.reserved.drop()
	}
	d.teller.narrate(ev, actions)
	for _, a := range actions {
		d.act(a)
	}
	// Save the newest ownership record, for the next run of colod.
	d.notes.Keep(d.loop.machine.Record(), d.loop.machine.Witness())
}

// act carries out one action, on the loop. Nothing here waits for QEMU, the network or the other
// host. CutSession closes descriptors, and waits only for the goroutines that end because of that.
func (d *Driver) act(a pair.Action) {
	switch a := a.(type) {
	case pair.Moved:
		d.moved(a)
	case pair.Warn:
		d.log.Warn().Str("state", d.loop.machine.State().String()).Msg(a.Text)
	case pair.Note:
		d.say(a.Text)
	case pair.Fault:
		d.log.Error().Msg("bug in the VM's state machine: " + a.Text)

	case pair.ReadRecord:
		d.readRecord(a)
	case pair.Swap:
		d.swapRecord(a)

	case pair.FindQEMU:
		d.workers.qemu.do(func() { d.findQEMU(a) })
	case pair.LaunchQEMU:
		d.launch(a)
	case pair.EndQEMU:
		d.workers.qemu.do(func() { d.endQEMU(a) })
	case pair.PowerDown:
		d.workers.qemu.do(d.powerDown)
	case pair.PauseVM:
		isProtected := d.loop.machine.State() == pair.Protected
		d.workers.qemu.do(func() {
			d.post(pair.VMPaused{Op: a.Op, Err: d.qemu.Load().pauseVM(d.ctx, d.disks.Disks, isProtected)})
		})
	case pair.ContVM:
		d.workers.qemu.do(func() {
			d.post(pair.VMContinued{Op: a.Op, Err: d.qemu.Load().resumeVM(d.ctx)})
		})
	case pair.ResetVM:
		d.workers.qemu.do(func() {
			d.post(pair.VMReset{Op: a.Op, Err: d.qemu.Load().runCommand(d.ctx, "reset the VM", platform.QEMU.SystemReset)})
		})
	case pair.KeepCrash:
		d.workers.qemu.do(func() {
			var screen platform.Screen
			if h := d.qemu.Load(); h != nil {
				screen = h
			}
			d.Crashes.Keep(d.ctx, a.Kind, screen)
		})
	case pair.StopSaving:
		d.disks.StopSaving()
	case pair.Forget:
		d.forget()
	case pair.Choose:
		d.choose(a, d.loop.now(), d.loop.now()+factsWait)
	case pair.Fence:
		d.watchers.Go(func() { d.post(pair.FencedHost{Op: a.Op, Err: d.fence(a.Host)}) })
	case pair.Maintained:
		d.notes.Maintain(a)
	case pair.Wished:
		d.wisher.follow(a.View)
	case pair.Inherit:
		d.notes.Inherit(a)
	case pair.CheckQEMU:
		look := func() { d.post(d.qemu.Load().check(a)) }
		if a.Now {
			d.watchers.Go(look)
		} else {
			d.workers.qemu.do(look)
		}
	case pair.FreeQEMU:
		d.free(a)
	case pair.CutSession:
		d.Sessions.cut(a.Session)
	case pair.Copy:
		d.copyVM(a)
	case pair.Trigger:
		d.trigger(a)

	case pair.Mute:
		d.workers.path.do(func() { d.post(pair.Muted{Op: a.Op, Err: pair.Why(mute(d.cards, a.LetGo))}) })
	case pair.Speak:
		// This host becomes the unprotected primary, and lets the VM's output reach clients. In a
		// takeover, QEMU leaves COLO meanwhile on its own worker, and freed tracks that attempt.
		s, freed := d.Sessions.present, d.loop.freed
		d.workers.path.do(func() {
			isFreedForTakeover := a.How == pair.TakeOver && freed != nil
			// If a checkpoint was under way, the state from which the VM continues is known only
			// when QEMU has left COLO, so the output waits for that. If QEMU never leaves COLO, the
			// next run of colod finds it so.
			mustAwaitQEMU := isFreedForTakeover && s != nil && !s.Quiet()
			if !mustAwaitQEMU && isFreedForTakeover && d.disks.Replicates() {
				// The output may confirm writes that are only in the overlays.
				if !d.workers.qemu.await(freed.saved) {
					return
				}
				// Overlays that cannot be synced usually make QEMU die when it commits them. The
				// output then waits until QEMU has left COLO, so that this host can still yield
				// (yield.go).
				mustAwaitQEMU = !freed.isSaved
			}
			if mustAwaitQEMU {
				if !d.workers.qemu.await(freed.done) {
					return
				}
				// A QEMU with another number was launched since, and the error does not concern it.
				if h := d.qemu.Load(); freed.err != nil && (h == nil || h.id == freed.id) {
					d.post(pair.Speaking{Op: a.Op, Err: "QEMU on this host has not left COLO: " + pair.Why(freed.err), IsUntouched: true})
					return
				}
			}
			d.post(pair.Speaking{Op: a.Op, Err: pair.Why(speak(d.data, a.How, d.log))})
		})
		if a.How == pair.TakeOver {
			// The console's log here continues that of the former primary.
			d.Console.Taken()
		}
	case pair.Unbind:
		d.watchers.Go(func() { d.post(pair.Unbound{Op: a.Op, Err: pair.Why(d.Custody.Unbind(d.ctx, a.Force))}) })
	case pair.Link:
		d.connect(a)
	case pair.FindMoment:
		d.findMoment()
	case pair.Hold:
		d.holdOutput(a)
	case pair.HoldAll:
		d.data.Hold(0, func(error) {}) // only a primary's data path has output to hold
	case pair.MarkStopped:
		d.stats.Stopped(a.At)
		if d.Sessions.present != nil {
			// QEMU discards frames that it reads while it pauses the VM. Deaf gives the data path
			// that interval, so that it can inject the lost TCP segments again.
			d.data.Deaf(d.stats.Began(), a.At)
		}
		d.data.Stopped(a.N, a.At)
		d.noteStopped(a.N)
	case pair.Cover:
		d.cover(a)
	case pair.SecondaryStopped:
		if d.Sessions.present != nil {
			d.Sessions.present.TellStopped()
		}
		d.data.SecondaryStopped(a.At)
	case pair.SecondaryResumed:
		if d.Sessions.present != nil {
			d.Sessions.present.TellResumed(a.At)
		}
		d.data.SecondaryResumed(a.At)

	case pair.Send:
		d.send(a)
	case pair.Answer:
		// The pair machine retries a launch that has failed, and Custody must still allow that.
		d.Custody.Answered(a.ID, a.Err != "" && d.loop.machine.State() != pair.Promoting)
		d.requests.answer(a)
	case pair.Exit:
		close(d.loop.exited)
	}
}

// moved logs and publishes a change of the pair machine's state, and passes it on to the driver's
// parts. The changes into and out of a checkpoint are routine, and are logged only for debugging.
func (d *Driver) moved(a pair.Moved) {
	d.Reports.Generation.Store(d.loop.machine.Record().Generation)
	if isPrimary := a.Role == pair.Primary; d.speaking.Swap(isPrimary) != isPrimary {
		d.clock.Wake()
	}
	now := time.Now()
	routine := a.From == pair.Protected && a.To == pair.Checkpointing || a.From == pair.Checkpointing && a.To == pair.Protected
	if !routine {
		d.loop.since = now
	}
	level := zerolog.InfoLevel
	if routine {
		level = zerolog.DebugLevel
	}
	d.log.WithLevel(level).Stringer("from", a.From).Stringer("state", a.To).Stringer("role", a.Role).
		Uint64("generation", d.loop.machine.Record().Generation).Msg(a.Reason)
	// A switchover has moved the paused VM to the other host, so both hosts have equal disks.
	if s := d.Sessions.present; s != nil && s.disks.Given.Load() && a.From == pair.Switching && a.To == pair.Fenced {
		d.disks.Gave(s.disks)
	}
	// If this host has the VM's last state, its disks are not outdated, although the ownership
	// record does not name this host.
	if !d.history.HasLastState() {
		d.disks.Moved(d.loop.machine, a.To)
	}
	if a.To == pair.Stopped && !d.loop.machine.HasQEMU() {
		d.workers.qemu.do(d.clearDeadQEMU)
	}
	d.reserved.moved(a)
	if a.From == pair.Syncing && a.To == pair.Protected {
		d.versions.Forget(d.loop.machine.Partner())
		d.notePartner()
	}
	d.publish(api.Event{
		Time: now, Pair: d.cfg.Name, From: a.From.String(), State: a.To.String(), Role: a.Role.String(),
		Generation: d.loop.machine.Record().Generation, Reason: a.Reason,
	}, routine)
}

// send sends a message to another host, after adding what only the driver knows. On the primary's
// host, a session begins here, with the request for a secondary (pair.Prepare).
func (d *Driver) send(a pair.Send) {
	msg := a.Msg
	h := d.qemu.Load()
	if st, ok := msg.(pair.Status); ok && h != nil && st.Role == pair.Primary {
		st.Memory, st.SMP = h.size().Memory, h.size().SMP
		msg = st
	}
	if p, ok := msg.(pair.Prepare); ok {
		s, err := session.New(p.Session, a.To)
		if err != nil {
			d.log.Error().Err(err).Msg("cannot make a session's secret")
			return
		}
		s.Ctx = d.entry.Attach(d.fallbacks.Attach(s.Ctx))
		present := protect(s)
		present.disks.Dial = func(ctx context.Context) (net.Conn, error) { return d.Sessions.streams.Dial(ctx, s, peer.ClassDisk) }
		d.Sessions.set(present)
		p.Secret = s.Secret()
		if d.disks.Replicates() { // the other host judges its images by the newest records
			d.history.NoteImages(d.disks.Book.Report())
			p.Identity = d.history.Report()
		}
		// The copy replaces the other host's images. That host is to keep its former images if the
		// disks here may be damaged (KeepFormer), or at least until the copy is complete
		// (Doubtful). Both apply if its images may be better than those here, unless an operator
		// has allowed that they are overwritten.
		p.KeepFormer, p.Doubtful = d.disks.Keeps(a.To)
		if p.Overwrite = d.disks.MayOverwrite(a.To); !p.Overwrite && d.history.MayBeBetter(a.To) {
			p.KeepFormer, p.Doubtful = true, true
		}
		d.describe(&p, h)
		msg = p
	}
	if h, ok := msg.(pair.HandOver); ok && h.Paused && d.Sessions.present != nil {
		d.Sessions.present.disks.Given.Store(true)
	}
	d.network.Send(a.To, d.cfg.Name, msg.Kind(), msg)
}

// offer handles a primary's request for a secondary, and reports whether the pair machine is to see
// the request. It keeps the offered session with its secret. That session becomes the present one
// when the pair machine launches a QEMU for it. If this host has no room for the secondary, or
// lacks the CD images, the request is refused here. disks are the sizes of the VM's disks, if they
// differ from the configured sizes.
func (d *Driver) offer(from string, p pair.Prepare, disks []int64) bool {
	made, err := session.Of(p.Session, from, p.Secret)
	if err != nil {
		d.log.Warn().Err(err).Str("peer", from).Msg("request for a secondary without a usable secret")
		return false
	}
	// The machine type goes into QEMU's command line, where these characters could add options.
	if strings.ContainsAny(p.Machine, ",= \n") {
		d.log.Warn().Str("peer", from).Str("machine", termsafe.Foreign(p.Machine)).Msg("request for a secondary with a machine type that is none")
		return false
	}
	size := machine.SizeOf(d.sizes.Asked(&p))
	d.reserved.vm = uint64(size.Memory)
	otherCD := d.excuseCDs(from, &p)
	if d.qemu.Load() == nil {
		needs := needs(d.Config(), d.domain, nil, size)
		needs.Machine, needs.Accel = cmp.Or(p.Machine, needs.Machine), cmp.Or(p.Accel, needs.Accel)
		why, fetches := d.checkCDs(from, &p)
		if no := d.reserveMemory(needs); len(no) > 0 {
			why, fetches = "host "+d.host+" has no room for the secondary: "+strings.Join(no, "; "), false
		}
		if why == "" {
			if err := hostRoom.Reserve(&d.reserved, cmp.Or(machine.Resized(d.cfg, disks), d.cfg), p.Data); err != nil {
				why = "host " + d.host + " has no room for the secondary: " + err.Error()
			}
		}
		if why != "" {
			if d.loop.machine.State() != pair.Syncing {
				d.reserved.drop()
			}
			if !fetches {
				d.log.Warn().Str("peer", from).Msg(why)
			}
			r := pair.Refused{Session: p.Session, Reason: termsafe.Foreign(why), Cause: pair.CauseOther, Fetches: fetches}
			d.network.Send(from, d.cfg.Name, r.Kind(), r)
			return false
		}
	}
	made.Ctx = d.entry.Attach(d.fallbacks.Attach(made.Ctx))
	if otherCD != "" {
		fallback.OtherCD.Report(made.Ctx, otherCD)
	}
	s := protect(made)
	s.asked, s.size, s.sizes, s.disks.KeepFormer = p, size, disks, p.KeepFormer
	s.disks.Source, s.disks.Overwrite = p.Identity, p.Overwrite
	d.Sessions.offer(s)
	return true
}

// Message takes a message from another host.
func (d *Driver) Message(from, kind string, body []byte) {
	if kind == qemucheck.NoticeKind {
		if err := d.takeNotice(from, body); err != nil {
			d.log.Warn().Err(err).Str("peer", from).Msg("a message from the other host was refused")
		}
		return
	}
	msg, err := pair.DecodeMessage(kind, body)
	if err != nil {
		d.log.Warn().Err(err).Str("peer", from).Msg("a message from the other host was refused")
		return
	}
	d.post(pair.Received{From: from, Msg: sanitizeMessage(msg)})
}

// sanitizeMessage returns a copy of another host's message whose strings are safe to print. These
// strings end up in logs, in events and on terminals, and often contain text from QEMU or from the
// VM.
func sanitizeMessage(msg pair.Message) pair.Message {
	m := reflect.New(reflect.TypeOf(msg)).Elem()
	m.Set(reflect.ValueOf(msg))
	for _, f := range m.Fields() {
		if f.Kind() == reflect.String {
			f.SetString(termsafe.Foreign(f.String()))
		}
	}
	return m.Interface().(pair.Message)
}

// onProxy takes an event of a network card's data path. It is called on that data path's thread.
func (d *Driver) onProxy(card int, ev proxy.Event) {
	switch ev := ev.(type) {
	case proxy.Diverged:
		d.Reports.TakeDivergence(ev, d.cards.Name(card))
		// The code below passes the divergence on to others, so the setting for payloads applies
		// from here on.
		ev.Divergence = d.Reports.Payload.Divergence(ev.Divergence)
		// A divergence is reported again when its exact position is known. Only the first report
		// asks for a checkpoint.
		if d.stats.Diverged(ev.Divergence) {
			d.Reports.Tolerances.Blamed(ev.Rule)
			d.waits.takeDivergence(&ev.Divergence)
			d.loop.box.post(func() { d.requestCover(ev.Reason.String()) })
		}
		d.log.Debug().Stringer("reason", ev.Reason).Str("flow", tally.FlowName(&ev.Key)).Bool("exact", ev.Exact).
			Uint64("position", ev.Position).Str("detail", ev.Detail).Msg("the outputs of primary and secondary differ")
	case proxy.Tolerated:
		d.Reports.Tolerances.Used(ev.Tolerated)
	case proxy.LinkLost:
		if s := d.Sessions.linked.Load(); s != nil {
			d.post(pair.LinkLost{Session: s.Name, Reason: ev.Err.Error()})
		}
	case proxy.InputLost:
		d.log.Warn().Uint64("frames", ev.Frames).Msg("input could not be mirrored; a checkpoint heals it")
		d.post(pair.Diverged{Reason: compare.ReasonLost.String()})
	case proxy.OutputLost:
		d.log.Warn().Uint64("frames", ev.Frames).Msg("the kernel dropped frames of the VM; a checkpoint repairs that")
		d.post(pair.Diverged{Reason: compare.ReasonLost.String()})
	case proxy.Covered:
		d.stats.Covered(ev)
		d.waits.takeCheckpoint(ev.Longest - time.Since(d.stats.Began()))
	case proxy.Talks:
		// In epoch mode, the VM has sent or received something.
		d.loop.box.post(func() {
			d.cadence.Talked()
			d.step(pair.Tick{Now: d.loop.now()})
			d.step(pair.Talks(ev))
			if ev.Sent && endsEpochsAtOutput(d.Config()) {
				d.requestCover("timer")
			}
		})
	case proxy.AdjustedGone:
		d.log.Info().Msg("no rewritten connection is left: the kernel carries the VM's traffic again")
	}
}

// readShutdown returns the reason of a SHUTDOWN event, and whether somebody asked for that end.
func readShutdown(e qmp.Event) (reason string, ok bool) {
	reason, _ = e.ShutdownReason()
	return reason, e.PlannedEnd()
}
