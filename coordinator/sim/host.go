package sim

import (
	"encoding/json"
	"time"

	"colod/coordinator/pair"
	"colod/coordinator/pair/identity"
	"colod/coordinator/pair/restart"
	"colod/coordinator/witness"
	"colod/netfilter"
	"colod/proxy"
)

// host is a host: its clocks, its kernel, its QEMU, and one run of colod after the other.
//
// The pair machine (m) and the data path (px) are the real code. This type stands in for the
// driver, the kernel and QEMU. It has no goroutines: the methods kernel and colod schedule
// functions on the simulated clock of the world, which holds all hosts, the witness and the
// clients.
//
// A namesake is a second machine that is switched on under the name of an existing host
// (setback.go). A wish is a stored request to restart the VM. QEMU is "freed" when it leaves COLO,
// its mode of replication, to run unprotected. In buffered epochs, output is not compared, and
// waits for the next checkpoint. bootEpoch is another kind of epoch: a period in the history of a
// disk (package identity).
type host struct {
	w    *world
	i    int
	name string

	powered   bool
	unplugged bool       // its cable to the clients is unplugged
	paused    bool       // the whole host is paused
	late      []deferred // what came while the host or colod was paused
	rate      int64      // of its clock, in 1/1024
	bootAt    int64      // when it was switched on, by the world's clock
	offset    int64      // of its wall clock
	setClock  int64      // the wall clock is set by this much right after QEMU resumes

	// The host's kernel and QEMU.
	mode     netfilter.Mode // what the kernel does with the VM's frames
	tapq     [][]byte       // frames that the guest has not read
	qemu     *qemu
	wallLast int64 // wall clock at the VM's last frame

	// colod.
	up     bool // its process exists
	exited bool // it has ended in order
	// it has confirmed that it will not take over, and has not started a secondary since
	waived  bool
	run     int    // number of its run: what belongs to an earlier one is dropped
	boots   uint64 // how often it was started
	asleep  bool   // the process is paused, but the rest of the host runs
	m       *pair.Machine
	started int64         // when this run began, by the monotonic clock
	tickAt  time.Duration // the pair machine's deadline for which a tick is scheduled; 0: none
	kept    struct {
		on   bool
		why  string
		rev  uint64
		wish restart.Wish
	} // maintenance and the wish, over a restart
	px           *proxy.Direct // the real data path
	dev          *devices
	buffers      bool  // the driver has asked for buffered epochs
	turning      bool  // a turn of the data path is scheduled
	pathAt       int64 // the data path's timer for which a turn is scheduled; 0: none
	adjustedTurn int   // counts the calls of saveAdjusted; only the last one counts
	qemuLane     lane
	pathLane     lane
	arbLane      lane
	sess         *session // the newest session, which may be cut; nil: none yet
	cutSession   string   // the last session that this host has ended; cutAt is when
	cutAt        int64
	image        image
	identity     *identity.Tracker
	queued       *identity.Report // the last one that is being saved
	// the note that the next run of colod finds, if not that of the last run
	restored *pair.Newest
	naming   witness.Record // the last record that was to be replaced by one with a secondary
	// it is a second machine with the name of a host; it reaches only the witness and clients
	namesake bool
	// it is a namesake, and a system backup of the machine that has its place
	isCopy     bool
	bootEpoch  identity.Epoch    // the head of a namesake's history when it was switched on
	found      witness.Record    // the first record that a namesake has replaced
	linkSess   string            // the session to which pipe belongs
	pipe       *pipeEnd          // this host's end of the link between the data paths
	speaking   bool              // Speak is being carried out: the record was won
	emitting   bool              // Promote is sending what was not released
	own        bool              // the VM has its network without colod
	forgot     bool              // pair.Forget has come
	isStartDue bool              // by the stored wish
	answers    map[uint64]string // to the requests that operators have made of this run of colod
	witness    string            // identity of the witness that the host uses, if there are two
	asked      string            // the witness of the present, or the last, run of colod
	freed      bool              // QEMU has left COLO, as far as it was asked to
	freeing    bool              // QEMU is being asked to leave COLO
	unsynced   bool              // QEMU's overlays could not be written then
	onFreed    []func()          // to be called when freeing ends

	peers [maxHosts]peerView
	told  []bool // datagrams whose release was reported to this host
}

