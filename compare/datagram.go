package compare

import (
	"fmt"

	"colod/internal/frame"
)

// This file compares datagrams, which here are all frames but TCP. A datagram of the primary is
// held until its twin, the same datagram from the secondary, is described. The secondary's
// unmatched datagrams wait in dgramState.said (flow.go). A watermark (types.go) then reports to the
// describer which of its datagrams it need not keep for a takeover.

// isHousekeeping reports whether frames of kind k are ARP, neighbour discovery or multicast group
// messages. Operating systems repeat these on random timers, and one more or less does not matter.
// So once the secondary has sent such a frame, or it was released, the primary's repetitions are
// released at once: they carry no new information. The secondary may also send such frames when the
// primary does not.
func isHousekeeping(k frame.Kind) bool {
	return k == frame.KindARP || k == frame.KindND || k == frame.KindGroup
}

// handlePrimaryDatagram handles a frame of the primary that is not TCP.
func (e *Engine) handlePrimaryDatagram(now int64, fl *flow, f *Frame) {
	fl.pSeen = true
	if e.unprotected {
		e.rememberHousekeeping(fl, f)
		e.releaseFrame(now, f, WhySolo)
		return
	}
	if f.P.NTP(f.Buf) {
		e.releaseFrame(now, f, WhyUncompared)
		return
	}
	if fl.tol != nil && e.releaseUncompared(now, fl, f) {
		return
	}
	d := &fl.d
	from, to, meta := selectCompared(f.Buf, &f.P)
	for i := range min(d.said.len(), maxTries) {
		s := d.said.at(i)
		if !e.envelopesAgree(f.link.envelope, s.envelope) {
			continue
		}
		if int(s.n) != to-from || s.meta != meta || *e.dig.sum(s.flow, s.index, f.Buf[from:to]) != s.digest {
			continue
		}
		f.link.index = s.index
		if !isHousekeeping(fl.key.Kind) {
			d.said.remove(i)
			e.npieces--
		}
		if d.held.len() == 0 {
			e.releaseDatagram(now, fl, f)
			e.updateSecondaryTimer(now, fl)
			return
		}
		f.link.agreed = true
		break
	}
	if d.held.len() >= e.cfg.MaxFlowFrames {
		e.reportOverflow(now, "datagrams of a flow")
		if d.held.len() >= 2*e.cfg.MaxFlowFrames {
			e.stats.Refused++
			e.freeFrame(f)
			return
		}
	}
	if e.holdFrame(now, fl, f, waitDatagram) {
		d.held.push(f)
		if f.link.agreed || d.said.len() > 0 {
			fl.noteReplaced(now)
		}
	}
	if fl.tol != nil {
		e.doubtDatagram(fl)
	}
	e.updateSecondaryTimer(now, fl)
}

// releaseDatagram releases a datagram whose twin was found.
func (e *Engine) releaseDatagram(now int64, fl *flow, f *Frame) {
	if !isHousekeeping(fl.key.Kind) {
		e.markDatagram(fl, f.link.index)
		e.noteAgreed(now, fl, f)
	}
	e.releaseFrame(now, f, WhyAgreed)
}

// markDatagram adds the secondary's datagram index to the next watermark of fl. If it does not fit,
// the current watermark is sent first. So the describer learns of every release, in any order.
func (e *Engine) markDatagram(fl *flow, index uint64) {
	if !fl.d.markReleased(index) {
		if fl.sid != 0 {
			e.sendWatermark(fl)
		}
		fl.d.farMask = 0
		fl.d.markReleased(index)
	}
	e.scheduleWatermark(fl)
}

// markReleased records that the twin of the secondary's datagram index is released. It returns
// false if the index fits in neither mask.
func (d *dgramState) markReleased(index uint64) bool {
	off := index - d.next
	switch {
	case index < d.next:
	case off == 0:
		d.told = false
		d.next++
		for d.mask&1 != 0 {
			d.mask >>= 1
			d.next++
		}
		d.mask >>= 1
	case off <= 64:
		d.told = false
		d.mask |= 1 << (off - 1)
	case d.farMask == 0:
		// next may never advance, for example if the primary did not receive that request.
		d.far = index - 16 // leave room for slightly lower indexes
		d.farMask = 1 << 16
	case index-d.far < 64:
		d.farMask |= 1 << (index - d.far)
	default:
		return false
	}
	return true
}

// handleSecondaryDatagram matches a datagram of the secondary with a held one, or stores it until
// its twin arrives.
func (e *Engine) handleSecondaryDatagram(now int64, fl *flow, desc *Descriptor) {
	d := &fl.d
	s := said{index: desc.Index, meta: desc.Meta, n: desc.Len, flow: desc.Flow, digest: desc.Digests[0], envelope: desc.Envelope}
	if isHousekeeping(fl.key.Kind) {
		e.handleSecondaryHousekeeping(now, fl, s)
		return
	}
	if fl.tol != nil && e.skipUncompared(fl, s.index) {
		return
	}
	tries := 0
	for i := range d.held.len() {
		f := *d.held.at(i)
		if f.link.agreed {
			continue
		}
		if tries++; tries > maxTries {
			break
		}
		if !e.isTwin(f, &s) {
			continue
		}
		f.link.agreed, f.link.index = true, s.index
		fl.noteReplaced(now)
		e.releaseAgreedDatagrams(now, fl)
		return
	}
	if e.npieces >= e.cfg.MaxPieces || d.said.len() >= e.cfg.MaxFlowFrames {
		e.reportOverflow(now, "described datagrams")
		if e.npieces >= 2*e.cfg.MaxPieces || d.said.len() >= 2*e.cfg.MaxFlowFrames {
			return
		}
	}
	e.npieces++
	d.said.push(s)
	fl.noteReplaced(now)
	if fl.tol != nil {
		e.doubtDatagram(fl)
	}
}

