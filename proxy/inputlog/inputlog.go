// Package inputlog keeps, on the secondary's node, the client bytes that clients were told, or are about to be told, to
// have arrived, until the guest there has them for certain. It is pure: no I/O and no clock of its own.
//
// Only what guests say ends a connection here. Anybody can send a SYN, a FIN or a reset with a client's address, and guests
// take few of them (RFC 5961).
//
// An acknowledgement of client bytes leaves only when they are in this log (or the secondary's guest has acknowledged
// them itself), so the client may forget them while that guest does not have them yet. Three things can keep them from
// it: a checkpoint sets the guest back to where the primary's was (Replay), a queue on the way overflows (Again), or the
// primary is lost while they are on their way (Replay, and Again until Owed is 0).
package inputlog

import "colod/internal/frame"

// Limits of the log of one pair.
const (
	maxBytes = 64 << 20
	maxFlows = 65536
	// maxLast is the longest frame without payload that is kept: headers are shorter, and the rest is padding.
	maxLast = 256
	// looks is how many flows are looked at to find room for a new one, sweep how many to forget old ones at a checkpoint.
	looks = 8
	sweep = 1024
	// idle is how long (ns) a flow without logged bytes is remembered.
	idle = int64(600e9)
	// retry is how long (ns) the guest may take to acknowledge what only the log can give it again; it doubles with
	// each repetition, up to retry << maxTries. TCP's own least time is 200 ms (Linux, TCP_RTO_MIN).
	retry    = int64(300e6)
	maxTries = 4
	// burst bounds the frames of a flow that are given again at a time.
	burst = 16
)

// Log is the input log of one pair. It is not safe for concurrent use.
type Log struct {
	entries []entry // in the order of arrival; those before head are free
	head    int
	bytes   int
	came    int // frames since compact was called last
	flows   map[frame.FlowKey]*flow
	recent  *flow   // the one of them that was found last, or nil
	all     []*flow // the same flows, each at its place
	hand    int     // where in all the next one to forget is looked for
	lasts   []*flow // those with a frame in last, in the order in which they got it; nil where one was forgotten
	epoch   uint64  // checkpoints since the log began, and 1
	spare   spare

	promoted bool // the primary is lost
	refused  uint64
}

type entry struct {
	flow  *flow
	end   frame.Num // sequence number after the last byte, FIN counted
	conn  uint32    // which of the flow's connections it belongs to
	asked frame.Num // flow.asked when it came
	epoch uint64    // in which it came
	given int64     // when it was last given to the guest
	buf   []byte
}

type flow struct {
	touched  int64
	kept     int // entries in the log
	place    int // in Log.all
	lastAt   int // in Log.lasts, and 1; 0: not there
	key      frame.FlowKey
	acked    frame.Num // acknowledged to the client in epoch ackedIn
	ackedIn  uint64
	guestAck frame.Num // acknowledged by the guest here in epoch guestIn
	guestIn  uint64
	conn     uint32    // connections that are over: nobody needs their bytes
	opened   frame.Num // names the newest one that the guest has opened
	asked    frame.Num // names the one that the client's newest SYN asks for
	resets   frame.Resets
	tries    uint8     // repetitions since the guest's last progress
	again    int       // frames given again in the present call of Again
	last     []byte    // newest frame without payload, since the last replay
	lastIn   uint64    // epoch in which it came
	syn      frame.Num // end of it, if it is a SYN that the client was not told of
	synSet   bool
	closed   bool // the client has sent its FIN: what it acknowledges now may be of no connection any more
}

// New makes an empty log.
func New() *Log { return &Log{flows: make(map[frame.FlowKey]*flow), epoch: 1} }

// Bytes is the size of the frames in the log.
func (l *Log) Bytes() int { return l.bytes }

// Refused is the number of frames that were not logged because the log was full.
func (l *Log) Refused() uint64 { return l.refused }

// findFlow returns the flow, or nil. Frames of one flow come in runs, and hashing its key is half of a small frame's price.
func (l *Log) findFlow(key *frame.FlowKey) *flow {
	if l.recent == nil || l.recent.key.PeerPort != key.PeerPort || l.recent.key != *key { // the port tells most flows apart
		l.recent = l.flows[*key]
	}
	return l.recent
}

// findOrAddFlow finds or makes the flow; nil: there is no room for another.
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

// makeRoom forgets a flow without logged bytes: of the few that it looks at, the one that was silent for longest. If all of them have
// some, the next call looks at others.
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

// forgetFlow takes a flow out. Entries that it still has stay until they are not needed.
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

