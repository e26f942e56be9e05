package proxy

import (
	"encoding/binary"
	"errors"
	"fmt"

	"colod/compare"
	"colod/internal/frame"
)

// This file encodes the messages between the two hosts' data paths, and receive.go handles them.
// Most of them carry a type of compare/types.go. In the messages that begin with msgCkpt, n is the
// number of a checkpoint. ktime is the kernel's timestamp of a frame.

// The kinds of message on the link. A message consists of its length (4 bytes, counting the kind),
// its kind (1 byte), and fields in network byte order. The comments list the fields.
const (
	// From the primary.
	msgInput        byte = 1  // ktime, frame with virtio-net header
	msgAnnounce     byte = 2  // see sendEngineMessage
	msgAsk          byte = 3  // flow, seq, len, index, id
	msgAskRaw       byte = 4  // as msgAsk
	msgWatermark    byte = 5  // see sendEngineMessage
	msgCkptBegin    byte = 6  // n
	msgCkptStopped  byte = 7  // n, wall clock time of the primary's STOP
	msgCkptEnd      byte = 8  // n: later messages belong to epoch n
	msgCkptAbort    byte = 9  // n
	msgAdjusted     byte = 10 // key, seqOff, tsOff: from the primary's space to the client's
	msgAdjustedGone byte = 11 // key: that connection has ended
	msgBuffer       byte = 13 // 0 or 1: whether the next epochs are buffered
	msgInputTracked byte = 12 // as msgInput, and to be answered by msgLogged
	msgAddress      byte = 14 // MAC, tags, IP, flags: see addressChange
	msgOmitAllowed  byte = 15 // no fields: the primary accepts msgSameEnvelope
	// From the secondary.
	msgFlowDef    byte = 32 // id, key
	msgDescriptor byte = 33 // see appendDescriptor
	msgRaw        byte = 34 // id, flow, seq, data
	msgReceived   byte = 35 // n: the first n engine messages have arrived
	msgCkptReady  byte = 36 // n
	msgCkptDone   byte = 37 // n: later messages belong to epoch n
	msgLogged     byte = 38 // n, void: see sendLogged
	// msgSameEnvelope is the msgDescriptor of a segment, without the envelope; see envelopeCache.
	msgSameEnvelope byte = 39
)

var errShort = errors.New("message too short")

// maxDigests bounds the digests of one descriptor. It is a 64 KiB segment in pieces of 536 bytes,
// the least MSS of IPv4 (RFC 9293 section 3.7.1), rounded up.
const maxDigests = 128

// sendMark writes a message whose only field is n. Like all send methods, it leaves the actual
// sending to flush.
func (l *Link) sendMark(kind byte, n uint64) {
	at := l.beginMessage(kind)
	l.plain = binary.BigEndian.AppendUint64(l.plain, n)
	l.endMessage(at)
}

func (l *Link) sendTimedMark(kind byte, n uint64, t int64) {
	at := l.beginMessage(kind)
	l.plain = binary.BigEndian.AppendUint64(l.plain, n)
	l.plain = binary.BigEndian.AppendUint64(l.plain, uint64(t))
	l.endMessage(at)
}

// sendLogged answers the msgInputTracked of this link up to number n. The newly answered ones are
// in the input log, unless void is set: then some are missing, and none of them counts as logged.
func (l *Link) sendLogged(n uint64, void bool) {
	at := l.beginMessage(msgLogged)
	l.plain = binary.BigEndian.AppendUint64(l.plain, n)
	l.plain = append(l.plain, packFlags(void))
	l.endMessage(at)
}

// sendBufferMode writes whether the next epochs are buffered.
func (l *Link) sendBufferMode(on bool) {
	at := l.beginMessage(msgBuffer)
	l.plain = append(l.plain, packFlags(on))
	l.endMessage(at)
}

func (l *Link) sendInput(kind byte, ktime int64, buf []byte) {
	at := l.beginMessage(kind)
	l.plain = binary.BigEndian.AppendUint64(l.plain, uint64(ktime))
	l.plain = append(l.plain, buf...)
	l.endMessage(at)
}

func (l *Link) sendAdjusted(key frame.FlowKey, seqOff, tsOff uint32) {
	at := l.beginMessage(msgAdjusted)
	l.plain = appendKey(l.plain, &key)
	l.plain = binary.BigEndian.AppendUint32(l.plain, seqOff)
	l.plain = binary.BigEndian.AppendUint32(l.plain, tsOff)
	l.endMessage(at)
}