// deferred is a function that became due while the host or colod was paused.
type deferred struct {
	run int // of colod; 0: of the kernel
	fn  func()
}

// session is what colod's driver holds of one attempt to protect the VM with one other host.
type session struct {
	name     string
	with     *host  // the other host
	cut      bool   // it has ended, and its connections are closed
	told     uint64 // checkpoints whose end was reported to the data path
	relay    relayPlan
	transfer *transfer // of the newest checkpoint, if the primary runs ahead of it
	onCut    []func()  // to be called when it is cut
}

// mono returns the host's monotonic clock. local converts a duration of the world to that clock,
// and global converts back.
func (n *host) mono() int64          { return n.local(n.w.now - n.bootAt) }
func (n *host) local(d int64) int64  { return d / 1024 * n.rate }
func (n *host) global(d int64) int64 { return d/n.rate*1024 + 1024 }

// wall returns the host's wall clock, in ns.
func (n *host) wall() int64 { return 1_800_000_000*sec + n.mono() + n.offset }

func (n *host) wallTime() time.Time { return time.Unix(0, n.wall()) }

// kernel runs fn d ns from now, unless the host has no power then. A paused host runs it later.
func (n *host) kernel(d int64, fn func()) {
	n.w.after(d, func() {
		switch {
		case !n.powered:
		case n.paused:
			n.late = append(n.late, deferred{0, fn})
		default:
			fn()
		}
	})
}

// colod does fn d ns from now in the present run of colod.
func (n *host) colod(d int64, fn func()) { n.colodRun(n.run, d, fn) }

func (n *host) colodRun(run int, d int64, fn func()) {
	n.w.after(d, func() { n.runInColod(run, fn) })
}

// runInColod runs fn if the given run of colod is alive, and defers it while colod or the host is
// paused.
func (n *host) runInColod(run int, fn func()) {
	switch {
	case n.run != run || !n.up || !n.powered:
	case n.paused || n.asleep:
		n.late = append(n.late, deferred{run, fn})
	default:
		fn()
	}
}

// catchUp runs what was deferred while the host, or colod, was paused.
func (n *host) catchUp() {
	late := n.late
	n.late = nil
	for _, d := range late {
		if d.run == 0 {
			n.kernel(n.w.rng.Int64N(50*us), d.fn)
		} else {
			n.colodRun(d.run, 50*us, d.fn)
		}
	}
	if v := n.qemu; v != nil {
		v.wake()
	}
}

// lane carries out jobs one after the other; each says when it is done.
type lane struct {
	busy bool
	jobs []func(done func())
}

func (l *lane) do(job func(done func())) {
	if l.busy {
		l.jobs = append(l.jobs, job)
		return
	}
	l.start(job)
}

func (l *lane) start(job func(done func())) {
	l.busy = true
	called := false
	job(func() {
		if called {
			return
		}
		called = true
		l.busy = false
		if len(l.jobs) > 0 {
			next := l.jobs[0]
			l.jobs = l.jobs[1:]
			l.start(next)
		}
	})
}

