// Package pair is the state machine of one protected VM on one host. It decides when the VM is
// started, copied and checkpointed, and which host continues after a failure.
//
// The machine is pure: events go in (event.go), actions come out (action.go), and it has no clock,
// no goroutine and no randomness. Package driver feeds it and carries out its actions. The machines
// of a VM's hosts exchange messages (message.go). state.go lists the states and their transitions.
//
// The machines and the witness's ownership record together keep the invariant of this package: a
// host releases the VM's output without a secondary only while the record names that host as
// primary and no host as secondary. Everything else, heartbeats and messages included, only decides
// how soon something happens.
//
// Words that all files of the package use:
//
//   - The record is the ownership record. A swap is a compare-and-swap of it at the witness, and
//     each write raises its generation.
//   - A session is one copy of the VM to a secondary, and the protection that follows. The partner
//     is the session's other host.
//   - To free QEMU is to make it leave COLO, so that it runs without its peer.
//   - The data path carries the VM's network frames, and can compare, hold or block its output.
//   - A reason is the sentence that explains a state to people. A function that can refuse returns
//     why it refuses, and "" if it does not.
package pair

import (
	"fmt"
	"time"

	"colod/coordinator/pair/identity"
	"colod/coordinator/pair/internal/coldstart"
	"colod/coordinator/pair/internal/ownership"
	"colod/coordinator/witness"
)

// restartMemory is how long a VM has to run unprotected for earlier deaths of its QEMU to be
// forgotten.
const restartMemory = 10 * time.Minute

// Machine is the state machine. New makes one. It must not be copied, and is not safe for
// concurrent use.
//
// Machine itself routes events, accepts operators' requests and makes the transitions (the methods
// toReady, toClaiming and so on). The rest is divided between parts and handlers.
type Machine struct {
	cfg    Config
	boot   uint64 // identifies this run of colod
	state  State
	role   Role
	reason string

	// Parts. Each keeps one kind of knowledge, and does not know Machine.
	out      outbox
	clock    clock
	owner    ownership.Tracker
	disks    coldstart.Disks
	peers    peerSet
	requests requestQueue
	qemu     localQEMU
	path     dataPath
	ckpt     checkpointer
	choice   chooser
	crash    crash
	net      network
	maint    maintenance
	hold     startHold
	// damage says which host's images are known to be damaged, if any.
	damage Damaged

	// Handlers. Each keeps the data of one state, or of an operation that spans several states, and
	// handles its events. They point back to Machine, to use the parts and to make transitions.
	// Those that are not named for a state do this:
	//   - planner carries out switchovers, failovers, migrations and releases.
	//   - handover moves the VM away before this host shuts down.
	//   - shutdown shuts the VM down by its power button.
	//   - namesakes acts when two machines have the same host name.
	//   - selection decides on which host's disks the VM continues.
	//   - drain empties this host for maintenance.
	//   - wish completes a restart of the VM on whichever host survives.
	//   - remedy gives up a faulty or slow secondary, or lets the secondary replace such a primary.
	idle      idleState
	ready     readyState
	syncing   syncingState
	secondary secondaryState
	claiming  claimingState
	promoting promotingState
	stopped   stoppedState
	switching switchingState
	planner   planner
	handover  handover
	shutdown  shutdown
	namesakes namesakes
	selection selection
	drain     draining
	wish      wishing
	remedy    remedy

	// A session is one synchronisation and the protection that follows from it.
	session  string
	partner  string // the other host of the session
	sessions uint32 // how many sessions this run of colod has begun
	// (primary) why the session is broken, while it is not decided yet which copy continues; "" if
	// the session is intact
	unusable string

	fence          fencing
	forced         bool          // this host runs the VM unprotected without having won the record
	startRequested bool          // an operator wants the VM started, even in maintenance
	saving         bool          // the VM's memory is being saved, or about to be
	restarts       int           // how often in a row QEMU has died without a secondary
	unprotectedAt  time.Duration // when Unprotected was last entered

	quit, exited bool   // Quit has come; Exit was emitted
	quitWhy      string // set with quit
}

// New makes a pair machine; the first event must be Start.
func New(cfg Config) *Machine {
	cfg.defaults()
	m := &Machine{cfg: cfg, state: Idle, reason: "colod starts"}

	m.owner = ownership.New(cfg.VM, cfg.Self, cfg.Identity)
	m.disks = coldstart.New(cfg.VM, cfg.Self, cfg.TakeoverWait, &m.owner)
	m.peers = peerSet{cfg: &m.cfg, out: &m.out, clock: &m.clock, owner: &m.owner}
	m.requests = requestQueue{cfg: &m.cfg, out: &m.out, owner: &m.owner, peers: &m.peers}
	m.qemu = localQEMU{out: &m.out, clock: &m.clock}
	m.path = dataPath{out: &m.out}
	m.ckpt = checkpointer{cfg: &m.cfg, out: &m.out, clock: &m.clock}
	m.choice = chooser{cfg: &m.cfg, out: &m.out, clock: &m.clock, peers: &m.peers}
	for _, name := range cfg.Peers {
		m.peers.ensure(name)
	}

	m.idle.m, m.ready.m, m.syncing.m, m.secondary.m, m.claiming.m = m, m, m, m, m
	m.promoting.m, m.stopped.m, m.switching.m, m.planner.m, m.handover.m, m.shutdown.m = m, m, m, m, m, m
	m.namesakes.m, m.selection.m, m.drain.m, m.wish.m, m.remedy.m = m, m, m, m, m
	return m
}

