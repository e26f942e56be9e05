package compare

import "colod/internal/frame"

// This file has the engine's state for each flow, and the lists of the flows' timers. A flow is one
// TCP connection, or the datagrams with one frame.FlowKey. A space is one sender's numbering of a
// connection's bytes. doc.go defines the terms round, twin, envelope and watermark.

// flow is the engine's state for one flow. Sequence numbers are in the primary's space, and
// acknowledgements in the client's. The fields that every segment needs come first, as in dflow.
type flow struct {
	// key identifies the flow.
	key frame.FlowKey
	// epoch is the epoch that the state below belongs to. lookupFlow updates an older flow by
	// calling enterEpoch, so that a checkpoint need not visit every flow.
	epoch uint32
	// sid is the describer's number for the flow, or 0 if it is not known in this epoch.
	sid uint32
	// held counts the flow's frames in Engine.held.
	held int

	// touched is set if the flow was used since evictFlow last passed it.
	touched bool
	// dead is set once the flow is removed from the table. Lists may still refer to it.
	dead bool
	// dirty is set while the flow is in Engine.dirty.
	dirty bool
	// soft is set while the flow is in Engine.soft and its watermark is unsent.
	soft bool
	// late is set while the flow is in Engine.late and its comparison is unfinished.
	late bool
	// pSeen is set once the primary has sent a frame in this connection.
	pSeen bool
	// reported is the round in which the flow last reported a divergence.
	reported uint32
	// broken is the round in which the streams were found to differ. The agreed position does not
	// advance in that round.
	broken uint32
	// pTime is the kernel's timestamp of the primary's newest frame, for reports.
	pTime int64
	// sTime is the same for the secondary, by the clock of its host. It is 0 before its first
	// frame.
	sTime int64
	// asked is when the client's newest data arrived, or 0 once a response is released.
	asked int64 `since:"evidence"`
	// next is a new connection with the same key that only the secondary has opened so far, or nil.
	// It is not in the flow table.
	next *flow
	// tol is the state of the tolerances that apply to the flow, or nil if none does.
	tol *tolerance
	// swait is the flow's entry in Engine.swait.
	swait timer
	// owed is the flow's entry in Engine.owed.
	owed timer

	// t is the state of a TCP flow.
	t tcpState
	// d is the state of any other flow.
	d dgramState
}

