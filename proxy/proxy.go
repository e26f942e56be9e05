package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"colod/compare"
	"colod/internal/frame"
	"colod/internal/sys/pollset"
	"colod/internal/util/loghist"
	"colod/netfilter"
	"colod/proxy/afpacket"
	"colod/proxy/seqadj"
)

// This file has the Proxy with its options, events and statistics, and one turn of its loop. The
// thread is the goroutine that runs the loop (thread.go), and the peer is the data path on the
// other host. A rewritten or adjusted connection has survived a takeover, so its sequence numbers
// are translated (package seqadj). doc.go defines the buffered epoch.

// Path controls the kernel's filters between the VM's tap and the uplink.
type Path interface {
	SetMode(netfilter.Mode) error
	// With WatchOuterPorts and OpenInlet, a secondary keeps the segments that switches flood to its
	// host, for a takeover. netfilter.Path documents them.
	WatchOuterPorts(found func([]net.Interface, error)) (stop func(), err error)
	OpenInlet(port int) (io.WriteCloser, error)
}

// Options configures a Proxy.
type Options struct {
	VM     string           // name of the VM, for logs
	Tap    string           // the VM's tap device
	Uplink string           // the device towards the bridge
	MAC    net.HardwareAddr // address of the VM's network card
	Path   Path             // the kernel's filters between Tap and Uplink

	// HoldMin and HoldMax bound the comparison timeout, which follows the measured cost of a
	// checkpoint. The defaults are 5 ms and 200 ms.
	HoldMin, HoldMax time.Duration

	// Tolerances are the differences between the copies that do not count as divergences; see
	// compare.Config.
	Tolerances []compare.Tolerance
	// Context is how many bytes of each side a divergence shows around the difference; see
	// compare.Config.
	Context int

	// Bridge, if set, lists the MAC addresses that the VM's bridge has learned.
	Bridge func() ([]BridgeEntry, error)

	// In, if set, runs the functions that open sockets, for example in another network namespace.
	In func(func() error) error
	// CountCPU enables Stats.CPU, which costs two system calls per turn of the thread's loop.
	CountCPU bool

	// Log receives the proxy's log messages.
	Log zerolog.Logger
	// SaveAdjusted, if set, receives the table of rewritten connections, so that a later process
	// can pass it to RestoreAdjusted. It receives nil when the table is empty. It is called at a
	// takeover and every few seconds afterwards, on the proxy's thread, and must not block.
	SaveAdjusted func([]byte)

	// Events receives the proxy's events. It is called on the proxy's thread and must not block.
	Events func(Event)
}

// Event is one of Diverged, Tolerated, LinkLost, OutputLost, InputLost, Covered, AdjustedGone and
// Talks.
type Event interface{ event() }

// Diverged reports that the copies' outputs differ, so a checkpoint is needed.
type Diverged struct {
	compare.Divergence
	Again bool // this adds details to an earlier report with the same ID
	// Request names what the client has asked for last, such as "GET /login"; "" if that is not
	// known.
	Request string
}

// Tolerated reports that a rule of Options.Tolerances has hidden a difference.
type Tolerated struct{ compare.Tolerated }

// LinkLost reports that the connection to the peer has ended. A primary's output then waits until
// BecomeUnprotected or a new StartPrimary.
type LinkLost struct{ Err error }

// OutputLost reports that frames of the VM were dropped because the proxy was too slow. A
// checkpoint is needed.
type OutputLost struct{ Frames uint64 }

// InputLost reports that input could not be mirrored. A checkpoint is needed.
type InputLost struct{ Frames uint64 }

// Covered reports the output that a completed checkpoint has released. It is emitted before
// EndCheckpoint returns.
type Covered struct {
	N       uint64        // number of the checkpoint
	Frames  uint64        // frames of the VM that it released
	Bytes   uint64        // size of these frames
	Longest time.Duration // longest wait of one of them; 0 if none was held
}

// Talks reports traffic in a buffered epoch. Each of the two kinds is reported once per epoch. Sent
// means that the VM has sent a frame, which now waits for the next checkpoint. Heard means that it
// has received a frame.
type Talks struct{ Sent, Heard bool }

