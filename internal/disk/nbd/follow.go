package nbd

import "encoding/binary"

// Request is the header of one that a client has sent.
type Request struct {
	Range
	Cookie  uint64
	command uint16
}

// IsChange reports whether the request writes data or zeros, or discards.
func (r Request) IsChange() bool {
	return r.command == cmdWrite || r.command == cmdZero || r.command == cmdTrim
}

// IsFlush reports whether the request asks for all earlier writes to be durable.
func (r Request) IsFlush() bool { return r.command == cmdFlush }

// Follower follows what a client sends far enough to tell its requests apart. What it does not
// understand ends that, not the connection.
type Follower struct {
	// Asked is called for each request, before its data have passed.
	Asked func(Request)

	began bool   // the client's flags have passed
	head  []byte // being collected
	skip  uint64 // bytes of payload
	left  bool
	lost  bool
}

const (
	magicLongRequest = 0x21e41c71
	magicLongReply   = 0x6e8a278c
	flagPayload      = 1 << 5 // of a long request

	// Lengths of headers.
	optionLen, requestLen, longRequestLen = 16, 28, 32
)

// HasLeft reports whether the client has said that it gives the connection up.
func (f *Follower) HasLeft() bool { return f.left }

// IsLost reports whether the client has sent something that was not understood.
func (f *Follower) IsLost() bool { return f.lost }

// AnswerFlush returns the reply that confirms b, if b is one whole flush and comes next. Otherwise
// it returns nil. A client that sends long requests takes only long replies.
func (f *Follower) AnswerFlush(b []byte) []byte {
	be := binary.BigEndian
	if !f.began || f.lost || f.skip > 0 || len(f.head) > 0 || len(b) < requestLen || be.Uint32(b[4:]) != cmdFlush { // with no flags
		return nil
	}
	cookie := b[8:16]
	switch magic := be.Uint32(b); {
	case magic == magicRequest && len(b) == requestLen:
		return append(be.AppendUint64(nil, magicSimple<<32), cookie...)
	case magic == magicLongRequest && len(b) == longRequestLen:
		const lastEmptyChunk = 1 << 16 // the flag DONE, and the type NONE
		return append(append(be.AppendUint64(nil, magicLongReply<<32|lastEmptyChunk), cookie...), make([]byte, 16)...)
	}
	return nil
}

// Follow takes the client's bytes in any pieces.
func (f *Follower) Follow(b []byte) {
	for len(b) > 0 && !f.lost {
		if f.skip > 0 {
			n := min(f.skip, uint64(len(b)))
			f.skip, b = f.skip-n, b[n:]
			continue
		}
		n := min(f.countWanted()-len(f.head), len(b))
		f.head, b = append(f.head, b[:n]...), b[n:]
		if len(f.head) == f.countWanted() {
			f.takeHeader()
		}
	}
}

// countWanted returns how many bytes of header make the next step possible.
func (f *Follower) countWanted() int {
	if !f.began || len(f.head) < 4 {
		return 4
	}
	switch binary.BigEndian.Uint32(f.head) {
	case magicRequest:
		return requestLen
	case magicLongRequest:
		return longRequestLen
	case magicOption >> 32:
		return optionLen
	}
	return 4
}

func (f *Follower) takeHeader() {
	h, be := f.head, binary.BigEndian
	switch {
	case !f.began:
		f.began = true
	case len(h) == 4:
		f.lost = true
	case len(h) == optionLen:
		f.skip, f.left = uint64(be.Uint32(h[12:])), be.Uint32(h[8:]) == optAbort
	default:
		command, length := be.Uint16(h[6:]), uint64(be.Uint32(h[24:]))
		if len(h) == longRequestLen {
			length = be.Uint64(h[24:])
		}
		if command == cmdWrite || len(h) == longRequestLen && be.Uint16(h[4:])&flagPayload != 0 {
			f.skip = length
		}
		if f.left = command == cmdDisconnect; !f.left {
			f.Asked(Request{Range{int64(be.Uint64(h[16:])), int64(length)}, be.Uint64(h[8:]), command})
		}
	}
	f.head = f.head[:0]
}
