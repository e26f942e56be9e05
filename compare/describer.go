package compare

import (
	"colod/internal/frame"
)

// Describer runs on the secondary's host. It describes the secondary's output in the primary's
// space, that is, with the primary's TCP sequence numbers and timestamps. It keeps the frames that
// clients may not have received. Results are collected in Out.
type Describer struct {
	// cfg is the configuration, with defaults filled in.
	cfg Config
	// dig computes the digests of the secondary's bytes.
	dig *digester
	// out collects the results until the caller resets it.
	out DescOut

	// epoch counts the calls of Reset.
	epoch uint32
	// flows is the flow table of this epoch. It has at most 2*cfg.MaxFlows entries.
	flows map[frame.FlowKey]*dflow
	// ring holds the same flows, for eviction.
	ring []*dflow
	// hand is the index in ring at which evictFlow continues.
	hand int
	// crowded is set if evictFlow has found no idle flow. It does not search again in this epoch.
	crowded bool
	// recent is a cache in front of flows.
	recent recent[dflow]
	// byID maps this epoch's flow numbers to flows. byID[i] is for number idOff+i, and is nil once
	// that number is retired.
	byID []*dflow
	// idOff is the first flow number of this epoch.
	idOff uint32
	// nextID is the next flow number to assign. It equals idOff+len(byID), except between Untold
	// and Reset.
	nextID uint32
	// kept lists all borrowed frames, in order of arrival. Each is also in a queue of its flow.
	kept frameList
	// early holds the announcements of connections that the secondary has not opened yet.
	early map[frame.FlowKey]Announce
	// faulted records which reasons were reported in this epoch.
	faulted [reasonEnd]bool
	// clocks holds a timestamp of each connection from an earlier epoch, in the primary's space; see
	// tcpclock.go. It has at most 3*cfg.MaxFlows entries.
	clocks map[frame.FlowKey]clockSample
	// stats holds the counters. The method Stats fills in the gauges.
	stats DescStats
}

// DescStats holds the describer's gauges, and its counters since it was created.
type DescStats struct {
	Flows       int    // flows in the table now
	KeptFrames  int    // frames that are kept now
	KeptBytes   int64  // their size
	Epoch       uint32 // calls of Reset
	Described   uint64 // frames described
	Descriptors uint64 // descriptors emitted, including answers and faults
	Repeated    uint64 // segments whose bytes were already kept or acknowledged
	Refused     uint64 // frames freed because a bound, already reported, was exceeded
	Asked       uint64 // valid requests for a digest
	Faults      uint64 // faults reported
	Evicted     uint64 // flows evicted from the table
}

