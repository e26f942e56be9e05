package compare

import (
	"slices"

	"colod/internal/frame"
)

// This file is the describer's side of the engine's requests (Ask in types.go). The engine asks for
// the digest of a range of the secondary's output, or for the bytes themselves. The describer
// answers from the frames that it keeps for each flow (dflow in describer.go).

func isTCP(fl *dflow) bool { return fl.key.Kind == frame.KindTCP }

// Ask answers a request for the digest of a range. If the secondary has not sent all of the range
// yet, the answer follows when it has.
func (d *Describer) Ask(a Ask) {
	fl := d.findFlowByID(a.Flow)
	if fl == nil || !isTCP(fl) || a.Len == 0 || a.Len > maxSegment {
		return // its epoch or connection is over, or it is invalid
	}
	d.stats.Asked++
	if a.Fine {
		fl.fine = true
	}
	if d.tryAnswer(fl, &a) {
		return
	}
	if len(fl.asks) == d.cfg.MaxFlowFrames {
		fl.asks = slices.Delete(fl.asks, 0, 1)
	}
	fl.asks = append(fl.asks, a)
}

// answerPending tries again the waiting requests that overlap [from, to), which has just been kept
// or acknowledged.
func (d *Describer) answerPending(fl *dflow, from, to frame.Num) {
	fl.asks = slices.DeleteFunc(fl.asks, func(a Ask) bool {
		return a.Seq.Before(to) && a.Seq.Add(a.Len).After(from) && d.tryAnswer(fl, &a)
	})
}

// tryAnswer emits the answer to a. It returns false if the bytes have not arrived yet.
func (d *Describer) tryAnswer(fl *dflow, a *Ask) bool {
	if fl.unaOK && a.Seq.Before(fl.una) {
		d.emitDescriptor(Descriptor{Kind: DescribeGone, Flow: fl.id, Seq: a.Seq, Len: a.Len, WScale: -1})
		return true
	}
	data := d.collectKept(fl, a.Seq, a.Len)
	if uint32(len(data)) < a.Len {
		return false
	}
	pos := fl.computePosition(a.Seq)
	if !fl.known {
		return false
	}
	start := len(d.out.digests)
	digests := d.appendDigest(start, fl.id, pos, data)
	d.emitDescriptor(Descriptor{Kind: DescribeReply, Flow: fl.id, Seq: a.Seq, Len: a.Len, Hi: uint16(pos >> 32), Piece: a.Len, Digests: digests,
		WScale: -1})
	return true
}

// collectKept returns up to n contiguous kept bytes from seq on. Bytes from several frames are
// joined in a scratch buffer, which the next call reuses.
func (d *Describer) collectKept(fl *dflow, seq frame.Num, n uint32) []byte {
	join := d.dig.join[:0]
	for i := fl.findKept(seq); i < fl.kept.len(); i++ {
		f := *fl.kept.at(i)
		if f.link.start.After(seq) {
			break
		}
		p := &f.P
		if p.Flags&frame.SYN != 0 {
			break
		}
		off := p.Payload + int(seq-p.Seq.Add(fl.seqOff))
		avail := min(uint32(p.End-off), uint32(f.link.end-seq))
		if avail >= n {
			if len(join) == 0 {
				return f.Buf[off : off+int(n)]
			}
			d.dig.join = append(join, f.Buf[off:off+int(n)]...)
			return d.dig.join
		}
		join = append(join, f.Buf[off:off+int(avail)]...)
		seq, n = seq.Add(avail), n-avail
	}
	return join
}

// AskRaw answers a request for the bytes themselves, with as many as are kept. The engine needs
// them for a report or a tolerance.
func (d *Describer) AskRaw(a Ask) {
	fl := d.findFlowByID(a.Flow)
	r := Raw{ID: a.ID, Flow: a.Flow, Seq: a.Seq}
	switch {
	case fl == nil || a.Len > maxSegment:
	case isTCP(fl):
		r.Data = append([]byte(nil), d.collectKept(fl, a.Seq, a.Len)...)
	default:
		for i := range fl.dkept.len() {
			if f := *fl.dkept.at(i); f.link.index == a.Index {
				from, to, _ := selectCompared(f.Buf, &f.P)
				d.translateQuoted(f, false)
				r.Data = append([]byte(nil), f.Buf[from:to]...)
				d.translateQuoted(f, true)
				break
			}
		}
	}
	d.out.Raws = append(d.out.Raws, r)
}
