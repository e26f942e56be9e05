package compare

import (
	"slices"

	"colod/internal/frame"
)

// This file describes the secondary's TCP segments, and keeps them until the client has
// acknowledged them. Descriptors use the primary's sequence numbers and timestamps, called its
// space. So a connection that was opened in this epoch needs offsets, which come from the
// announcement of the primary's SYN (Announce in types.go). describer.go explains the fields of
// dflow.

// handleTCP describes a segment of the secondary, or keeps it until its connection is announced.
func (d *Describer) handleTCP(fl *dflow, f *Frame) {
	p := &f.P
	if p.Flags&frame.SYN != 0 {
		d.describeSYN(fl, f)
		return
	}
	fl.noteHeader(f)
	if fl.born && !fl.mapped {
		if fl.waiting.len() >= maxUnmapped {
			d.reportFault(ReasonQueue)
			d.stats.Refused++
			d.freeFrame(f)
			return
		}
		if d.keepFrame(f) {
			fl.waiting.push(f)
		}
		return
	}
	d.describeSegment(fl, f)
}

// noteHeader records the numbers from which synthesizeAck makes an acknowledgement after a
// promotion.
func (fl *dflow) noteHeader(f *Frame) {
	p := &f.P
	fl.rst = p.Flags&frame.RST != 0
	if p.Flags&frame.ACK != 0 && p.Flags&frame.RST == 0 {
		if fl.ack != p.Ack || !fl.acked {
			fl.acked = true
		}
		fl.ack, fl.win = p.Ack, p.Window
		fl.resets.Acked(p.Ack)
	}
	if end := p.SegEnd(); end.After(fl.nxt) || !fl.nxtOK {
		fl.nxt, fl.nxtOK = end, true
	}
	fl.noteClock(f)
}

// noteClock records the timestamps of a segment of the secondary, if it has any.
func (fl *dflow) noteClock(f *Frame) {
	if p := &f.P; p.HasTS {
		if fl.tsKTime = f.KTime; f.KTime == 0 {
			fl.tsKTime = f.link.arrived
		}
		if !fl.hasTS {
			fl.firstTS = clockSample{p.TSVal, fl.tsKTime}
		}
		fl.hasTS, fl.ts, fl.ecr, fl.tsAt = true, p.TSVal, p.TSEcr, f.link.arrived
	}
}

// describeSYN describes a SYN or SYN+ACK. Unless it is a retransmission, it starts a new connection
// with a new flow number.
func (d *Describer) describeSYN(fl *dflow, f *Frame) {
	p := &f.P
	if !fl.born || fl.iss != p.Seq || fl.hasAck && p.Flags&frame.ACK != 0 && fl.synAck != p.Ack {
		d.dropKept(fl)
		d.retireNumber(fl)
		*fl = dflow{key: fl.key, touched: true, kept: fl.kept, waiting: fl.waiting, dkept: fl.dkept}
		fl.born, fl.iss = true, p.Seq
		fl.synTS = p.TSVal
		if p.Flags&frame.ACK != 0 {
			fl.hasAck, fl.synAck = true, p.Ack
		}
		fl.noteClock(f)
		if a, ok := d.early[fl.key]; ok && fl.matchesAnnouncement(&a) {
			delete(d.early, fl.key)
			d.applyAnnouncement(fl, &a)
		}
	}
	fl.noteHeader(f)
	desc := d.emitHeader(fl, f)
	desc.MSS, desc.WScale, desc.SACKPerm = p.MSS, p.WScale, p.SACKPerm
	desc.Seq, desc.TSVal, desc.Mapped = p.Seq.Add(fl.seqOff), p.TSVal+fl.tsOff, fl.mapped
	d.stats.Described++
	f.link.start, f.link.end = p.Seq.Add(fl.seqOff), p.Seq.Add(fl.seqOff+1)
	if fl.kept.len() > 0 || fl.unaOK {
		d.stats.Repeated++
		d.freeFrame(f)
		return
	}
	if d.keepFrame(f) {
		fl.kept.push(f)
	}
}