// dflow is the describer's state for one flow. Sequence numbers are in the primary's space unless
// noted. The fields that every segment needs come first, on few cache lines, because with many
// flows cache misses are the main cost of a segment.
type dflow struct {
	// key identifies the flow.
	key frame.FlowKey
	// id is the flow's number, or 0 before its first descriptor.
	id uint32
	// hi is the end of the highest range that was described.
	hi frame.Num
	// una is the client's highest acknowledgement. Frames that end by it are freed.
	una frame.Num
	// nxt is the end of the highest range that the secondary has sent, in its own space.
	nxt frame.Num

	// pos is the stream position of hi: its sequence number, extended to 48 bits.
	pos uint64
	// route is the route of the secondary's newest segment, which tmpl has too.
	route frame.Envelope
	// seqOff is added to the secondary's sequence numbers to get the primary's. It is 0 unless
	// mapped is set.
	seqOff uint32
	// tsOff is the same for timestamps.
	tsOff uint32
	// iss is the sequence number of the secondary's SYN, in its own space.
	iss frame.Num
	// ack is the secondary's newest acknowledgement.
	ack frame.Num
	// ts is the secondary's newest timestamp, by its own clock.
	ts uint32
	// ecr is the timestamp that the secondary last echoed.
	ecr uint32
	// tsAt is when the segment with ts arrived.
	tsAt int64
	// tsKTime is when the kernel received that segment.
	tsKTime int64
	// win is the secondary's newest window, unscaled as in the header.
	win uint16
	// resets tracks whether the client has reset the connection.
	resets frame.Resets

	// touched is set if the flow was used since evictFlow last passed it.
	touched bool
	// born is set if the secondary has sent the SYN in this epoch, so that iss is valid. Only such
	// a connection needs offsets.
	born bool
	// mapped is set once seqOff and tsOff are known. It implies born.
	mapped bool
	// known is set once data was described, so that hi and pos are valid.
	known bool
	// nxtOK is set if nxt is valid.
	nxtOK bool
	// unaOK is set if una is valid.
	unaOK bool
	// fine is set if the engine has asked for small pieces; see Ask.Fine.
	fine bool
	// fin is set if the secondary has sent a FIN, so that finEnd is valid.
	fin bool
	// cfin is set if the client has sent a FIN.
	cfin bool
	// rst is set if the secondary's newest segment is a reset, or the client has refused the
	// secondary's SYN.
	rst bool
	// hasTS is set if the secondary sends timestamps, so that ts and ecr are valid.
	hasTS bool
	// hasAck is set if the secondary's SYN was a SYN+ACK, so that synAck is valid.
	hasAck bool
	// acked is set if the secondary has sent an acknowledgement in this epoch, so that ack and win
	// are valid.
	acked bool
	// multipath is set if the connection uses Multipath TCP; see multipath.go.
	multipath bool
	// tsSeen is set if lastTS is valid.
	tsSeen bool
	// relOK is set if rel is valid.
	relOK bool

	// kept holds the retained segments, sorted by link.start. Their ranges are disjoint.
	kept queue[*Frame]
	// tmpl holds the headers for the acknowledgement that Promote makes.
	tmpl frame.Template

	// synAck is the acknowledgement in the secondary's SYN+ACK, which identifies the connection.
	synAck frame.Num
	// synTS is the timestamp of the secondary's SYN, by its own clock.
	synTS uint32
	// lastTS is the highest timestamp that the client has echoed or the primary host has released.
	lastTS frame.Num
	// relTS is the timestamp of the newest watermark, or 0.
	relTS uint32
	// firstTS is the secondary's first timestamp in this epoch, by its own clock.
	firstTS clockSample
	// rel is the highest watermark: all bytes before it are known to be released, except for holes.
	rel frame.Num
	// finEnd is the sequence number after the secondary's FIN.
	finEnd frame.Num
	// waiting holds the segments that wait for the announcement, at most maxUnmapped.
	waiting queue[*Frame]
	// asks holds the requests that wait for the secondary's output, the oldest first. There are at
	// most Config.MaxFlowFrames, as many as the engine holds retransmissions.
	asks []Ask

	// count is the number of datagrams described, and so the index of the next one.
	count uint64
	// dkept holds the datagrams that no watermark has covered, sorted by index.
	dkept queue[*Frame]
}

// NewDescriber returns a describer for a secondary that is, at this moment, a copy of the primary.
func NewDescriber(cfg Config) *Describer {
	cfg = cfg.withDefaults()
	return &Describer{cfg: cfg, dig: newDigester(cfg.Key), flows: make(map[frame.FlowKey]*dflow), recent: newRecent[dflow](), idOff: 1, nextID: 1,
		early: make(map[frame.FlowKey]Announce), clocks: make(map[frame.FlowKey]clockSample)}
}

// Out returns the results since they were last Reset.
func (d *Describer) Out() *DescOut { return &d.out }

// Stats returns the current statistics.
func (d *Describer) Stats() DescStats {
	s := d.stats
	s.Flows, s.KeptFrames, s.KeptBytes, s.Epoch = len(d.flows), d.kept.n, d.kept.bytes, d.epoch
	return s
}

