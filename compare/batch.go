package compare

// postponeFlow leaves what is held of fl until the end of the batch, or until something else happens in fl: what the secondary said
// in several segments may release one frame of the primary, which would else go out in as many parts.
func (e *Engine) postponeFlow(now int64, fl *flow) {
	e.lateAt = now
	if !fl.late {
		fl.late = true
		e.late = append(e.late, fl)
	}
}

// finishPostponed makes up for what was postponed of fl.
func (e *Engine) finishPostponed(now int64, fl *flow) {
	if !fl.late {
		return
	}
	fl.late = false
	e.advanceStream(now, fl)
	e.serveAcksAndRetransmits(now, fl, false)
	e.updateSecondaryTimer(now, fl)
}

// finishAllPostponed makes up for all that was postponed.
func (e *Engine) finishAllPostponed(now int64) {
	for i := 0; i < len(e.late); i++ {
		if fl := e.late[i]; !fl.dead {
			e.finishPostponed(now, fl)
		}
	}
	clear(e.late)
	e.late = e.late[:0]
}
