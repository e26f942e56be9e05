package compare

import "colod/internal/frame"

// This file has the Engine's state, its flow table, and its entry points for frames. doc.go defines
// the terms round, piece, twin, envelope and watermark. A snapshot is the engine's saved state,
// with which a recording begins (snapshot.go).

// Engine compares the output of the primary with that of the secondary, and releases it.
//
//	           EndCheckpoint
//	unprotected -----------> comparing      In both states, every frame is queued from
//	  ^                          |          BeginCheckpoint to EndCheckpoint or AbortCheckpoint.
//	  +--------- Solo -----------+
//
// A new Engine treats the VM as unprotected until the first checkpoint ends: it releases every
// frame at once, and only learns the flows. The caller must have the authority for that. All times
// are nanoseconds of one monotonic clock, and frames also carry the kernel's timestamp. Results are
// collected in Out.
//
// The order and the kinds of the fields, and of all that they refer to, are the format of
// snapshots. See layout.go before you change a field. Snapshots omit the fields that NewEngine
// sets, that are empty between calls, or that only save time.
type Engine struct {
	// cfg is the configuration, with defaults filled in.
	cfg Config `snapshot:"-"`
	// dig computes the digests of the primary's bytes.
	dig *digester `snapshot:"-"`
	// out collects the results until the caller resets it.
	out Out `snapshot:"-"`
	// hold is the comparison timeout; see SetBudget. It is always positive.
	hold int64
	// resumed is when the last checkpoint ended.
	resumed int64
	// slow is how often the timeout is doubled during WarmUp; see computeTimeout. Always
	// slow <= maxSlow.
	slow uint

	// unprotected is set while output is released without comparison.
	unprotected bool
	// buffer is set in a buffered epoch, in which only a checkpoint releases output. It is never
	// set together with unprotected.
	buffer bool
	// next is the value that buffer takes when the next checkpoint ends.
	next bool
	// holding is set during a checkpoint. New frames go to queued meanwhile.
	holding bool
	// epoch counts the checkpoints that have ended.
	epoch uint32
	// round is the number of the current round, from 1. It grows with each epoch, when a checkpoint
	// is aborted, and when none has followed a report. Fields that store a round expire in this
	// way, without being cleared.
	round uint32

	// flows is the flow table. It has at most 2*cfg.MaxFlows entries.
	flows map[frame.FlowKey]*flow
	// ring holds the same flows, for eviction.
	ring []*flow
	// hand is the index in ring at which evictFlow continues.
	hand int
	// crowded is the round in which evictFlow found no idle flow. It does not search again in that
	// round.
	crowded uint32 `snapshot:"-"`
	// recent is a cache in front of flows.
	recent recent[flow] `snapshot:"-"`
	// sids maps the describer's flow numbers to flows. sids[i] is for number sidOff+i.
	sids []sidEntry
	// sidOff is the number of sids[0]. Lower numbers belong to past epochs.
	sidOff uint32
	// sidUsed is the index after the last entry of sids that a descriptor of this epoch has used.
	// Always sidUsed <= len(sids).
	sidUsed int

	// held lists the frames that wait for the secondary, in order of arrival. Each is also
	// referenced by its flow.
	held frameList
	// queued lists the frames that wait for the end of a checkpoint, in order of arrival. They have
	// not been compared yet.
	queued frameList
	// owed lists the flows in which the primary has acknowledged more than the secondary, or more
	// than was released to the client.
	owed timerList
	// swait lists the flows with output from the secondary only.
	swait timerList
	// syns lists the flows whose SYN may still be held. Received retries them.
	syns []*flow
	// dirty lists the flows whose watermark the next Out sends.
	dirty []*flow
	// soft lists the flows whose watermark can wait for the next Notify.
	soft []*flow
	// late lists the flows whose comparison is postponed to the end of the batch.
	late []*flow
	// lateAt is the time of the newest postponed event.
	lateAt int64
	// npieces counts the secondary's unmatched pieces and datagrams in this epoch, over all flows.
	// Housekeeping datagrams do not count.
	npieces int
	// sent counts all messages that were ever put in Out.
	sent uint64
	// received counts those that the peer has confirmed. It never decreases.
	received uint64
	// early holds descriptors of the next epoch that arrived before the checkpoint ended here.
	early []Descriptor
	// nextID is the last ID that was given to a divergence or a doubt.
	nextID uint32
	// reported holds, for each reason, the round of the last divergence that concerned no flow.
	reported [reasonEnd]uint32
	// reports holds the divergences that wait for the secondary's raw bytes, at most maxReports.
	reports []report
	// silentAt is when the first divergence of this round was reported, or 0 if none was. Timeouts
	// pause for reportAgain from then on.
	silentAt int64
	// doubts maps the ID of each open doubt to its flow. It has at most maxDoubts entries.
	doubts map[uint32]*flow
	// tolerated counts the uses of each rule in cfg.Tolerances. It is nil before the first use.
	tolerated []ToleranceStats
	// stats holds the counters. The method Stats fills in the gauges.
	stats Stats

	// judge weighs the evidence that a twin will never arrive; see evidence.go.
	judge judge `since:"evidence"`
	// holdMax is Config.HoldMax. With 0, only maxSlow limits the timeout.
	holdMax int64 `since:"evidence"`
	// warmWait is the longest wait for the secondary during the WarmUp of this epoch.
	warmWait int64 `since:"evidence"`
	// timerOnly is set if the engine was restored from a snapshot without evidence. Only the timeout
	// then ends a wait.
	timerOnly bool `since:"evidence"`
	// hasty is set if the engine was restored from a snapshot before layoutStall; see hasty.go.
	hasty bool `since:"stall"`
	// inOrder is set if the engine was restored from a snapshot before layoutHoles; see inorder.go.
	inOrder bool `since:"holes"`
	// lenient is set if the engine was restored from a snapshot before layoutEnvelopes; see
	// lenient.go.
	lenient bool `since:"envelopes"`
	// peerOmitsEnvelopes is set once the describer has described a frame without its envelope, as
	// that of release e72ed8ef does. Envelopes are then not compared.
	peerOmitsEnvelopes bool `since:"envelopes"`
	// reroutes holds the changes of route in the primary's connections; see reroute.go.
	reroutes reroutes `since:"envelopes"`
	// coveredReroutes is the value of reroutes at the last checkpoint.
	coveredReroutes reroutes `since:"envelopes"`
}