func (l *Link) sendAdjustedGone(key *frame.FlowKey) {
	at := l.beginMessage(msgAdjustedGone)
	l.plain = appendKey(l.plain, key)
	l.endMessage(at)
}

func (l *Link) sendAddress(c *addressChange) {
	at := l.beginMessage(msgAddress)
	b := append(l.plain, c.mac[:]...)
	b = append(b, c.vlan[:]...)
	b = append(b, c.ip[:]...)
	l.plain = append(b, packFlags(c.claimed, c.gone))
	l.endMessage(at)
}

func (r *reader) readAddress() (c addressChange) {
	copy(c.mac[:], r.readBytes(len(c.mac)))
	copy(c.vlan[:], r.readBytes(len(c.vlan)))
	copy(c.ip[:], r.readBytes(len(c.ip)))
	bits := r.readUint8()
	c.claimed, c.gone = bits&1 != 0, bits&2 != 0
	return c
}

// sendEngineMessage writes a message of the engine.
func (l *Link) sendEngineMessage(m *compare.Message) {
	be := binary.BigEndian
	switch m.Kind {
	case compare.MessageAnnounce:
		at := l.beginMessage(msgAnnounce)
		a := &m.Announce
		b := appendKey(l.plain, &a.Key)
		b = be.AppendUint32(b, uint32(a.Seq))
		b = be.AppendUint32(b, uint32(a.Ack))
		b = be.AppendUint32(b, a.TSVal)
		l.plain = append(b, packFlags(a.HasAck, a.HasTS))
		l.endMessage(at)
	case compare.MessageAsk, compare.MessageAskRaw:
		kind := msgAsk
		if m.Kind == compare.MessageAskRaw {
			kind = msgAskRaw
		}
		at := l.beginMessage(kind)
		b := be.AppendUint32(l.plain, m.Ask.Flow)
		b = be.AppendUint32(b, uint32(m.Ask.Seq))
		b = be.AppendUint32(b, m.Ask.Len)
		b = be.AppendUint64(b, m.Ask.Index)
		l.plain = be.AppendUint32(b, m.Ask.ID)
		l.endMessage(at)
	case compare.MessageWatermark:
		at := l.beginMessage(msgWatermark)
		w := &m.Watermark
		b := be.AppendUint32(l.plain, w.Flow)
		b = append(b, byte(w.Kind))
		if w.Kind == frame.KindTCP {
			b = be.AppendUint32(b, uint32(w.Seq))
			b = be.AppendUint32(b, uint32(w.Ack))
			b = be.AppendUint32(b, w.TSVal)
			l.plain = append(b, packFlags(w.Known))
			// A TCP watermark may wait. If this host fails, the peer treats all logged input as
			// acknowledged. It also repeats the output that may not have been released, which TCP
			// allows.
			l.endDelayableMessage(at)
			return
		}
		b = be.AppendUint64(b, w.Next)
		b = be.AppendUint64(b, w.From)
		l.plain = be.AppendUint64(b, w.Mask)
		l.endMessage(at) // without it, a takeover would send the datagram twice
	}
}

// sendDescriptions writes the describer's results.
func (l *Link) sendDescriptions(out *compare.DescOut) {
	be := binary.BigEndian
	for i := range out.FlowDefs {
		d := &out.FlowDefs[i]
		at := l.beginMessage(msgFlowDef)
		l.plain = appendKey(be.AppendUint32(l.plain, d.ID), &d.Key)
		l.endMessage(at)
	}
	for i := range out.Descriptors {
		l.sendDescriptor(&out.Descriptors[i])
	}
	for i := range out.Raws {
		r := &out.Raws[i]
		at := l.beginMessage(msgRaw)
		b := be.AppendUint32(l.plain, r.ID)
		b = be.AppendUint32(b, r.Flow)
		b = be.AppendUint32(b, uint32(r.Seq))
		l.plain = append(b, r.Data...)
		l.endMessage(at)
	}
}

// packFlags returns a byte in which bit i is bits[i].
func packFlags(bits ...bool) (b byte) {
	for i, on := range bits {
		if on {
			b |= 1 << i
		}
	}
	return b
}