// Secondary takes a frame of the secondary. Frames must come in the kernel's order, with f.P
// parsed. The describer borrows f; see Frame.
func (d *Describer) Secondary(now int64, f *Frame) {
	f.link = heldLink{arrived: now}
	fl := *d.recent.findOutputSlot(&f.P)
	if fl == nil || !f.P.IsOutputOf(&fl.key) {
		fl = d.lookupFlow(f.P.Key(true), true)
	}
	fl.touched = true
	if f.P.Kind == frame.KindTCP {
		d.handleTCP(fl, f)
		return
	}
	d.describeDatagram(fl, f)
}

// lookupFlow returns the flow of key. If there is none, it creates one if create is set, and
// otherwise returns nil.
func (d *Describer) lookupFlow(key frame.FlowKey, create bool) *dflow {
	fl := *d.recent.findSlot(&key)
	if fl == nil || fl.key != key {
		fl = d.flows[key]
		if fl == nil {
			if !create {
				return nil
			}
			fl = d.createFlow(key)
		}
		d.recent.put(&key, fl, len(d.flows))
	}
	fl.touched = true
	return fl
}

// createFlow adds a flow to the table, and evicts another if the table is full.
func (d *Describer) createFlow(key frame.FlowKey) *dflow {
	fl := &dflow{key: key, touched: true}
	if len(d.ring) < d.cfg.MaxFlows {
		d.ring = append(d.ring, fl)
	} else if i, ok := d.evictFlow(); ok {
		d.ring[i] = fl
	} else {
		d.crowded = true
		d.reportFault(ReasonQueue)
		if len(d.ring) < 2*d.cfg.MaxFlows {
			d.ring = append(d.ring, fl)
		} else {
			d.forgetFlow(d.ring[d.hand])
			d.ring[d.hand] = fl
			d.hand = (d.hand + 1) % len(d.ring)
		}
	}
	d.flows[key] = fl
	return fl
}

// evictFlow forgets a flow that needs no translation, has nothing pending, and was not used
// recently (second chance). It returns the flow's index in ring.
func (d *Describer) evictFlow() (int, bool) {
	if d.crowded {
		// A checkpoint is requested. Until it comes, each new flow would search the whole ring.
		return 0, false
	}
	for range 2 * len(d.ring) {
		i := d.hand
		d.hand = (d.hand + 1) % len(d.ring)
		fl := d.ring[i]
		switch {
		case fl.touched:
			fl.touched = false
		case fl.kept.len() == 0 && fl.dkept.len() == 0 && fl.waiting.len() == 0 && len(fl.asks) == 0 && (!fl.born || fl.isClosed()):
			d.forgetFlow(fl)
			return i, true
		}
	}
	return 0, false
}

func (d *Describer) forgetFlow(fl *dflow) {
	d.stats.Evicted++
	d.dropKept(fl)
	d.retireNumber(fl)
	d.recent.remove(&fl.key, fl)
	delete(d.flows, fl.key)
}

// retireNumber invalidates the number of fl.
func (d *Describer) retireNumber(fl *dflow) {
	if fl.id != 0 {
		d.byID[fl.id-d.idOff] = nil
		fl.id = 0
	}
}

// dropKept frees all kept frames of fl.
func (d *Describer) dropKept(fl *dflow) {
	for _, q := range [3]*queue[*Frame]{&fl.kept, &fl.waiting, &fl.dkept} {
		for i := range q.len() {
			f := *q.at(i)
			d.kept.remove(f)
			d.freeFrame(f)
		}
		q.reset()
	}
}

func (d *Describer) freeFrame(f *Frame) {
	f.link = heldLink{}
	d.out.Free = append(d.out.Free, f)
}

// keepFrame adds f to the kept frames. Above the bound it reports a fault. Above twice the bound it
// frees f and returns false.
func (d *Describer) keepFrame(f *Frame) bool {
	n, b := d.kept.n+1, d.kept.bytes+int64(len(f.Buf))
	if n > d.cfg.MaxFrames || b > d.cfg.MaxBytes {
		d.reportFault(ReasonQueue)
		if n > 2*d.cfg.MaxFrames || b > 2*d.cfg.MaxBytes {
			d.stats.Refused++
			d.freeFrame(f)
			return false
		}
	}
	d.kept.push(f)
	return true
}

