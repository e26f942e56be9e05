package compare

import "colod/internal/frame"

// This file is the describer's handling of the secondary's frames other than TCP, and of
// watermarks. A watermark is the engine's report of how far a flow's output was released. The twin
// of a frame is the same output from the other copy. A copy's space is its own numbering of a
// connection's bytes and timestamps.

// describeDatagram describes a frame that is not TCP, and keeps it until a watermark shows that its
// twin was released.
func (d *Describer) describeDatagram(fl *dflow, f *Frame) {
	if f.P.NTP(f.Buf) {
		d.freeFrame(f) // the primary's is released without comparison
		return
	}
	from, to, meta := selectCompared(f.Buf, &f.P)
	d.stats.Described++
	id := d.assignNumber(fl)
	index := fl.count
	fl.count++
	start := len(d.out.digests)
	d.translateQuoted(f, false)
	digests := d.appendDigest(start, id, index, f.Buf[from:to])
	d.translateQuoted(f, true)
	desc := d.newDescriptor()
	desc.Kind, desc.Flow, desc.KTime, desc.WScale = DescribeDatagram, id, f.KTime, -1
	desc.Index, desc.Meta, desc.Envelope = index, meta, f.P.ComputeEnvelope(f.Buf, 0)
	desc.Len, desc.Piece, desc.Digests = uint32(to-from), uint32(to-from), digests
	if isHousekeeping(fl.key.Kind) {
		d.freeFrame(f) // the secondary repeats it anyway
		return
	}
	f.link.index = index
	if fl.dkept.len() >= 2*d.cfg.MaxFlowFrames {
		d.reportFault(ReasonQueue)
		d.stats.Refused++
		d.freeFrame(f)
		return
	}
	if d.keepFrame(f) {
		fl.dkept.push(f)
	}
}

// translateQuoted rewrites the client's segment that an ICMP error or redirect of the secondary
// quotes. The secondary has received that segment in its own space. It is translated into the
// primary's space or, if back is set, from there.
func (d *Describer) translateQuoted(f *Frame, back bool) {
	var q frame.Parsed
	if !f.P.Quoted(f.Buf, &q) {
		return
	}
	seqOff, tsOff, _ := d.Translate(q.Key(false))
	if back {
		seqOff, tsOff = -seqOff, -tsOff
	}
	frame.Edit{AckAdd: seqOff, SACKAdd: seqOff, TSEcrAdd: tsOff}.RewriteQuoted(f.Buf, &f.P, &q)
}

// Watermark records how far the primary host has released a flow, and frees the released datagrams.
func (d *Describer) Watermark(w Watermark) {
	fl := d.findFlowByID(w.Flow)
	if fl == nil {
		return
	}
	if w.Kind != fl.key.Kind {
		return
	}
	if isTCP(fl) {
		fl.noteTimestamp(w.TSVal)
		fl.relTS = w.TSVal
		if w.Known && (!fl.relOK || w.Seq.After(fl.rel)) {
			fl.rel, fl.relOK = w.Seq, true
		}
		return
	}
	i := 0
	for i < fl.dkept.len() && (*fl.dkept.at(i)).link.index < w.Next {
		d.kept.remove(*fl.dkept.at(i))
		d.freeFrame(*fl.dkept.at(i))
		i++
	}
	fl.dkept.dropFirst(i)
	i = 0
	for to := fl.dkept.len(); i < to; { // find the first index >= w.From
		if mid := (i + to) / 2; (*fl.dkept.at(mid)).link.index < w.From {
			i = mid + 1
		} else {
			to = mid
		}
	}
	for w.Mask != 0 && i < fl.dkept.len() {
		f := *fl.dkept.at(i)
		off := f.link.index - w.From
		if off > 63 {
			break
		}
		if w.Mask&(1<<off) == 0 {
			i++
			continue
		}
		fl.dkept.remove(i)
		d.kept.remove(f)
		d.freeFrame(f)
	}
}