// sidEntry is the engine's state for one of the describer's flow numbers.
type sidEntry struct {
	key   frame.FlowKey // from the FlowDef
	fl    *flow         // nil before the number's first use, and after the flow has lost it
	stale bool          // the number's connection is over, so its descriptors are ignored
}

// Stats holds the engine's gauges, and its counters since it was created.
type Stats struct {
	Flows        int    // flows in the table now
	HeldFrames   int    // frames that are held or queued now
	HeldBytes    int64  // their size
	Pieces       int    // unmatched pieces and datagrams of the secondary now
	Epoch        uint32 // checkpoints that have ended
	Released     uint64 // frames released
	Bytes        uint64 // their size, including virtio-net headers
	Agreed       uint64 // releases with WhyAgreed
	Covered      uint64 // releases with WhyCovered
	Solo         uint64 // releases with WhySolo
	Acks         uint64 // acknowledgements that the engine made or lowered
	Cut          uint64 // releases of a part of a frame
	Asks         uint64 // requests for a digest
	Repeated     uint64 // retransmissions of the primary that were freed as redundant
	Merged       uint64 // acknowledgements of the primary that were merged into later ones
	Reset        uint64 // frames freed unreleased because the client had reset the connection
	Refused      uint64 // frames freed unreleased because a bound, already reported, was exceeded
	Evicted      uint64 // flows evicted from the table
	Stale        uint64 // descriptors of an epoch or connection that is over
	Diverged     uint64 // divergences reported
	EarlyDropped uint64 // descriptors of the next epoch that were dropped for lack of room
}

// NewEngine returns an engine that treats the VM as unprotected.
func NewEngine(cfg Config) *Engine {
	cfg = cfg.withDefaults()
	e := &Engine{cfg: cfg, dig: newDigester(cfg.Key), hold: int64(cfg.Hold), unprotected: true, round: 1, sidOff: 1,
		holdMax: int64(cfg.HoldMax), judge: judge{cost: int64(firstCost)},
		flows: make(map[frame.FlowKey]*flow), recent: newRecent[flow]()}
	e.owed.of = func(fl *flow) *timer { return &fl.owed }
	e.swait.of = func(fl *flow) *timer { return &fl.swait }
	return e
}

// Out returns the results since they were last Reset. It first finishes the postponed comparisons
// and adds the pending watermarks, so call it after each batch of input.
func (e *Engine) Out() *Out {
	e.finishAllPostponed(e.lateAt)
	for i, fl := range e.dirty {
		fl.dirty = false
		e.dirty[i] = nil
		if !fl.dead && fl.epoch == e.epoch && fl.sid != 0 && !e.unprotected {
			e.sendWatermark(fl)
		}
	}
	e.dirty = e.dirty[:0]
	return &e.out
}

