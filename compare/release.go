package compare

import "colod/internal/frame"

// This file builds the releases in Engine.Out, which are the frames that the caller sends to the
// network. Other files decide what may leave. The functions here cut a segment to the permitted
// range, and adjust its acknowledgement, window and timestamp. tcpState in flow.go records what was
// released, in the fields that begin with rel.

// newRelease appends a release to Out and returns it. All fields but Reason and Head are zero. Head
// may hold old bytes.
func (e *Engine) newRelease(why Why) *Release {
	rs := e.out.Releases
	if len(rs) < cap(rs) {
		rs = rs[:len(rs)+1]
	} else {
		rs = append(rs, Release{})
	}
	e.out.Releases = rs
	r := &rs[len(rs)-1]
	r.F, r.Payload, r.HeadLen, r.Last, r.Reason, r.Flow, r.Held = nil, [2]int{}, 0, false, why, 0, 0
	return r
}

func (e *Engine) countRelease(r *Release) {
	e.stats.Released++
	e.stats.Bytes += uint64(r.Len())
	switch r.Reason {
	case WhyAgreed:
		e.stats.Agreed++
	case WhyCovered:
		e.stats.Covered++
	case WhySolo:
		e.stats.Solo++
	case WhyAck:
		e.stats.Acks++
	}
}

// releaseFrame releases f unchanged and returns it to the caller.
func (e *Engine) releaseFrame(now int64, f *Frame, why Why) {
	r := e.newRelease(why)
	r.F, r.Payload[1], r.Last, r.Held = f, len(f.Buf), true, now-f.link.arrived
	f.link = heldLink{}
	e.countRelease(r)
}

// releaseSegment releases the range [from, to) of f. With limited, the acknowledgement and the
// window are lowered to what both copies could honour. With last, f returns to the caller.
func (e *Engine) releaseSegment(now int64, fl *flow, f *Frame, from, to frame.Num, last, limited bool, why Why) {
	t, p := &fl.t, &f.P
	h := frame.Header{Seq: p.Seq, Ack: p.Ack, Window: p.Window, TSVal: p.TSVal}
	if p.Flags&frame.ACK != 0 {
		if limited && t.p.ok && t.s.ok {
			h.Ack, h.Window = t.computeCommonAck()
			e.limitSACK(t, f)
		}
		e.noteReleasedAck(fl, h.Ack, h.Window)
	}
	h.TSVal = e.clampTimestamp(fl, p)
	if h.Ack != p.Ack || h.Window != p.Window || h.TSVal != p.TSVal {
		p.SetHeader(f.Buf, h)
	}
	r := e.newRelease(why)
	r.F, r.Last, r.Flow, r.Held = f, last, fl.sid, now-f.link.arrived
	fin := p.Flags & frame.FIN
	end := p.SegEnd()
	a, b := int(from-p.Seq), int(to-p.Seq)
	if fin != 0 && to == end {
		b--
	}
	switch {
	case a == 0 && to == end:
		r.Payload[1] = len(f.Buf)
	default:
		e.stats.Cut++
		r.HeadLen = p.Cut(r.Head[:], f.Buf, a, b)
		r.Payload = [2]int{p.Payload + a, p.Payload + b}
		if fin != 0 && to != end {
			r.Head[p.L4+13] &^= frame.FIN
		}
	}
	if !t.known || to.After(t.rel) {
		t.rel, fl.asked = to, 0
		if !fl.soft && !e.unprotected {
			fl.soft = true
			e.soft = append(e.soft, fl)
		}
	}
	if last {
		f.link = heldLink{}
	}
	e.countRelease(r)
}

