package proxy

import (
	"colod/internal/frame"
	"colod/proxy/seqadj"
)

// After a switchover or a takeover, switches send the clients' frames to the former primary's host
// until the announcement of the VM's MAC addresses reaches them. That host still mirrors the frames
// over the link, the connection between the two data paths (link.go). Nobody repeats a datagram,
// and a client repeats a TCP segment only after 200 ms. So the new primary keeps reading the link
// for a while.

// formerLinkTime is how long (ns) the link is read after a promotion. The former primary's host
// sees the link end only then.
const formerLinkTime = int64(200e6)

// retireLink ends the link's use for the protection. A simulation has no switches, so its link is
// closed at once.
func (p *Proxy) retireLink() {
	if p.link == nil {
		return
	}
	p.stats.addLink(p.link)
	p.closeFormerLink()
	p.formerLink, p.formerUntil, p.formerOffsets = p.link, p.nowMono+formerLinkTime, p.sec.inherited
	p.link, p.linkMore, p.linkPaused = nil, false, false
	if p.direct != nil {
		p.closeFormerLink()
	}
}

func (p *Proxy) closeFormerLink() {
	if p.formerLink != nil {
		p.formerLink.close()
		p.formerLink, p.formerOffsets = nil, nil
	}
}

// readFormerLink gives the VM the frames that have gone to the former primary's host. It leaves out
// broadcast and multicast, which reach this host too.
func (p *Proxy) readFormerLink() {
	const timeLen = 8 // before the frame in msgInput
	more, err := p.formerLink.fillBuffer()
	for p.tapTX != nil {
		b, merr := p.formerLink.nextMessage()
		if merr != nil {
			err = merr
		}
		if b == nil {
			p.tapTX.flush(p) // the frames point into the link's buffer
			break
		}
		if b[0] != msgInput && b[0] != msgInputTracked || len(b) < 1+timeLen+frame.VnetLen+14 {
			continue
		}
		buf := b[1+timeLen:]
		if buf[frame.VnetLen]&1 != 0 {
			continue
		}
		var pd frame.Parsed
		frame.Parse(buf, &pd)
		// The former primary's host has rewritten the segment for its own copy. Undo that, because
		// forwardInput expects the client's numbers.
		if a, ok := p.formerOffsets[pd.Key(false)]; ok {
			seqadj.ToVM(-a.SeqOff, -a.TSOff).Rewrite(buf, &pd)
		}
		p.forwardInput(buf)
	}
	if p.formerMore = more; err != nil || p.tapTX == nil || p.nowMono >= p.formerUntil {
		p.closeFormerLink()
	}
}