// Stats returns the current statistics.
func (e *Engine) Stats() Stats {
	s := e.stats
	s.Flows, s.Epoch, s.Pieces = len(e.flows), e.epoch, e.npieces
	s.HeldFrames, s.HeldBytes = e.held.n+e.queued.n, e.held.bytes+e.queued.bytes
	return s
}

// Epoch returns the number of checkpoints that have ended.
func (e *Engine) Epoch() uint32 { return e.epoch }

// Primary takes a frame of the primary. Frames must come in the kernel's order, with f.P parsed.
// The engine borrows f; see Frame.
func (e *Engine) Primary(now int64, f *Frame) {
	f.link = heldLink{arrived: now}
	if e.holding || e.buffer {
		if e.refuseIfFull(now, f) {
			return
		}
		f.link.wait = waitQueue
		e.queued.push(f)
		return
	}
	fl := *e.recent.findOutputSlot(&f.P)
	if fl == nil || fl.epoch != e.epoch || !f.P.IsOutputOf(&fl.key) {
		fl = e.lookupFlow(f.P.Key(true), true)
	}
	fl.touched = true
	e.finishPostponed(now, fl)
	fl.pTime = f.KTime
	e.noteEnvelope(f)
	if f.P.Kind == frame.KindTCP {
		e.handlePrimaryTCP(now, fl, f)
		return
	}
	e.handlePrimaryDatagram(now, fl, f)
}

// Input takes the headers of a frame that a client sends to the VM.
func (e *Engine) Input(now int64, p *frame.Parsed) {
	if p.Kind != frame.KindTCP {
		return
	}
	if fl := e.lookupFlow(p.Key(false), false); fl != nil {
		e.finishPostponed(e.lateAt, fl)
		e.handleClientTCP(fl, p)
		if p.End > p.Payload {
			fl.asked = now
		}
	}
}

// holdFrame adds f to the held frames, with w as the reason. It returns false if f was refused and
// freed.
func (e *Engine) holdFrame(now int64, fl *flow, f *Frame, w wait) bool {
	if e.refuseIfFull(now, f) {
		return false
	}
	f.link.fl, f.link.wait = fl, w
	fl.held++
	e.held.push(f)
	return true
}

// refuseIfFull reports a divergence if f exceeds the bound on held frames. Frames are still
// accepted up to twice the bound, because the checkpoint takes time. Beyond that it frees f and
// returns true. To the VM, that is a lost frame.
func (e *Engine) refuseIfFull(now int64, f *Frame) bool {
	n, b := e.held.n+e.queued.n+1, e.held.bytes+e.queued.bytes+int64(len(f.Buf))
	if n <= e.cfg.MaxFrames && b <= e.cfg.MaxBytes {
		return false
	}
	e.reportOverflow(now, "held frames")
	if n <= 2*e.cfg.MaxFrames && b <= 2*e.cfg.MaxBytes {
		return false
	}
	e.stats.Refused++
	e.freeFrame(f)
	return true
}

// unholdFrame removes f from the held frames. The caller must release or free it.
func (e *Engine) unholdFrame(f *Frame) {
	e.held.remove(f)
	f.link.fl.held--
}

// freeFrame returns f to the caller without releasing it.
func (e *Engine) freeFrame(f *Frame) {
	f.link = heldLink{}
	e.out.Free = append(e.out.Free, f)
}

// lookupFlow returns the flow of key, brought into the current epoch. If there is none, it creates
// one if create is set, and otherwise returns nil.
func (e *Engine) lookupFlow(key frame.FlowKey, create bool) *flow {
	fl := *e.recent.findSlot(&key)
	if fl == nil || fl.key != key {
		fl = e.flows[key]
		if fl == nil {
			if !create {
				return nil
			}
			fl = e.createFlow(key)
		}
		e.recent.put(&key, fl, len(e.flows))
	}
	fl.touched = true
	if fl.epoch != e.epoch {
		fl.enterEpoch(e.epoch)
	}
	return fl
}

// createFlow adds a flow to the table, and evicts another if the table is full.
func (e *Engine) createFlow(key frame.FlowKey) *flow {
	fl := &flow{key: key, epoch: e.epoch, touched: true}
	if len(e.cfg.Tolerances) > 0 {
		fl.tol = e.selectRules(&key)
	}
	switch {
	case len(e.ring) < e.cfg.MaxFlows:
		e.ring = append(e.ring, fl)
	default:
		i, ok := e.evictFlow()
		if !ok {
			e.crowded = e.round
			e.reportOverflow(0, "flow table")
			if len(e.ring) < 2*e.cfg.MaxFlows {
				e.ring = append(e.ring, fl)
				break
			}
			i = e.hand
			e.hand = (i + 1) % len(e.ring)
			e.abandonFlow(e.ring[i])
		}
		e.ring[i] = fl
	}
	e.flows[key] = fl
	return fl
}