// State is the present state.
func (m *Machine) State() State { return m.state }

// Role is the present role.
func (m *Machine) Role() Role { return m.role }

// Reason is the sentence that goes with the present state.
func (m *Machine) Reason() string {
	if m.clock.isSet(timerGrace) && !m.handover.down {
		return m.reason + "; " + beingShutDown + ", and has " + m.shutdown.grace.String() + " for that"
	}
	if m.drain.on && m.state == Ready {
		return m.reason + "; " + hostIsDrained
	}
	if why := m.Halted(); why != "" {
		return m.reason + "; " + why
	}
	if m.qemu.slow.why != "" {
		return m.reason + "; " + m.qemu.slow.why
	}
	if m.remedy.hasAsked {
		return m.reason + "; that host is given up as soon as it or the witness agrees: " + m.remedy.dropWhy
	}
	if m.syncing.repeatsRefused() {
		return m.reason + "; at the last attempt, " + m.syncing.refusal
	}
	return m.reason
}

// Record is the ownership record as last seen.
func (m *Machine) Record() witness.Record { return m.owner.Record }

// Witness is the identity of the witness that Record comes from; "" until it is known.
func (m *Machine) Witness() string { return m.owner.Witness }

// Session is the present session, or "".
func (m *Machine) Session() string { return m.session }

// HasQEMU reports whether a QEMU of this VM runs on this host.
func (m *Machine) HasQEMU() bool { return m.qemu.id != 0 }

// Deadline is the time of the next Tick that matters; 0 = none.
func (m *Machine) Deadline() time.Duration { return m.clock.nextDeadline() }

// Step takes one event and returns what is to be done, in order. The slice
// is the caller's.
func (m *Machine) Step(ev Event) []Action {
	m.out.actions = nil
	if t, ok := ev.(Tick); ok {
		if t.Now > m.clock.now {
			m.clock.now = t.Now
		}
		for {
			t, ok := m.clock.popExpired()
			if !ok {
				break
			}
			m.dispatch(expired{t})
		}
	} else {
		m.dispatch(ev)
	}
	m.settle()
	return m.out.actions
}

// dispatch applies the rules that hold in every state, then the state's own.
func (m *Machine) dispatch(ev Event) {
	ev = m.rejectStaleRecord(ev)
	if !m.observe(ev) {
		return
	}
	// A planned operation, such as a release, may take the event before the state does (ops.go).
	if m.planner.step != planNone {
		if o := operationOf(m.planner.op); o != nil && o.step != nil && o.step(&m.planner, ev) {
			return
		}
	}
	switch m.state {
	case Idle:
		m.idle.handleEvent(ev)
	case Ready:
		m.ready.handleEvent(ev)
	case Syncing:
		if m.role == Primary {
			m.syncing.handleAsPrimary(ev)
		} else {
			m.syncing.handleAsSecondary(ev)
		}
	case Protected, Checkpointing:
		if m.role == Primary {
			m.stepProtectedPrimary(ev)
		} else {
			m.secondary.handleEvent(ev)
		}
	case Claiming:
		m.claiming.handleEvent(ev)
	case Promoting:
		m.promoting.handleEvent(ev)
	case Unprotected:
		m.stepUnprotected(ev)
	case Stopped:
		m.stopped.handleEvent(ev)
	case Fenced:
		m.stepFenced(ev)
	case Switching:
		m.switching.handleEvent(ev)
	}
}

// settle runs after every event. It advances the operations that span several states, such as a
// handover. After Quit, it also ends the pair machine once nothing is under way, or once the
// machine only waits for a witness that does not answer.
func (m *Machine) settle() {
	// After a power cut, a VM may have to wait for other VMs to start (hold.go). That order no
	// longer applies once a QEMU has run here.
	m.hold.isPast = m.hold.isPast || m.qemu.id != 0
	// A stranger is a host that uses another witness, and may run the VM too (stranger.go).
	m.yieldToStranger()
	m.wish.advance()
	m.shutdown.advance()
	m.handover.advance()
	// Move the VM if clients would reach it better on the other host.
	m.moveIfUnreachable()
	m.selection.advance()
	m.announceIdentity()
	if !m.quit || m.exited {
		return
	}
	// The witness does not answer, and the time to wait for it (QuitWait) is over.
	hasGivenUpOnWitness := m.owner.WitnessDown && !m.clock.isSet(timerQuit)
	switch m.state {
	case Ready:
		// A waiver is a former secondary's promise not to take over, with which the primary can
		// continue without the witness (waived.go). This host gives it only after it has withdrawn
		// its stored note that its disks are current. SaveOp is not 0 while that note is written.
		if m.disks.SaveOp != 0 {
			return // the primary may wait for the waiver that follows: see findWaiver
		}
	case Unprotected, Idle:
	case Promoting:
		if !m.promoting.awaitsRetry() {
			return
		}
	case Stopped:
		switch {
		case m.stopped.settled:
		case hasGivenUpOnWitness && m.qemu.isGone():
			m.out.warn("colod is stopping and the witness does not answer, so the VM's shutdown is not recorded. The next colod here records it. Until then, another host that does not know of it may start the VM again")
		default:
			return
		}
	case Protected, Checkpointing, Claiming:
		// A protected secondary leaves these states without the witness. A primary and a claiming
		// host need the witness, and end here only once they have waited for it in vain.
		if m.role != Primary && m.state != Claiming || !hasGivenUpOnWitness {
			return
		}
		// Whoever reaches the witness first continues with the VM: the other host, or the next
		// colod here.
		m.out.warn("colod is stopping, the witness does not answer, and the ownership record still says " + m.owner.Record.String() + ". The VM's output is blocked until colod on either host reaches the witness")
	default:
		return
	}
	m.exited = true
	m.requests.refuseAll(m.quitWhy)
	m.out.emit(Exit{})
}