// AdjustedGone reports that no rewritten connection is left, so the kernel forwards the input
// again. It also forwards the output of an unprotected VM.
type AdjustedGone struct{}

func (Diverged) event()     {}
func (Tolerated) event()    {}
func (LinkLost) event()     {}
func (OutputLost) event()   {}
func (InputLost) event()    {}
func (AdjustedGone) event() {}
func (Talks) event()        {}
func (Covered) event()      {}

// Session holds the parameters of one period of protection. The hosts agree on it over the ctl
// connection.
type Session struct {
	// Key is the key of the digests in descriptors. Each session has a new one.
	Key [16]byte
	// TapFD is a duplicate of QEMU's file descriptor of the tap, or -1. The proxy takes ownership
	// of it.
	TapFD int
	// OpenDetour, if set, lets a primary hold datagrams back while QEMU pauses the VM.
	OpenDetour OpenDetour
}

// Errors that callers test for.
var (
	ErrRole = errors.New("not possible in this role")
	ErrLink = errors.New("net link is lost")
)

// role is what a data path currently does.
type role uint8

const (
	roleIdle        role = iota // no role was given yet, and the path is untouched
	roleMuted                   // output is blocked
	roleUnprotected             // the VM runs unprotected
	rolePrimary                 // output is compared or buffered, then released
	roleSecondary               // output is described to the peer, and not released
	roleOrphan                  // a former primary that only forwards client frames to the peer
)

func (r role) String() string {
	return [...]string{"idle", "muted", "solo", "primary", "secondary", "orphan"}[r]
}

