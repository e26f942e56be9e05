// Package seqadj rewrites the sequence numbers of connections that have survived a takeover, as
// netfilter does for connections whose payload it changes. It is pure: it has no I/O and no clock.
package seqadj

import (
	"colod/compare"
	"colod/internal/frame"
)

// Limits of the table.
const (
	// idleTime is how long (ns) an open connection may be idle before it is forgotten, which breaks
	// it. A limit is needed, because a connection can end without a segment, as at a reboot.
	idleTime = int64(30 * 24 * 3600e9)
	// halfClosedTime replaces idleTime for a connection that the VM has closed and the client has
	// not. Operating systems abandon such a connection without a segment.
	halfClosedTime = int64(24 * 3600e9)
	// finishTime is how long (ns) a connection that both ends have closed must be idle before Gone
	// reports it.
	finishTime = int64(3e9)
	// maxFlows bounds the table, which grows only at takeovers. It is half of what a secondary
	// accepts.
	maxFlows = 1 << 19
	// linger is how long (ns) a closed connection must be idle before it is forgotten. Its last
	// segments may be retransmitted for 2 MSL (RFC 9293 section 3.4.2).
	linger = int64(240e9)
	// sweep is how many connections one call of Expire examines. No frame is forwarded meanwhile.
	sweep = 4096
)

// Table rewrites the connections that have survived a takeover. A client uses the sequence space of
// the copy that opened the connection, and the promoted secondary has a different space. The offset
// lasts as long as the connection.
type Table struct {
	flows  map[frame.FlowKey]*flow // the rewritten connections
	gone   []frame.FlowKey         // the connections that the next Gone reports
	floors map[frame.FlowKey]floor // the timestamp floors, also of connections that are not in flows
}

// flow is the state of one rewritten connection.
type flow struct {
	// seqOff is added to the VM's sequence numbers to get those that the client expects.
	seqOff uint32
	// tsOff is the same for timestamps.
	tsOff uint32

	// touched is when the connection last had a frame, or was added.
	touched int64
	// finOut is set if the VM has sent a FIN, so that finSeq is valid.
	finOut bool
	// finIn is set if the client has sent a FIN, so that finPeer is valid.
	finIn bool
	// finSeq is the sequence number after the VM's FIN, in the VM's space.
	finSeq frame.Num
	// finPeer is the sequence number after the client's FIN.
	finPeer frame.Num
	// ackOut is set if the VM has acknowledged the client's FIN.
	ackOut bool
	// ackIn is set if the client has acknowledged the VM's FIN.
	ackIn bool
	// resets tracks whether the client has reset the connection.
	resets frame.Resets
	// vmReset is set if the VM's newest segment is a reset.
	vmReset bool
	// ended is set if the connection was already closed when it was added.
	ended bool
	// closedAt is when the connection was closed or reset, or 0 while it is open.
	closedAt int64
	// reported is set if the connection was queued for Gone, although it is still in the table.
	reported bool
}

// New returns an empty table.
func New() *Table {
	return &Table{flows: make(map[frame.FlowKey]*flow), floors: make(map[frame.FlowKey]floor)}
}

// Len returns the number of rewritten connections. While there are any, all input must pass In.
func (t *Table) Len() int { return len(t.flows) }

// RewritesOutput reports whether the VM's output must pass Out.
func (t *Table) RewritesOutput() bool { return len(t.flows) > 0 || len(t.floors) > 0 }

// Each calls f for every connection, in any order. Gone later reports the closed ones again.
func (t *Table) Each(f func(key frame.FlowKey, seqOff, tsOff uint32)) {
	for key, e := range t.flows {
		e.reported = false
		f(key, e.seqOff, e.tsOff)
	}
}

// Gone returns the connections that were forgotten since the last call, and those that both ends
// have closed. A secondary that kept these would treat them as open after its takeover. The slice
// is valid until the table is used again.
func (t *Table) Gone() []frame.FlowKey {
	g := t.gone
	t.gone = t.gone[:0]
	return g
}

// Add enters a connection at a takeover. One without offsets only gets a floor for its timestamps.
func (t *Table) Add(now int64, f compare.Adjusted) {
	e, known := t.flows[f.Key]
	if !known {
		e = &flow{}
	}
	if f.HasTS {
		t.floors[f.Key] = floor{f.LastTS + e.tsOff, now + floorTime}
	}
	// Offsets add up over takeovers: from this copy's space to the former primary's, and from there
	// to the client's.
	e.seqOff += f.SeqOff
	e.tsOff += f.TSOff
	if e.seqOff == 0 && e.tsOff == 0 {
		delete(t.flows, f.Key)
		return
	}
	t.flows[f.Key] = e
	e.ended = e.ended || f.Closed
	e.updateClosed(now)
	e.touched = now
}

func (t *Table) forgetFlow(key frame.FlowKey) {
	delete(t.flows, key)
	t.gone = append(t.gone, key)
}

// Out rewrites a frame of the VM, or only its headers, for the client. buf begins with the
// virtio-net header, and p describes it. n is the length of the frame's payload.
func (t *Table) Out(now int64, buf []byte, p *frame.Parsed, n int) {
	if p.Kind != frame.KindTCP {
		t.rewriteQuoted(buf, p, false)
		return
	}
	key := p.Key(true)
	e := t.flows[key]
	if e != nil && p.Flags&frame.SYN != 0 && (p.Flags&frame.ACK == 0 || e.closedAt != 0) {
		t.forgetFlow(key) // a new connection reuses the ports
		e = nil
	}
	var ed frame.Edit
	if e != nil {
		ed.SeqAdd, ed.TSValAdd = e.seqOff, e.tsOff
		e.noteOutput(now, p, n)
	}
	if p.HasTS {
		ed.TSValAdd = t.applyFloor(key, p, p.TSVal+ed.TSValAdd) - p.TSVal
	}
	ed.Rewrite(buf, p)
}

