package proxy

import (
	"sync/atomic"

	"colod/internal/frame"
)

// This file counts the clients' open requests, on which the primary is still working. The count
// helps the driver to choose when a checkpoint begins. The end of a connection with the lower port
// is taken to be the server.

// openRequests tracks the TCP requests that the primary has not answered, indexed by the low byte
// of the client's port. The type asked (moment.go) differs in that it also counts responses that
// wait for their release.
type openRequests struct {
	last  [256]int64 // when the newest part of the request arrived; 0 if there is none
	count atomic.Int32
}

// forgottenRequest is the age (ns) at which a request is taken for one that gets no answer.
const forgottenRequest = int64(1e9)

func (o *openRequests) noteInput(now int64, p *frame.Parsed) {
	switch at := &o.last[uint8(p.SrcPort)]; {
	case p.Kind != frame.KindTCP, p.SrcPort <= p.DstPort:
	case p.Flags&(frame.FIN|frame.RST) != 0:
		o.close(p.SrcPort)
	case p.Len() > 0:
		if *at == 0 {
			o.count.Add(1)
		}
		*at = now
	}
}

func (o *openRequests) noteOutput(p *frame.Parsed) {
	if p.Kind == frame.KindTCP && p.DstPort > p.SrcPort && p.SegEnd() != p.Seq {
		o.close(p.DstPort)
	}
}

func (o *openRequests) close(port uint16) {
	if at := &o.last[uint8(port)]; *at != 0 {
		*at = 0
		o.count.Add(-1)
	}
}

func (o *openRequests) forgetOld(now int64) {
	for port, at := range &o.last {
		if now-at > forgottenRequest {
			o.close(uint16(port))
		}
	}
}

// CountAnswers returns how many requests of clients the primary has not answered, and how many of
// its frames with data have left without a checkpoint so far. Any goroutine may call it.
func (p *Proxy) CountAnswers() (open int, agreed uint64) {
	return int(p.open.count.Load()), p.agreedData.Load()
}