// Proxy is the data path of one network card of a VM, on one host.
type Proxy struct {
	// opt is the configuration. Only Reconfigure changes it after Open, on the thread.
	opt Options
	// dev provides the sockets and the clocks.
	dev Devices
	// log is Options.Log.
	log zerolog.Logger
	// few is log, limited to 20 lines per second, for messages that can come in floods.
	few zerolog.Logger
	// th is the goroutine that runs the data path. It is nil if direct is set.
	th *thread
	// direct is set in a simulation, where the caller runs the data path instead of th.
	direct *Direct

	// The fields below belong to the thread. Other goroutines may use only the atomic ones.

	// role is the current role.
	role role
	// mode is the path's mode as this proxy last set it, or 0 if it has not set one.
	mode netfilter.Mode
	// pool provides the buffers for the VM's frames.
	pool pool
	// seqadj holds the connections that have survived a takeover and must be rewritten.
	seqadj *seqadj.Table
	// addrs holds the VM's addresses, which a takeover announces.
	addrs addresses

	// tapRX captures frames on the tap. Like the next three fields, it is nil while its socket is
	// closed.
	tapRX *rx
	// upRX captures input on the uplink while the kernel does not forward it.
	upRX *rx
	// tapTX queues frames for the VM.
	tapTX *outq
	// upTX queues frames for the network.
	upTX *outq
	// detour carries the input other than TCP, or is nil. It is opened for a primary, and lasts
	// until the sockets are closed.
	detour *detour
	// expectsDatagrams is set if datagrams have come in the epoch before the newest checkpoint.
	expectsDatagrams atomic.Bool

	// pri is the primary's state. It is nil in all roles but rolePrimary.
	pri *primary
	// sec is the secondary's state. It is nil in all roles but roleSecondary.
	sec *secondary
	// owed is the input that the VM must still receive after a takeover, or nil.
	owed *owed
	// isWaitingForDisk is the argument of ExcuseSilence, or nil.
	isWaitingForDisk func() bool
	// background runs what the thread must not wait for.
	background background
	// wantBuffer is the last value of SetBuffered. It is kept for the next StartPrimary.
	wantBuffer bool

	// link is the connection to the peer, or nil.
	link *Link
	// linkMore is set if the link may have unread data that poll would not report.
	linkMore bool
	// linkPaused is set while the link's next messages belong to an epoch that has not begun here.
	// The link is not read meanwhile.
	linkPaused bool
	// formerLink is the link after a promotion, until formerUntil; see readFormerLink. formerMore
	// is its linkMore.
	formerLink  *Link
	formerUntil int64
	formerMore  bool
	// formerOffsets are the offsets with which that link's segments are rewritten.
	formerOffsets map[frame.FlowKey]compare.Adjusted

	// stats holds the counters. The method Stats fills in the other fields.
	stats Stats
	// hold is the distribution of the waits of all frames that the engine released.
	hold loghist.Hist
	// agreed is the distribution of the waits of the frames that were released because both copies
	// agreed.
	agreed loghist.Hist
	// silent is set if the newest checkpoint lies between two buffered epochs, and so is not
	// announced to the peer.
	silent atomic.Bool
	// heldForGood is set by Hold(0) at once, and lasts until the next StartPrimary. The caller may
	// drop disk writes right afterwards, so no later frame may be compared.
	heldForGood atomic.Bool
	// open counts the requests that the primary works on.
	open openRequests
	// agreedData counts the frames with data that both copies have sent.
	agreedData atomic.Uint64
	// missedFrom is the start of the period in which QEMU may have dropped input, by the wall
	// clock. It is 0 if no such period is pending; see Deaf.
	missedFrom atomic.Int64
	// missedTo is the end of that period.
	missedTo atomic.Int64
	// waits counts the released frames that carry data.
	waits atomic.Uint64
	// waited is the total wait of these frames.
	waited atomic.Int64
	// warm is the longest wait since the last call of WarmUp, which resets it.
	warm atomic.Int64
	// houseKeep is when runHousekeeping is due.
	houseKeep int64
	// rxBufs are the buffers of one batch. More are added when a batch fills them all.
	rxBufs [][]byte
	// rxMost is the limit of len(rxBufs).
	rxMost int
	// rxMeta describes the frames in rxBufs, and has the same length.
	rxMeta []afpacket.Meta
	// announceFrom is when the repeated announcements of the VM's addresses began, or 0 if none is
	// scheduled.
	announceFrom int64
	// announced counts the repetitions that were sent since. It indexes announceAgain.
	announced int
	// kernelAt is, in roleUnprotected, the earliest time to return the traffic to the kernel.
	kernelAt int64
	// saveAt is when the rewritten connections must be saved again.
	saveAt int64
	// orphanEnd is when roleOrphan ends.
	orphanEnd int64
	// nowMono is the monotonic time at the start of the current turn or call.
	nowMono int64
	// nowReal is the wall clock's time at the same moment.
	nowReal int64
}

// Open starts the thread of a data path. It touches no device until it is given a role.
func Open(opt Options) (*Proxy, error) {
	if opt.Tap == "" || opt.Uplink == "" || opt.Path == nil {
		return nil, errors.New("open proxy: tap, uplink and path are needed")
	}
	if opt.HoldMin <= 0 {
		opt.HoldMin = defaultHoldMin
	}
	if opt.HoldMax <= 0 {
		opt.HoldMax = defaultHoldMax
	}
	if opt.HoldMax < opt.HoldMin {
		return nil, fmt.Errorf("open proxy: comparison timeout from %v to %v: the first must not be above the second", opt.HoldMin, opt.HoldMax)
	}
	if opt.Events == nil {
		opt.Events = func(Event) {}
	}
	th, err := newThread(opt.CountCPU)
	if err != nil {
		return nil, fmt.Errorf("open proxy: %w", err)
	}
	p := &Proxy{
		opt: opt, dev: kernel{in: opt.In}, log: opt.Log, th: th, seqadj: seqadj.New(),
		few:    opt.Log.Sample(&zerolog.BurstSampler{Burst: 20, Period: time.Second}),
		rxMost: rxBatch,
	}
	p.addBuffers(rxFirst)
	p.addrs.init()
	go th.runLoop(p)
	return p, nil
}

// Close ends the thread. The traffic of an unprotected VM is returned to the kernel, unless
// rewritten connections are left, which would break without the proxy. In that case, and in all
// other roles, the kernel's filters stay as they are. The VM's output is then blocked until another
// process takes over the data path.
func (p *Proxy) Close() error {
	p.th.close()
	<-p.th.done
	return nil
}

