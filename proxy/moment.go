package proxy

import "colod/internal/frame"

// asked tells whether clients wait for an answer, by the low byte of their port. Two clients that share an entry hide each other's request
// at times: one of them may wait for a checkpoint then, as anybody who asks during it.
type asked [256]struct {
	since int64 // when (ns) the oldest request without an answer came; 0: there is none
	last  int64 // when the newest came
}

// longRequest is how long (ns) a request is waited for. A client that has waited so long hardly notices a checkpoint, or sends
// something that nobody answers, such as an upload, or waits for news.
const longRequest = int64(100e6)

// noteRequest takes a client's frame. Of two ports the server's is the lower one: where the guest itself is the client, nobody waits for it.
func (a *asked) noteRequest(now int64, p *frame.Parsed) {
	if p.SrcPort <= p.DstPort || p.Kind != frame.KindUDP && (p.Kind != frame.KindTCP || p.SegEnd() == p.Seq) {
		return
	}
	r := &a[uint8(p.SrcPort)]
	if r.since == 0 || now-r.last >= longRequest { // what nobody has answered for so long hides no later request
		r.since = now
	}
	r.last = now
}

// noteAnswer takes a frame with data that has left for a client.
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

// Moment calls found at the next moment at which no client waits for an answer, on the proxy's thread: it must not block. Such a moment
// may never come. In a buffered epoch it is now, since the answers wait for the checkpoint.
func (p *Proxy) Moment(found func()) {
	p.postCall(func() {
		if p.pri != nil {
			p.pri.moment = found
		}
	})
}

// lookForMoment belongs behind act, which sends the answers.
func (r *primary) lookForMoment(now int64) {
	if r.moment == nil || !r.buffered && (r.asked.isClientWaiting(now) || r.engine.Stats().HeldFrames > 0) {
		return
	}
	found := r.moment
	r.moment = nil
	found()
}
