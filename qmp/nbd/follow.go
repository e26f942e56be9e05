package nbd

import "encoding/binary"

// This file parses the requests of an NBD client as they pass through colod, such as the primary's
// disk writes on their way to the other host. A cookie is the number by which NBD matches a reply
// to its request.

// Request is the header of a request that a client has sent.
type Request struct {
	Range
	Cookie  uint64
	command uint16
	flags   uint16
	isLong  bool // it has an extended header
}

// IsChange reports whether the request writes data or zeros, or discards.
func (r Request) IsChange() bool {
	return r.command == cmdWrite || r.command == cmdZero || r.command == cmdTrim
}

// IsFlush reports whether the request asks for all earlier writes to be durable.
func (r Request) IsFlush() bool { return r.command == cmdFlush }

// IsDisconnect reports whether the client gives the connection up.
func (r Request) IsDisconnect() bool { return r.command == cmdDisconnect }

// IsPlainWrite reports whether the request writes data, and has no flag that asks for more, as FUA
// does.
func (r Request) IsPlainWrite() bool { return r.command == cmdWrite && r.flags&^flagPayload == 0 }

// AppendConfirmation appends the reply that reports the success of a write or a flush. A client
// that sends long requests takes only long replies.
func (r Request) AppendConfirmation(b []byte) []byte {
	be := binary.BigEndian
	if !r.isLong {
		return be.AppendUint64(be.AppendUint64(b, magicSimple<<32), r.Cookie)
	}
	const lastEmptyChunk = 1 << 16 // the flag DONE, and the type NONE
	b = be.AppendUint64(be.AppendUint64(b, magicLongReply<<32|lastEmptyChunk), r.Cookie)
	return be.AppendUint64(be.AppendUint64(b, uint64(r.Off)), 0)
}

// parseRequest reads a header of requestLen or longRequestLen bytes.
func parseRequest(h []byte) Request {
	be := binary.BigEndian
	r := Request{
		Range:  Range{int64(be.Uint64(h[16:])), int64(be.Uint32(h[24:]))},
		Cookie: be.Uint64(h[8:]), command: be.Uint16(h[6:]), flags: be.Uint16(h[4:]), isLong: len(h) == longRequestLen,
	}
	if r.isLong {
		r.Len = int64(be.Uint64(h[24:]))
	}
	return r
}

// Follower follows what a client sends far enough to tell its requests apart. What it does not
// understand ends the following, not the connection.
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

// CountData returns how many of the client's next bytes are data of its last request or option.
func (f *Follower) CountData() uint64 { return f.skip }

// Peek returns the request that comes next, and the size of its header, if b begins with all of
// that header. Otherwise the size is 0.
func (f *Follower) Peek(b []byte) (r Request, size int) {
	if !f.began || f.lost || f.skip > 0 || len(f.head) > 0 || len(b) < requestLen {
		return r, 0
	}
	switch magic := binary.BigEndian.Uint32(b); {
	case magic == magicRequest:
		return parseRequest(b[:requestLen]), requestLen
	case magic == magicLongRequest && len(b) >= longRequestLen:
		return parseRequest(b[:longRequestLen]), longRequestLen
	}
	return r, 0
}

// AnswerFlush returns the reply that confirms b, if b is one whole flush and comes next. Otherwise
// it returns nil.
func (f *Follower) AnswerFlush(b []byte) []byte {
	if r, size := f.Peek(b); size == len(b) && r.IsFlush() && r.flags == 0 {
		return r.AppendConfirmation(nil)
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
		r := parseRequest(h)
		if r.command == cmdWrite || r.isLong && r.flags&flagPayload != 0 {
			f.skip = uint64(r.Len)
		}
		if f.left = r.IsDisconnect(); !f.left {
			f.Asked(r)
		}
	}
	f.head = f.head[:0]
}
