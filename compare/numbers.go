package compare

import "colod/internal/frame"

// This file maps flow numbers to the engine's flows. The describer gives each flow of the secondary
// a number, so that a descriptor need not carry addresses and ports (FlowDef in types.go). The
// fields for these numbers have "sid" in their names.

// FlowDef records the number that the describer has given to a flow. Numbers must arrive in order,
// without gaps.
func (e *Engine) FlowDef(id uint32, key frame.FlowKey) {
	if id != e.sidOff+uint32(len(e.sids)) {
		e.reportDivergence(0, nil, Divergence{Reason: ReasonProtocol, Key: key, Detail: "flow number out of order"})
		return
	}
	e.sids = append(e.sids, sidEntry{key: key})
}

// resolveFlow returns the flow that d's number refers to, or nil if the number is stale or
// undefined.
//
// A key can be used by several connections in turn, and each has its own number. So the first
// descriptor with a number binds it to a connection. That is the key's current connection or, if
// the secondary is ahead of the primary, the next one (flow.next).
func (e *Engine) resolveFlow(d *Descriptor) *flow {
	i := d.Flow - e.sidOff
	if d.Flow == 0 || i >= uint32(len(e.sids)) {
		if int32(d.Flow-e.sidOff) < 0 {
			e.stats.Stale++
			return nil
		}
		e.reportDivergence(0, nil, Divergence{Reason: ReasonProtocol, Detail: "flow number not defined"})
		return nil
	}
	s := &e.sids[i]
	e.sidUsed = max(e.sidUsed, int(i)+1)
	if s.fl != nil {
		return s.fl
	}
	if s.stale {
		e.stats.Stale++
		return nil
	}
	fl := e.lookupFlow(s.key, true)
	switch {
	case s.key.Kind != frame.KindTCP:
		if fl.sid != 0 {
			// The describer has evicted the flow and numbered it again, so its indexes restart.
			e.dropUnmatched(fl)
			fl.d.next, fl.d.mask, fl.d.farMask = 0, 0, 0
			e.retireNumber(fl)
		}
	case !belongsToConnection(&fl.t, fl, d):
		if !opensConnection(fl, d) {
			s.stale = true
			e.stats.Stale++
			return nil
		}
		if fl.next != nil {
			e.retireNumber(fl.next)
		}
		// Only the secondary has used the previous connection, so the new one can replace it.
		if !fl.pSeen {
			e.clearFlow(fl)
		} else {
			fl.next = &flow{key: s.key, epoch: e.epoch, next: nil}
			fl = fl.next
		}
	case fl.sid != 0:
		e.retireNumber(fl)
		fl.t.ask = span{}
	}
	fl.sid, s.fl = d.Flow, fl
	return fl
}

// belongsToConnection reports whether d, the first descriptor with its number, belongs to the
// current connection of fl.
func belongsToConnection(t *tcpState, fl *flow, d *Descriptor) bool {
	syn, ack := d.Flags&frame.SYN != 0, d.Flags&frame.ACK != 0
	switch {
	case !t.pSYN && !t.sSYN: // the connection is older than the epoch, or there is none yet
		return !syn || !fl.pSeen || t.issKnown && d.Seq == t.iss && !t.answersOtherSYN(d.Flags, d.Ack)
	case syn:
		return fl.sid == 0 && (!t.synHasAck || !ack || t.synAck == d.Ack)
	case d.Flags&frame.RST != 0:
		return fl.sid == 0 && (!t.synHasAck || t.synAck == d.Ack)
	default:
		return false
	}
}

// opensConnection reports whether d is a SYN, which may open a connection that the primary has not
// opened yet.
func opensConnection(fl *flow, d *Descriptor) bool {
	return d.Flags&frame.SYN != 0 && fl.key.Kind == frame.KindTCP
}
