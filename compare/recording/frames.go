package recording

import (
	"bufio"
	"io"
	"time"

	"colod/compare"
	"colod/internal/frame"
)

// This file extracts the network traffic from a recording, without a replay. format.go lists the
// kinds of event and their fields.

// Frames calls fn with each Ethernet frame of a recording: those that the primary sent and those
// that it received. The frame is valid until fn returns. whole reports whether the recording was
// ended properly.
func Frames(in io.Reader, fn func(at time.Time, fromVM bool, ether []byte) error) (h *Header, whole bool, err error) {
	r := bufio.NewReaderSize(in, 1<<20)
	if h, _, err = begin(r); err != nil {
		return nil, false, err
	}
	mono := h.Mono
	var d compare.Descriptor
	var o outcome
	err = blocks(r, func(rd *reader) error {
		for len(rd.b) > 0 && rd.err == nil && !whole {
			kind, vm := rd.byte(), false
			var buf []byte
			switch kind {
			case evPrimary:
				mono += rd.int()
				rd.int()
				rd.int()
				buf, vm = rd.bytes(), true
			case evInput:
				mono += rd.int()
				buf = rd.bytes()
			case evFinish:
				whole = rd.byte()&1 != 0
				return nil
			case evOut:
				o.read(rd)
			case evFlowDef, evBuffer, evBudget:
				skip(rd, kind, &d)
			default:
				// All others begin with the time, which skip passes over.
				b := reader{b: rd.b}
				mono += b.int()
				skip(rd, kind, &d)
			}
			if rd.err == nil && len(buf) > frame.VnetLen {
				if err := fn(h.Started.Add(time.Duration(mono-h.Mono)), vm, buf[frame.VnetLen:]); err != nil {
					return err
				}
			}
		}
		return rd.err
	})
	return h, whole, err
}