// preparePoll adds the file descriptors to wait for to set, and returns the longest time to wait.
func (p *Proxy) preparePoll(set *pollset.Set) time.Duration {
	for _, r := range []*rx{p.tapRX, p.upRX} {
		if r != nil && !p.isThrottled() {
			set.Add(r.FD(), pollset.In, r)
		}
	}
	for _, q := range []*outq{p.tapTX, p.upTX} {
		if q != nil && q.hasUnsent() {
			set.Add(q.tx.FD(), pollset.Out, q)
		}
	}
	if d := p.detour; d != nil {
		if !d.isHeld {
			set.Add(d.rx.FD(), pollset.In, d.rx)
		}
		if d.tx.hasUnsent() {
			set.Add(d.tx.tx.FD(), pollset.Out, d.tx)
		}
	}
	if p.formerLink != nil {
		set.Add(p.formerLink.t.fd, pollset.In, p.formerLink)
	}
	if p.link != nil {
		var ev uint32
		if !p.linkPaused {
			ev |= pollset.In
		}
		if p.link.needsWrite() {
			ev |= pollset.Out
		}
		if ev != 0 {
			set.Add(p.link.t.fd, ev, p.link)
		}
	}
	if p.linkMore && !p.linkPaused || p.formerLink != nil && p.formerMore {
		return 0
	}
	return time.Duration(max(p.findDeadline()-p.dev.Monotonic(), 0))
}

// findDeadline returns when the next turn is due even if no frame or message arrives.
func (p *Proxy) findDeadline() int64 {
	at := p.houseKeep
	if p.detour != nil && p.detour.waitUntil != 0 {
		at = min(at, p.nowMono+tapPoll)
	}
	if p.formerLink != nil {
		at = min(at, p.formerUntil)
	}
	if p.pri != nil {
		if d := p.pri.engine.Deadline(); d != 0 && d < at {
			at = d
		}
	}
	if p.link != nil {
		if d := p.link.findDeadline(); d != 0 && d < at {
			at = d
		}
		if p.sec != nil && p.sec.confirmAt != 0 {
			at = min(at, p.sec.confirmAt)
		}
	}
	return at
}

// runTurn is one turn of the thread's loop: it reads what is ready, runs the timers that are due,
// and sends the results.
func (p *Proxy) runTurn(set *pollset.Set) {
	p.nowMono, p.nowReal = p.dev.Monotonic(), p.dev.Realtime()
	// A file descriptor that is not in the set was opened after the poll, so try it.
	ready := func(fd int) bool {
		return set == nil || set.Ready(fd) || !set.Has(fd)
	}
	if p.link != nil && !p.linkPaused && (p.linkMore || ready(p.link.t.fd)) {
		p.readLink()
	}
	if p.formerLink != nil {
		p.readFormerLink()
	}
	if p.upRX != nil && ready(p.upRX.FD()) {
		p.readUplink()
	}
	hasForwarded := p.detour != nil && p.serveDetour(ready(p.detour.rx.FD()))
	if p.tapRX != nil && (hasForwarded || ready(p.tapRX.FD())) {
		p.readTap()
	}
	if p.pri != nil {
		if d := p.pri.engine.Deadline(); d != 0 && p.nowMono >= d {
			p.pri.engine.Tick(p.nowMono)
		}
		p.pri.applyDecisions(p)
		p.pri.lookForMoment(p.nowMono)
	}
	if p.sec != nil {
		p.sec.sendDescriptions(p)
	}
	if p.nowMono >= p.houseKeep {
		p.runHousekeeping()
	}
	p.flushQueues()
}

// flushQueues sends the queued frames and messages.
func (p *Proxy) flushQueues() {
	if p.detour != nil {
		p.detour.tx.flush(p)
	}
	if p.tapTX != nil {
		p.tapTX.flush(p)
	}
	if p.upTX != nil {
		p.upTX.flush(p)
	}
	if p.link != nil {
		if err := p.link.flush(p.nowMono); err != nil {
			p.loseLink(err)
		}
	}
}

