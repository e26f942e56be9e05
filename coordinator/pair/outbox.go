package pair

// outbox collects the actions of one Step. It also numbers the actions that have a result. The
// result repeats that operation number, so that a late result of an earlier action can be ignored.
type outbox struct {
	actions []Action
	lastOp  uint64
}

// takeResult reports whether op is the awaited operation, and if so stops waiting for it.
func takeResult(awaited *uint64, op uint64) bool {
	if *awaited == 0 || *awaited != op {
		return false
	}
	*awaited = 0
	return true
}

// newOp returns a fresh operation number.
func (o *outbox) newOp() uint64 {
	o.lastOp++
	return o.lastOp
}

// emit queues an action.
func (o *outbox) emit(a Action) { o.actions = append(o.actions, a) }

// warn queues a warning for the log.
func (o *outbox) warn(text string) { o.emit(Warn{Text: text}) }
