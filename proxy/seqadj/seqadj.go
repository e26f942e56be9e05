// Package seqadj rewrites the sequence numbers of connections that lived through a takeover, as the sequence adjustment of
// netfilter does for connections whose payload it changes. It is pure: no I/O, no clock.
package seqadj

import (
	"colod/compare"
	"colod/internal/frame"
)

// Limits of the table.
const (
	// idleTime is how long (ns) an open connection may be silent before it is forgotten, which breaks
	// it. There has to be a limit, because a connection can end without a segment, as at a reboot.
	idleTime = int64(30 * 24 * 3600e9)
	// halfClosedTime is the same for a connection that the guest has closed and the client has not.
	// Guests give such a connection up without a segment.
	halfClosedTime = int64(24 * 3600e9)
	// finishTime is how long (ns) after both sides have closed a connection a secondary is to forget it.
	finishTime = int64(3e9)
	// maxFlows bounds the table, which grows only at takeovers. It is half of what a secondary accepts.
	maxFlows = 1 << 19
	// linger is how long (ns) a closed connection has to be silent before it is
	// forgotten: its last segments may be repeated for 2 MSL, RFC 9293 section 3.4.2.
	linger = int64(240e9)
	// clocks is how long (ns) the clock of a new speaker's guest may be behind the former one's: they run
	// apart since the last checkpoint only.
	clocks = int64(10e9)
	// sweep is how many connections one call of Expire looks at: no frame passes meanwhile.
	sweep = 4096
	// tsSlack is added to the newest timestamp that the former speaker was
	// known to have sent: what it sent in its last instant may not have been told.
	// In ticks of the guest's TCP clock (Linux: 1 ms).
	tsSlack = 4
)

// Table rewrites the connections that lived through a takeover. Clients
// count in the sequence space of the guest that opened a connection; the guest that
// speaks now has another one. The difference stays for the connection's life.
type Table struct {
	flows map[frame.FlowKey]*flow
	gone  []frame.FlowKey // forgotten since the last Gone
}

type flow struct {
	seqOff uint32 // client's sequence number - guest's
	tsOff  uint32 // client's timestamp value - guest's

	// The client's PAWS check (RFC 7323 section 5) drops what has an older timestamp
	// than it saw, so none before lastTS leaves.
	lastTS uint32
	hasTS  bool
	floor  bool // lastTS came from the former speaker and has not been passed yet

	since, touched  int64
	finOut, finIn   bool
	finSeq, finPeer frame.Num
	ackOut, ackIn   bool // the other side acknowledged the FIN
	resets          frame.Resets
	guestReset      bool // the guest's newest segment is a reset
	ended           bool // before it was entered here
	closedAt        int64
	reported        bool // by Gone, although it is still here
}

// New makes an empty table.
func New() *Table { return &Table{flows: make(map[frame.FlowKey]*flow)} }

// Len is the number of connections that are rewritten.
func (t *Table) Len() int { return len(t.flows) }

// Each calls f for every connection, in no order. Gone later reports the closed ones among them.
func (t *Table) Each(f func(key frame.FlowKey, seqOff, tsOff uint32)) {
	for key, e := range t.flows {
		e.reported = false
		f(key, e.seqOff, e.tsOff)
	}
}

// Gone are the connections that were forgotten since the last call, and those that both sides have
// closed: a secondary that kept them would take them for open ones after its takeover. The slice is
// valid until the table is used again.
func (t *Table) Gone() []frame.FlowKey {
	g := t.gone
	t.gone = t.gone[:0]
	return g
}

// Add enters a connection at a takeover.
func (t *Table) Add(now int64, f compare.Adjusted) {
	e := t.flows[f.Key]
	if e == nil {
		e = &flow{}
		t.flows[f.Key] = e
	}
	// Offsets add up over takeovers: what this guest's space differs from
	// that of the former speaker, and that one's from the client's.
	e.seqOff += f.SeqOff
	e.tsOff += f.TSOff
	if f.HasTS {
		ts := f.LastTS + tsSlack
		if !e.hasTS || int32(ts-e.lastTS) > 0 {
			e.lastTS, e.hasTS, e.floor = ts, true, true
		}
	}
	e.ended = e.ended || f.Closed
	e.updateClosed(now)
	e.since, e.touched = now, now
}

// needsNoRewrite says that a connection needs no rewriting any more: it has no offset, and the guest's clock has passed
// the former speaker's, whether or not it has said so.
func (e *flow) needsNoRewrite(now int64) bool {
	return e.seqOff == 0 && e.tsOff == 0 && (!e.floor || now-e.since > clocks)
}

func (t *Table) forgetFlow(key frame.FlowKey) {
	delete(t.flows, key)
	t.gone = append(t.gone, key)
}