// clampTimestamp returns the timestamp with which p is released. It never goes back, because a
// client drops a segment with an older timestamp than it has seen (RFC 7323 section 5). Every 64
// ticks it schedules a watermark, so that the describer knows the timestamp after a takeover.
func (e *Engine) clampTimestamp(fl *flow, p *frame.Parsed) uint32 {
	if !p.HasTS {
		return p.TSVal
	}
	t := &fl.t
	ts := frame.Num(p.TSVal)
	if t.relTSOK && ts.Before(t.relTS) {
		return uint32(t.relTS)
	}
	if !t.relTSOK {
		t.markTS = ts
	}
	t.relTS, t.relTSOK = ts, true
	if ts.Diff(t.markTS) >= 64 {
		t.markTS = ts
		e.scheduleWatermark(fl)
	}
	return p.TSVal
}

// releaseWholeSegment is releaseFrame for a TCP segment, whose timestamp must not go back.
func (e *Engine) releaseWholeSegment(now int64, fl *flow, f *Frame, why Why) {
	p := &f.P
	h := frame.Header{Seq: p.Seq, Ack: p.Ack, Window: p.Window, TSVal: p.TSVal}
	h.TSVal = e.clampTimestamp(fl, p)
	p.SetHeader(f.Buf, h)
	e.releaseFrame(now, f, why)
	e.out.Releases[len(e.out.Releases)-1].Flow = fl.sid
}

// releasePureAck releases f, a segment without data, with the given acknowledgement and window. f
// returns to the caller.
func (e *Engine) releasePureAck(now int64, fl *flow, f *Frame, ack frame.Num, win uint16, why Why) {
	t, p := &fl.t, &f.P
	h := frame.Header{Seq: p.Seq, Ack: ack, Window: win, TSVal: p.TSVal}
	if t.known && h.Seq.After(t.rel) {
		h.Seq = t.rel // the data before it is still held
	}
	e.limitSACK(t, f)
	h.TSVal = e.clampTimestamp(fl, p)
	e.noteReleasedAck(fl, ack, win)
	p.SetHeader(f.Buf, h)
	e.releaseFrame(now, f, why)
}

// releaseHeader releases f without its payload, and returns f to the caller. The client already has
// the payload, and the header makes it send its acknowledgement again.
func (e *Engine) releaseHeader(now int64, fl *flow, f *Frame, why Why) {
	t, p := &fl.t, &f.P
	h := frame.Header{Seq: p.Seq, Ack: p.Ack, Window: p.Window, TSVal: p.TSVal}
	if t.p.ok && t.s.ok {
		h.Ack, h.Window = t.computeCommonAck()
		e.limitSACK(t, f)
	}
	h.TSVal = e.clampTimestamp(fl, p)
	p.SetHeader(f.Buf, h)
	r := e.newRelease(why)
	r.HeadLen = p.Cut(r.Head[:], f.Buf, 0, 0)
	r.Head[p.L4+13] &^= frame.FIN | frame.PSH
	r.F, r.Last, r.Held = f, true, now-f.link.arrived
	f.link = heldLink{}
	e.countRelease(r)
}

// synthesizeAck releases an acknowledgement that is made from the flow's template.
func (e *Engine) synthesizeAck(fl *flow, ack frame.Num, win uint16, sack *sackSet) {
	t := &fl.t
	if !t.tmpl.Known() || t.multipath {
		return
	}
	a := frame.Pure{Seq: t.hint, Ack: ack, Window: win, HasTS: t.hasTS, TSVal: uint32(t.pTS), TSEcr: t.pEcr}
	if t.known {
		a.Seq = t.rel
	}
	if t.hasTS {
		if t.relTSOK && t.pTS.Before(t.relTS) {
			a.TSVal = uint32(t.relTS)
		}
		t.relTS, t.relTSOK = frame.Num(a.TSVal), true
	}
	if sack != nil {
		for i := sack.n - 1; i >= 0 && a.NSACK < 3; i-- {
			if b := sack.b[i]; b[0].After(ack) {
				a.SACK[a.NSACK] = b
				a.NSACK++
			}
		}
	}
	r := e.newRelease(WhyAck)
	r.HeadLen = t.tmpl.Make(r.Head[:], &a)
	e.noteReleasedAck(fl, ack, win)
	e.countRelease(r)
}
