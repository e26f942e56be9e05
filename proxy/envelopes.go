package proxy

import (
	"errors"

	"colod/compare"
	"colod/internal/frame"
)

// This file saves bytes on the Link between the two hosts' data paths. Each descriptor has an
// envelope, a hash of the frame's header fields (compare/envelope.go). The secondary's host omits
// an envelope that repeats, if the primary's host has allowed that with msgOmitAllowed.

// envelopeCache holds the envelope of the last described segment for each remainder of the flow's
// number. A connection's envelope seldom changes, so most descriptors can leave it out. The link
// keeps the order of messages, so the caches of its two ends are always equal.
type envelopeCache [256]frame.Envelope

// complete gives d its envelope if that was omitted, and otherwise remembers it.
func (c *envelopeCache) complete(d *compare.Descriptor, isOmitted bool) error {
	last, isSegment := &c[uint8(d.Flow)], d.Kind == compare.DescribeTCP
	switch {
	case isOmitted && (!isSegment || *last == 0):
		return errors.New("descriptor that repeats an unknown envelope")
	case isOmitted:
		d.Envelope = *last
	case isSegment:
		*last = d.Envelope
	}
	return nil
}

// allowOmit lets the secondary leave envelopes out, if it has offered that.
func (l *Link) allowOmit() {
	if l.offersOmit {
		l.endMessage(l.beginMessage(msgOmitAllowed))
	}
}

// sendDescriptor writes d, without its envelope if the peer has that.
func (l *Link) sendDescriptor(d *compare.Descriptor) {
	kind, envelope := msgDescriptor, d.Envelope
	if d.Kind == compare.DescribeTCP {
		last := &l.envelopes[uint8(d.Flow)]
		if l.mayOmit && envelope == *last && envelope != 0 {
			kind, d.Envelope = msgSameEnvelope, 0
		}
		*last = envelope
	}
	at := l.beginMessage(kind)
	l.plain = appendDescriptor(l.plain, d)
	l.endMessage(at)
	d.Envelope = envelope
}