// Out rewrites a frame of the guest, or the head of one, for the clients. buf
// begins with the virtio-net header, p describes it, n is the length of the payload that goes with it.
func (t *Table) Out(now int64, buf []byte, p *frame.Parsed, n int) {
	if p.Kind != frame.KindTCP {
		t.rewriteQuoted(buf, p, false)
		return
	}
	key := p.Key(true)
	e := t.flows[key]
	if e == nil {
		return
	}
	e.touched = now
	if p.Flags&frame.SYN != 0 && (p.Flags&frame.ACK == 0 || e.closedAt != 0) {
		t.forgetFlow(key) // the ports are used for a new connection
		return
	}
	var ed frame.Edit
	ed.SeqAdd = e.seqOff
	if p.HasTS {
		ts := p.TSVal + e.tsOff
		if e.hasTS && int32(ts-e.lastTS) < 0 {
			ts = e.lastTS
		} else {
			e.lastTS, e.hasTS, e.floor = ts, true, false
		}
		ed.TSValAdd = ts - p.TSVal
	}
	if p.Flags&frame.FIN != 0 {
		e.finOut, e.finSeq = true, p.Seq.Add(uint32(n)+1)
	}
	e.guestReset = p.Flags&frame.RST != 0
	if p.Flags&frame.ACK != 0 && !e.guestReset {
		e.resets.Acked(p.Ack)
		// Nothing follows a FIN: another number is that of a FIN which the guest did not take.
		e.ackOut = e.ackOut || e.finIn && p.Ack == e.finPeer
	}
	e.updateClosed(now)
	ed.Rewrite(buf, p)
}

// In rewrites a client's frame for the guest.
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
		return // Anybody can send one. The guest answers for the connection that it has, or opens another one.
	}
	ed := ToGuest(e.seqOff, e.tsOff)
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

// rewriteFirstFragment rewrites the header of a client's segment that a router has cut into fragments: the first one has it. Where the segment ends
// is not known, so nothing else is learned from it.
func (t *Table) rewriteFirstFragment(now int64, buf []byte, p *frame.Parsed) {
	var q frame.Parsed
	if !p.Begun(buf, &q) {
		return
	}
	if e := t.flows[q.Key(false)]; e != nil {
		e.touched = now
		ToGuest(e.seqOff, e.tsOff).Rewrite(buf, &q)
	}
}

// rewriteQuoted rewrites the segment that an ICMP error quotes. Who sent it looks there for a number of its own, and does not believe
// the error without (RFC 5927 section 4.1): it would never learn that its segments are too long.
func (t *Table) rewriteQuoted(buf []byte, p *frame.Parsed, toGuest bool) {
	var q frame.Parsed
	if !p.Quoted(buf, &q) {
		return
	}
	e := t.flows[q.Key(toGuest)]
	switch {
	case e == nil:
	case toGuest:
		ReturnedToGuest(e.seqOff, e.tsOff).RewriteQuoted(buf, p, &q)
	default:
		ToGuest(-e.seqOff, -e.tsOff).RewriteQuoted(buf, p, &q)
	}
}

// ToGuest is the edit that brings a client's frame into the space of a guest
// which is seqOff and tsOff behind the space that the client knows.
func ToGuest(seqOff, tsOff uint32) frame.Edit {
	return frame.Edit{AckAdd: -seqOff, SACKAdd: -seqOff, TSEcrAdd: -tsOff}
}

// ReturnedToGuest is the same for a segment of that guest which comes back to it in an ICMP error.
func ReturnedToGuest(seqOff, tsOff uint32) frame.Edit {
	return frame.Edit{SeqAdd: -seqOff, TSValAdd: -tsOff}
}

// updateClosed notes since when the connection has ended. One that goes on after a reset has not.
func (e *flow) updateClosed(now int64) {
	switch closed := e.ended || e.ackIn && e.ackOut || e.guestReset || e.resets.Taken(); {
	case !closed:
		e.closedAt = 0
	case e.closedAt == 0:
		e.closedAt = now
	}
}

// Expire forgets connections that ended or need no rewriting. It reports
// whether none is left. Of very many it looks at some, chosen by chance.
func (t *Table) Expire(now int64) (empty bool) {
	looked := 0
	for k, e := range t.flows {
		if looked++; looked > sweep {
			break
		}
		switch silent := now - e.touched; {
		case e.needsNoRewrite(now), silent > e.findIdleLimit(), len(t.flows) > maxFlows:
			t.forgetFlow(k)
		case !e.reported && silent > finishTime && (e.ended || e.ackIn && e.ackOut):
			e.reported = true
			t.gone = append(t.gone, k)
		}
	}
	return len(t.flows) == 0
}

// findIdleLimit is how long (ns) the connection may be silent before it is forgotten.
func (e *flow) findIdleLimit() int64 {
	switch {
	case e.closedAt != 0:
		return linger
	case e.finOut:
		return halfClosedTime
	}
	return idleTime
}
