// Package rfb detects, in what a VNC viewer sends (RFC 6143), that somebody uses the VM's keyboard
// or mouse. Only the primary receives such input, so a checkpoint has to follow.
package rfb

import (
	"encoding/binary"
)

// Messages of viewers: RFC 6143, 7.5, and "The RFB Protocol" of the rfbproto project for those from
// 150 on.
const (
	setPixelFormat = 0
	setEncodings   = 2
	updateRequest  = 3
	keyEvent       = 4
	pointerEvent   = 5
	cutText        = 6
	xvp            = 250
	setDesktopSize = 251
	qemu           = 255

	qemuKey       = 0 // messages within qemu
	qemuAudio     = 1
	qemuSetFormat = 2 // of the audio
)

// Viewer parses the bytes that one viewer sends. It works only if the server asks for no password.
type Viewer struct {
	head    [12]byte // the first n bytes of the current message
	n       int
	rest    int64 // bytes of the message that are still to be skipped
	greeted int   // parts of the greeting that are complete
	short   bool  // the greeting has no choice of security
	buttons byte
	lost    bool // a message was unknown: from now on all bytes count as use
}

// Sent parses the next bytes, which may be cut anywhere. It reports whether they gave the VM a key
// or a click. Movements of the mouse without a button do not count.
func (v *Viewer) Sent(b []byte) (used bool) {
	for len(b) > 0 && !v.lost {
		if v.rest > 0 {
			n := min(v.rest, int64(len(b)))
			v.rest -= n
			b = b[n:]
			continue
		}
		v.head[v.n] = b[0]
		v.n++
		b = b[1:]
		if v.greeted < 3 {
			v.greet()
			continue
		}
		size, use := v.message(v.head[:v.n])
		used = used || use
		if size > 0 {
			v.rest = size - int64(v.n)
			v.n = 0
		}
	}
	return used || v.lost && len(b) > 0
}

// greet takes a byte of the greeting: version, choice of security, shared or not.
func (v *Viewer) greet() {
	if v.greeted == 0 {
		if v.n < len("RFB 003.008\n") {
			return
		}
		minor := string(v.head[8:11])
		v.short = minor != "007" && minor != "008"
	}
	v.n = 0
	if v.greeted++; v.greeted == 1 && v.short {
		v.greeted++ // the server has chosen
	}
}

// message returns the length of the message that begins with head, or 0 while head is too short to
// tell. use reports that the last byte of head shows a use of the VM.
func (v *Viewer) message(head []byte) (size int64, use bool) {
	enough := func(n int) bool { return len(head) >= n }
	switch head[0] {
	case setPixelFormat:
		return 20, false
	case setEncodings:
		if enough(4) {
			return 4 + 4*int64(binary.BigEndian.Uint16(head[2:])), false
		}
	case updateRequest:
		return 10, false
	case keyEvent:
		return 8, true
	case pointerEvent:
		if enough(2) {
			use = head[1] != 0 || v.buttons != 0 // a release counts as well
			v.buttons = head[1]
			return 6, use
		}
	case cutText:
		if enough(8) {
			// A negative length is that of the extended clipboard.
			n := int64(int32(binary.BigEndian.Uint32(head[4:])))
			return 8 + max(n, -n), false
		}
	case xvp:
		return 4, true // shutdown, reboot, reset
	case setDesktopSize:
		if enough(7) {
			return 8 + 16*int64(head[6]), false
		}
	case qemu:
		switch {
		case !enough(2):
		case head[1] == qemuKey:
			return 12, true
		case head[1] != qemuAudio:
			v.lost = true
		case !enough(4):
		case binary.BigEndian.Uint16(head[2:]) == qemuSetFormat:
			return 10, false
		default:
			return 4, false
		}
	default:
		v.lost = true
	}
	return 0, v.lost
}