// start runs colod.
func (n *host) start() {
	if n.up || !n.powered {
		return
	}
	w := n.w
	n.boots++
	n.run++
	n.up, n.exited, n.asleep = true, false, false
	n.qemuLane, n.pathLane, n.arbLane = lane{}, lane{}, lane{}
	n.sess, n.linkSess, n.pipe = nil, "", nil
	n.speaking, n.emitting, n.own, n.freed, n.freeing, n.onFreed = false, false, false, true, false, nil
	n.turning, n.pathAt, n.tickAt = false, 0, 0
	n.started, n.answers = n.mono(), map[uint64]string{}
	n.dev = &devices{n: n}
	n.px = proxy.OpenDirect(proxy.Options{VM: "g", Tap: tapName, Uplink: uplinkName, MAC: []byte("\x52\x54\x00\x00\x00\x0a"), Path: n.dev,
		HoldMin: 5 * time.Millisecond, HoldMax: 200 * time.Millisecond, Events: n.pathEvent, SaveAdjusted: n.saveAdjusted}, n.dev)
	cfg := pair.Config{
		VM: "g", Self: n.name, First: n.name == "a", AutoProtect: true, Strict: true, Fencing: w.plan.fencing > 0, FencingRequired: w.plan.fencing > 1,
		RebootCrashed: w.opt.Crashes, IdleInterval: time.Duration(w.plan.idle), CheckpointTimeout: 3 * time.Second, StepTimeout: 5 * time.Second,
		SyncTimeout: 20 * time.Second, TakeoverWait: 5 * time.Second, MaxRestarts: 1000, RetryMax: 4 * time.Second,
	}
	for k := 1; k < w.plan.hosts; k++ {
		cfg.Peers = append(cfg.Peers, w.hosts[(int(n.name[0]-'a')+k)%w.plan.hosts].name)
	}
	last := n.newestNote()
	n.restored = nil
	cfg.Identity = n.openIdentity()
	n.asked = n.witness
	n.m = pair.New(cfg)
	if n.buffers = w.plan.buffered; n.buffers {
		n.m.SetIntervals(cfg.IdleInterval, cfg.IdleInterval/4)
		n.px.SetBuffered(true)
		n.toggle()
	}
	w.logf("%s: colod starts", n.name)
	n.step(pair.Start{Boot: uint64(n.i+1)<<32 | n.boots, Heir: n.image.heir, Last: last})
	if w.opt.Cables {
		n.tellNetwork()
	}
	if n.kept.wish.Stage != 0 {
		n.step(pair.Wished{View: restart.View{Wish: n.kept.wish}})
	}
	if n.kept.on {
		n.step(pair.Ask{Op: pair.OpMaintenance, On: true, Why: n.kept.why, Rev: n.kept.rev})
	}
	w.links()
}

// die ends colod at once. What the kernel does with the VM's frames stays as it is.
func (n *host) die() {
	if !n.up {
		return
	}
	w := n.w
	w.logf("%s: colod dies", n.name)
	// If colod was needed to rewrite the VM's connections, they are lost now.
	n.tear()
	if v := n.qemu; v != nil && v.copies {
		v.copies = false // QEMU gives up a migration that loses its stream, and resumes the VM
		n.kernel(n.w.between(ms, 10*ms), v.resume)
	}
	n.up = false
	n.run++
	if v := n.qemu; v != nil {
		v.breakColo()
	}
	n.leave()
}

// toggle changes between compared and buffered epochs now and then.
func (n *host) toggle() {
	n.colod(n.w.between(100*ms, 3*sec), func() {
		n.buffers = n.w.rnd(2) == 0
		n.px.SetBuffered(n.buffers)
		n.toggle()
	})
}

// saveAdjusted saves the table of rewritten connections, after a delay for the disk. A connection
// that has survived a takeover needs its sequence numbers rewritten, because the client and the new
// primary count differently.
func (n *host) saveAdjusted(b []byte) {
	v := n.qemu
	if v == nil {
		return
	}
	n.adjustedTurn++
	turn := n.adjustedTurn
	v.unsaved, v.saving = true, b
	n.colod(n.w.between(200*us, 10*ms), func() {
		if turn == n.adjustedTurn {
			v.adjusted, v.unsaved = b, false
		}
	})
}

// tear notes that connections which were to be rewritten after a takeover end with this run of
// colod (see saveAdjusted). The next run cannot know how to rewrite them if this host has the
// secondary, or if the newest table has not reached the disk. The simulation accepts that loss:
// mend marks the connections as lost, and their clients give them up.
func (n *host) tear() {
	if v := n.qemu; v != nil && v.alive && (n.role() == "secondary" || v.unsaved) {
		v.torn = true
	}
}

// mend lets clients give up the connections that tear has marked. It is called when the VM's output
// is about to be released.
func (n *host) mend() {
	if v := n.qemu; v != nil && v.torn {
		v.torn = false
		n.w.stats.Torn++
		n.w.vmLost()
	}
}

// leave closes the connections that colod's process had.
func (n *host) leave() {
	if e := n.pipe; e != nil && !e.closed {
		e.closed = true
		if n.powered {
			e.hangUp()
		}
	}
	n.pipe, n.dev, n.px = nil, nil, nil
	for j := range n.peers {
		n.peers[j] = peerView{}
		n.w.ctlBreak(n.i, j)
	}
	n.w.links()
}