// handleSecondaryHousekeeping remembers s and releases the held frames that match it.
func (e *Engine) handleSecondaryHousekeeping(now int64, fl *flow, s said) {
	d := &fl.d
	for i := range d.held.len() {
		if f := *d.held.at(i); !f.link.agreed && e.isTwin(f, &s) {
			f.link.agreed = true
		}
	}
	d.addHousekeeping(s)
	e.releaseAgreedDatagrams(now, fl)
}

// dropUnmatched forgets the secondary's datagrams of fl that have no twin.
func (e *Engine) dropUnmatched(fl *flow) {
	if isHousekeeping(fl.key.Kind) {
		return
	}
	if fl.epoch == e.epoch {
		e.npieces -= fl.d.said.len()
	}
	fl.d.said.reset()
}

// addHousekeeping remembers s, so that its repetitions match. If the flow has no room, it forgets
// the oldest.
func (d *dgramState) addHousekeeping(s said) {
	if d.said.len() == housekeeping {
		d.said.dropFirst(1)
	}
	d.said.push(s)
}

// rememberHousekeeping remembers a housekeeping frame that is released without a twin, so that its
// repetitions are not held. The digest uses flow number 0, which the describer never assigns, and
// it never leaves the engine.
func (e *Engine) rememberHousekeeping(fl *flow, f *Frame) {
	if !isHousekeeping(fl.key.Kind) {
		return
	}
	d := &fl.d
	for i := range d.said.len() {
		if e.isTwin(f, d.said.at(i)) {
			return
		}
	}
	from, to, meta := selectCompared(f.Buf, &f.P)
	d.addHousekeeping(said{meta: meta, n: uint32(to - from), digest: *e.dig.sum(0, 0, f.Buf[from:to]), envelope: f.link.envelope})
}

// isTwin reports whether s describes the same datagram as f.
func (e *Engine) isTwin(f *Frame, s *said) bool {
	from, to, meta := selectCompared(f.Buf, &f.P)
	return int(s.n) == to-from && s.meta == meta && e.envelopesAgree(f.link.envelope, s.envelope) &&
		*e.dig.sum(s.flow, s.index, f.Buf[from:to]) == s.digest
}

// releaseAgreedDatagrams releases the held datagrams up to the first one without a twin.
func (e *Engine) releaseAgreedDatagrams(now int64, fl *flow) {
	d := &fl.d
	for d.held.len() > 0 {
		f := *d.held.at(0)
		if !f.link.agreed {
			if d.said.len() > 0 {
				fl.noteReplaced(now)
			}
			return
		}
		d.replaced = 0
		d.held.dropFirst(1)
		e.unholdFrame(f)
		e.releaseDatagram(now, fl, f)
	}
}

// reportDatagramTimeout reports a datagram without a twin. It is a difference if the secondary has
// sent another datagram instead, and otherwise ReasonSilenceSecondary.
func (e *Engine) reportDatagramTimeout(now int64, fl *flow, f *Frame) {
	d := &fl.d
	if f.link.agreed && d.held.len() > 0 {
		f = *d.held.at(0)
	}
	from, to, meta := selectCompared(f.Buf, &f.P)
	if d.said.len() == 0 || isHousekeeping(fl.key.Kind) {
		e.reportDivergence(now, fl, Divergence{Reason: ReasonSilenceSecondary, Len: uint32(to - from)})
		return
	}
	s := d.said.at(0)
	reason := ReasonPayload
	switch {
	case fl.key.Kind == frame.KindOther:
		reason = ReasonUnparsable
	case int(s.n) != to-from:
		reason = ReasonLength
	}
	if s.meta != meta {
		e.reportDivergence(now, fl, Divergence{Reason: reason, Len: uint32(to - from), Final: true,
			Detail: fmt.Sprintf(DetailHeader+", fragment, ICMP type or options: primary %016x, secondary %016x", meta, s.meta)})
		return
	}
	if int(s.n) == to-from && !e.envelopesAgree(f.link.envelope, s.envelope) {
		e.reportEnvelope(now, fl, 0, f.link.envelope, s.envelope)
		return
	}
	if fl.reported == e.round || len(e.reports) >= maxReports {
		e.reportDivergence(now, fl, Divergence{Reason: reason, Len: uint32(to - from), Final: true})
		return
	}
	e.reportDivergence(now, fl, Divergence{Reason: reason, Len: uint32(to - from)})
	r := report{d: e.out.Divergences[len(e.out.Divergences)-1], mine: append([]byte(nil), f.Buf[from:to]...),
		at: []place{{0, from - frame.VnetLen}}}
	r.d.Absolute = true
	if r.d.Final {
		return
	}
	e.reports = append(e.reports, r)
	e.sendMessage(Message{Kind: MessageAskRaw, Ask: Ask{Flow: s.flow, Index: s.index, ID: r.d.ID}})
}
