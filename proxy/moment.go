package proxy

import "colod/internal/frame"

// This file finds a moment for a checkpoint at which no client waits for a response.

// asked tracks which clients wait for a response, indexed by the low byte of the client's port. Two
// clients that share an entry can hide each other's request. One of them may then wait for a
// checkpoint, like any client that sends a request during one.
type asked [256]struct {
	since int64 // when the oldest unanswered request arrived; 0 if there is none
	last  int64 // when the newest request arrived
}

// longRequest is how long (ns) a request counts as waiting. A client that has waited so long hardly
// notices a checkpoint. Or it expects no prompt response, as in an upload or a long poll.
const longRequest = int64(100e6)

// noteRequest records a client's frame if it is a request. The lower of the two ports is taken to
// be the server's. If the VM is the client, nothing waits for it.
func (a *asked) noteRequest(now int64, p *frame.Parsed) {
	if p.SrcPort <= p.DstPort || p.Kind != frame.KindUDP && (p.Kind != frame.KindTCP || p.SegEnd() == p.Seq) {
		return
	}
	r := &a[uint8(p.SrcPort)]
	// An old unanswered request must not hide a new one.
	if r.since == 0 || now-r.last >= longRequest {
		r.since = now
	}
	r.last = now
}

// noteAnswer records that a frame with data was released to a client.
func (a *asked) noteAnswer(p *frame.Parsed) {
	if p.DstPort > p.SrcPort {
		a[uint8(p.DstPort)].since = 0
	}
}

func (a *asked) isClientWaiting(now int64) bool {
	for i := range a {
		if r := &a[i]; r.since != 0 && now-r.since < longRequest {
			return true
		}
	}
	return false
}

// Moment calls found at the next moment at which no client waits for a response. That moment may
// never come. In a buffered epoch, in which all output waits for the next checkpoint anyway, it is
// now. found runs on the proxy's thread and must not block.
func (p *Proxy) Moment(found func()) {
	p.postCall(func() {
		if p.pri != nil {
			p.pri.moment = found
		}
	})
}

// lookForMoment calls the callback of Moment if no client waits. Call it after applyDecisions,
// which sends the responses.
func (r *primary) lookForMoment(now int64) {
	if r.moment == nil || !r.buffered && (r.asked.isClientWaiting(now) || r.engine.Stats().HeldFrames > 0) {
		return
	}
	found := r.moment
	r.moment = nil
	found()
}