// tcpState is the state of one TCP connection. The prefix p stands for the primary, s for the
// secondary, and rel for what was released to the client. SYN and FIN count as one byte each.
type tcpState struct {
	// v is the agreed position: all bytes before it match, need no comparison, or are a hole that
	// the primary has not sent yet; see passHole. Always v <= pmax.
	v frame.Num
	// pmax is the end of the highest range that the primary has sent.
	pmax frame.Num
	// rel is the end of the highest range that was released. rel <= v, unless a checkpoint or Solo
	// has released more.
	rel frame.Num
	// base is the first byte that was compared. Reports count from it if iss is unknown.
	base frame.Num
	// hint is the highest sequence number in a header of the primary. It stands in for rel while
	// known is not set.
	hint frame.Num
	// una is the client's highest acknowledgement. One for bytes that the client cannot have
	// received is ignored.
	una frame.Num
	// pFINSeq is the sequence number of the primary's FIN.
	pFINSeq frame.Num
	// sFINSeq is the sequence number of the secondary's FIN.
	sFINSeq frame.Num

	// known is set once the primary has sent a SYN, data or a FIN. Only then are v, pmax, rel and
	// base valid.
	known bool
	// hintOK is set if hint is valid.
	hintOK bool
	// unaOK is set if una is valid.
	unaOK bool
	// coverOK is set if covered is valid.
	coverOK bool
	// pSYN is set if the primary has opened the connection in this epoch.
	pSYN bool
	// sSYN is set if the secondary has done so.
	sSYN bool
	// synOK is set once the SYN was released. Its retransmissions are released at once.
	synOK bool
	// issKnown is set if the engine has seen the primary's SYN, so that iss is valid.
	issKnown bool
	// pFIN is set if the primary has sent a FIN, so that pFINSeq is valid.
	pFIN bool
	// sFIN is set if the secondary has sent a FIN, so that sFINSeq is valid.
	sFIN bool
	// rstOpen is set while a reset of the secondary has no matching reset of the primary.
	rstOpen bool
	// logOK is set if log is valid.
	logOK bool
	// relOK is set if relAck and relWin are valid.
	relOK bool
	// winOwed is set if a window update of the primary was lowered or withheld.
	winOwed bool
	// ackOwed is set if an acknowledgement was deferred for its route, and none was released since.
	ackOwed bool `since:"envelopes"`
	// multipath is set if the connection uses Multipath TCP; see multipath.go.
	multipath bool `since:"envelopes"`
	// resets tracks whether the client has reset the connection. If so, the copies' further output
	// in it is of no use.
	resets frame.Resets
	// scale is the shift of the copies' receive window.
	scale uint8
	// scaleOK is set if scale is known from the primary's SYN.
	scaleOK bool
	// hasTS is set if the primary sends timestamps, so that pTS and pEcr are valid.
	hasTS bool
	// relTSOK is set if relTS is valid.
	relTSOK bool

	// relAck is the highest released acknowledgement.
	relAck frame.Num
	// relWin is the window that was released with relAck, unscaled as in the header.
	relWin uint32
	// log is the end of the client's data that the secondary has acknowledged or that its host has
	// logged, without gaps.
	log frame.Num
	// pTS is the primary's newest timestamp.
	pTS frame.Num
	// pEcr is the timestamp that the primary last echoed.
	pEcr uint32
	// relTS is the highest released timestamp. No lower one is released after it.
	relTS frame.Num
	// markTS is the value of relTS when it last caused a watermark; see clampTimestamp.
	markTS frame.Num

	// syn is the held SYN, or nil.
	syn *Frame
	// rst is the held reset, or nil.
	rst *Frame
	// held holds the frames with waitData, sorted by link.start. Their ranges are disjoint.
	held queue[*Frame]
	// again holds the frames with waitAgain, in order of arrival.
	again queue[*Frame]
	// parked holds the frames with waitEnvelope or waitCheckpoint, in order of arrival.
	parked queue[*Frame] `since:"envelopes"`
	// pieces holds the secondary's unmatched pieces, sorted by seq.
	pieces queue[piece]
	// p is what the primary has acknowledged.
	p ackState
	// s is what the secondary has acknowledged. A checkpoint sets it to p.
	s ackState
	// tmpl holds the headers for acknowledgements that the engine makes.
	tmpl frame.Template

	// covered is pmax at the last checkpoint. Bytes before it need no comparison, even if they are
	// retransmitted. See wrap.go for how long it is valid.
	covered frame.Num
	// iss is the primary's initial sequence number.
	iss frame.Num
	// synHasAck is set if the VM has accepted the connection with a SYN+ACK.
	synHasAck bool
	// synAck is the acknowledgement in that SYN+ACK. It is the same for both copies, so it
	// identifies the connection.
	synAck frame.Num
	// announced is the message number of the connection's Announce in this epoch, or 0. The SYN is
	// held until Engine.received has reached it.
	announced uint64
	// pOpt holds the options of the primary's SYN.
	pOpt synOptions
	// sOpt holds the options of the secondary's SYN. They must equal pOpt.
	sOpt synOptions
	// ask is the range at the agreed position whose digest was requested. It is empty if no request
	// is open.
	ask span
	// sRST holds the secondary's newest resets, the oldest first.
	sRST [4]rstMark
	// nRST is the number of valid entries in sRST.
	nRST int
	// sSYNEnvelope is the envelope of the secondary's SYN.
	sSYNEnvelope frame.Envelope `since:"envelopes"`
	// sFINEnvelope is the envelope of the secondary's FIN.
	sFINEnvelope frame.Envelope `since:"envelopes"`
	// length is how far pmax has moved, without wrapping, to within 1 MiB.
	length uint64 `since:"envelopes"`
}

// ackState is what one copy has acknowledged of the client's data.
type ackState struct {
	ok   bool      // this copy has sent an acknowledgement, so the fields are valid
	ack  frame.Num // its highest acknowledgement
	win  uint16    // its newest window, unscaled as in the header
	edge frame.Num // the right edge of that window: ack plus the scaled win
	same bool      // its newest segment repeated ack and win, or had an older ack
	sack sackSet   // the ranges beyond ack that it has received

	envelopes recentEnvelopes `since:"envelopes"`
}

// span is the range [seq, seq+n) of a stream.
type span struct {
	seq frame.Num
	n   uint32
}

// piece is a range of a stream that the secondary has described.
type piece struct {
	span
	flow   uint32          // the describer's flow number, for the nonce
	pos    uint64          // stream position for the nonce, or the offset in twin.Buf
	digest [DigestLen]byte // digest of the secondary's bytes, if twin is nil
	twin   *Frame          // with Config.Local, the frame that holds these bytes

	envelope frame.Envelope `since:"envelopes"` // of the secondary's segment
}

func (p *piece) end() frame.Num { return p.seq.Add(p.n) }

// synOptions holds the options that must be equal in both copies' SYNs.
type synOptions struct {
	mss      uint16 // maximum segment size; 0 if absent
	wscale   int8   // window scale; -1 if absent
	sackPerm bool   // selective acknowledgements are permitted
	hasTS    bool   // timestamps are used
}