// crash cuts the host's power.
func (n *host) crash() {
	n.w.logf("%s: the node dies", n.name)
	n.powered = false
	if v := n.qemu; v != nil {
		v.kill(false)
	}
	n.up = false
	n.run++
	n.leave()
	n.qemu, n.tapq, n.late = nil, nil, nil
	n.mode, n.paused, n.asleep = 0, false, false
}

// boot switches the host on, and starts colod.
func (n *host) boot() {
	if n.powered {
		return
	}
	n.powered = true
	n.bootAt = n.w.now
	n.start()
}

// awake reports whether colod runs on this host and is not paused.
func (n *host) awake() bool { return n.up && !n.exited && !n.paused && !n.asleep }

// endHost shuts the host down as systemd does: first colod, then what is left.
func (n *host) endHost() {
	if n.awake() {
		n.step(pair.Quit{})
	}
	n.w.after(n.w.between(0, 100*ms), n.crash)
}

// post gives the pair machine an event a little later.
func (n *host) post(ev pair.Event) { n.colod(n.w.between(us, 100*us), func() { n.step(ev) }) }

// step gives the pair machine an event and carries out what it wants done. Like the driver, it
// first gives the machine the time, and at the end schedules a tick for the machine's next
// deadline.
func (n *host) step(ev pair.Event) {
	if !n.up || n.exited {
		return
	}
	w := n.w
	w.stats.Steps++
	now := time.Duration(n.mono() - n.started)
	acts := n.m.Step(pair.Tick{Now: now})
	n.saveHistory()
	for _, a := range acts {
		n.act(a)
	}
	if _, tick := ev.(pair.Tick); !tick {
		if r, ok := ev.(pair.Received); ok {
			// A request for a secondary begins a session on a host that is ready.
			if p, ok := r.Msg.(pair.Prepare); ok && n.m.State() == pair.Ready {
				n.begin(p.Session, w.byName(r.From))
			}
		}
		n.show("<-", ev)
		acts = n.m.Step(ev)
		n.saveHistory()
		for _, a := range acts {
			n.act(a)
		}
	}
	w.checkAlone()
	if !n.up || n.exited {
		return
	}
	if d := n.m.Deadline(); d != 0 && d != n.tickAt {
		n.tickAt = d
		n.colod(n.global(max(int64(d-now), 0)), func() {
			if n.tickAt == d {
				n.tickAt = 0
				n.step(pair.Tick{})
			}
		})
	}
}

// begin makes a session the present one.
func (n *host) begin(name string, with *host) {
	n.endSession(n.sess)
	n.sess = &session{name: name, with: with}
}

// endSession cuts the session's relay, and ends whatever waits for the other host.
func (n *host) endSession(s *session) {
	if s == nil || s.cut {
		return
	}
	s.cut = true
	n.cutSession, n.cutAt = s.name, n.w.now
	for _, fn := range s.onCut {
		fn()
	}
	s.onCut = nil
	if v := n.qemu; v != nil {
		v.breakColo()
	}
}

// partnerHost returns the other host of the present session.
func (n *host) partnerHost() *host {
	if n.sess == nil {
		return nil
	}
	return n.sess.with
}

// message gives another host's message to the pair machine. Now and then it encodes and decodes the
// message first, as the wire would.
func (n *host) message(from *host, msg pair.Message) {
	if n.w.rnd(64) == 0 {
		b, err := json.Marshal(msg)
		if err == nil {
			msg, err = pair.DecodeMessage(msg.Kind(), b)
		}
		if err != nil {
			n.w.fail("model", "%s sends what cannot be read: %v", from.name, err)
			return
		}
	}
	n.step(pair.Received{From: from.name, Msg: msg})
}

func diverged(reason string) pair.Event    { return pair.Diverged{Reason: reason} }
func linkLost(s, reason string) pair.Event { return pair.LinkLost{Session: s, Reason: reason} }
func talks(ev proxy.Talks) pair.Event      { return pair.Talks(ev) }
