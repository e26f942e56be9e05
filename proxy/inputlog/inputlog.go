// Package inputlog keeps client data on the secondary host until the copy of the VM on that host
// ("this copy") certainly has it, because the primary host may acknowledge that data to the client
// first. It is pure: it has no I/O and no clock.
//
// Client data is acknowledged only once it is in this log, or the secondary has acknowledged it
// itself. The client may then discard data that the secondary does not have yet. There are three
// ways for the secondary to miss it:
//
//   - A checkpoint sets the secondary back to the primary's state (Replay).
//   - A queue on the way to the secondary overflows (Again).
//   - The primary fails while the data is in flight (Replay, then Again until Owed is 0).
//
// A connection ends here only by this copy's own segments, or by a reset that this copy is certain
// to accept. Anyone can send a SYN, FIN or reset with a client's address, and operating systems
// accept few of them (RFC 5961).
package inputlog

import "colod/internal/frame"

// Limits of one log.
const (
	maxBytes = 64 << 20
	maxFlows = 65536
	// maxLast is the length of the longest frame without payload that is kept. Headers are shorter,
	// so a longer frame is padded.
	maxLast = 256
	// looks is how many flows makeRoom examines.
	looks = 8
	// sweep is how many flows each checkpoint examines, to forget idle ones.
	sweep = 1024
	// idle is how long (ns) a flow without logged bytes is remembered.
	idle = int64(600e9)
	// retry is how long (ns) this copy may take to acknowledge data before Again repeats it. It
	// doubles with each repetition, up to retry << maxTries. TCP's own minimum is 200 ms (Linux,
	// TCP_RTO_MIN).
	retry    = int64(300e6)
	maxTries = 4
	// burst bounds the frames of one flow that one call of Again repeats.
	burst = 16
)

// Log is the input log of one data path. It is not safe for concurrent use.
type Log struct {
	// entries holds the logged frames from index head on, in order of arrival.
	entries []entry
	// head is the index of the oldest entry in use. Always head <= len(entries).
	head int
	// bytes is the size of the logged frames. Always bytes <= maxBytes.
	bytes int
	// came counts the frames with data since the last compactEntries.
	came int
	// flows is the flow table. It has at most maxFlows entries.
	flows map[frame.FlowKey]*flow
	// recent caches the last result of findFlow. It is nil or in flows.
	recent *flow
	// all holds the same flows as flows, with all[f.place] == f.
	all []*flow
	// hand is the index in all that was last examined for eviction.
	hand int
	// lasts lists the flows that have stored a frame in flow.last since the last Replay, in that
	// order. The entry of a forgotten flow is nil.
	lasts []*flow
	// epoch is the number of checkpoints plus 1, so that 0 in a flow's fields means never.
	epoch uint64
	// spare recycles the buffers of entries.
	spare spare

	// promoted is set once the primary is lost; see Promoted.
	promoted bool
	// refused counts the frames that were not logged for lack of room.
	refused uint64
}

// entry is one logged segment.
type entry struct {
	flow  *flow     // its flow, which may have left the table since
	end   frame.Num // the sequence number after it, counting a FIN
	conn  uint32    // flow.conn when it arrived
	asked frame.Num // flow.asked when it arrived
	epoch uint64    // Log.epoch when it arrived
	given int64     // when it was last given to this copy
	buf   []byte    // a copy of the frame
}

// flow is the log's state for one pair of addresses and ports.
type flow struct {
	// touched is when the flow was last used.
	touched int64
	// kept counts the flow's entries in the log. Only a flow without any is evicted.
	kept int
	// place is the flow's index in Log.all.
	place int
	// lastAt is the flow's index in Log.lasts plus 1, or 0 if it is not listed.
	lastAt int
	// key identifies the flow.
	key frame.FlowKey
	// acked is the acknowledgement that the primary host has released to the client.
	acked frame.Num
	// ackedIn is the epoch of acked, which is valid only in that epoch.
	ackedIn uint64
	// vmAck is the highest acknowledgement of this copy.
	vmAck frame.Num
	// vmIn is the epoch of vmAck, which is valid only in that epoch, because a checkpoint may
	// set this copy back.
	vmIn uint64
	// conn grows when a connection begins or is reset. Entries of earlier connections are not
	// needed; see isCurrent.
	conn uint32
	// opened identifies the newest connection that this copy has opened: the acknowledgement of its
	// SYN+ACK, or the sequence number of its SYN.
	opened frame.Num
	// asked is the value that opened takes if this copy accepts the client's newest SYN.
	asked frame.Num
	// resets tracks whether the client has reset the connection.
	resets frame.Resets
	// tries counts the repetitions since this copy's last progress, up to maxTries.
	tries uint8
	// again counts the frames repeated in the running call of Again. It is 0 between calls.
	again int
	// last is the newest SYN or frame without payload since the last Replay. It may be empty.
	last []byte
	// lastIn is the epoch in which last arrived.
	lastIn uint64
	// syn is the sequence number after last, if synSet is set.
	syn frame.Num
	// synSet is set if last is a SYN whose acknowledgement is not released yet.
	synSet bool
	// closed is set once the client has sent its FIN. Its later acknowledgements are not kept,
	// because this copy may have forgotten the connection.
	closed bool
}

