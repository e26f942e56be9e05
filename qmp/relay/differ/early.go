package differ

import "encoding/binary"

// This file has the block that announces an early checkpoint. In such a checkpoint, the primary's
// relay replies to QEMU's request itself, which saves a round trip (qmp/relay/early.go). A block is
// the unit of the coded stream (code.go). This one borrows the head of a block of offers
// (offer.go), with the flag early.

// AppendEarly appends a block which says that the next block is the request of checkpoint n, and
// that the sender has replied to it itself. It has the form of a block of offers, with n as its
// body.
func AppendEarly(dst []byte, n uint64) []byte {
	be := binary.BigEndian
	return be.AppendUint64(be.AppendUint32(be.AppendUint32(be.AppendUint32(dst, offers|8), early), 0), n)
}

// IsEarly reports whether a block's head was written by AppendEarly.
func IsEarly(head []byte) bool { return IsOffers(head) && binary.BigEndian.Uint32(head[4:]) == early }

// ReadEarly returns the number in the body of such a block.
func ReadEarly(body []byte) (uint64, error) {
	if len(body) != 8 {
		return 0, corruptf("the number of a checkpoint has %d bytes", len(body))
	}
	return binary.BigEndian.Uint64(body), nil
}