// evictFlow forgets an idle flow that was not used recently (second chance), and returns its index
// in ring.
func (e *Engine) evictFlow() (int, bool) {
	if e.crowded == e.round {
		// A checkpoint is requested. Until it comes, each new flow would search the whole ring.
		return 0, false
	}
	for range 2 * len(e.ring) {
		i := e.hand
		e.hand = (e.hand + 1) % len(e.ring)
		fl := e.ring[i]
		switch {
		case fl.touched:
			fl.touched = false
		case fl.isIdle():
			e.forgetFlow(fl)
			e.stats.Evicted++
			return i, true
		}
	}
	return 0, false
}

// abandonFlow forgets a flow that is not idle, because the table has reached twice its bound. To
// the VM, the flow's held frames are lost.
func (e *Engine) abandonFlow(fl *flow) {
	e.stats.Refused += uint64(fl.held)
	e.stats.Evicted++
	e.dropHeld(fl)
	e.dropUnmatched(fl)
	e.forgetFlow(fl)
	e.clearFlow(fl)
}

// forgetFlow removes fl from the table. The caller must reuse its slot in ring.
func (e *Engine) forgetFlow(fl *flow) {
	fl.dead = true
	e.swait.stopTimer(fl)
	e.owed.stopTimer(fl)
	e.recent.remove(&fl.key, fl)
	if i := fl.sid - e.sidOff; fl.sid != 0 && fl.epoch == e.epoch && i < uint32(len(e.sids)) {
		e.sids[i].fl = nil
	}
	delete(e.flows, fl.key)
}

// scheduleWatermark makes the next Out send a watermark for fl.
func (e *Engine) scheduleWatermark(fl *flow) {
	if !fl.dirty {
		fl.dirty = true
		e.dirty = append(e.dirty, fl)
	}
}

// Notify adds to Out the watermarks of the streams whose released data has advanced. They are not
// sent with each release, because the client's acknowledgement, which is mirrored anyway, has the
// same information one round trip later. Call Notify when something goes to the peer anyway, and
// from a slow timer. Like Out, it finishes the postponed comparisons.
func (e *Engine) Notify(now int64) {
	e.finishAllPostponed(now)
	for i, fl := range e.soft {
		e.soft[i] = nil
		if fl.soft && !fl.dead && fl.epoch == e.epoch && fl.sid != 0 && !e.unprotected {
			e.sendWatermark(fl)
		}
		fl.soft = false
	}
	e.soft = e.soft[:0]
}

// sendMessage adds m to Out and returns its number; see Message.
func (e *Engine) sendMessage(m Message) uint64 {
	e.out.Messages = append(e.out.Messages, m)
	e.sent++
	return e.sent
}

// sendWatermark adds the watermark of fl to Out. Datagrams may need two messages, one for each
// mask.
func (e *Engine) sendWatermark(fl *flow) {
	t := &fl.t
	w := Watermark{Flow: fl.sid, Kind: fl.key.Kind}
	if fl.key.Kind == frame.KindTCP {
		w.Seq, w.Known, w.Ack, w.TSVal = t.rel, t.known, t.relAck, uint32(t.relTS)
		fl.soft = false
	} else if d := &fl.d; d.farMask != 0 {
		w.Next, w.From, w.Mask = d.next, d.far, d.farMask
		d.farMask = 0
		if !d.told {
			e.sendMessage(Message{Kind: MessageWatermark, Watermark: w})
			w.From, w.Mask, d.told = d.next+1, d.mask, true
		}
	} else {
		w.Next, w.From, w.Mask, d.told = d.next, d.next+1, d.mask, true
	}
	e.sendMessage(Message{Kind: MessageWatermark, Watermark: w})
}

// Received records that the peer has the first n messages that were ever put in Out. It releases
// the SYNs that waited only for that.
func (e *Engine) Received(now int64, n uint64) {
	if n <= e.received {
		return
	}
	e.received = n
	if len(e.syns) == 0 {
		return
	}
	wait := e.syns[:0]
	for _, fl := range e.syns {
		if fl.t.syn != nil && !e.tryReleaseSYN(now, fl) {
			wait = append(wait, fl)
		}
	}
	clear(e.syns[len(wait):])
	e.syns = wait
}