// New returns an empty log.
func New() *Log { return &Log{flows: make(map[frame.FlowKey]*flow), epoch: 1} }

// Bytes returns the size of the frames in the log.
func (l *Log) Bytes() int { return l.bytes }

// Refused returns the number of frames that were not logged because the log was full.
func (l *Log) Refused() uint64 { return l.refused }

// findFlow returns the flow of key, or nil. It caches the result, because a flow's frames come in
// runs, and hashing the key is half the cost of a small frame.
func (l *Log) findFlow(key *frame.FlowKey) *flow {
	// The port is compared first, because it distinguishes most flows.
	if l.recent == nil || l.recent.key.PeerPort != key.PeerPort || l.recent.key != *key {
		l.recent = l.flows[*key]
	}
	return l.recent
}

// findOrAddFlow returns the flow of key, and creates it if needed. It returns nil if there is no
// room.
func (l *Log) findOrAddFlow(now int64, key *frame.FlowKey) *flow {
	f := l.findFlow(key)
	if f == nil {
		if len(l.all) < maxFlows {
			f = &flow{}
		} else if f = l.makeRoom(); f == nil {
			return nil
		}
		*f = flow{key: *key, place: len(l.all), last: f.last[:0]}
		l.all = append(l.all, f)
		l.flows[*key] = f
	}
	f.touched = now
	return f
}

// makeRoom evicts a flow without entries and returns it for reuse. Of the few flows that it
// examines, it picks the one that has been idle longest. If all of them have entries it returns
// nil, and the next call examines others.
func (l *Log) makeRoom() *flow {
	var idlest *flow
	for range looks {
		l.hand = (l.hand + 1) % len(l.all)
		if f := l.all[l.hand]; f.kept == 0 && (idlest == nil || f.touched < idlest.touched) {
			idlest = f
		}
	}
	if idlest != nil {
		l.forgetFlow(idlest)
	}
	return idlest
}

// forgetFlow removes f from the table. Its entries stay as long as they are needed.
func (l *Log) forgetFlow(f *flow) {
	end := len(l.all) - 1
	l.all[f.place] = l.all[end]
	l.all[f.place].place = f.place
	l.all[end] = nil
	l.all = l.all[:end]
	delete(l.flows, f.key)
	l.recent = nil
	if f.lastAt != 0 {
		l.lasts[f.lastAt-1] = nil
	}
	f.last, f.lastAt = f.last[:0], 0
}

// keepLast stores a SYN or a frame without payload in f.last.
func (l *Log) keepLast(f *flow, p *frame.Parsed, buf []byte) {
	syn := p.Flags&frame.SYN != 0
	if f.closed && !syn || len(buf) > maxLast {
		return
	}
	f.last, f.lastIn, f.syn, f.synSet = append(f.last[:0], buf...), l.epoch, p.SegEnd(), syn
	if f.lastAt != 0 {
		return
	}
	if len(l.lasts) >= 2*maxFlows { // at least half of the entries are nil
		kept := l.lasts[:0]
		for _, f := range l.lasts {
			if f != nil {
				kept = append(kept, f)
				f.lastAt = len(kept)
			}
		}
		clear(l.lasts[len(kept):])
		l.lasts = kept
	}
	l.lasts = append(l.lasts, f)
	f.lastAt = len(l.lasts)
}