// reportFault reports to the engine that a checkpoint is needed, once per reason and epoch.
func (d *Describer) reportFault(r Reason) {
	if d.faulted[r] {
		return
	}
	d.faulted[r] = true
	d.stats.Faults++
	d.emitDescriptor(Descriptor{Kind: DescribeFault, Reason: r, WScale: -1})
}

// assignNumber returns the number of fl. On the first call it assigns one and emits the FlowDef.
func (d *Describer) assignNumber(fl *dflow) uint32 {
	if fl.id == 0 {
		fl.id = d.nextID
		d.nextID++
		d.byID = append(d.byID, fl)
		d.out.FlowDefs = append(d.out.FlowDefs, FlowDef{ID: fl.id, Key: fl.key})
	}
	return fl.id
}

func (d *Describer) findFlowByID(id uint32) *dflow {
	i := id - d.idOff
	if id == 0 || i >= uint32(len(d.byID)) {
		return nil
	}
	return d.byID[i]
}

func (d *Describer) emitDescriptor(desc Descriptor) {
	desc.Epoch = d.epoch
	*d.newDescriptor() = desc
}

// newDescriptor appends a descriptor to the output that has only its epoch. Filling it in place is
// quicker than emitDescriptor's copy.
func (d *Describer) newDescriptor() *Descriptor {
	d.stats.Descriptors++
	d.out.Descriptors = append(d.out.Descriptors, Descriptor{})
	desc := &d.out.Descriptors[len(d.out.Descriptors)-1]
	desc.Epoch = d.epoch
	return desc
}

// appendDigest appends the digest of data to the output, and returns the output's digests from
// index start on.
func (d *Describer) appendDigest(start int, flow uint32, pos uint64, data []byte) [][DigestLen]byte {
	d.out.digests = append(d.out.digests, *d.dig.sum(flow, pos, data))
	return d.out.digests[start:len(d.out.digests):len(d.out.digests)]
}

// Translate returns a flow's offsets between the two copies' spaces. Subtract them from the
// client's acknowledgements and echoed timestamps to get the secondary's numbers. known is false,
// and both offsets are 0, if the connection is older than the last checkpoint or is not announced
// yet.
func (d *Describer) Translate(key frame.FlowKey) (seqOff, tsOff uint32, known bool) {
	fl := d.lookupFlow(key, false)
	if fl == nil || !fl.mapped {
		return 0, 0, false
	}
	return fl.seqOff, fl.tsOff, true
}

// Untold records that no descriptor of this epoch was sent to the engine, so the next epoch reuses
// its flow numbers. Call it right before Reset.
func (d *Describer) Untold() { d.nextID = d.idOff }

// Reset begins a new epoch: the secondary has loaded a checkpoint and is a copy of the primary. All
// kept frames are freed.
func (d *Describer) Reset(int64) {
	for f := d.kept.pop(); f != nil; f = d.kept.pop() {
		d.freeFrame(f)
	}
	d.rememberClocks()
	clear(d.flows)
	clear(d.ring)
	d.ring, d.hand, d.crowded = d.ring[:0], 0, false
	clear(d.recent.at)
	d.byID = d.byID[:0]
	d.idOff = d.nextID
	clear(d.early)
	clear(d.faulted[:])
	d.epoch++
}

// Message handles a message of the engine.
func (d *Describer) Message(m *Message) {
	switch m.Kind {
	case MessageAnnounce:
		d.Announce(m.Announce)
	case MessageAsk:
		d.Ask(m.Ask)
	case MessageAskRaw:
		d.AskRaw(m.Ask)
	case MessageWatermark:
		d.Watermark(m.Watermark)
	}
}