// become moves to a state, and resets the data and timers that belong to the old state.
func (m *Machine) become(s State, r Role, reason string) {
	if !legal[[2]State{m.state, s}] {
		text := fmt.Sprintf("illegal move from %s to %s: %s", m.state, s, reason)
		if m.cfg.Strict {
			panic(text)
		}
		m.out.emit(Fault{Text: text})
	}
	from := m.state
	routine := routine(from, s)
	// the reason may come from a record, with that record's marks
	reason = ownership.FormatRestart("", identity.StripMark(reason))
	m.state, m.role, m.reason = s, r, reason
	m.syncing.isImageRefused = false
	if r == Secondary && routine {
		// A checkpoint that begins or ends here says nothing of what the secondary waits for.
		m.clock.clearStateTimers(timerSuspect, timerPoll)
	} else if routine {
		m.clock.clearStateTimers(timerRemedy)
	} else {
		m.clock.clearStateTimers()
		m.secondary.suspicion, m.secondary.dismissal, m.remedy.remedyState = "", "", remedyState{}
	}
	m.unusable, m.switching.fault = "", ""
	if s != Protected && s != Checkpointing {
		m.secondary.heldTakeover, m.secondary.mustConfirm, m.secondary.isChosen = "", false, false
	}
	m.qemu.checking = 0
	if m.planner.step != planChoose {
		m.choice.op = 0 // a choice of a host that the old state asked for no longer counts
	}
	switch s {
	case Ready, Stopped, Fenced:
		m.qemu.keepPaused, m.qemu.resumeWhenFreed, m.qemu.unmanaged = false, false, false
		m.forced, m.startRequested, m.choice.restore, m.disks.Forced = false, false, false, false
		m.clock.clear(timerForce)
		m.cfg.Identity.Leave() // this host no longer has the VM
	}
	m.out.emit(Moved{From: from, To: s, Role: r, Reason: reason})
	m.planner.followTransition(s)
	if !routine {
		m.sendStatus()
	}
	m.requests.answerTransition(s, m.reason, m.promoting.how)
}

// routine reports whether a transition is the beginning or the end of a checkpoint of a protected
// VM. There can be hundreds of them per second, so no status is sent for them.
func routine(from, to State) bool {
	protected := func(s State) bool { return s == Protected || s == Checkpointing }
	return protected(from) && protected(to)
}

// launchQEMU launches QEMU. With incoming, QEMU waits for the primary's state. Otherwise it boots
// the VM.
func (m *Machine) launchQEMU(incoming bool) {
	m.qemu.launching = m.out.newOp()
	m.path.muted = false // the data path will have a role
	m.qemu.keepPaused, m.qemu.resumeWhenFreed = false, false
	m.requests.answer(OpPause, "QEMU is started again")
	a := LaunchQEMU{Op: m.qemu.launching, Incoming: incoming, Chosen: m.disks.Forced && !incoming}
	if incoming {
		a.Session, m.qemu.coldStartAt = m.session, 0
	} else {
		m.qemu.coldStartAt = max(m.clock.now, 1)
		m.wish.noteBoot()
	}
	m.out.emit(a)
}

// endQEMU ends the local QEMU, or lets it go if the VM is being released from colod.
func (m *Machine) endQEMU() {
	m.qemu.clearSlowness()
	m.qemu.ending = m.out.newOp()
	m.out.emit(EndQEMU{Op: m.qemu.ending, LetGo: m.stopped.isReleasingQEMU()})
}

// mute blocks the VM's output, or connects the VM directly to its network if it is being released
// from colod.
func (m *Machine) mute() {
	m.path.block(m.stopped.isReleasingQEMU())
}

// cutSession closes the session's relays, and forgets the session and its checkpoint.
func (m *Machine) cutSession() {
	if m.session != "" {
		m.out.emit(CutSession{Session: m.session})
		m.session, m.partner = "", ""
	}
	m.ckpt.reset()
}