// housekeepingEvery is the interval (ns) of runHousekeeping.
const housekeepingEvery = int64(250e6)

// runHousekeeping does the work that no event triggers. It counts the frames that the kernel has
// dropped, repeats input and announcements, and expires rewritten connections. It returns traffic
// to the kernel when the proxy is not needed for it.
func (p *Proxy) runHousekeeping() {
	p.houseKeep = p.nowMono + housekeepingEvery
	if p.tapRX != nil {
		if n, err := p.tapRX.Drops(); err == nil && n > 0 {
			p.stats.OutputLost += uint64(n)
			p.opt.Events(OutputLost{Frames: uint64(n)})
		}
	}
	p.retransmitInput()
	p.addrs.expireUnused(p.nowMono)
	p.shareAddresses()
	if p.sec != nil {
		p.sec.followAddresses(p)
	}
	p.repeatAnnouncement()
	if p.pri != nil && p.link != nil {
		p.pri.engine.Notify(p.nowMono)
		p.pri.applyDecisions(p)
	}
	if p.role == roleOrphan && p.nowMono > p.orphanEnd {
		p.becomeMuted()
	}
	empty := p.expireAdjusted()
	// Timestamp floors need no check, because the TCP clocks have passed them by kernelAt.
	if p.role == roleUnprotected && p.mode != netfilter.Pass && p.nowMono > p.kernelAt && p.owed == nil && empty {
		was := p.mode
		if err := p.returnToKernel(); err != nil {
			p.log.Error().Err(err).Msg("give the traffic back to the kernel")
		} else if was == netfilter.StealBoth {
			p.reportAdjustedGone()
		}
	} else if p.role == rolePrimary && p.mode == netfilter.StealBoth && empty {
		if err := p.returnInputToKernel(); err != nil {
			p.log.Error().Err(err).Msg("give the input back to the kernel")
		} else {
			p.reportAdjustedGone()
		}
	}
}

// saveEvery is how often (ns) the table of rewritten connections is saved. With an older table, the
// next process would treat connections that have ended as open.
const saveEvery = int64(10e9)

// expireAdjusted forgets rewritten connections that have ended, and reports whether none is left.
func (p *Proxy) expireAdjusted() (empty bool) {
	if !p.seqadj.RewritesOutput() || p.role != roleUnprotected && p.role != rolePrimary {
		return p.seqadj.Len() == 0
	}
	empty = p.seqadj.Expire(p.nowMono)
	if p.pri != nil {
		p.pri.applyDecisions(p) // reports the ended connections to the secondary
	}
	if !empty && p.nowMono >= p.saveAt {
		p.saveAdjusted()
	}
	return empty
}

func (p *Proxy) reportAdjustedGone() {
	p.saveAdjusted()
	p.opt.Events(AdjustedGone{})
}

// saveAdjusted passes the table of rewritten connections to Options.SaveAdjusted.
func (p *Proxy) saveAdjusted() {
	p.saveAt = p.nowMono + saveEvery
	if p.opt.SaveAdjusted == nil {
		return
	}
	if p.seqadj.Len() == 0 {
		p.opt.SaveAdjusted(nil)
		return
	}
	p.opt.SaveAdjusted(p.seqadj.Save())
}

// RestoreAdjusted loads the rewritten connections that an earlier process saved for this VM. Call
// it before RunUnprotected.
func (p *Proxy) RestoreAdjusted(ctx context.Context, saved []byte) error {
	adjusted, err := seqadj.Load(saved)
	if err != nil {
		return err
	}
	return p.callAndWait(ctx, func(reply func(error)) {
		if p.role != roleIdle && p.role != roleMuted {
			reply(newRoleError("restore connections", p.role))
			return
		}
		for _, f := range adjusted {
			p.seqadj.Add(p.nowMono, f)
		}
		reply(nil)
	})
}