func appendKey(b []byte, k *frame.FlowKey) []byte {
	be := binary.BigEndian
	b = append(b, k.Guest[:]...)
	b = append(b, k.Peer[:]...)
	b = be.AppendUint16(b, k.GuestPort)
	b = be.AppendUint16(b, k.PeerPort)
	b = be.AppendUint16(b, k.Ether)
	b = append(b, k.Proto, byte(k.Kind))
	return be.AppendUint32(b, k.VLAN)
}

// reader parses the fields of a message. Once a field is missing, err is set and all further fields
// are zero.
type reader struct {
	b   []byte // the unread bytes
	err error
}

// fail notes a missing field. It drops the rest, so that each read needs to check only the length.
func (r *reader) fail() { r.b, r.err = nil, errShort }

func (r *reader) readBytes(n int) (v []byte) {
	if len(r.b) < n {
		r.fail()
		return nil
	}
	v, r.b = r.b[:n], r.b[n:]
	return v
}

func (r *reader) readUint8() (v uint8) {
	if len(r.b) < 1 {
		r.fail()
		return 0
	}
	v, r.b = r.b[0], r.b[1:]
	return v
}

func (r *reader) readUint16() (v uint16) {
	if len(r.b) < 2 {
		r.fail()
		return 0
	}
	v, r.b = binary.BigEndian.Uint16(r.b), r.b[2:]
	return v
}

func (r *reader) readUint32() (v uint32) {
	if len(r.b) < 4 {
		r.fail()
		return 0
	}
	v, r.b = binary.BigEndian.Uint32(r.b), r.b[4:]
	return v
}

func (r *reader) readUint64() (v uint64) {
	if len(r.b) < 8 {
		r.fail()
		return 0
	}
	v, r.b = binary.BigEndian.Uint64(r.b), r.b[8:]
	return v
}

// checkEnd returns an error if a field was missing or if bytes are left.
func (r *reader) checkEnd() error {
	if r.err == nil && len(r.b) != 0 {
		return fmt.Errorf("%d bytes too many", len(r.b))
	}
	return r.err
}

func (r *reader) readKey() (k frame.FlowKey) {
	copy(k.Guest[:], r.readBytes(16))
	copy(k.Peer[:], r.readBytes(16))
	k.GuestPort, k.PeerPort, k.Ether = r.readUint16(), r.readUint16(), r.readUint16()
	k.Proto, k.Kind = r.readUint8(), frame.Kind(r.readUint8())
	k.VLAN = r.readUint32()
	return k
}

// Bits of a descriptor's second byte.
const (
	descHasTS = 1 << iota
	descPure
	descMapped
	descSACKPerm
	descSYN // the options of a SYN follow
	descDatagram
	descReply // not used: the kind shows that a descriptor is a reply
)

// appendDescriptor appends d: kind, bits, flow and epoch, then the fields that the kind and the
// bits call for. An ordinary segment with one digest takes 56 bytes, and an acknowledgement 40.
// An envelope adds 16.
//
// The envelope takes the place of a field that the kind does not use: Meta of a segment, and Seq of
// a datagram, whose envelope has 32 bits. A host of release e72ed8ef ignores these fields, and
// sends 0 in them.
func appendDescriptor(b []byte, d *compare.Descriptor) []byte {
	be := binary.BigEndian
	bits := packFlags(d.HasTS, d.Pure, d.Mapped, d.SACKPerm)
	syn := d.Flags&frame.SYN != 0
	if syn {
		bits |= descSYN
	}
	b = append(b, byte(d.Kind), bits)
	b = be.AppendUint32(b, d.Flow)
	b = be.AppendUint32(b, d.Epoch)
	if d.Kind == compare.DescribeFault {
		return append(b, byte(d.Reason))
	}
	b = be.AppendUint32(b, d.Len)
	b = be.AppendUint64(b, uint64(d.KTime))
	meta, seq := d.Meta, d.Seq
	switch d.Kind {
	case compare.DescribeTCP:
		meta = uint64(d.Envelope)
	case compare.DescribeDatagram:
		seq = frame.Num(d.Envelope)
	}
	if d.Kind == compare.DescribeDatagram || d.Index != 0 || meta != 0 {
		b = append(b, 1)
		b = be.AppendUint64(b, d.Index)
		b = be.AppendUint64(b, meta)
	} else {
		b = append(b, 0)
	}
	b = be.AppendUint32(b, uint32(seq))
	b = be.AppendUint16(b, d.Hi)
	if d.Kind == compare.DescribeTCP {
		b = append(b, d.Flags)
		b = be.AppendUint32(b, uint32(d.Ack))
		b = be.AppendUint16(b, d.Window)
		if d.HasTS {
			b = be.AppendUint32(b, d.TSVal)
			b = be.AppendUint32(b, d.TSEcr)
		}
		if syn {
			b = append(b, byte(d.WScale))
			b = be.AppendUint16(b, d.MSS)
		}
		b = append(b, d.NSACK)
		for i := range min(int(d.NSACK), len(d.SACK)) {
			b = be.AppendUint32(b, uint32(d.SACK[i][0]))
			b = be.AppendUint32(b, uint32(d.SACK[i][1]))
		}
	}
	b = append(b, byte(len(d.Digests)))
	if len(d.Digests) > 1 {
		b = be.AppendUint32(b, d.Piece)
	}
	for i := range d.Digests {
		b = append(b, d.Digests[i][:]...)
	}
	return b
}

