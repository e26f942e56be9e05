package server

import "encoding/binary"

// This file detects, in what a VNC viewer sends (RFC 6143), that somebody uses the VM's keyboard or
// mouse. Only the primary receives such input, so a checkpoint has to follow.

// Messages of viewers: RFC 6143, 7.5, and "The RFB Protocol" of the rfbproto project for those from
// 150 on.
const (
	rfbSetPixelFormat = 0
	rfbSetEncodings   = 2
	rfbUpdateRequest  = 3
	rfbKeyEvent       = 4
	rfbPointerEvent   = 5
	rfbCutText        = 6
	rfbXVP            = 250
	rfbSetDesktopSize = 251
	rfbQEMU           = 255

	rfbQEMUKey       = 0 // messages within rfbQEMU
	rfbQEMUAudio     = 1
	rfbQEMUSetFormat = 2 // of the audio
)

// viewerParser parses the bytes that one viewer sends. It works only if the server asks for no password.
type viewerParser struct {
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
func (v *viewerParser) Sent(b []byte) (used bool) {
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
func (v *viewerParser) greet() {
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
func (v *viewerParser) message(head []byte) (size int64, use bool) {
	enough := func(n int) bool { return len(head) >= n }
	switch head[0] {
	case rfbSetPixelFormat:
		return 20, false
	case rfbSetEncodings:
		if enough(4) {
			return 4 + 4*int64(binary.BigEndian.Uint16(head[2:])), false
		}
	case rfbUpdateRequest:
		return 10, false
	case rfbKeyEvent:
		return 8, true
	case rfbPointerEvent:
		if enough(2) {
			use = head[1] != 0 || v.buttons != 0 // a release counts as well
			v.buttons = head[1]
			return 6, use
		}
	case rfbCutText:
		if enough(8) {
			// A negative length is that of the extended clipboard.
			n := int64(int32(binary.BigEndian.Uint32(head[4:])))
			return 8 + max(n, -n), false
		}
	case rfbXVP:
		return 4, true // shutdown, reboot, reset
	case rfbSetDesktopSize:
		if enough(7) {
			return 8 + 16*int64(head[6]), false
		}
	case rfbQEMU:
		switch {
		case !enough(2):
		case head[1] == rfbQEMUKey:
			return 12, true
		case head[1] != rfbQEMUAudio:
			v.lost = true
		case !enough(4):
		case binary.BigEndian.Uint16(head[2:]) == rfbQEMUSetFormat:
			return 10, false
		default:
			return 4, false
		}
	default:
		v.lost = true
	}
	return 0, v.lost
}
