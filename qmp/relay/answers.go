package relay

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"sync"

	"colod/qmp/relay/differ"
)

// This file carries the answers of the secondary's relay to the primary's relay. In a round
// (rounds.go), the primary's relay sends digests of pages, and the answer says which pages the
// secondary has. An interim answer covers a part of a round. A mark (backlog.go) asks only for a
// confirmation.
//
// An answer travels on the back channel, the stream from the secondary's QEMU to the primary's,
// between QEMU's own messages. It has the form of a return path message, with a type that QEMU does
// not have. The primary's relay takes it out again. An empty answer confirms a mark. Only a relay
// that asks for interim answers gets their type.
const (
	answerType  = 0xc01d
	interimType = 0xc01e
)

// backMessageLength is the length of the back channel's message that begins with these four bytes.
func backMessageLength(head []byte) int {
	if word := binary.BigEndian.Uint32(head); word >= firstReturnPath {
		return 4 + int(word&0xffff)
	}
	return 4
}

// answerWriter is the secondary's end of the back channel. It passes on only whole messages of
// QEMU, so that an answer never falls into one. QEMU writes each of them at once.
type answerWriter struct {
	mu      sync.Mutex
	to      io.Writer
	pending []byte
	frame   []byte
	replied chan struct{} // is closed in place of passing on QEMU's next reply; nil: it is passed on
}

// dropReply keeps QEMU's next reply from the primary, whose relay has given that reply itself. The
// channel is closed when QEMU's reply has come.
func (w *answerWriter) dropReply() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.replied = make(chan struct{})
	return w.replied
}

func (w *answerWriter) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pending = append(w.pending, b...)
	whole := 0
	for rest := w.pending; len(rest) >= 4 && len(rest) >= backMessageLength(rest); rest = w.pending[whole:] {
		if w.replied != nil && binary.BigEndian.Uint32(rest) == msgReply {
			w.pending = slices.Delete(w.pending, whole, whole+messageLength)
			close(w.replied)
			w.replied = nil
			continue
		}
		whole += backMessageLength(rest)
	}
	if whole == 0 {
		return len(b), nil
	}
	_, err := w.to.Write(w.pending[:whole])
	w.pending = w.pending[:copy(w.pending, w.pending[whole:])]
	return len(b), err
}

func (w *answerWriter) writeAnswer(answer differ.Answer) error {
	kind := uint32(answerType)
	if answer.Interim {
		kind = interimType
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.frame = append(binary.BigEndian.AppendUint32(w.frame[:0], kind<<16|uint32(len(answer.Bits))), answer.Bits...)
	_, err := w.to.Write(w.frame)
	return err
}

// answerReader is the primary's end of the back channel. It returns QEMU's messages, and sends
// answers to a channel.
type answerReader struct {
	from      *bufio.Reader
	answers   chan<- differ.Answer
	confirmed chan<- differ.Answer // takes the empty answers, which confirm marks
	left      int                  // bytes of a message of QEMU
}

func (r *answerReader) Read(b []byte) (int, error) {
	for r.left == 0 {
		head, err := r.from.Peek(4)
		if err != nil {
			return 0, err
		}
		length := backMessageLength(head)
		kind := binary.BigEndian.Uint16(head)
		if kind != answerType && kind != interimType {
			r.left = length
			break
		}
		frame := make([]byte, length)
		if _, err := io.ReadFull(r.from, frame); err != nil {
			return 0, err
		}
		to := r.answers
		if length == 4 {
			to = r.confirmed
		}
		select {
		case to <- differ.Answer{Bits: frame[4:], Interim: kind == interimType}:
		default:
			return 0, errors.New("the other host has answered a round that was not offered")
		}
	}
	n, err := r.from.Read(b[:min(len(b), r.left)])
	r.left -= n
	return n, err
}
