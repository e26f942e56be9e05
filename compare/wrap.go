package compare

import "colod/internal/frame"

// Sequence numbers wrap, so two of them can be ordered only while they are less than 2 GiB apart. A
// position that stands still while its stream moves on would later seem to lie ahead. Each position
// of a flow (the fields of tcpState in flow.go, and of dflow in describer.go) is therefore of one
// of these kinds:
//
//   - It moves with its stream: v, pmax, rel, hint, relAck, the copies' acknowledgements and
//     windows, and the describer's hi, nxt and rel. The describer's una does too, because the
//     describer asks for a checkpoint once it keeps Config.MaxBytes beyond it.
//   - It is forgotten when the stream has passed it: pieces, SACK blocks, log, covered and una.
//   - It is only tested for equality, or the stream ends there: iss, synAck, ask, resets and FINs.

// forgetFarPositions forgets the positions that the primary's stream has left behind by more than
// the largest window of TCP (RFC 7323 section 2.3). una stands still if the client's
// acknowledgements do not pass through the VM.
func (t *tcpState) forgetFarPositions() {
	if t.coverOK && isFar(t.covered, t.pmax) {
		t.coverOK = false
	}
	if t.unaOK && t.known && isFar(t.una, t.pmax) {
		t.unaOK = false
	}
}

// isFar reports whether a and b are more than maxOffset apart.
func isFar(a, b frame.Num) bool { return uint32(a-b)+maxOffset > 2*maxOffset }

// forgetPassedLog forgets the end of the input log once the secondary has acknowledged it. That end
// stands still as long as the secondary acknowledges data before its host reports it as logged.
func (t *tcpState) forgetPassedLog() {
	if t.logOK && t.s.ack.AtLeast(t.log) {
		t.logOK = false
	}
}

// extendPosition adds the wraps of the stream to pos, a position near pmax that was computed from
// sequence numbers.
func (t *tcpState) extendPosition(pos uint32) uint64 {
	if whole := int64(t.length) + int64(int32(pos-uint32(t.length))); whole >= 0 {
		return uint64(whole)
	}
	return uint64(pos)
}
