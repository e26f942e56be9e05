package relay

import (
	"encoding/binary"
	"io"
	"net"
	"time"

	"colod/internal/sys/netconn"
	"colod/qmp/relay/runahead"
)

// This file lets the primary run ahead: it resumes before the secondary has the checkpoint. The
// relay gives QEMU the answers "received" and "loaded" in place of the secondary, and later removes
// the true answers from the back channel, the stream from the secondary. A runahead.Lead tracks how
// far the secondary really is. In a level checkpoint, the answer "loaded" waits for the secondary,
// so that both copies resume together.

// ownAnswers are what the primary's QEMU needs to resume. It reads them when it has written its
// state.
var ownAnswers = []byte{0, 0, 0, msgReceived, 0, 0, 0, msgLoaded}

// widenQEMU enlarges the send buffer of the primary's QEMU, in which its state waits for the
// network. Waiting there needs no parser and no further copy.
func (r *Relay) widenQEMU(qemu net.Conn) {
	lead := r.opt.Lead
	if lead == nil {
		_ = netconn.WidenPeer(qemu, 0) // a failure only makes checkpoints slower
	} else if err := netconn.WidenPeer(qemu, lead.Buffer); err != nil {
		lead.OnSmallBuffer(err)
	}
}

// countForward takes n bytes of the forward stream. It is called before they are passed on, so that
// no answer to them can come first.
func (r *Relay) countForward(n int, now time.Time) {
	r.forward.Add(uint64(n))
	// The state begins with VMSTATE_SEND, which QEMU writes after it has drained and flushed the
	// disks. So each later disk request belongs to the next epoch.
	if beginsState := r.track.sawForward(now); beginsState && r.opt.Lead.Begin() {
		if r.opt.Lead.AwaitLevel(func() { r.answerQEMU(ownAnswers[messageLength:]) }) {
			r.answerQEMU(ownAnswers[:messageLength])
		} else {
			r.answerQEMU(ownAnswers)
		}
	}
}

func (r *Relay) answerQEMU(answers []byte) {
	if _, err := r.source.Write(answers); err != nil {
		r.failForward(err)
	}
}

// answerFilter takes the secondary's answers out of the back channel, if QEMU has had them already.
type answerFilter struct {
	lead *runahead.Lead
	word [messageLength]byte
	have int
}

// passOn writes b to QEMU, without the answers that QEMU has had already.
func (f *answerFilter) passOn(to io.Writer, b []byte) (err error) {
	for len(b) > 0 && f.lead.IsAhead() {
		n := copy(f.word[f.have:], b)
		if b, f.have = b[n:], (f.have+n)%messageLength; f.have != 0 {
			break
		}
		err = runahead.ErrOrder
		switch binary.BigEndian.Uint32(f.word[:]) {
		case msgReceived:
			err = f.lead.Confirm(runahead.Received)
		case msgLoaded:
			err = f.lead.Confirm(runahead.Loaded)
		}
		if err != nil {
			return err
		}
	}
	if len(b) > 0 {
		_, err = to.Write(b)
	}
	return err
}