// loseLink closes the link after an error, and reports LinkLost.
func (p *Proxy) loseLink(err error) {
	if p.link == nil {
		return
	}
	p.log.Warn().Err(err).Str("role", p.role.String()).Msg("net link lost")
	p.stats.addLink(p.link)
	p.link.close()
	p.link, p.linkMore, p.linkPaused = nil, false, false
	if p.pri != nil {
		p.pri.failWaiters()
		p.pri.closeTap()
	}
	if p.role == roleOrphan {
		p.becomeMuted()
	}
	p.opt.Events(LinkLost{Err: err})
}

// releaseResources closes the link and the sockets when the thread ends; see Close.
func (p *Proxy) releaseResources() {
	if p.link != nil {
		p.link.close()
		p.link = nil
	}
	if p.role == roleUnprotected && (p.mode != netfilter.StealBoth || p.seqadj.Expire(p.dev.Monotonic())) {
		if err := p.returnToKernel(); err != nil {
			p.log.Error().Err(err).Msg("give the traffic back to the kernel")
		}
	}
	p.dropRoles()
	p.closeSockets()
	p.background.stop()
}

// dropRoles discards the state of the primary or secondary, with all frames that it holds.
func (p *Proxy) dropRoles() {
	if p.sec != nil {
		p.sec.close(p)
	}
	if p.pri != nil {
		p.pri.closeTap()
	}
	p.pri, p.sec = nil, nil
	p.releaseDatagrams()
	// The held frames never return to the pool, so start a new pool.
	p.pool = pool{}
}

func (p *Proxy) setMode(m netfilter.Mode) error {
	if p.mode == m {
		return nil
	}
	if err := p.opt.Path.SetMode(m); err != nil {
		return fmt.Errorf("set path of %s to %v: %w", p.opt.Tap, m, err)
	}
	p.mode = m
	return nil
}

// isThrottled reports whether the pool is nearly exhausted. Frames then stay in the kernel.
func (p *Proxy) isThrottled() bool {
	return p.pool.bigMade-len(p.pool.big) > maxBig-2*rxBatch || p.pool.smallMade-len(p.pool.small) > maxSmall-2*rxBatch
}

// callAndWait runs fn on the thread, and waits for the result that fn passes to reply. fn may call
// reply at once or in a later turn.
func (p *Proxy) callAndWait(ctx context.Context, fn func(reply func(error))) error {
	call := func(fn func(reply func(error))) error { return p.th.callAndWait(ctx, fn) }
	if p.direct != nil {
		call = p.direct.callDirectly
	}
	return call(func(reply func(error)) { p.runCall(fn, reply) })
}

// callAsync is callAndWait without the wait. It calls done with the result, on the thread, so done
// must not block. If the proxy is closed, it calls done with ErrClosed at once.
func (p *Proxy) callAsync(fn func(reply func(error)), done func(error)) {
	if !p.postCall(func() { p.runCall(fn, done) }) {
		done(ErrClosed)
	}
}

// runCall updates the clocks, runs fn, and sends what fn has produced.
func (p *Proxy) runCall(fn func(reply func(error)), reply func(error)) {
	p.nowMono, p.nowReal = p.dev.Monotonic(), p.dev.Realtime()
	fn(reply)
	if p.pri != nil {
		p.pri.applyDecisions(p)
	}
	if p.sec != nil {
		p.sec.sendDescriptions(p)
	}
	p.flushQueues()
}

// postCall queues fn for the thread without waiting. It reports whether the thread will run it.
func (p *Proxy) postCall(fn func()) bool {
	if p.direct != nil {
		fn()
		return true
	}
	return p.th.postCall(fn)
}

// Waits returns how many frames with data were released since Open, and their total wait. It reads
// two atomic counters and does not involve the thread.
func (p *Proxy) Waits() (frames uint64, sum time.Duration) {
	return p.waits.Load(), time.Duration(p.waited.Load())
}

// WarmUp returns the longest time that data has waited for the secondary within compare.WarmUp of a
// checkpoint, since the last call. The secondary is slow in that period, because an emulator must
// translate its code again.
func (p *Proxy) WarmUp() time.Duration { return time.Duration(p.warm.Swap(0)) }