// Add logs a client's frame that is given to this copy now. p describes buf, which is copied. Only
// TCP is logged, because nothing acknowledges a datagram. Add returns false if the frame's data is
// not in the log, for example because the log has no room for more bytes or flows. The frame must
// then not be acknowledged on the strength of this log.
func (l *Log) Add(now int64, key frame.FlowKey, p *frame.Parsed, buf []byte) bool {
	if p.Kind != frame.KindTCP {
		return true
	}
	if p.Flags&frame.RST != 0 {
		if f := l.findFlow(&key); f != nil {
			if f.resets.Client(p); f.resets.Sure() {
				l.dropConnection(f)
			}
		}
		return true
	}
	// A SYN is never acknowledged on the strength of the log. Its response is released only if both
	// copies have sent it, or a checkpoint covers it.
	bytes := uint32(p.SegEnd() - p.Seq)
	if p.Flags&frame.SYN != 0 {
		bytes--
	}
	f := l.findOrAddFlow(now, &key)
	if f == nil {
		if bytes == 0 {
			return true
		}
		l.refused++
		return false
	}
	f.resets.Client(p)
	if p.Flags&(frame.SYN|frame.ACK) == frame.SYN {
		f.asked = p.Seq + 1
	}
	if bytes == 0 || p.Flags&frame.SYN != 0 {
		l.keepLast(f, p, buf)
		return bytes == 0
	}
	if p.Flags&frame.FIN != 0 {
		f.closed, f.last = true, f.last[:0]
	}
	l.came++
	if l.bytes+len(buf) > maxBytes {
		// Compact only now and then. Otherwise each frame would scan the whole of a full log.
		if l.came > (len(l.entries)-l.head)/4 {
			l.compactEntries()
		}
		if l.bytes+len(buf) > maxBytes {
			l.refused++
			return false
		}
	}
	l.entries = append(l.entries, entry{f, p.SegEnd(), f.conn, f.asked, l.epoch, now, l.spare.copyFrame(buf)})
	l.bytes += len(buf)
	if f.kept == 0 {
		f.tries = 0
	}
	f.kept++
	return true
}

// isAckedToClient reports whether the entry counts as acknowledged to the client.
func (l *Log) isAckedToClient(e *entry) bool {
	return l.promoted || e.flow.ackedIn == l.epoch && !e.end.After(e.flow.acked)
}

// isAckedByVM reports whether this copy has acknowledged the entry since the last checkpoint.
func (l *Log) isAckedByVM(e *entry) bool {
	return e.flow.vmIn == l.epoch && !e.end.After(e.flow.vmAck)
}

// isCurrent reports whether the entry belongs to the flow's newest connection. A checkpoint can
// create a connection in this copy before this copy has answered its SYN. Entries that arrived
// until then carry the previous value of conn, and are recognized by asked.
func (e *entry) isCurrent() bool {
	f := e.flow
	return e.conn == f.conn || e.conn+1 == f.conn && e.asked == f.opened
}

// isNeeded reports whether the entry must stay in the log.
func (l *Log) isNeeded(e *entry) bool {
	return e.isCurrent() && !(l.isAckedToClient(e) && l.isAckedByVM(e))
}

func (l *Log) freeEntry(i int) {
	e := &l.entries[i]
	l.bytes -= len(e.buf)
	l.spare.put(e.buf)
	e.flow.kept--
	*e = entry{}
}

// trimHead frees the oldest entries, up to the first one that is needed.
func (l *Log) trimHead() {
	for l.head < len(l.entries) && !l.isNeeded(&l.entries[l.head]) {
		l.freeEntry(l.head)
		l.head++
	}
	if l.head > 1024 && l.head > len(l.entries)/2 {
		n := copy(l.entries, l.entries[l.head:])
		clear(l.entries[n:])
		l.entries, l.head = l.entries[:n], 0
	}
}

// Released records that the primary host has acknowledged all data before ack to the client.
func (l *Log) Released(now int64, key frame.FlowKey, ack frame.Num) {
	f := l.findFlow(&key)
	if f == nil {
		return
	}
	if f.synSet && ack == f.syn {
		f.last, f.synSet = f.last[:0], false
	}
	if f.ackedIn == l.epoch && ack == f.acked {
		return
	}
	f.acked, f.ackedIn, f.touched = ack, l.epoch, now
	f.resets.Acked(ack)
	l.trimHead()
}

// ObserveVM takes a segment of this copy. It records what this copy has acknowledged, and whether it
// has reset the connection or opened a new one on the same ports.
func (l *Log) ObserveVM(key frame.FlowKey, p *frame.Parsed) {
	f := l.findFlow(&key)
	if f == nil || p.Kind != frame.KindTCP {
		return
	}
	if p.Flags&frame.RST != 0 {
		l.dropConnection(f)
		return
	}
	if p.Flags&frame.SYN != 0 {
		name := p.Ack // the client's number is the same for both copies
		if p.Flags&frame.ACK == 0 {
			name = p.Seq
		}
		if name != f.opened {
			f.opened, f.closed, f.ackedIn, f.vmIn, f.resets = name, false, 0, 0, frame.Resets{}
			f.conn++
			l.trimHead()
		}
	}
	if p.Flags&frame.ACK != 0 && (f.vmIn != l.epoch || p.Ack.After(f.vmAck)) {
		f.vmAck, f.vmIn, f.tries = p.Ack, l.epoch, 0
		f.resets.Acked(p.Ack)
		l.trimHead()
	}
}