// noteOutput updates the connection's state from a segment of the VM with n bytes of payload.
func (e *flow) noteOutput(now int64, p *frame.Parsed, n int) {
	e.touched = now
	if p.Flags&frame.FIN != 0 {
		e.finOut, e.finSeq = true, p.Seq.Add(uint32(n)+1)
	}
	e.vmReset = p.Flags&frame.RST != 0
	if p.Flags&frame.ACK != 0 && !e.vmReset {
		e.resets.Acked(p.Ack)
		// Nothing follows a FIN, so any other number means that the VM has not accepted that FIN.
		e.ackOut = e.ackOut || e.finIn && p.Ack == e.finPeer
	}
	e.updateClosed(now)
}

// In rewrites a client's frame for the VM.
func (t *Table) In(now int64, buf []byte, p *frame.Parsed) {
	switch p.Kind {
	case frame.KindTCP:
	case frame.KindFragment:
		t.rewriteFirstFragment(now, buf, p)
		return
	default:
		t.rewriteQuoted(buf, p, true)
		return
	}
	key := p.Key(false)
	e := t.flows[key]
	if e == nil {
		return
	}
	e.touched = now
	if p.Flags&frame.SYN != 0 && p.Flags&frame.ACK == 0 {
		// Anyone can send a SYN. The VM's response shows whether it keeps the old connection or
		// opens a new one.
		return
	}
	ed := ToVM(e.seqOff, e.tsOff)
	if p.Flags&frame.FIN != 0 {
		e.finIn, e.finPeer = true, p.SegEnd()
	}
	if e.finOut && p.Flags&frame.ACK != 0 && p.Ack.Add(-e.seqOff) == e.finSeq {
		e.ackIn = true
	}
	e.resets.Client(p)
	e.updateClosed(now)
	ed.Rewrite(buf, p)
}

// rewriteFirstFragment rewrites the header of a client's segment that a router has fragmented. Only
// the first fragment has that header. The segment's end is unknown, so the connection's state is
// not updated from it.
func (t *Table) rewriteFirstFragment(now int64, buf []byte, p *frame.Parsed) {
	var q frame.Parsed
	if !p.Begun(buf, &q) {
		return
	}
	if e := t.flows[q.Key(false)]; e != nil {
		e.touched = now
		ToVM(e.seqOff, e.tsOff).Rewrite(buf, &q)
	}
}

// rewriteQuoted rewrites the segment that an ICMP error quotes. The segment's sender ignores the
// error unless it finds its own sequence number there (RFC 5927 section 4.1). It would then never
// learn that its segments are too long.
func (t *Table) rewriteQuoted(buf []byte, p *frame.Parsed, toVM bool) {
	var q frame.Parsed
	if !p.Quoted(buf, &q) {
		return
	}
	e := t.flows[q.Key(toVM)]
	switch {
	case e == nil:
	case toVM:
		ReturnedToVM(e.seqOff, e.tsOff).RewriteQuoted(buf, p, &q)
	default:
		ToVM(-e.seqOff, -e.tsOff).RewriteQuoted(buf, p, &q)
	}
}

// ToVM returns the edit that translates a client's frame into the space of a copy that is seqOff
// and tsOff behind the client's numbers.
func ToVM(seqOff, tsOff uint32) frame.Edit {
	return frame.Edit{AckAdd: -seqOff, SACKAdd: -seqOff, TSEcrAdd: -tsOff}
}

// ReturnedToVM returns the edit that translates a segment of the VM, quoted in an ICMP error,
// into the space of a copy that is seqOff and tsOff behind the client's numbers.
func ReturnedToVM(seqOff, tsOff uint32) frame.Edit {
	return frame.Edit{SeqAdd: -seqOff, TSValAdd: -tsOff}
}

// updateClosed updates closedAt. A connection that continues after a reset counts as open again.
func (e *flow) updateClosed(now int64) {
	switch closed := e.ended || e.ackIn && e.ackOut || e.vmReset || e.resets.Taken(); {
	case !closed:
		e.closedAt = 0
	case e.closedAt == 0:
		e.closedAt = now
	}
}

// Expire forgets the connections that have ended, and reports whether Len is 0. In a large table it
// examines only a random part.
func (t *Table) Expire(now int64) (empty bool) {
	t.expireFloors(now)
	looked := 0
	for k, e := range t.flows {
		if looked++; looked > sweep {
			break
		}
		switch silent := now - e.touched; {
		case silent > e.findIdleLimit(), len(t.flows) > maxFlows:
			t.forgetFlow(k)
		case !e.reported && silent > finishTime && (e.ended || e.ackIn && e.ackOut):
			e.reported = true
			t.gone = append(t.gone, k)
		}
	}
	return len(t.flows) == 0
}

// findIdleLimit returns how long (ns) the connection may be idle before it is forgotten.
func (e *flow) findIdleLimit() int64 {
	switch {
	case e.closedAt != 0:
		return linger
	case e.finOut:
		return halfClosedTime
	}
	return idleTime
}
