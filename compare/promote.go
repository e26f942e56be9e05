package compare

import "colod/internal/frame"

// This file has what the describer hands to the data path in a takeover: the frames that clients
// may lack, and the connections that must be rewritten. A watermark is the report by the primary's
// host of how far it has released a flow. A copy's space is its own TCP sequence numbers and
// timestamps.

// Promote ends the describer's work, because the secondary takes over.
//
// unreleased are the frames to send now, in the secondary's own space. First come the segments and
// datagrams that no watermark covers, in order of arrival. Then comes a new acknowledgement (with
// Index -1, from no pool) for each open connection in which the secondary has sent one, so that an
// upload continues at once. The caller owns these frames again. The released frames are in
// Out.Free.
//
// The failed host may have lost the last frames that it released. So if a stream ends with released
// bytes that the client has not acknowledged, unreleased also has their last segment, as a tail
// loss probe (RFC 8985 section 7). The client's response shows the VM what is missing, long before
// a timer would.
//
// adjusted are the connections whose space differs from the primary's, and the busy connections
// whose client may have seen newer timestamps than this copy's. They are in the order of their
// first frames, unless flows were evicted.
func (d *Describer) Promote(now int64) (unreleased []*Frame, adjusted []Adjusted) {
	for _, fl := range d.flows {
		if !isTCP(fl) || !fl.relOK {
			continue
		}
		for i := range fl.kept.len() {
			f := *fl.kept.at(i)
			fillsHole := f.link.wait == waitAgain // the watermark may have passed it unreleased
			f.link.agreed = f.link.end.AtMost(fl.rel) && i < fl.kept.len()-1 && !fillsHole
		}
	}
	for f := d.kept.pop(); f != nil; f = d.kept.pop() {
		if f.link.agreed {
			d.freeFrame(f)
			continue
		}
		f.link = heldLink{}
		unreleased = append(unreleased, f)
	}
	for _, fl := range d.ring {
		if !isTCP(fl) || d.flows[fl.key] != fl {
			continue
		}
		if fl.seqOff != 0 || fl.tsOff != 0 || fl.mayLagPrimary(now) {
			adjusted = append(adjusted, Adjusted{Key: fl.key, SeqOff: fl.seqOff, TSOff: fl.tsOff, HasTS: fl.hasTS,
				LastTS: d.boundTimestamp(now, fl), Closed: fl.isClosed()})
		}
		if canMakeAck := fl.acked && fl.tmpl.Known() && !fl.multipath; canMakeAck && !fl.isClosed() && (!fl.born || fl.mapped) {
			unreleased = append(unreleased, fl.synthesizeAck())
		}
	}
	clear(d.flows)
	clear(d.clocks)
	clear(d.ring)
	clear(d.recent.at)
	d.ring = d.ring[:0]
	return unreleased, adjusted
}

// busyTime is how long (ns) after the secondary's last segment a connection counts as busy at a
// takeover. It covers the detection of a host's loss.
const busyTime = int64(5e9)

// mayLagPrimary reports whether the client may wait for a segment of this copy that has an older
// timestamp than the primary's last timestamp.
func (fl *dflow) mayLagPrimary(now int64) bool {
	isOpen := (!fl.born || fl.mapped) && !fl.isClosed()
	return isOpen && fl.hasTS && (fl.kept.len() > 0 || now-fl.tsAt < busyTime)
}

// synthesizeAck returns a new frame with the secondary's newest acknowledgement, in its own space.
func (fl *dflow) synthesizeAck() *Frame {
	f := &Frame{Buf: make([]byte, frame.MaxHead), Index: -1}
	n := fl.tmpl.Make(f.Buf, &frame.Pure{Seq: fl.nxt, Ack: fl.ack, Window: fl.win, HasTS: fl.hasTS, TSVal: fl.ts, TSEcr: fl.ecr})
	f.Buf = f.Buf[:n]
	frame.Parse(f.Buf, &f.P)
	return f
}