// keepLast keeps the newest frame without payload of a flow.
func (l *Log) keepLast(f *flow, p *frame.Parsed, buf []byte) {
	syn := p.Flags&frame.SYN != 0
	if f.closed && !syn || len(buf) > maxLast {
		return
	}
	f.last, f.lastIn, f.syn, f.synSet = append(f.last[:0], buf...), l.epoch, p.SegEnd(), syn
	if f.lastAt != 0 {
		return
	}
	if len(l.lasts) >= 2*maxFlows { // at least half of them are forgotten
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

// Add logs one client frame that is given to the guest now; p describes buf, which is copied. Only TCP is kept:
// datagrams have no sender who would be told that they arrived. False means that it is not in the log, which may be full of bytes or of
// flows: clients must not be told by this log's authority that the frame arrived.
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
	// Nobody is told by the log's authority that a SYN arrived: both guests have answered it then, or a checkpoint has the answer.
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
		if l.came > (len(l.entries)-l.head)/4 { // else it would walk through all for each frame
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

// isAckedToClient says that the client was told that the entry arrived.
func (l *Log) isAckedToClient(e *entry) bool {
	return l.promoted || e.flow.ackedIn == l.epoch && !e.end.After(e.flow.acked)
}

// isAckedByGuest says that the guest has acknowledged the entry since it was last set back.
func (l *Log) isAckedByGuest(e *entry) bool {
	return e.flow.guestIn == l.epoch && !e.end.After(e.flow.guestAck)
}

// isCurrent says that the entry belongs to the flow's newest connection. A checkpoint may bring one before the guest here has answered its SYN:
// what came for it until then was counted to the connection before.
func (e *entry) isCurrent() bool {
	f := e.flow
	return e.conn == f.conn || e.conn+1 == f.conn && e.asked == f.opened
}

func (l *Log) isNeeded(e *entry) bool {
	return e.isCurrent() && !(l.isAckedToClient(e) && l.isAckedByGuest(e))
}

func (l *Log) freeEntry(i int) {
	e := &l.entries[i]
	l.bytes -= len(e.buf)
	l.spare.put(e.buf)
	e.flow.kept--
	*e = entry{}
}

// trimHead frees what is not needed at the head.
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

// Released says that the client of a flow was told that all before ack arrived.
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

// Guest notes what a segment of the guest here says: how much it has, that it has reset the connection, or that it has
// opened another one on the same ports.
func (l *Log) Guest(key frame.FlowKey, p *frame.Parsed) {
	f := l.findFlow(&key)
	if f == nil || p.Kind != frame.KindTCP {
		return
	}
	if p.Flags&frame.RST != 0 {
		l.dropConnection(f)
		return
	}
	if p.Flags&frame.SYN != 0 {
		name := p.Ack // the client's number is the same for both guests
		if p.Flags&frame.ACK == 0 {
			name = p.Seq
		}
		if name != f.opened {
			f.opened, f.closed, f.ackedIn, f.guestIn, f.resets = name, false, 0, 0, frame.Resets{}
			f.conn++
			l.trimHead()
		}
	}
	if p.Flags&frame.ACK != 0 && (f.guestIn != l.epoch || p.Ack.After(f.guestAck)) {
		f.guestAck, f.guestIn, f.tries = p.Ack, l.epoch, 0
		f.resets.Acked(p.Ack)
		l.trimHead()
	}
}

// dropConnection forgets a connection that was reset, with all its bytes.
func (l *Log) dropConnection(f *flow) {
	f.conn += 2 // see current
	l.forgetFlow(f)
	l.trimHead()
}

// compactEntries drops entries that are not needed from the middle too.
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

// Checkpoint says that the guest is now a copy of the primary's. What clients were told of goes: the primary's guest has
// acknowledged it, so the copy has it. What came before the last checkpoint but one goes too: the primary's guest
// has it, and so has ours, or the client was not told that it arrived and sends it again.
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

// gone marks entries that are taken out.
var gone = &flow{}

// Replay gives out, oldest first, every frame that the guest has not acknowledged, then, once, the newest frame without
// payload of each flow, but for connections that their clients have reset. A frame of before the last checkpoint but one is in the guest
// already: its connection may be over, and a SYN would open another. give may change buf, for good, but must not keep it.
func (l *Log) Replay(now int64, give func(buf []byte)) {
	for i := l.head; i < len(l.entries); i++ {
		e := &l.entries[i]
		if l.isNeeded(e) && !l.isAckedByGuest(e) && !e.flow.resets.Taken() {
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

// Promoted says that the primary is lost. What its node was told to be in this log may have been acknowledged to clients
// in its last instant, so from now on all of it counts as that.
func (l *Log) Promoted() { l.promoted = true }

// Again gives out what clients were told to have arrived and the guest still does not acknowledge: nobody else will ever
// send it. It belongs into a slow, regular tick.
func (l *Log) Again(now int64, give func(buf []byte)) {
	var first, last *flow
	for i := l.head; i < len(l.entries); i++ {
		e := &l.entries[i]
		f := e.flow
		if !l.isAckedToClient(e) || !l.isNeeded(e) || f.again >= burst || now-e.given < retry<<min(f.tries, maxTries) {
			continue
		}
		if f.again == 0 {
			if first == nil {
				first = f
			}
			last = f
		}
		f.again++
		e.given = now
		give(e.buf)
	}
	if first == nil {
		return
	}
	for i := l.head; i < len(l.entries); i++ {
		if f := l.entries[i].flow; f.again > 0 {
			f.again = 0
			f.tries = min(f.tries+1, maxTries)
			if f == last {
				break
			}
		}
	}
}

// Owed is the number of frames that clients were told to have arrived and the guest has not acknowledged.
func (l *Log) Owed() (n int) {
	for i := l.head; i < len(l.entries); i++ {
		if e := &l.entries[i]; l.isAckedToClient(e) && l.isNeeded(e) {
			n++
		}
	}
	return n
}