// dropConnection forgets a connection that was reset, with all its entries.
func (l *Log) dropConnection(f *flow) {
	f.conn += 2 // so that isCurrent is false for all its entries
	l.forgetFlow(f)
	l.trimHead()
}

// compactEntries frees all entries that are not needed, not just the oldest.
func (l *Log) compactEntries() {
	l.came = 0
	kept := l.entries[:0]
	for i := l.head; i < len(l.entries); i++ {
		if e := &l.entries[i]; l.isNeeded(e) {
			kept = append(kept, *e)
		} else {
			l.freeEntry(i)
		}
	}
	clear(l.entries[len(kept):])
	l.entries, l.head = kept, 0
}

// Checkpoint records that the secondary is now a copy of the primary, and frees two kinds of entry.
// Entries that were acknowledged to the client are in the copy, because the primary has
// acknowledged them. Entries from before the previous checkpoint are either in the copy too, or
// were never acknowledged, so that the client retransmits them.
func (l *Log) Checkpoint(now int64) {
	for i := l.head; i < len(l.entries); i++ {
		e := &l.entries[i]
		if l.isAckedToClient(e) || e.epoch < l.epoch {
			e.flow.kept--
			l.bytes -= len(e.buf)
			l.spare.put(e.buf)
			e.flow, e.buf = gone, nil
		}
	}
	kept := l.entries[:0]
	for i := l.head; i < len(l.entries); i++ {
		if f := l.entries[i].flow; f != gone {
			f.tries = 0
			kept = append(kept, l.entries[i])
		}
	}
	clear(l.entries[len(kept):])
	l.entries, l.head = kept, 0
	l.epoch++
	for range min(sweep, len(l.all)) {
		l.hand = (l.hand + 1) % len(l.all)
		if f := l.all[l.hand]; f.kept == 0 && now-f.touched > idle {
			if l.forgetFlow(f); len(l.all) == 0 {
				break
			}
		}
	}
}

// gone marks the entries that Checkpoint removes.
var gone = &flow{}

// Replay calls give for every frame that this copy has not acknowledged, the oldest first. Then it
// calls give for each flow's newest frame without payload, which is replayed only once. Connections
// that the client has reset are skipped.
//
// A frame without payload from before the previous checkpoint is skipped too, because this copy
// already has it. Its connection may be over, and a SYN would open a new one. give may change buf
// permanently, but must not keep it.
func (l *Log) Replay(now int64, give func(buf []byte)) {
	for i := l.head; i < len(l.entries); i++ {
		e := &l.entries[i]
		if l.isNeeded(e) && !l.isAckedByVM(e) && !e.flow.resets.Taken() {
			e.given = now
			give(e.buf)
		}
	}
	for _, f := range l.lasts {
		if f == nil {
			continue
		}
		if f.lastAt = 0; len(f.last) > 0 && f.lastIn+1 >= l.epoch && !f.resets.Taken() {
			give(f.last)
		}
		f.last, f.synSet = f.last[:0], false
	}
	clear(l.lasts)
	l.lasts = l.lasts[:0]
}

// Promoted records that the primary is lost. It may have acknowledged any logged data at the last
// moment, so from now on all of it counts as acknowledged to the clients.
func (l *Log) Promoted() { l.promoted = true }

// Again calls give for the frames that were acknowledged to the client, but that this copy has not
// acknowledged in time. The client will never retransmit them. Call it from a slow, regular timer.
func (l *Log) Again(now int64, give func(buf []byte)) {
	flows := 0 // those with again > 0
	for i := l.head; i < len(l.entries); i++ {
		e := &l.entries[i]
		f := e.flow
		if !l.isAckedToClient(e) || !l.isNeeded(e) || f.again >= burst || now-e.given < retry<<min(f.tries, maxTries) {
			continue
		}
		if f.again == 0 {
			flows++
		}
		f.again++
		e.given = now
		give(e.buf)
	}
	for i := l.head; flows > 0 && i < len(l.entries); i++ {
		if f := l.entries[i].flow; f.again > 0 {
			f.again = 0
			f.tries = min(f.tries+1, maxTries)
			flows--
		}
	}
}

// Owed returns the number of frames that were acknowledged to the client, but not by this copy.
func (l *Log) Owed() (n int) {
	for i := l.head; i < len(l.entries); i++ {
		if e := &l.entries[i]; l.isAckedToClient(e) && l.isNeeded(e) {
			n++
		}
	}
	return n
}
