package compare

// This file lets the engine compare a TCP flow once per batch of descriptors, instead of once per
// descriptor. A batch is all that the engine gets between two calls of Engine.Out.

// postponeFlow delays the comparison of fl until the end of the batch, or until the flow's next
// other event. Several segments of the secondary may match one frame of the primary, which would
// otherwise be released in as many parts.
func (e *Engine) postponeFlow(now int64, fl *flow) {
	e.lateAt = now
	if !fl.late {
		fl.late = true
		e.late = append(e.late, fl)
	}
}

// finishPostponed runs the postponed comparison of fl, if there is one.
func (e *Engine) finishPostponed(now int64, fl *flow) {
	if !fl.late {
		return
	}
	fl.late = false
	e.advanceStream(now, fl)
	e.serveAcksAndRetransmits(now, fl, false)
	e.updateSecondaryTimer(now, fl)
}

// finishAllPostponed runs all postponed comparisons.
func (e *Engine) finishAllPostponed(now int64) {
	for i := 0; i < len(e.late); i++ {
		if fl := e.late[i]; !fl.dead {
			e.finishPostponed(now, fl)
		}
	}
	clear(e.late)
	e.late = e.late[:0]
}