// parseDescriptor parses the output of appendDescriptor. It appends the digests to digests, which
// then backs d.Digests.
func parseDescriptor(b []byte, d *compare.Descriptor, digests [][compare.DigestLen]byte) error {
	r := reader{b: b}
	*d = compare.Descriptor{Kind: compare.DescriptorKind(r.readUint8())}
	bits := r.readUint8()
	d.HasTS, d.Pure = bits&descHasTS != 0, bits&descPure != 0
	d.Mapped, d.SACKPerm = bits&descMapped != 0, bits&descSACKPerm != 0
	d.Flow, d.Epoch = r.readUint32(), r.readUint32()
	switch d.Kind {
	case compare.DescribeFault:
		d.Reason = compare.Reason(r.readUint8())
		return r.checkEnd()
	case compare.DescribeTCP, compare.DescribeDatagram, compare.DescribeReply, compare.DescribeGone:
	default:
		return fmt.Errorf("descriptor of unknown kind %d", d.Kind)
	}
	d.Len, d.KTime = r.readUint32(), int64(r.readUint64())
	if d.Len > maxMessage {
		return fmt.Errorf("descriptor of %d bytes: a frame has at most %d", d.Len, maxMessage)
	}
	if r.readUint8() != 0 {
		d.Index, d.Meta = r.readUint64(), r.readUint64()
	}
	d.Seq, d.Hi = frame.Num(r.readUint32()), r.readUint16()
	d.WScale = -1
	if d.Kind == compare.DescribeDatagram {
		d.Envelope, d.Seq = frame.Envelope(d.Seq), 0
	}
	if d.Kind == compare.DescribeTCP {
		d.Envelope, d.Meta = frame.Envelope(d.Meta), 0
		d.Flags = r.readUint8()
		if (bits&descSYN != 0) != (d.Flags&frame.SYN != 0) {
			return errors.New("descriptor whose bits and flags disagree about a SYN")
		}
		d.Ack, d.Window = frame.Num(r.readUint32()), r.readUint16()
		if d.HasTS {
			d.TSVal, d.TSEcr = r.readUint32(), r.readUint32()
		}
		if bits&descSYN != 0 {
			d.WScale, d.MSS = int8(r.readUint8()), r.readUint16()
		}
		d.NSACK = r.readUint8()
		if int(d.NSACK) > len(d.SACK) {
			return fmt.Errorf("descriptor with %d SACK blocks: at most %d fit a segment", d.NSACK, len(d.SACK))
		}
		for i := range int(d.NSACK) {
			d.SACK[i] = [2]frame.Num{frame.Num(r.readUint32()), frame.Num(r.readUint32())}
		}
	}
	n := int(r.readUint8())
	if n > maxDigests {
		return fmt.Errorf("descriptor with %d digests: at most %d are allowed", n, maxDigests)
	}
	d.Piece = d.Len
	if n > 1 {
		d.Piece = r.readUint32()
		if d.Piece == 0 || uint64(d.Piece)*uint64(n-1) >= uint64(d.Len) || uint64(d.Piece)*uint64(n) < uint64(d.Len) {
			return fmt.Errorf("descriptor of %d bytes with %d digests of %d bytes each", d.Len, n, d.Piece)
		}
	}
	for range n {
		digests = append(digests, [compare.DigestLen]byte{})
		copy(digests[len(digests)-1][:], r.readBytes(compare.DigestLen))
	}
	d.Digests = digests
	return r.checkEnd()
}
