package proxy

import (
	"fmt"

	"colod/compare"
	"colod/internal/frame"
)

// This file decodes and handles the messages from the peer, the data path on the other host.
// wire.go lists the messages with their fields. primary.go and secondary.go explain the state that
// the messages change.

// readLink handles the messages that the peer has sent. It reports whether anything arrived or the
// link failed.
func (p *Proxy) readLink() bool {
	before := p.link.bytesIn
	more, err := p.link.fillBuffer()
	p.linkMore = more
	worked := more || err != nil
	for p.link != nil && !p.linkPaused {
		b, merr := p.link.nextMessage()
		if merr == nil && b == nil {
			break
		}
		if merr == nil {
			worked = true
			merr = p.handleMessage(b)
		}
		if merr != nil {
			p.loseLink(merr)
			return true
		}
	}
	if p.sec != nil && p.tapTX != nil {
		// The frames point into the link's buffer, which the next call reuses.
		p.tapTX.flush(p)
	}
	if p.link != nil && err != nil {
		p.loseLink(err)
		return true
	}
	return worked || p.link != nil && p.link.bytesIn != before
}

// handleMessage passes one message of the peer to the current role.
func (p *Proxy) handleMessage(b []byte) error {
	kind, body := b[0], b[1:]
	var err error
	switch p.role {
	case rolePrimary:
		err = p.pri.handleMessage(p, kind, body)
	case roleSecondary:
		err = p.sec.handleMessage(p, kind, body)
	}
	if err != nil {
		return fmt.Errorf("net link: message of kind %d and %d bytes: %w", kind, len(body), err)
	}
	return nil
}

var errKind = fmt.Errorf("unknown here: does the peer run another version of colod?")

// handleMessage handles one message from the secondary.
func (r *primary) handleMessage(p *Proxy, kind byte, body []byte) error {
	rd := reader{b: body}
	switch kind {
	case msgFlowDef:
		id, key := rd.readUint32(), rd.readKey()
		if err := rd.checkEnd(); err != nil {
			return err
		}
		r.engine.FlowDef(id, key)
	case msgDescriptor, msgSameEnvelope:
		if err := parseDescriptor(body, &r.desc, r.digests[:0]); err != nil {
			return err
		}
		if err := p.link.envelopes.complete(&r.desc, kind == msgSameEnvelope); err != nil {
			return err
		}
		if k := r.desc.Kind; k == compare.DescribeTCP || k == compare.DescribeDatagram {
			p.stats.Described++
		}
		r.engine.Descriptor(p.nowMono, &r.desc)
	case msgRaw:
		raw := compare.Raw{ID: rd.readUint32(), Flow: rd.readUint32(), Seq: frame.Num(rd.readUint32())}
		if rd.err != nil {
			return rd.err
		}
		raw.Data = rd.b
		r.engine.Raw(p.nowMono, &raw)
	case msgLogged:
		n, void := rd.readUint64(), rd.readUint8() != 0
		if err := rd.checkEnd(); err != nil {
			return err
		}
		return r.log.confirmUpTo(n, func(in *trackedInput) {
			if !void {
				r.engine.Logged(p.nowMono, in.key, in.seq, in.end)
			}
		})
	case msgReceived:
		n := rd.readUint64()
		if err := rd.checkEnd(); err != nil {
			return err
		}
		r.engine.Received(p.nowMono, n)
	case msgCkptReady:
		n := rd.readUint64()
		if err := rd.checkEnd(); err != nil {
			return err
		}
		if r.ready != nil && n == r.epoch {
			r.ready(nil)
			r.ready = nil
		} else if n == r.epoch {
			r.early.finishWait(nil)
		}
	case msgCkptDone:
		n := rd.readUint64()
		if err := rd.checkEnd(); err != nil {
			return err
		}
		if n != r.epoch {
			return fmt.Errorf("checkpoint %d is done, but %d is the newest begun", n, r.epoch)
		}
		r.peerDone = true
		if r.waiting != 0 {
			r.announceCheckpoint(p, r.waiting)
			break
		}
		if r.holding {
			// The next messages belong to the new epoch, which begins here only with EndCheckpoint.
			p.linkPaused = true
		} else {
			r.restartTimeouts(p)
		}
	default:
		return errKind
	}
	return nil
}