// matchesAnnouncement reports whether a is the announcement that the connection waits for.
func (fl *dflow) matchesAnnouncement(a *Announce) bool {
	return fl.born && !fl.mapped && a.HasAck == fl.hasAck && (!a.HasAck || a.Ack == fl.synAck)
}

// applyAnnouncement computes the offsets to the primary's space, and describes the segments that
// waited for them.
func (d *Describer) applyAnnouncement(fl *dflow, a *Announce) {
	fl.mapped = true
	fl.seqOff = uint32(a.Seq - fl.iss)
	if a.HasTS && fl.hasTS {
		fl.tsOff = a.TSVal - fl.synTS
		fl.noteTimestamp(a.TSVal)
	}
	for i := range fl.kept.len() { // only the SYN is kept so far
		f := *fl.kept.at(i)
		f.link.start, f.link.end = f.link.start.Add(fl.seqOff), f.link.end.Add(fl.seqOff)
	}
	for fl.waiting.len() > 0 {
		f := *fl.waiting.at(0)
		fl.waiting.dropFirst(1)
		d.kept.remove(f)
		d.describeSegment(fl, f)
	}
}

// Announce takes the primary's initial numbers of a connection. If the secondary has not opened
// that connection yet, they are kept until it does.
func (d *Describer) Announce(a Announce) {
	fl := d.lookupFlow(a.Key, false)
	if fl != nil && fl.matchesAnnouncement(&a) {
		d.applyAnnouncement(fl, &a)
		return
	}
	if len(d.early) >= d.cfg.MaxFlows {
		d.reportFault(ReasonQueue)
		return
	}
	d.early[a.Key] = a
}

// emitHeader emits a descriptor with the header fields of f, for the caller to complete.
func (d *Describer) emitHeader(fl *dflow, f *Frame) *Descriptor {
	p := &f.P
	desc := d.newDescriptor()
	desc.Kind, desc.Flow, desc.KTime, desc.Mapped = DescribeTCP, d.assignNumber(fl), f.KTime, true
	desc.Seq, desc.Flags, desc.Ack, desc.Window = p.Seq.Add(fl.seqOff), p.Flags, p.Ack, p.Window
	desc.HasTS, desc.TSVal, desc.TSEcr, desc.WScale = p.HasTS, p.TSVal+fl.tsOff, p.TSEcr, -1
	desc.Envelope = p.ComputeEnvelope(f.Buf, fl.seqOff)
	fl.multipath = fl.multipath || usesMultipath(f, desc.Envelope)
	if route := desc.Envelope.Route(); route != fl.route {
		fl.route = route
		fl.tmpl.Learn(f.Buf, p)
	}
	for i := range min(p.SACKLen/8, len(desc.SACK)) {
		l, r := p.SACK(f.Buf, i)
		desc.SACK[i] = [2]frame.Num{l, r}
		desc.NSACK++
	}
	return desc
}

// describeSegment describes a segment of a connection whose offsets are known.
func (d *Describer) describeSegment(fl *dflow, f *Frame) {
	p := &f.P
	d.stats.Described++
	desc := d.emitHeader(fl, f)
	if p.Flags&frame.RST != 0 {
		if p.Seq == 0 {
			desc.Seq = 0 // the reply to a segment without ACK has no sequence number
		}
		desc.Flags &^= frame.FIN
		d.freeFrame(f)
		return
	}
	n, fin := uint32(p.Len()), p.Flags&frame.FIN != 0
	s := p.Seq.Add(fl.seqOff)
	end := s.Add(n)
	if fin {
		fl.fin, fl.finEnd = true, end+1
	}
	if n == 0 {
		desc.Seq = end
		desc.Pure = !fin
		if !fin {
			d.freeFrame(f)
			return
		}
		d.retainSegment(fl, f, s, end+1)
		return
	}
	if lo, hi, ok := d.takeUndescribed(fl, s, end); ok {
		last := end
		if fin {
			last++
		}
		if !d.cfg.Local || !d.lendFrame(fl, f, desc, span{s, uint32(last - s)}, lo, hi) {
			d.addDigests(fl, f, desc, lo, hi)
		}
		if fin && hi != end {
			desc.Flags &^= frame.FIN
		}
	} else {
		desc.Seq = end
	}
	if fin {
		end++
	}
	d.retainSegment(fl, f, s, end)
}

