package frame

// Resets tells which TCP resets (RST) of a client end its connection. A VM accepts only a reset
// with exactly the sequence number that it expects next (RFC 9293 section 3.10.7.4, RFC 5961
// section 3.2). Anybody can send a reset with another number, and the connection then continues.
// The number that the VM expects lies between what it has acknowledged and what the client has
// sent.
//
// As long as the VM has acknowledged nothing, as in the zero value, no reset ends the connection.
//
// Recordings store the fields. See compare/layout.go before you change one.
type Resets struct {
	acked Num  `since:"resets"` // newest acknowledgement of the VM
	sent  Num  `since:"resets"` // end of what the client has sent
	at    Num  `since:"resets"` // number of the reset that was taken
	known bool `since:"resets"` // acked and sent are valid
	fin   bool `since:"resets"` // the client has closed
	taken bool
}

// maxGap is how far (bytes) a segment may begin behind what was seen of the client: the rest was
// lost on its way here.
const maxGap = 1 << 20

// Taken says that the client has reset the connection.
func (r *Resets) Taken() bool { return r.taken }

// Sure reports whether the VM is certain to accept the reset, because no data of the client was in
// flight when the reset came.
func (r *Resets) Sure() bool { return r.taken && r.sent == r.acked }

// Acked notes an acknowledgement of the VM. An acknowledgement beyond a reset's sequence number
// shows that the VM did not accept that reset.
func (r *Resets) Acked(ack Num) {
	if !r.known {
		r.known, r.acked, r.sent = true, ack, ack
		return
	}
	if ack.After(r.acked) {
		r.acked, r.sent = ack, r.sent.Max(ack)
		r.taken = r.taken && (ack.AtMost(r.at) || r.fin && ack == r.at+1)
	}
}

// Client notes a segment of the client. One that follows a reset shows that the client did not send
// that reset.
func (r *Resets) Client(p *Parsed) {
	switch {
	case p.Flags&RST != 0:
		if r.fits(p.Seq) {
			r.taken, r.at = true, p.Seq
		}
	case p.Flags&SYN != 0:
		*r = Resets{} // perhaps another connection: the VM's next acknowledgement tells
	case r.known && p.Seq.Diff(r.sent) <= maxGap:
		r.taken = r.taken && p.Seq.Before(r.at)
		r.sent = r.sent.Max(p.SegEnd())
		r.fin = r.fin || p.Flags&FIN != 0
	}
}

// fits reports whether the VM may expect seq. macOS resets a connection that it has closed with the
// number of its FIN, and Linux accepts that reset (tcp_reset_check).
func (r *Resets) fits(seq Num) bool {
	return r.known && seq.AtMost(r.sent) && (seq.AtLeast(r.acked) || r.fin && seq+1 == r.acked)
}