// handleMessage handles one message from the primary.
func (s *secondary) handleMessage(p *Proxy, kind byte, body []byte) error {
	rd := reader{b: body}
	switch kind {
	case msgInput, msgInputTracked:
		ktime := int64(rd.readUint64())
		if rd.err != nil {
			return rd.err
		}
		if len(rd.b) < frame.VnetLen+14 {
			return fmt.Errorf("frame of %d bytes: an Ethernet header and a virtio-net header need %d", len(rd.b), frame.VnetLen+14)
		}
		if kind == msgInputTracked {
			s.tracked++
			s.unconfirmedBytes += len(rd.b)
		}
		if logged := s.handleInput(p, ktime, rd.b); kind == msgInputTracked {
			s.noteLogResult(p, logged)
		}
	case msgAnnounce:
		a := compare.Announce{Key: rd.readKey(), Seq: frame.Num(rd.readUint32()), Ack: frame.Num(rd.readUint32()), TSVal: rd.readUint32()}
		bits := rd.readUint8()
		a.HasAck, a.HasTS = bits&1 != 0, bits&2 != 0
		if err := rd.checkEnd(); err != nil {
			return err
		}
		s.taken++
		s.confirm = true
		s.desc.Announce(a)
	case msgAsk, msgAskRaw:
		a := compare.Ask{Flow: rd.readUint32(), Seq: frame.Num(rd.readUint32()), Len: rd.readUint32(), Index: rd.readUint64(), ID: rd.readUint32()}
		if err := rd.checkEnd(); err != nil {
			return err
		}
		if a.Len > maxMessage {
			return fmt.Errorf("asked for %d bytes: at most %d at a time", a.Len, maxMessage)
		}
		s.taken++
		if kind == msgAsk {
			s.desc.Ask(a)
		} else {
			s.desc.AskRaw(a)
		}
	case msgWatermark:
		w := compare.Watermark{Flow: rd.readUint32(), Kind: frame.Kind(rd.readUint8())}
		if w.Kind == frame.KindTCP {
			w.Seq, w.Ack, w.TSVal, w.Known = frame.Num(rd.readUint32()), frame.Num(rd.readUint32()), rd.readUint32(), rd.readUint8() != 0
		} else {
			w.Next, w.From, w.Mask = rd.readUint64(), rd.readUint64(), rd.readUint64()
		}
		if err := rd.checkEnd(); err != nil {
			return err
		}
		s.taken++
		s.handleWatermark(p, w)
	case msgOmitAllowed:
		if err := rd.checkEnd(); err != nil {
			return err
		}
		p.link.mayOmit = true
	case msgBuffer:
		on := rd.readUint8() != 0
		if err := rd.checkEnd(); err != nil {
			return err
		}
		s.nextQuiet = on
	case msgCkptBegin:
		n := rd.readUint64()
		if err := rd.checkEnd(); err != nil {
			return err
		}
		if s.inCkpt {
			return fmt.Errorf("checkpoint %d begins within checkpoint %d", n, s.epoch)
		}
		if s.quiet && n > s.epoch+1 {
			s.later, p.linkPaused = n, true
			break
		}
		s.beginCheckpoint(p, n)
	case msgCkptStopped:
		n, at := rd.readUint64(), int64(rd.readUint64())
		if err := rd.checkEnd(); err != nil {
			return err
		}
		if n == s.epoch {
			s.priStopped = at
			s.maybeReplay(p)
		}
	case msgCkptEnd:
		n := rd.readUint64()
		if err := rd.checkEnd(); err != nil {
			return err
		}
		if n == s.epoch && s.inCkpt {
			// The next messages belong to the new epoch, which begins here only with the
			// secondary's RESUME.
			p.linkPaused = true
		}
	case msgCkptAbort:
		n := rd.readUint64()
		if err := rd.checkEnd(); err != nil {
			return err
		}
		if n == s.epoch && s.inCkpt {
			s.abortCheckpoint(p)
		}
	case msgAdjusted:
		f := compare.Adjusted{Key: rd.readKey(), SeqOff: rd.readUint32(), TSOff: rd.readUint32()}
		if err := rd.checkEnd(); err != nil {
			return err
		}
		if len(s.inherited) >= maxInherited {
			return fmt.Errorf("more than %d rewritten connections", maxInherited)
		}
		s.inherited[f.Key] = f
	case msgAddress:
		c := rd.readAddress()
		if err := rd.checkEnd(); err != nil {
			return err
		}
		p.addrs.follows = true
		p.addrs.applyChange(c)
	case msgAdjustedGone:
		key := rd.readKey()
		if err := rd.checkEnd(); err != nil {
			return err
		}
		delete(s.inherited, key)
	default:
		return errKind
	}
	return nil
}