// takeUndescribed returns the part of [s, end) that is to be described, and advances the stream
// position. Described bytes stay kept until the client has acknowledged them, so no list of holes
// is needed.
func (d *Describer) takeUndescribed(fl *dflow, s, end frame.Num) (lo, hi frame.Num, ok bool) {
	at := d.findInsertion(fl, s, end)
	lo, hi = at.start, at.end
	switch {
	case !fl.known:
		fl.known, fl.hi, fl.pos = true, end, uint64(end)
	case end.After(fl.hi):
		fl.hi, fl.pos = end, (fl.pos+uint64(end-fl.hi))&posMask
	}
	return lo, hi, lo.Before(hi)
}

// computePosition returns the stream position of seq.
func (fl *dflow) computePosition(seq frame.Num) uint64 {
	return (fl.pos + uint64(int64(seq.Diff(fl.hi)))) & posMask
}

// addDigests puts the digests of [lo, hi) into desc.
func (d *Describer) addDigests(fl *dflow, f *Frame, desc *Descriptor, lo, hi frame.Num) {
	p := &f.P
	off := p.Payload + int(lo-p.Seq.Add(fl.seqOff))
	pos := fl.computePosition(lo)
	desc.Seq, desc.Len, desc.Hi = lo, uint32(hi-lo), uint16(pos>>32)
	desc.Piece = desc.Len
	if fl.fine {
		size := uint32(p.GSOSize)
		if size == 0 {
			size = 1448
		}
		desc.Piece = min(desc.Piece, max(size, minPiece))
	}
	start := len(d.out.digests)
	for at := uint32(0); at < desc.Len; at += desc.Piece {
		n := min(desc.Piece, desc.Len-at)
		desc.Digests = d.appendDigest(start, desc.Flow, (pos+uint64(at))&posMask, f.Buf[off+int(at):off+int(at+n)])
	}
}

// retainSegment keeps f for requests and for a promotion, if it has bytes that are neither kept
// already nor acknowledged by the client. Otherwise it frees f.
func (d *Describer) retainSegment(fl *dflow, f *Frame, s, end frame.Num) {
	at := d.findInsertion(fl, s, end)
	if at.start.AtLeast(at.end) {
		d.stats.Repeated++
		d.freeFrame(f)
		return
	}
	f.link.start, f.link.end = at.start, at.end
	if !d.keepFrame(f) {
		return
	}
	if at.index == fl.kept.len() {
		fl.kept.push(f)
	} else {
		f.link.wait = waitAgain // it fills a hole; see Promote
		for range at.replaced {
			old := *fl.kept.at(at.index)
			fl.kept.remove(at.index)
			d.kept.remove(old)
			d.freeFrame(old)
		}
		fl.kept.insert(at.index, f)
	}
	if len(fl.asks) > 0 {
		d.answerPending(fl, at.start, at.end)
	}
}

// insertion is the place of a segment among the kept ones.
type insertion struct {
	start, end frame.Num // the range that it is kept for, which may be empty
	index      int       // its index in dflow.kept
	replaced   int       // how many kept segments from there on lie within that range
}

// findInsertion trims [s, end) at both ends to bytes that are neither kept nor acknowledged by the
// client. With Config.Local, the engine may read kept segments, so none is replaced: the range ends
// at the first one, and the secondary's next retransmission brings the rest.
func (d *Describer) findInsertion(fl *dflow, s, end frame.Num) insertion {
	if fl.unaOK && s.Before(fl.una) {
		s = fl.una
	}
	i, n := fl.findKept(s), fl.kept.len()
	for ; i < n && s.Before(end) && (*fl.kept.at(i)).link.start.AtMost(s); i++ {
		s = (*fl.kept.at(i)).link.end
	}
	next := i
	for next < n && !d.cfg.Local && (*fl.kept.at(next)).link.end.Before(end) {
		next++
	}
	if next < n {
		end = end.Min((*fl.kept.at(next)).link.start)
	}
	return insertion{start: s, end: end, index: i, replaced: next - i}
}