// Stats returns the current statistics, or zero values if the proxy is closed.
func (p *Proxy) Stats() Stats {
	ch := make(chan Stats, 1)
	// Allocate here, so that the thread only has to copy.
	delay, hold := new(loghist.Hist), new(loghist.Hist)
	if !p.postCall(func() {
		s := p.stats
		s.Role, s.Mode = p.role.String(), p.mode.String()
		*delay, *hold = p.hold, p.agreed
		s.Delay, s.Hold = delay, hold
		s.HoldP50, s.HoldP99 = p.hold.Quantile(0.5), p.hold.Quantile(0.99)
		s.Rewritten = p.seqadj.Len()
		s.Held = p.pool.countLent()
		s.Addresses = p.addrs.listIPs()
		if p.link != nil {
			s.addLink(p.link)
		}
		if p.pri != nil {
			s.Budget = p.pri.budget
			s.Tolerated = p.pri.engine.Tolerances()
		}
		if s.ByReason != nil {
			by := make(map[string]uint64, len(s.ByReason))
			maps.Copy(by, s.ByReason)
			s.ByReason = by
		}
		ch <- s
	}) {
		return Stats{}
	}
	select {
	case s := <-ch:
		s.Turns, s.CPU = p.th.turns.Load(), time.Duration(p.th.cpu.Load())
		return s
	case <-p.th.done:
		return Stats{}
	}
}

// Stats holds the state of a Proxy and its counters since Open.
type Stats struct {
	Role           string            // the current role
	Mode           string            // the path's current mode
	ReleasedFrames uint64            // frames released to the network
	ReleasedBytes  uint64            // their size, without the virtio-net headers
	Agreed         uint64            // frames released because both copies sent them
	Covered        uint64            // frames released by a checkpoint
	Alone          uint64            // frames released while the VM was unprotected
	MadeAcks       uint64            // acknowledgements that the engine made or lowered
	Mirrored       uint64            // input frames sent to the peer, or received from it
	MirroredBytes  uint64            // their size
	Described      uint64            // primary: frames that the peer has described
	Unanswered     uint64            // primary: checkpoints after a long wait for the secondary
	SecondaryLate  time.Duration     // primary: how long agreed output has waited for a secondary that sent no twin, beyond a fair time
	SecondaryFirst uint64            // primary: frames with data that the secondary had sent first
	PrimaryFirst   uint64            // primary: agreed frames with data that it had sent clearly before the secondary
	Injected       uint64            // input frames injected into the secondary
	Replayed       uint64            // input frames given to this copy a second time
	InputLost      uint64            // input frames that the secondary did not get
	OutputLost     uint64            // frames of the VM dropped before the proxy handled them
	SendErrors     uint64            // socket errors, and frames dropped from a full queue
	Refused        uint64            // frames that the kernel refused to send
	Divergences    uint64            // divergences, each counted once
	ByReason       map[string]uint64 // the same, by reason
	LinkIn         uint64            // bytes received from the peer, after decryption
	LinkOut        uint64            // bytes sent to the peer, before encryption
	HoldP50        time.Duration     // median of Delay
	HoldP99        time.Duration     // 99th percentile of Delay
	Delay          *loghist.Hist     // wait of each released frame: the delay that colod adds
	Hold           *loghist.Hist     // wait of each agreed frame: how far the secondary lags
	Budget         time.Duration     // the current comparison timeout
	Rewritten      int               // connections that have survived a takeover
	Held           int               // frames that are held now
	Turns          uint64            // turns of the thread's loop
	// CPU is the processor time of the turns, without the cost of sleeping and waking. It is 0
	// unless Options.CountCPU is set.
	CPU time.Duration
	// Tolerated counts the uses of each rule in Options.Tolerances in this session. It is nil
	// before the first use.
	Tolerated []compare.ToleranceStats
	// Addresses are the lowest IP addresses that the VM has claimed, for display.
	Addresses []netip.Addr
}

func (s *Stats) addLink(l *Link) {
	s.LinkIn += l.bytesIn
	s.LinkOut += l.bytesOut
}