// rstMark holds the numbers and the envelope of a reset that the secondary has sent.
type rstMark struct {
	seq, ack frame.Num
	envelope frame.Envelope `since:"envelopes"`
}

// dgramState is the state of a flow that is not TCP. Indexes are those that the describer gives to
// the secondary's datagrams.
type dgramState struct {
	// held holds the primary's unreleased datagrams. They are released in this order.
	held queue[*Frame]
	// said holds the secondary's datagrams that have no twin yet. In a housekeeping flow it holds
	// the last few known datagrams, matched or not; see isHousekeeping.
	said queue[said]
	// next is the lowest index whose twin is not released.
	next uint64
	// mask has bit i set if the twin of index next+1+i is released.
	mask uint64
	// told is set if a watermark with the current next and mask was sent.
	told bool
	// far is the first index of farMask.
	far uint64
	// farMask has bit i set if the twin of index far+i is released. It is for indexes beyond the
	// reach of mask. It is sent in one watermark and then cleared.
	farMask uint64

	// replaced is when evidenceReplaced appeared against the first datagram in held, or 0.
	replaced int64 `since:"evidence"`
}

// said is the description of one datagram of the secondary.
type said struct {
	index  uint64          // its index in the flow
	meta   uint64          // header fields that must match; see selectCompared
	n      uint32          // length of the compared bytes
	flow   uint32          // the describer's flow number, for the nonce
	digest [DigestLen]byte // digest of the compared bytes

	envelope frame.Envelope `since:"envelopes"`
}

// timer is a flow's entry in a timerList.
type timer struct {
	prev  *flow // the previous flow in the list, or nil
	next  *flow // the next flow, or nil
	since int64 // when the current wait began
	place int64 // the value of since when the entry was appended; place <= since
	in    bool  // the entry is in the list
	off   bool  // its wait has ended, although it may still be in the list
}

// isWaiting reports whether the timer is running.
func (t *timer) isWaiting() bool { return t.in && !t.off }

// timerList is a list of flows with the same timeout, in the order in which their waits began.
//
// Some waits end and restart with nearly every frame. To keep that cheap, stopTimerLazily only sets
// a flag, and findExpired moves the entry when it reaches the head. So a timeout may be detected
// late, by at most one timeout.
type timerList struct {
	head *flow              // the first flow, or nil
	tail *flow              // the last flow, or nil
	of   func(*flow) *timer // returns a flow's entry for this list
}

// startTimer starts the wait of fl, unless it is already waiting.
func (l *timerList) startTimer(fl *flow, now int64) {
	t := l.of(fl)
	if t.in {
		if t.off {
			t.off, t.since = false, now
		}
		return
	}
	t.in, t.off, t.since, t.place, t.prev, t.next = true, false, now, now, l.tail, nil
	if l.tail != nil {
		l.of(l.tail).next = fl
	} else {
		l.head = fl
	}
	l.tail = fl
}

// stopTimerLazily ends the wait of fl, but leaves its entry in the list.
func (l *timerList) stopTimerLazily(fl *flow) { l.of(fl).off = true }

// stopTimer ends the wait of fl and removes its entry.
func (l *timerList) stopTimer(fl *flow) {
	t := l.of(fl)
	if !t.in {
		return
	}
	if t.prev != nil {
		l.of(t.prev).next = t.next
	} else {
		l.head = t.next
	}
	if t.next != nil {
		l.of(t.next).prev = t.prev
	} else {
		l.tail = t.prev
	}
	*t = timer{}
}

// findDeadline returns the earliest time at which the head can expire, or 0 if the list is empty.
func (l *timerList) findDeadline(budget int64) int64 {
	if l.head == nil {
		return 0
	}
	return l.of(l.head).place + budget
}

// findExpired returns a flow that has waited for at least budget, or nil. On the way it removes
// stopped entries and moves restarted ones to the tail.
func (l *timerList) findExpired(now, budget int64) *flow {
	for fl := l.head; fl != nil && l.of(fl).place+budget <= now; fl = l.head {
		t := *l.of(fl)
		if t.isWaiting() && t.since == t.place {
			return fl
		}
		l.stopTimer(fl)
		if t.isWaiting() {
			l.startTimer(fl, t.since)
		}
	}
	return nil
}

func (l *timerList) clear() {
	for l.head != nil {
		l.stopTimer(l.head)
	}
}

// isIdle reports whether fl has nothing pending. Evicting such a flow costs at most one checkpoint
// later.
func (fl *flow) isIdle() bool {
	return fl.held == 0 && !fl.owed.in && !fl.swait.isWaiting() && fl.next == nil && fl.t.pieces.len() == 0 && !fl.dirty
}