// findKept returns the index of the first kept segment that ends after seq.
func (fl *dflow) findKept(seq frame.Num) int {
	n := fl.kept.len()
	if n == 0 || (*fl.kept.at(n - 1)).link.end.AtMost(seq) { // as with most new segments
		return n
	}
	i, _ := slices.BinarySearchFunc(fl.kept.s[fl.kept.head:], seq, func(f *Frame, seq frame.Num) int {
		return int(f.link.end.Diff(seq + 1))
	})
	return i
}

// Input takes the headers of a frame that a client sends to the VM. They must still be in the
// primary's space, not yet rewritten for the secondary.
func (d *Describer) Input(_ int64, p *frame.Parsed) {
	if p.Kind != frame.KindTCP {
		return
	}
	fl := d.lookupFlow(p.Key(false), false)
	if fl == nil {
		return
	}
	if p.Flags&frame.FIN != 0 {
		fl.cfin = true
	}
	fl.resets.Client(p)
	if p.Flags&frame.RST != 0 {
		// A copy that has only sent its SYN accepts a reset by its acknowledgement number (RFC 9293
		// section 3.10.7.3).
		fl.rst = fl.rst || fl.born && !fl.acked && p.Ack == fl.iss.Add(fl.seqOff+1)
		return
	}
	if p.Flags&frame.ACK == 0 {
		return
	}
	if p.HasTS {
		fl.noteTimestamp(p.TSEcr)
	}
	if fl.born && !fl.mapped && p.Ack == fl.iss+1 {
		// The client acknowledges the secondary's own number, so the SYN was released without an
		// announcement. A checkpoint has covered it, and both copies have the same numbers.
		d.applyAnnouncement(fl, &Announce{Seq: fl.iss, HasTS: fl.hasTS, TSVal: fl.synTS})
	}
	d.freeAcknowledged(fl, p.Ack)
}

// Forget frees a stream's bytes before end, which the engine will not request any more. flow is the
// describer's number of the stream, as in Release.Flow.
func (d *Describer) Forget(flow uint32, end frame.Num) {
	if fl := d.findFlowByID(flow); fl != nil {
		d.freeAcknowledged(fl, end)
	}
}

// freeAcknowledged frees the kept frames that end at or before una.
func (d *Describer) freeAcknowledged(fl *dflow, una frame.Num) {
	if fl.born && !fl.mapped || fl.unaOK && una.AtMost(fl.una) {
		return
	}
	if fl.known && una.After(fl.hi+1) || fl.mapped && !fl.known && una.After(fl.iss.Add(fl.seqOff+1)) ||
		!fl.known && !fl.mapped && una.After(fl.nxt+1) {
		// It acknowledges bytes that were never sent. The 1 allows for a FIN or a keepalive probe.
		return
	}
	fl.una, fl.unaOK = una, true
	for fl.kept.len() > 0 {
		f := *fl.kept.at(0)
		if f.link.end.After(fl.una) {
			break
		}
		fl.kept.dropFirst(1)
		d.kept.remove(f)
		d.freeFrame(f)
	}
	if len(fl.asks) > 0 {
		d.answerPending(fl, una-maxOffset, una)
	}
}

// noteTimestamp raises lastTS to ts.
func (fl *dflow) noteTimestamp(ts uint32) {
	if !fl.tsSeen || frame.Num(ts).After(fl.lastTS) {
		fl.lastTS, fl.tsSeen = frame.Num(ts), true
	}
}

// isClosed reports whether the connection was reset, or both ends have closed it and the
// secondary's FIN is acknowledged.
func (fl *dflow) isClosed() bool {
	return fl.rst || fl.resets.Taken() || fl.fin && fl.cfin && fl.unaOK && fl.una.AtLeast(fl.finEnd)
}
